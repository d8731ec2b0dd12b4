//! `willow worker`.

use clap::Subcommand;
use serde_json::{Value, json};
use willow_api::app::{RegisteredWorker, WorkerTask};
use willow_client::Client;

use super::needs_newer_server;
use crate::output::{Format, Output, UNSERVED_JOBS, WORKERS, failure::Failure, table_of};

/// How many tasks a row of a table names.
const LISTED: usize = 4;

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List the live task workers, and the jobs that none of them can run
    List,
}

pub(crate) async fn run(client: &Client, Verb::List: Verb, output: &Output) -> Result<(), Failure> {
    let list = client.workers().list().await.map_err(needs_newer_server)?;
    let rows = |most: usize| list.workers.iter().map(|worker| row(worker, most)).collect::<Vec<_>>();
    match output.format() {
        Format::Json => return output.one(&list),
        Format::Jsonl => output.list(&list.workers, WORKERS)?,
        Format::Csv => output.list(&rows(usize::MAX), WORKERS)?,
        Format::Table => output.list(&rows(LISTED), WORKERS)?,
    }
    if list.workers.is_empty() {
        eprintln!(
            "note: only task workers register; `willow queue consumers QUEUE` shows other workers while they wait"
        );
    }
    if list.unserved.is_empty() {
        return Ok(());
    }
    let unserved = format!("jobs that no worker can run:\n{}", table_of(&list.unserved, UNSERVED_JOBS));
    if output.format() == Format::Table {
        return output.line(&format!("\n{unserved}"));
    }
    eprintln!("{unserved}");
    Ok(())
}

/// A worker with up to `most` of its tasks, the busiest first.
fn row(worker: &RegisteredWorker, most: usize) -> Value {
    let mut tasks: Vec<&WorkerTask> = worker.tasks.iter().collect();
    tasks.sort_by_key(|task| std::cmp::Reverse(task.running.unwrap_or(0)));
    let name = |WorkerTask { queue, task, running }: &&WorkerTask| match running.unwrap_or(0) {
        0 => format!("{queue}/{task}"),
        running => format!("{queue}/{task} ({running})"),
    };
    let mut names: Vec<String> = tasks.iter().take(most).map(name).collect();
    names.extend((tasks.len() > most).then(|| format!("and {} more", tasks.len() - most)));
    let mut row = json!(worker);
    row["tasks"] = names.join(", ").into();
    row
}
