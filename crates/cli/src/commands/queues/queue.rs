//! `willow queue`.

use std::{collections::BTreeSet, time::Duration};

use clap::Subcommand;
use willow_api::{
    ErrorCode, Revision,
    limiter::Limit,
    queue::{CreateQueueRequest, FailureHandler, PatchQueueRequest, QueueActionRequest, StandingPause},
    space::IsolateQueueRequest,
};
use willow_client::{Client, Error};
use willow_model::fields;
use willow_query::Query;

use super::{bulk, history, records, stats, taint::TaintChange};
use crate::commands::{
    NO_FIELDS,
    admin::space::{Place, arrived},
    diagnose::lookalikes::first_match,
    diagnose::{explain, keys::KeysArguments},
    note_other_value, note_unknown_keys, print_query,
};
use crate::{
    args::{
        ItemOptions, QueryArguments, bytes, duration, key_values, limit, ms, on_failure::OnFailure, read_query,
        size_limit, some_query,
    },
    output::{CONSUMERS, Format, Output, QUEUES, failure::Failure},
    quote::word,
};

/// Settings of a queue.
#[derive(clap::Args)]
pub(crate) struct Settings {
    /// Maximum number of items in the queue (backpressure), or "unlimited"
    #[arg(long, value_parser = limit)]
    max_items: Option<Limit>,
    /// Maximum size of the data in its items and dead letters (backpressure), such as 2GiB, or "unlimited"
    #[arg(long, value_parser = size_limit)]
    max_bytes: Option<Limit>,
    /// Maximum number of dead letters in memory; older ones are archived in the records, and can still be retried
    #[arg(long)]
    max_dead_letters: Option<u64>,
    /// Memory for the queue's latest attempts, such as 256KiB; 0 disables its history and activity
    #[arg(long, value_parser = bytes)]
    history_bytes: Option<u64>,
    /// Retention of the data and results of finished items, such as 7d; new queues have 1d
    #[arg(long, value_parser = duration)]
    keep_results: Option<Duration>,
    /// Retention of the records of jobs, with their logs and statistics, such as 30d; new queues have 7d; 0s keeps none
    #[arg(long, value_parser = duration)]
    keep_records: Option<Duration>,
    /// Maximum size of the records, such as 1GiB; the oldest successes go first; 0 restores the default of 256MiB
    #[arg(long, value_parser = bytes)]
    max_record_bytes: Option<u64>,
    /// Up to 3 keys that label the queue's Prometheus metrics, separated by commas; '' for none; new queues have task
    #[arg(long, value_name = "KEYS", value_delimiter = ',')]
    metric_keys: Option<Vec<String>>,
    #[command(flatten)]
    items: ItemOptions,
    #[command(flatten)]
    on_failure: OnFailure,
}

impl Settings {
    fn patch(self) -> PatchQueueRequest {
        PatchQueueRequest {
            max_items: self.max_items,
            max_bytes: self.max_bytes,
            max_dead_letters: self.max_dead_letters,
            history_bytes: self.history_bytes,
            keep_results_ms: self.keep_results.map(ms),
            keep_records_ms: self.keep_records.map(ms),
            max_record_bytes: self.max_record_bytes,
            metric_keys: self.metric_keys.map(|keys| keys.into_iter().filter(|key| !key.is_empty()).collect()),
            defaults: Some(self.items.request()),
            on_failure: self.on_failure.handler(),
            request_id: None,
        }
    }

