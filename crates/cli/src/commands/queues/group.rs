//! `willow group`.

use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use willow_api::{
    KeyValues,
    history::WorkResult,
    item::NewItem,
    item_group::{GroupMember, ItemGroup, ItemGroupState, OnFailure},
};
use willow_client::{Client, ItemGroupHandle};
use willow_model::{Origin, fields};

use super::finished::as_cell;
use crate::{
    args::{QueryArguments, duration, key_values},
    commands::{interrupt, print_query},
    output::{
        Format, GROUP_MEMBERS, ITEM_GROUPS, Output,
        failure::{Failure, code},
        group_progress,
    },
    quote::arguments,
};

/// The variable with the groups that the item of a command has waited for, one per line.
pub(super) const AFTER_GROUPS: &str = "WILLOW_AFTER_GROUPS";

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a group, unless it exists. Items join it with --group, and wait for it with --after-group
    Create {
        #[command(flatten)]
        which: Which,
        /// What happens if a member is dead-lettered or cancelled [default: fail]
        #[arg(long, value_enum)]
        on_failure: Option<Policy>,
        /// Retention of the group and its results after its last change [default: 1d]
        #[arg(long, value_parser = duration)]
        keep: Option<Duration>,
    },
    /// Declare that a group has all its members; it finishes when they have
    Seal {
        #[command(flatten)]
        which: Which,
        /// Fail unless it has exactly this many members
        #[arg(long)]
        total: Option<u32>,
    },
    /// Show the state and the progress of a group
    Get(Which),
    /// Wait until a group has finished; the exit code reports the outcome
    Wait {
        #[command(flatten)]
        which: Which,
        /// Timeout for waiting
        #[arg(long, value_parser = duration, default_value = "1h")]
        wait: Duration,
    },
    /// List groups
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Print all members of a group with their results, in index order; `--output jsonl` streams them
    Results {
        /// Key values of the group [default: in a command of `willow item work`, the group that its item has waited for]
        #[arg(value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Only members with this outcome
        #[arg(long, value_enum)]
        result: Option<Outcome>,
    },
    /// Cancel the unfinished members of a group, and its merge
    Cancel(Which),
    /// Run the failed and cancelled members of a group again
    Retry(Which),
    /// Delete a group without unfinished members
    Delete(Which),
}

