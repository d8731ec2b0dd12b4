//! `willow cluster scrub`.

use std::{collections::BTreeSet, time::Duration};

use willow_client::{Client, api::scrub::Scrub};

use crate::output::{Columns, Format, Output, failure::Failure, human_ms};

const POLL: Duration = Duration::from_millis(250);
const NODES: Columns = &["node", "done", "waits_for"];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only show how far each node is
    #[arg(long)]
    status: bool,
}

pub(crate) async fn run(client: &Client, arguments: &Arguments, output: &Output) -> Result<(), Failure> {
    let scrub = match arguments.status {
        true => client.scrub_status().await?,
        false => wait(client, client.start_scrub().await?.requested).await?,
    };
    if output.format() != Format::Table {
        return output.one(&scrub);
    }
    output.list(&scrub.nodes, NODES)?;
    eprintln!("{}", summary(&scrub));
    Ok(())
}

/// Waits until all nodes have finished this scrub, and says what they wait for.
pub(crate) async fn wait(client: &Client, number: u64) -> Result<Scrub, Failure> {
    eprintln!("removing deleted data from the disks (scrub {number}); the nodes continue if you interrupt this");
    let mut shown = BTreeSet::new();
    loop {
        let scrub = client.scrub_status().await?;
        if scrub.done >= number {
            return Ok(scrub);
        }
        for node in &scrub.nodes {
            let state = match &node.waits_for {
                _ if node.done >= Some(number) => "done".to_owned(),
                Some(what) => format!("waiting for {what}"),
                None => continue,
            };
            if shown.insert((node.node, state.clone())) {
                eprintln!("node {}: {state}", node.node);
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

fn summary(&Scrub { requested, done, starts_in_ms, .. }: &Scrub) -> String {
    match starts_in_ms {
        _ if requested == 0 => "no scrub was requested so far".to_owned(),
        _ if done >= requested => format!("all nodes have finished scrub {requested}"),
        Some(ms) => format!("scrub {requested} starts in {}; `willow cluster scrub` starts it now", human_ms(ms)),
        None => format!("scrub {requested} is not finished on all nodes"),
    }
}
