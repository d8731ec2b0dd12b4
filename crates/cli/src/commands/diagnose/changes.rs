//! `willow changes`.

use willow_api::{
    Id,
    changes::{Change, Changed, QueryChangesRequest},
};
use willow_client::Client;
use willow_model::Kind;

use crate::{
    args::probe,
    output::{Output, failure::Failure},
};

/// The most changes in one response.
const PAGE_MAX: u32 = 1000;

/// What to show.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only changes to this rule (name or id) and its overrides
    #[arg(long, group = "thing")]
    rule: Option<String>,
    /// Only changes to this queue (name or id), its channels and its schedules
    #[arg(long, group = "thing")]
    queue: Option<String>,
    /// Only changes to this lock (id or key values)
    #[arg(long, group = "thing", num_args = 1.., value_name = "KEY=VALUE")]
    lock: Vec<String>,
    /// Maximum number of changes to show
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Only changes before this change number
    #[arg(long, value_name = "NUMBER")]
    before: Option<u64>,
    /// Continue after the page that had this `next_page_token`
    #[arg(long, value_name = "TOKEN")]
    page_token: Option<String>,
    /// Fetch all pages
    #[arg(long, conflicts_with = "limit")]
    all: bool,
}

pub(crate) async fn run(client: &Client, arguments: Arguments, output: &Output) -> Result<(), Failure> {
    let Arguments { rule, queue, lock, limit, before, page_token, all } = arguments;
    let lock = if lock.is_empty() { None } else { Some(lock_id(&lock)?) };
    let of = rule.as_ref().map(|_| Changed::Rule).or_else(|| lock.map(|_| Changed::Lock));
    let id = rule.or_else(|| lock.map(|lock| lock.to_string()));
    let has_token = page_token.is_some();
    let limit = Some(if all { PAGE_MAX } else { limit });
    let mut request = QueryChangesRequest { of, id, queue, limit, before, page_token };
    let mut changes = client.changes(&request).await?;
    while let Some(token) = changes.next_page_token.take_if(|_| all) {
        (request.before, request.page_token) = (None, Some(token));
        let mut next = client.changes(&request).await?;
        changes.changes.append(&mut next.changes);
        changes.missing_queues = changes.missing_queues.max(next.missing_queues);
        (changes.next, changes.next_page_token) = (next.next, next.next_page_token);
    }
    let headings = ["when", "who", "what", "name", "details"].map(str::to_owned);
    output.table(&changes, &headings, changes.changes.iter().map(row).collect())?;
    if changes.missing_queues.is_some() {
        eprintln!(
            "note: the changes of unreachable isolated queues are missing; `willow queue list` shows these queues"
        );
    }
    if let Some(token) = changes.next_page_token.filter(|_| has_token) {
        eprintln!("note: there are more; continue with --page-token {token}");
    } else if let Some(next) = changes.next {
        eprintln!("note: there are more; add --before {next}");
    }
    Ok(())
}

/// The id of a lock, which need not be held any more.
fn lock_id(named: &[String]) -> Result<Id, Failure> {
    if let [only] = named
        && let Ok(id) = only.parse()
    {
        return Ok(id);
    }
    Ok(Id::derive(Kind::Lock, None, probe(named)?.as_bytes()))
}

fn row(change: &Change) -> Vec<String> {
    let Change { at, by, what, summary, name, rule, queue, reason, .. } = change;
    let parent = rule.as_ref().or(queue.as_ref()).filter(|parent| *parent != name);
    let name = parent.map_or_else(|| name.clone(), |parent| format!("{parent}: {name}"));
    let details: Vec<&str> = [summary, reason].into_iter().flatten().map(String::as_str).collect();
    let or_none = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
    vec![at.clone(), or_none(by.as_deref().unwrap_or_default()), what.clone(), name, or_none(&details.join("; "))]
}
