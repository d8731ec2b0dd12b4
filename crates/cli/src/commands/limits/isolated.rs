//! Isolated queues have their own copies of the rules. These notes say that a change has not reached them.

use willow_api::limiter::{Override, Rule};
use willow_client::Client;
use willow_query::Query;

use crate::{
    commands::apps::owner,
    output::{Output, failure::Failure},
};

/// Prints a rule with its notes.
pub(super) fn show_rule(rule: &Rule, output: &Output) -> Result<(), Failure> {
    note_missed(&rule.missed_queues);
    output.one(rule)?;
    owner::note_rule(rule);
    Ok(())
}

/// Prints an override or a share that was created or changed.
pub(super) fn show_changed_override(changed: &Override, output: &Output) -> Result<(), Failure> {
    note_missed(&changed.missed_queues);
    output.one(changed)
}

/// For a change whose response does not name the queues.
pub(super) async fn note_isolated_queues(client: &Client) {
    let (mut queues, mut isolated) = (client.queues().query_all(Query::default()), Vec::new());
    // Permission to change a limit does not imply permission to list queues.
    while let Ok(Some(queue)) = queues.next().await {
        isolated.extend(queue.space.map(|_| queue.name));
    }
    if !isolated.is_empty() {
        eprintln!("note: isolated queues have their own limits, which this does not change: {}", isolated.join(", "));
    }
}

fn note_missed(queues: &[String]) {
    if !queues.is_empty() {
        let queues = queues.join(", ");
        eprintln!("note: this has no effect on isolated queues: {queues}; change their rules with --space");
    }
}