#[derive(clap::Args)]
pub(crate) struct Which {
    /// Key values of the group, such as tenant=acme doc=7
    #[arg(required = true, value_name = "KEY=VALUE")]
    key_values: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Policy {
    /// The other members still run, and then the group fails
    Fail,
    /// The other members are cancelled, and the group fails
    Cancel,
    /// The other members still run, and the group succeeds
    Continue,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Outcome {
    Done,
    #[value(alias = "failed")]
    Dead,
    Cancelled,
}

#[derive(clap::Args)]
pub(crate) struct Membership {
    /// Item group to join, by its key values; `willow group create` creates it
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    group: Vec<String>,
    /// Index in the group; a repeat with the same index adds nothing. An import numbers its rows from here
    #[arg(long, value_name = "INDEX", requires = "group")]
    group_index: Option<u32>,
}

impl Membership {
    /// Makes these items members of the group, if one is given.
    pub(super) fn apply<'a>(&self, items: impl IntoIterator<Item = &'a mut NewItem>) -> Result<(), Failure> {
        if self.group.is_empty() {
            return Ok(());
        }
        let group = key_values(&self.group)?;
        for (item, offset) in items.into_iter().zip(0..) {
            item.group = Some(group.clone().into());
            item.group_index = self.group_index.map(|first| first.saturating_add(offset)).or(item.group_index);
        }
        Ok(())
    }
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let handle = |which: Which| key_values(&which.key_values).map(|key_values| client.item_group(key_values));
    let group = match verb {
        Verb::Create { which, on_failure, keep } => {
            let on_failure = on_failure.map(|policy| match policy {
                Policy::Fail => OnFailure::Fail,
                Policy::Cancel => OnFailure::Cancel,
                Policy::Continue => OnFailure::Continue,
            });
            handle(which)?.create_with(on_failure, keep).await?
        }
        Verb::Seal { which, total } => handle(which)?.seal(total).await?,
        Verb::Get(which) => handle(which)?.get().await?,
        Verb::Cancel(which) => handle(which)?.cancel().await?,
        Verb::Retry(which) => {
            let group = handle(which)?.retry().await?;
            if group.failed + group.cancelled > 0 {
                eprintln!(
                    "note: {} members have not returned yet. A large group returns in the background, but a member stays if its queue is \
                     full or its own dependency has failed; retry again when that is resolved",
                    group.failed + group.cancelled
                );
            }
            group
        }
        Verb::Delete(which) => return Ok(handle(which)?.delete().await.map(drop)?),
        Verb::Wait { which, wait: timeout } => return wait(client, &handle(which)?, timeout, output).await,
        Verb::Query(query) => {
            let (groups, about) = (client.item_groups(), ("group", &fields::ITEM_GROUPS));
            return print_query(&query, |query| groups.query_all(query), output, about, ITEM_GROUPS).await;
        }
        Verb::Results { key_values: pairs, result } => {
            let group = if pairs.is_empty() { awaited()? } else { key_values(&pairs)? };
            return results(&client.item_group(group), result, output).await;
        }
    };
    show(&group, output)
}

fn show(group: &ItemGroup, output: &Output) -> Result<(), Failure> {
    if output.format() != Format::Table {
        return output.one(group);
    }
    let ItemGroup { key_values, state, on_failure, keep_ms, age_ms, dependents, merge, .. } = group;
    output.one(&serde_json::json!({
        "key_values": key_values, "state": state, "progress": group_progress(group), "on_failure": on_failure,
        "keep_ms": keep_ms, "age_ms": age_ms, "dependents": dependents, "merge": merge,
    }))
}

async fn wait(client: &Client, group: &ItemGroupHandle, timeout: Duration, output: &Output) -> Result<(), Failure> {
    let reason = async || Ok(format!("waiting: {}", group_progress(&group.get().await?)));
    let group = interrupt::wait(client, timeout, async |left| group.wait(left).await, reason).await?;
    show(&group, output)?;
    if !group.state.has_ended() {
        eprintln!("the group has not finished within --wait");
        return Err(Failure::Silent(code::REFUSED));
    }
    if group.state != ItemGroupState::Done {
        let group = arguments(&group.key_values);
        eprintln!("error: the group has not succeeded; `willow group results {group}` shows its members");
        return Err(Failure::Silent(code::FAILED));
    }
    Ok(())
}

/// The only group that the item of this command has waited for.
fn awaited() -> Result<KeyValues, Failure> {
    match std::env::var(AFTER_GROUPS).unwrap_or_default().lines().collect::<Vec<_>>()[..] {
        [only] => KeyValues::parse(Origin::User, only).map_err(Failure::usage),
        _ => Err(Failure::usage("give the key values of a group; `willow group list` shows them")),
    }
}

async fn results(group: &ItemGroupHandle, only: Option<Outcome>, output: &Output) -> Result<(), Failure> {
    let mut members = group.results(only.map(|outcome| match outcome {
        Outcome::Done => WorkResult::Done,
        Outcome::Dead => WorkResult::Dead,
        Outcome::Cancelled => WorkResult::Cancelled,
    }));
    let (mut rows, mut missing) = (Vec::new(), None);
    while let Some(member) = members.next().await? {
        missing = missing.or_else(|| Some((member.index, member.output_error.clone()?)));
        if output.format() == Format::Jsonl {
            output.json_line(&member)?;
        } else {
            rows.push(GroupMember { output: member.output.map(|json| as_cell(json, output)), ..member });
        }
    }
    output.list(&rows, GROUP_MEMBERS)?;
    let Some((index, error)) = missing else { return Ok(()) };
    Err(anyhow::anyhow!("some results are missing; the first has the index {index}: {error}").into())
}
