//! `willow queue`.

use std::collections::BTreeSet;

use clap::Subcommand;
use willow_api::{
    ErrorCode, Revision,
    channel::TaintChannelsRequest,
    limiter::Limit,
    queue::{CreateQueueRequest, PatchQueueRequest, QueueActionRequest, StandingPause},
    space::IsolateQueueRequest,
};
use willow_client::{Client, Error};
use willow_model::fields;
use willow_query::Query;

use super::{bulk, channel::Taints, history};
use crate::commands::{
    NO_FIELDS,
    admin::space::{Place, arrived},
    answer,
    diagnose::{explain, keys::KeysArguments},
    note_other_value, note_unknown_keys,
};
use crate::{
    args::{ItemOptions, QueryArguments, bytes, key_values, limit, read_query, some_query, word},
    output::{CONSUMERS, Output, QUEUES, failure::Failure},
};

/// Settings of a queue.
#[derive(clap::Args)]
pub(crate) struct Settings {
    /// The most items that it may hold, or "unlimited"
    #[arg(long, value_parser = limit)]
    max_items: Option<Limit>,
    /// The most dead letters that it keeps
    #[arg(long)]
    max_dead_letters: Option<u64>,
    /// The memory for its history, such as 1MiB; with 0, it has none
    #[arg(long, value_parser = bytes)]
    history_bytes: Option<u64>,
    #[command(flatten)]
    items: ItemOptions,
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Add a queue
    Create {
        /// Its name
        name: String,
        /// A label, such as team=ci, by which queries find it; can be repeated
        #[arg(long = "label")]
        labels: Vec<String>,
        /// If there is such a queue already, only change the settings that you give
        #[arg(long)]
        if_missing: bool,
        #[command(flatten)]
        settings: Settings,
    },
    /// Show one queue
    Get {
        /// Its name or id
        queue: String,
    },
    /// Show what a queue did in each minute of the last hour
    Activity {
        /// Its name or id
        queue: String,
    },
    /// List the consumers that wait for items of a queue
    Consumers {
        /// Its name or id
        queue: String,
        #[command(flatten)]
        query: QueryArguments,
    },
    /// Change some settings of a queue; the others stay as they are
    Update {
        /// Its name or id
        queue: String,
        #[command(flatten)]
        settings: Settings,
        /// Do this only if it has this revision
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// Delete a queue and its contents
    Delete {
        /// Its name or id
        queue: String,
        /// Do this only if it has this revision
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// List queues
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Show which labels queues have, and the most frequent values of each
    Keys(KeysArguments),
    /// Stop deliveries, from the whole queue or from the channels that match
    Pause(Part),
    /// Refuse new items, so that the queue gets empty
    Drain(Part),
    /// End a pause or drain; use the same query
    Resume(Part),
    /// Taint all channels that match, now and later; only consumers that tolerate this get their items
    Taint {
        #[command(flatten)]
        some: Part,
        #[command(flatten)]
        taints: Taints,
    },
    /// List the taints that a queue has for queries
    Taints {
        /// Its name or id
        queue: String,
    },
    /// Remove waiting and delayed items
    Purge(Removed),
    /// Remove all items, and stop the work on those that somebody has
    Cancel(Removed),
    /// Give a queue nodes of its own, so that its load does not affect others; everybody can use it as before
    Isolate {
        /// Its name or id
        queue: String,
        /// The name of its new space; by default, that of the queue
        #[arg(long = "as", value_name = "SPACE")]
        new_space: Option<String>,
        #[command(flatten)]
        place: Place,
        /// Give the queue its own copies of rules that count it together with others
        #[arg(long)]
        copy_rules: bool,
    },
}

#[derive(clap::Args)]
pub(crate) struct Part {
    /// Its name or id
    queue: String,
    /// Only channels that match this query
    #[arg(long)]
    query: Option<String>,
}

#[derive(clap::Args)]
pub(crate) struct Removed {
    /// Its name or id
    queue: String,
    /// Only items that match this query, such as 'os = "linux" and @attempts > 3'
    #[arg(long)]
    query: Option<String>,
    /// Change nothing, and say how many items this would remove
    #[arg(long)]
    dry_run: bool,
}

impl Removed {
    async fn remove(&self, with_running: bool, client: &Client, output: &Output) -> Result<(), Failure> {
        let Self { queue, query, dry_run } = self;
        bulk::remove(client, queue, query.as_deref(), (*dry_run, with_running), output).await
    }
}

impl Part {
    fn request(&self) -> Result<QueueActionRequest, Failure> {
        Ok(QueueActionRequest { query: some_query(self.query.as_deref())?, request_id: None })
    }
}

/// Ends a pause, and says which others there are.
async fn resume(client: &Client, some: &Part) -> Result<(), Failure> {
    let queue = client.queue(&some.queue);
    let resumed = queue.resume(&some.request()?).await;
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
        for StandingPause { query, .. } in found.pauses {
            eprintln!("note: paused: {}", explain::paused(query.as_ref(), queue));
        }
    }
}

/// Says if a query selects nothing now. A value may be misspelt.
async fn note_nothing_there(client: &Client, some: &Part) -> Result<(), Failure> {
    let Some(query) = &some.query else { return Ok(()) };
    let (query, queue) = (read_query(query)?, client.queue(&some.queue));
    let channels = queue.channels();
    // Not everybody who may do this may look at the channels.
    if let Ok(Some(page)) = channels.query_all(Query { limit: 1, ..query.clone() }).next_page().await
        && page.items.is_empty()
    {
        eprintln!("note: nothing matches now; this counts for what comes later");
        note_other_value("channel", &query, |query| channels.query_all(query)).await;
    }
    Ok(())
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Create { name, labels, if_missing, settings } => {
            let request = CreateQueueRequest {
                key_values: if labels.is_empty() { None } else { Some(key_values(&labels)?.into()) },
                max_items: settings.max_items,
                max_dead_letters: settings.max_dead_letters,
                history_bytes: settings.history_bytes,
                defaults: Some(settings.items.request()),
                ..CreateQueueRequest::new(name)
            };
            let queues = client.queues();
            output.one(&if if_missing { queues.ensure(&request).await? } else { queues.create(&request).await? })
        }
        Verb::Get { queue } => output.one(&client.queue(&queue).get().await?),
        Verb::Activity { queue } => history::activity(client, &queue, output).await,
        Verb::Consumers { queue, query } => {
            let (consumers, fields) = (client.queue(&queue).consumers(), ("consumer", &fields::CONSUMERS));
            answer(&query, |query| consumers.query_all(query), output, fields, CONSUMERS).await
        }
        Verb::Update { queue, settings, if_match } => {
            let request = PatchQueueRequest {
                max_items: settings.max_items,
                max_dead_letters: settings.max_dead_letters,
                history_bytes: settings.history_bytes,
                defaults: Some(settings.items.request()),
                request_id: None,
            };
            output.one(&client.queue(&queue).update(&request, if_match.map(Revision)).await?)
        }
        Verb::Delete { queue, if_match } => output.one(&client.queue(&queue).delete(if_match.map(Revision)).await?),
        Verb::Isolate { queue, new_space: space, place, copy_rules } => {
            let request = IsolateQueueRequest { space, nodes: place.nodes.clone(), copy_rules, request_id: None };
            let space = client.queue(&queue).isolate(&request).await?;
            arrived(client, space, &place, output).await
        }
        Verb::Query(query) => {
            let queues = client.queues();
            answer(&query, |query| queues.query_all(query), output, ("queue", &fields::QUEUES), QUEUES).await
        }
        Verb::Keys(keys) => keys.show(async |request| client.queues().facets(request).await, output).await,
        Verb::Pause(some) => {
            let paused = client.queue(&some.queue).pause(&some.request()?).await?;
            note_unknown_keys("channel", &NO_FIELDS, &paused.unknown_keys);
            note_nothing_there(client, &some).await
        }
        Verb::Drain(some) => {
            let drained = client.queue(&some.queue).drain(&some.request()?).await?;
            note_unknown_keys("channel", &NO_FIELDS, &drained.unknown_keys);
            note_nothing_there(client, &some).await
        }
        Verb::Resume(some) => resume(client, &some).await,
        Verb::Taint { some, taints } => {
            let QueueActionRequest { query, request_id } = some.request()?;
            let request = TaintChannelsRequest { query, taints: taints.list()?, request_id };
            let tainted = client.queue(&some.queue).taint(&request).await?;
            note_unknown_keys("channel", &NO_FIELDS, &tainted.unknown_keys);
            Ok(())
        }
        Verb::Taints { queue } => output.one(&client.queue(&queue).query_taints().await?),
        Verb::Purge(removed) => removed.remove(false, client, output).await,
        Verb::Cancel(removed) => removed.remove(true, client, output).await,
    }
}
