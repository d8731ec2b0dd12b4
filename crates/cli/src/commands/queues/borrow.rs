//! `willow item borrow`: takes one of several things, such as test phones, runs a command, and gives the thing back.
//!
//! ```text
//!  wait until one is free ─► make sure that it cannot get lost ─► the command, as with `lock run` ─► behind the others that are free
//!                                                                    └ killed, or out of reach: free when the lease ends
//! ```
//! Each thing is an item of a queue. However the command ends, the item comes back, and its earlier failures no longer count.

use std::{cell::Cell, ffi::OsString, process::ExitCode, time::Duration};

use willow_api::{
    item::{DequeueRequest, Item, ItemState},
    limiter::Limit,
};
use willow_client::Client;
use willow_query::Query;

use super::which::{Which, note_misspelt_query};
use crate::{
    args::{duration, ms, owner, read_query},
    commands::{
        interrupt,
        outer::Outer,
        run_command::{self, Guard},
    },
    output::{
        BORROWED,
        failure::{Failure, code},
        table_of,
    },
    quote::word,
};

/// Borrowers that a message lists.
const LISTED: u32 = 10;

/// Arguments of `item borrow`.
#[derive(clap::Args)]
#[command(override_usage = "willow item borrow [OPTIONS] <QUEUE> [QUERY] -- <COMMAND>...")]
pub(crate) struct Arguments {
    /// Queue that serves as the pool. Each item is a resource that one borrower can hold at a time
    queue: String,
    /// Query that selects resources, such as 'os = "android"'; `-` reads standard input
    #[arg(default_value = "")]
    query: String,
    /// Lease duration. If renewal fails, the command is stopped before the lease expires
    #[arg(long, value_parser = duration, default_value = "30s")]
    lease: Duration,
    /// Timeout for waiting until a resource is free
    #[arg(long, value_parser = duration, default_value = "0s")]
    wait: Duration,
    /// Exit code if no resource becomes free within --wait. The command is then not run
    #[arg(long, short = 'E', value_name = "CODE", default_value_t = code::REFUSED)]
    conflict_exit_code: u8,
    /// Print nothing if no resource is free; only the exit code reports it
    #[arg(long, short)]
    quiet: bool,
    /// Worker name, visible to other clients [default: user@host:pid]
    #[arg(long)]
    consumer: Option<String>,
    /// Command and its arguments. It receives the key values as WILLOW_KEY_… variables
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// `willow item borrow`
pub(crate) async fn run(client: &Client, arguments: Arguments) -> Result<ExitCode, Failure> {
    let Arguments { queue, query, lease, wait, conflict_exit_code, quiet, consumer, command } = arguments;
    run_command::check_lease("--lease", lease)?;
    let wanted = read_query(&query)?;
    let request = DequeueRequest {
        max_items: Some(1),
        lease_ms: Some(ms(lease)),
        consumer: Some(consumer.unwrap_or_else(|| owner(std::process::id()))),
        ..Which::of(query).request()?
    };
    let (items, mut signals) = (client.queue(&queue).items(), run_command::before_command()?);
    let take = async |left| items.dequeue(&DequeueRequest { wait_ms: Some(ms(left)), ..request.clone() }).await;
    let is_noted = Cell::new(quiet);
    let others = async || {
        let list = if quiet { None } else { borrowers(client, &queue, &wanted).await? };
        if list.is_none() && !is_noted.replace(true) {
            note_misspelt_query(client, &queue, &wanted).await?;
        }
        Ok(list.map(|list| format!("waiting for one of these:\n{list}")).unwrap_or_default())
    };
    let reply = interrupt::wait_with(&mut signals, client, wait, take, others).await?;
    let Some(delivery) = reply.items.into_iter().next() else {
        if quiet {
            return Err(Failure::Silent(conflict_exit_code));
        }
        let why = match borrowers(client, &queue, &wanted).await {
            Ok(Some(list)) => format!("none is free; in use by others:\n{list}"),
            _ => {
                if !is_noted.get() {
                    let _only_a_note = note_misspelt_query(client, &queue, &wanted).await;
                }
                format!(
                    "there is none to borrow; `willow item list {0}` shows all, and `willow queue get {0}` what is paused",
                    word(&queue)
                )
            }
        };
        return Err(Failure::NoneFree(why, conflict_exit_code));
    };
    let thing = items.keep(delivery, None).await?;
    // Permission to dequeue items does not imply permission to read them.
    if let Ok(item) = items.get(thing.delivery().item).await
        && let Some(danger) = danger(&item, &queue)
    {
        thing.release().await?;
        return Err(Failure::Usage(danger));
    }
    run_command::run(client, Guard::Item(Box::new(thing), queue), (lease, &command), signals, &Outer::read()).await
}

/// How the thing could get lost, and what to do.
fn danger(item: &Item, queue: &str) -> Option<String> {
    let (name, queue) = (&item.key_values, word(queue));
    let (how, cure) = match (item.max_attempts, item.expires_in_ms) {
        (Limit::At(most), _) => (
            format!("{name} would be lost after {most} borrower crashes"),
            format!(
                "use `willow queue update {queue} --max-attempts unlimited`, then cancel this item and add it again"
            ),
        ),
        (Limit::Unlimited, Some(_)) => {
            (format!("{name} expires"), "cancel this item, and add it again without --expires-in".to_owned())
        }
        (Limit::Unlimited, None) => return None,
    };
    Some(format!("{how}; {cure}"))
}

/// Who has the things that match. `None` if none is borrowed.
async fn borrowers(client: &Client, queue: &str, wanted: &Query) -> Result<Option<String>, Failure> {
    let items = client.queue(queue).items().in_states(&[ItemState::InFlight]);
    let wanted = Query { limit: LISTED, ..wanted.conditions() };
    let page = items.query_all(wanted).next_page().await?;
    Ok(page.filter(|page| !page.items.is_empty()).map(|page| table_of(&page.items, BORROWED)))
}
