//! The verbs of `willow item` that act on a delivery: with its lease token, or from the command of a worker.

use std::time::Duration;

use clap::Subcommand;
use willow_api::{
    Id,
    item::{
        ExtendRequest, ItemState, LeaseRequest, NackRequest, RawJson, SettleAction, SettleResult, Settlement,
        WatchRequest,
    },
    keys::LeaseToken,
    queue::Position,
};
use willow_client::{Client, Items, SignalReport};

use super::{
    find_item::find_live,
    work::report::{Report, json_or_text, note_ignored_signal, variable},
};
use crate::{
    args::{costs::Used, duration, ms, signal::SignalOptions, stdin_or},
    output::{Output, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Report progress, such as 40%, from a command run by `willow item work`
    Progress {
        /// Human-readable text, or a link to the log
        text: String,
    },
    /// Save state from a command run by `willow item work`; the next attempt finds it in $WILLOW_CHECKPOINT
    Checkpoint {
        /// JSON or text, at most 64 KiB; `-` reads standard input
        state: String,
    },
    /// Report usage, a signal or an outcome from a command run by `willow item work`; it takes effect when the command exits. A
    /// signal without --result or --error snoozes the item
    #[command(arg_required_else_help = true)]
    Report {
        /// In a batch: the id of the item [default: each item]
        #[arg(long)]
        item: Option<Id>,
        #[command(flatten)]
        reported: Reported,
        /// Complete the item with this JSON or text, regardless of the exit code; `-` reads standard input
        #[arg(long)]
        result: Option<String>,
        /// Fail the item with this reason, regardless of the exit code
        #[arg(long, value_name = "REASON")]
        error: Option<String>,
        /// Dead-letter the item immediately
        #[arg(long, requires = "error")]
        give_up: bool,
    },
    /// Acknowledge an item as completed
    Ack {
        #[command(flatten)]
        delivered: Delivered,
        #[command(flatten)]
        reported: Reported,
    },
    /// Report an item as failed; it is retried or dead-lettered
    Nack {
        #[command(flatten)]
        delivered: Delivered,
        /// Retry after this delay instead of the backoff
        #[arg(long, value_parser = duration)]
        delay: Option<Duration>,
        /// Put it at the front of its channel
        #[arg(long)]
        front: bool,
        /// Failure reason; stored with the item
        #[arg(long)]
        reason: Option<String>,
        #[command(flatten)]
        reported: Reported,
    },
    /// Return an item to the queue without counting an attempt
    Release {
        #[command(flatten)]
        delivered: Delivered,
        #[command(flatten)]
        reported: Reported,
    },
    /// Return an item to the queue for a delay without counting an attempt, for example after a 429
    Snooze(Snooze),
    /// Renew an item's lease
    Extend {
        #[command(flatten)]
        delivered: Delivered,
        /// New lease duration, counted from now
        #[arg(long, value_parser = duration)]
        lease: Option<Duration>,
    },
}

/// What any outcome can have.
#[derive(clap::Args)]
pub(crate) struct Reported {
    #[command(flatten)]
    used: Used,
    #[command(flatten)]
    signal: SignalOptions,
}

impl Reported {
    /// A settlement with the usage and the signal.
    fn settlement(self, item: Id, lease_token: LeaseToken, action: SettleAction) -> Result<Settlement, Failure> {
        let plain = Settlement { used: self.used.amounts()?, ..Settlement::new(item, lease_token, action) };
        Ok(match self.signal.report() {
            Some(report) => report.added_to(plain),
            None => plain,
        })
    }

    /// The same as a report to the worker that runs this command.
    fn report(self, item: Option<Id>) -> Result<Report, Failure> {
        let report = Report { item, used: self.used.amounts()?, ..Report::default() };
        let Some(SignalReport { signal, retry_after, rule }) = self.signal.report() else { return Ok(report) };
        Ok(Report { signal: Some(signal), retry_after_ms: retry_after.map(ms), signal_rule: rule, ..report })
    }
}

/// Whether the calls `ack`, `nack` and `release` suffice, which older servers have, too.
fn is_plain(settlement: &Settlement) -> bool {
    settlement.used.is_empty() && settlement.signal.is_none()
}

#[derive(clap::Args)]
pub(crate) struct Delivered {
    /// Queue name
    queue: String,
    /// The item's key values, such as repo=willow branch=main, or its id
    #[arg(required = true, value_name = "KEY=VALUE")]
    item: Vec<String>,
    /// Lease token of the delivery
    lease_token: LeaseToken,
}

impl Delivered {
    /// The item. Only one in flight can be meant.
    async fn find(&self, client: &Client) -> Result<(Items, Id), Failure> {
        let id = find_live(client, &self.queue, &self.item, &[ItemState::InFlight]).await?;
        Ok((client.queue(&self.queue).items(), id))
    }

    fn request(&self) -> LeaseRequest {
        LeaseRequest { lease_token: self.lease_token, request_id: None }
    }
}

#[derive(clap::Args)]
#[command(
    override_usage = "willow item snooze [OPTIONS] <--for <DURATION>|--signal <SIGNAL>> [<QUEUE> <KEY=VALUE>... <LEASE_TOKEN>]"
)]
pub(crate) struct Snooze {
    /// Queue, item and lease token, as for `ack`. Omit them in a command of `willow item work`: its item is then snoozed when
    /// it exits
    delivery: Vec<String>,
    /// Delay until the item is delivered again [default with --signal: --retry-after, or 1s]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration, required_unless_present = "signal")]
    delay: Option<Duration>,
    /// Also pause all items with the same value for this key, such as tenant
    #[arg(long, value_name = "KEY", requires = "delay")]
    pause_key: Option<String>,
    /// In a batch: only the item with this id
    #[arg(long, conflicts_with = "delivery")]
    item: Option<Id>,
    #[command(flatten)]
    reported: Reported,
}