    fn create(self, name: String, labels: &[String]) -> Result<CreateQueueRequest, Failure> {
        let given = self.patch();
        Ok(CreateQueueRequest {
            name,
            key_values: if labels.is_empty() { None } else { Some(key_values(labels)?.into()) },
            max_items: given.max_items,
            max_bytes: given.max_bytes,
            max_dead_letters: given.max_dead_letters,
            history_bytes: given.history_bytes,
            keep_results_ms: given.keep_results_ms,
            keep_records_ms: given.keep_records_ms,
            max_record_bytes: given.max_record_bytes,
            metric_keys: given.metric_keys,
            defaults: given.defaults,
            on_failure: given.on_failure,
            request_id: None,
        })
    }
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a queue
    Create {
        /// Queue name
        name: String,
        /// Label for queries, such as team=ci; can be repeated
        #[arg(long = "label")]
        labels: Vec<String>,
        /// If the queue already exists, update only the given settings
        #[arg(long)]
        if_missing: bool,
        #[command(flatten)]
        settings: Settings,
    },
    /// Show one queue
    Get {
        /// Queue name or id
        queue: String,
    },
    /// Show the activity of a queue per minute for the last hour
    Activity {
        /// Queue name or id
        queue: String,
    },
    /// Count completed, failed and retried work by any keys, with percentiles of wait and run time
    #[command(after_help = stats::MORE)]
    Stats(stats::Stats),
    /// List the workers that are waiting for items of a queue
    Consumers {
        /// Queue name or id
        queue: String,
        #[command(flatten)]
        query: QueryArguments,
    },
    /// Update a queue; omitted settings are unchanged
    Update {
        /// Queue name or id
        queue: String,
        #[command(flatten)]
        settings: Settings,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
        /// Remove the queue's failure handler
        #[arg(long, conflicts_with_all = ["on_failure_task", "on_failure_queue"])]
        no_on_failure: bool,
        /// Lower the retention even if this can discard archived dead letters
        #[arg(long)]
        force: bool,
    },
    /// Delete a queue and its contents
    Delete {
        /// Queue name or id
        queue: String,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// List queues
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Show the labels of queues, and the most frequent values of each
    Keys(KeysArguments),
    /// Pause deliveries from the whole queue or from matching channels
    Pause(Timed),
    /// Reject new items, so that the queue drains
    Drain(Timed),
    /// Resume after a pause or drain; use the same query
    Resume(Part),
    /// Taint all current and future matching channels; only workers that tolerate the taint receive their items
    Taint {
        #[command(flatten)]
        some: Part,
        #[command(flatten)]
        taints: TaintChange,
    },
    /// List the query-based taints of a queue
    Taints {
        /// Queue name or id
        queue: String,
    },
    /// Remove waiting and delayed items
    Purge(Removed),
    /// Cancel all items, including those in flight
    Cancel(Removed),
    /// Move a queue to its own nodes to isolate its load; clients use it as before
    Isolate {
        /// Queue name or id
        queue: String,
        /// Name of its new space [default: the queue name]
        #[arg(long = "as", value_name = "SPACE")]
        new_space: Option<String>,
        #[command(flatten)]
        place: Place,
        /// Give the queue its own copies of the rules that it shares with others
        #[arg(long)]
        copy_rules: bool,
    },
}

#[derive(clap::Args)]
pub(crate) struct Part {
    /// Queue name or id
    queue: String,
    /// Only channels that match this query
    #[arg(long)]
    query: Option<String>,
}

#[derive(clap::Args)]
pub(crate) struct Removed {
    /// Queue name or id
    queue: String,
    /// Only items that match this query, such as 'os = "linux" and @attempts > 3'
    #[arg(long)]
    query: Option<String>,
    /// Print how many items would be removed, without changing anything
    #[arg(long)]
    dry_run: bool,
}

#[derive(clap::Args)]
pub(crate) struct Timed {
    #[command(flatten)]
    some: Part,
    /// Resume automatically after this time, such as 60s
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    length: Option<Duration>,
}

impl Removed {
    async fn remove(&self, with_running: bool, client: &Client, output: &Output) -> Result<(), Failure> {
        let Self { queue, query, dry_run } = self;
        bulk::remove(client, queue, query.as_deref(), (*dry_run, with_running), output).await
    }
}

impl Part {
    fn request(&self, length: Option<Duration>) -> Result<QueueActionRequest, Failure> {
        Ok(QueueActionRequest { query: some_query(self.query.as_deref())?, for_ms: length.map(ms), request_id: None })
    }
}

/// Ends a pause, and says which others there are.
async fn resume(client: &Client, some: &Part) -> Result<(), Failure> {
    let queue = client.queue(&some.queue);
    let resumed = queue.resume(&some.request(None)?).await;
    let is_missing = |error: &Error| error.code() == Some(ErrorCode::PauseNotFound);
    if resumed.as_ref().err().is_none_or(is_missing) {
        let command = |pause: StandingPause| {
            format!("  willow queue resume {}{}", word(&some.queue), explain::query_option(pause.query.as_ref()))
        };
        // A pause and a drain with the same query end together.
        let commands: BTreeSet<String> = queue.get().await?.pauses.into_iter().map(command).collect();
        if !commands.is_empty() {
            eprintln!("note: the queue still has these pauses; end them with:");
        }
        commands.iter().for_each(|command| eprintln!("{command}"));
    }
    Ok(resumed.map(drop)?)
}

/// Says what is paused. Items that wait there look like others in lists.
pub(crate) async fn note_pauses(client: &Client, queue: &str) {
    // Who may ask for items need not have the right to see the queue.
    if let Ok(found) = client.queue(queue).get().await {
        for StandingPause { query, ends_at, .. } in found.pauses {
            let until = ends_at.map(|time| format!(" until {time}")).unwrap_or_default();
            eprintln!("note: paused{until}: {}", explain::paused(query.as_ref(), queue));
        }
    }
}

/// Says if a query selects nothing now. A value may be misspelt.
async fn note_nothing_there(client: &Client, some: &Part) -> Result<(), Failure> {
    let Some(query) = &some.query else { return Ok(()) };
    let (query, queue) = (read_query(query)?, client.queue(&some.queue));
    let channels = queue.channels();
    // Permission to do this does not imply permission to read the channels.
    if let Ok(Some(page)) = channels.query_all(Query { limit: 1, ..query.clone() }).next_page().await
        && page.items.is_empty()
    {
        eprintln!("note: nothing matches now; this applies to future matches");
        note_other_value("channel", &query, &|query| first_match(channels.query_all(query))).await;
    }
    Ok(())
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Create { name, labels, if_missing, settings } => {
            let request = settings.create(name, &labels)?;
            let queues = client.queues();
            output.one(&if if_missing { queues.ensure(&request).await? } else { queues.create(&request).await? })
        }
        Verb::Get { queue } => {
            let queue = client.queue(&queue).get().await?;
            output.one(&queue)?;
            if output.format() == Format::Table {
                records::note_records(&queue);
            }
            Ok(())
        }
        Verb::Stats(stats) => stats.run(client, output).await,
        Verb::Activity { queue } => history::activity(client, &queue, output).await,
        Verb::Consumers { queue, query } => {
            let (consumers, fields) = (client.queue(&queue).consumers(), ("consumer", &fields::CONSUMERS));
            print_query(&query, |query| consumers.query_all(query), output, fields, CONSUMERS).await
        }
        Verb::Update { queue, settings, if_match, no_on_failure, force } => {
            let mut patch = settings.patch();
            patch.on_failure = patch.on_failure.or_else(|| no_on_failure.then(FailureHandler::default));
            if !force {
                records::check_update(client, &queue, &patch).await?;
            }
            output.one(&client.queue(&queue).update(&patch, if_match.map(Revision)).await?)
        }
        Verb::Delete { queue, if_match } => output.one(&client.queue(&queue).delete(if_match.map(Revision)).await?),
        Verb::Isolate { queue, new_space: space, place, copy_rules } => {
            let request = IsolateQueueRequest { space, nodes: place.nodes.clone(), copy_rules, request_id: None };
            let space = client.queue(&queue).isolate(&request).await?;
            arrived(client, space, &place, output).await
        }
        Verb::Query(query) => {
            let queues = client.queues();
            print_query(&query, |query| queues.query_all(query), output, ("queue", &fields::QUEUES), QUEUES).await
        }
        Verb::Keys(keys) => keys.show(async |request| client.queues().facets(request).await, output).await,
        Verb::Pause(Timed { some, length }) => {
            let paused = client.queue(&some.queue).pause(&some.request(length)?).await?;
            note_unknown_keys("channel", &NO_FIELDS, &paused.unknown_keys);
            note_nothing_there(client, &some).await
        }
        Verb::Drain(Timed { some, length }) => {
            let drained = client.queue(&some.queue).drain(&some.request(length)?).await?;
            note_unknown_keys("channel", &NO_FIELDS, &drained.unknown_keys);
            note_nothing_there(client, &some).await
        }
        Verb::Resume(some) => resume(client, &some).await,
        Verb::Taint { some, taints } => {
            let tainted = client.queue(&some.queue).taint(&taints.request(some.request(None)?)?).await?;
            note_unknown_keys("channel", &NO_FIELDS, &tainted.unknown_keys);
            Ok(())
        }
        Verb::Taints { queue } => output.one(&client.queue(&queue).query_taints().await?),
        Verb::Purge(removed) => removed.remove(false, client, output).await,
        Verb::Cancel(removed) => removed.remove(true, client, output).await,
    }
}