pub(super) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Progress { text } => extend_current(client, Some(text), None).await,
        Verb::Checkpoint { state } => extend_current(client, None, Some(json_or_text(&stdin_or(&state)?)?)).await,
        Verb::Report { item, reported, result, error, give_up } => {
            let output = result.map(|result| json_or_text(&stdin_or(&result)?)).transpose()?;
            Report { output, error, give_up, ..reported.report(item)? }.append()
        }
        Verb::Snooze(arguments) => snooze(client, arguments).await,
        Verb::Ack { delivered, reported } => end(client, &delivered, SettleAction::Ack, reported).await,
        Verb::Release { delivered, reported } => end(client, &delivered, SettleAction::Release, reported).await,
        Verb::Nack { delivered, delay, front, reason, reported } => {
            let (items, id) = delivered.find(client).await?;
            let (lease_token, delay_ms) = (delivered.lease_token, delay.map(ms));
            let nack = reported.settlement(id, lease_token, SettleAction::Nack)?;
            let position = front.then_some(Position::Front);
            if is_plain(&nack) {
                return output.one(
                    &items.nack(id, &NackRequest { lease_token, delay_ms, position, reason, request_id: None }).await?,
                );
            }
            output.one(&items.settle_one(Settlement { delay_ms, position, reason, ..nack }).await?)
        }
        Verb::Extend { delivered, lease } => {
            let request =
                ExtendRequest { lease_token: delivered.lease_token, lease_ms: lease.map(ms), request_id: None };
            let (items, id) = delivered.find(client).await?;
            output.one(&items.extend(id, &request).await?)
        }
    }
}

/// Acknowledges or releases an item.
async fn end(client: &Client, delivered: &Delivered, action: SettleAction, reported: Reported) -> Result<(), Failure> {
    let (items, id) = delivered.find(client).await?;
    let settlement = reported.settlement(id, delivered.lease_token, action)?;
    if !is_plain(&settlement) {
        items.settle_one(settlement).await?;
    } else if action == SettleAction::Ack {
        items.ack(id, &delivered.request()).await?;
    } else {
        items.release(id, &delivered.request()).await?;
    }
    Ok(())
}

async fn snooze(client: &Client, Snooze { delivery, delay, pause_key, item, reported }: Snooze) -> Result<(), Failure> {
    let delay_ms = delay.map(ms);
    let (queue, item, token) = match &*delivery {
        [] => return Report { snooze_ms: delay_ms, pause_key, ..reported.report(item)? }.append(),
        [queue, item @ .., token] if !item.is_empty() => {
            (queue, item, token.parse::<LeaseToken>().map_err(Failure::usage)?)
        }
        _ => return Err(Failure::usage("give the queue, the item and its lease token")),
    };
    let id = find_live(client, queue, item, &[ItemState::InFlight]).await?;
    let wants_pause = pause_key.is_some();
    let snooze = Settlement { delay_ms, pause_key, ..reported.settlement(id, token, SettleAction::Snooze)? };
    let SettleResult { paused, signal_ignored, .. } = client.queue(queue).items().settle_one(snooze).await?;
    if wants_pause && paused == Some(false) {
        eprintln!("note: only this item is snoozed, because it lacks that key or the queue has too many pauses");
    }
    if signal_ignored {
        note_ignored_signal();
    }
    Ok(())
}

/// Stores progress or a checkpoint, for the command that a worker runs.
async fn extend_current(client: &Client, progress: Option<String>, checkpoint: Option<RawJson>) -> Result<(), Failure> {
    let (queue, item) = (variable("WILLOW_QUEUE")?, variable("WILLOW_ITEM")?);
    let lease_token = variable("WILLOW_LEASE_TOKEN")?.parse::<LeaseToken>().map_err(Failure::usage)?;
    let item = item.parse::<Id>().map_err(Failure::usage)?;
    let items = client.queue(&queue).items();
    // A report would end a cancelled delivery, and free its capacity while the command still cleans up.
    let watch = WatchRequest { items: vec![willow_api::item::Delivered { item, lease_token }], wait_ms: None };
    if items.watch(&watch).await.is_ok_and(|reply| reply.cancelled.contains(&item)) {
        return Ok(());
    }
    let is_optional = checkpoint.is_none();
    match items
        .settle_one(Settlement { progress, checkpoint, ..Settlement::new(item, lease_token, SettleAction::Extend) })
        .await
    {
        // This must not end the work, which may go on without a server for a while.
        Err(error) if is_optional && error.retryable() => {
            eprintln!("note: the progress was not reported: {error}");
            Ok(())
        }
        result => Ok(result.map(drop)?),
    }
}
