//! `willow item`.

use std::{cell::Cell, time::Duration};

use clap::{Subcommand, ValueEnum};
use willow_api::{
    item::{CalendarPeriod, DequeueRequest, Earlier, IfFailed, ItemState, LeaseRequest, NewItem, RawJson},
    queue::RescheduleTo,
};
use willow_client::{Client, QueueHandle};
use willow_model::{Origin, fields};

use super::{
    bulk::{Change, SomeItems},
    delivery,
    find_item::WhichItem,
    finished,
    group::Membership,
    import::{self, Import},
    jobs::{self, Find},
    logs,
    queue::note_pauses,
    result, when,
    which::{Which, note_misspelt_query},
};
use crate::commands::{
    NO_FIELDS,
    diagnose::{explain, keys::KeysArguments, lookalikes, watch::watch},
    note_unknown_keys, print_items, print_query_as,
};
use crate::{
    args::{
        ItemOptions, QueryArguments,
        costs::Cost,
        duration,
        groups::{After, AfterGroup},
        key_values, ms,
        on_failure::OnFailure,
        read_query, stdin_or, time,
    },
    commands::interrupt,
    output::{
        DELIVERIES, Format, ITEMS, Output, export,
        failure::{Failure, code},
    },
    quote::word,
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Enqueue an item; if its channel has a waiting updatable item, update that one instead
    Enqueue(Box<Enqueue>),
    /// Enqueue items from standard input: one JSON object per line, in the format of the API
    EnqueueBatch {
        /// Queue name
        queue: String,
    },
    /// Enqueue items from a file: JSON lines, CSV, TSV or a spreadsheet
    Import(Box<Import>),
    /// Dequeue items under a lease
    Dequeue(Box<Dequeue>),
    /// Run a worker: dequeue items, and run a command for each or POST it to a URL; the exit code or status decides the outcome
    Work(Box<crate::commands::queues::work::Arguments>),
    /// Borrow a resource from a pool, such as a test phone, for a command; it is returned when the command exits
    Borrow(Box<crate::commands::queues::borrow::Arguments>),
    /// Cancel an item, or all that match a query; the worker of an item in flight is told to stop
    Cancel(SomeItems),
    /// Move an item, or all that match a query, to the front of the queue
    Front(SomeItems),
    /// Make a delayed item, or all that match a query, due now, even in retry backoff or before its dependencies
    RunNow(SomeItems),
    /// Change the due time or priority of waiting items
    Change(Change),
    /// Print the result of an item; the exit code reports the outcome
    Result {
        #[command(flatten)]
        which: WhichItem,
        /// Timeout for waiting until the item has finished
        #[arg(long, value_parser = duration, default_value = "0s")]
        wait: Duration,
    },
    #[command(flatten)]
    Delivery(delivery::Verb),
    /// Show one job in any state: an item, a dead letter, or the record of a finished one
    Get {
        #[command(flatten)]
        which: WhichItem,
        /// Show the finished item with these key values, even if another one is unfinished
        #[arg(long)]
        finished: bool,
    },
    /// Find jobs in any state, unfinished or finished, by key values, state and time
    #[command(after_help = jobs::EXAMPLES)]
    Find(Box<Find>),
    /// Print the logs and the traceback of each attempt; key values name the newest job that has them
    Logs(WhichItem),
    /// Enqueue a copy of a finished item
    Rerun(WhichItem),
    /// Explain why an item is not being delivered, how many are ahead of it, and what uses its limits
    Explain(WhichItem),
    /// Estimate when an item will start
    When(WhichItem),
    /// List unfinished items without dequeuing them; `find` lists jobs in all states
    #[command(visible_alias = "list")]
    Query {
        /// Queue name
        queue: String,
        #[command(flatten)]
        query: QueryArguments,
        /// Only items in these states, separated by commas
        #[arg(long = "state", value_enum, value_delimiter = ',')]
        states: Vec<State>,
        /// Include item data
        #[arg(long)]
        data: bool,
        /// List finished items instead, latest first; with --data, also their results
        #[arg(long, conflicts_with = "states")]
        finished: bool,
    },
    /// Show the keys of items, and the most frequent values of each key
    Keys {
        /// Queue name
        queue: String,
        #[command(flatten)]
        keys: KeysArguments,
    },
    /// Print a line whenever an item is enqueued, delivered, changed or removed, until you press Ctrl-C
    Watch {
        /// Queue name
        queue: String,
        /// Query that selects items, such as 'os = "linux"'; `-` reads standard input
        #[arg(default_value = "")]
        query: String,
    },
}

#[derive(Clone, Copy, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum State {
    Waiting,
    Delayed,
    InFlight,
    /// Only for an error that says where dead items are
    #[value(hide = true)]
    Dead,
}

impl From<State> for ItemState {
    fn from(state: State) -> Self {
        match state {
            State::Waiting => Self::Waiting,
            State::Delayed => Self::Delayed,
            State::InFlight => Self::InFlight,
            State::Dead => Self::Dead,
        }
    }
}

#[derive(clap::Args)]
pub(crate) struct Enqueue {
    /// Queue name
    queue: String,
    /// Key values of the item's channel, such as repo=willow os=linux
    #[arg(required = true, value_name = "KEY=VALUE")]
    key_values: Vec<String>,
    /// Item data as JSON; `-` reads standard input
    #[arg(long)]
    data: Option<String>,
    #[command(flatten)]
    options: ItemOptions,
    #[command(flatten)]
    on_failure: OnFailure,
    #[command(flatten)]
    cost: Cost,
    #[command(flatten)]
    membership: Membership,
    /// Delay delivery by this duration
    #[arg(long, value_parser = duration)]
    delay: Option<Duration>,
    /// Schedule delivery for this time at the earliest, such as '2026-12-24 08:00'
    #[arg(long, value_name = "TIME", conflicts_with = "delay")]
    at: Option<String>,
    /// Debounce: deliver only the last item of a burst, once its channel has had no new item for this long
    #[arg(long, value_parser = duration, conflicts_with_all = ["delay", "at"])]
    debounce: Option<Duration>,
    /// Maximum debounce delay, even if new items keep arriving [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "debounce")]
    at_the_latest: Option<Duration>,
    #[command(flatten)]
    after: After,
    /// Queue of the dependencies in --after [default: the same queue; an id is found in any queue]
    #[arg(long, value_name = "QUEUE", requires = "after")]
    after_queue: Option<String>,
    #[command(flatten)]
    after_group: AfterGroup,
    /// What happens if a dependency (--after) fails [default: give-up]
    #[arg(long, value_enum)]
    if_failed: Option<AfterFailure>,
    /// Time to live: dead-letter the item if it is not completed within this time. A running attempt is not interrupted
    #[arg(long, value_parser = duration)]
    expires_in: Option<Duration>,
    /// Wait up to this long for the item to complete, and print its result
    #[arg(long, value_parser = duration)]
    wait: Option<Duration>,
    /// Deduplication: enqueuing again with the same key adds nothing
    #[arg(long)]
    idempotency_key: Option<String>,
    /// Deduplicate per calendar period: enqueue only once in this hour, day, week or month, across all producers
    #[arg(long, value_enum, value_name = "PERIOD", conflicts_with = "idempotency_key")]
    once_per: Option<Period>,
    /// Time zone of --at and --once-per, such as Europe/Berlin
    #[arg(long)]
    time_zone: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Period {
    Hour,
    Day,
    Week,
    Month,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum AfterFailure {
    /// Dead-letter this item too
    GiveUp,
    /// Deliver this item anyway
    Continue,
}

impl From<AfterFailure> for IfFailed {
    fn from(choice: AfterFailure) -> Self {
        match choice {
            AfterFailure::GiveUp => Self::GiveUp,
            AfterFailure::Continue => Self::Continue,
        }
    }
}

impl From<Period> for CalendarPeriod {
    fn from(period: Period) -> Self {
        match period {
            Period::Hour => Self::Hour,
            Period::Day => Self::Day,
            Period::Week => Self::Week,
            Period::Month => Self::Month,
        }
    }
}

#[derive(clap::Args)]
pub(crate) struct Dequeue {
    /// Queue name
    queue: String,
    #[command(flatten)]
    which: Which,
    /// Maximum number of items (batch size) [default: the limit of the query, otherwise 1]
    #[arg(long)]
    max_items: Option<u32>,
    /// Lease of the delivery (visibility timeout)
    #[arg(long, value_parser = duration)]
    lease: Option<Duration>,
    /// Timeout for waiting for the first item (long polling)
    #[arg(long, value_parser = duration, default_value = "0s")]
    wait: Duration,
    /// Worker name, visible to other clients
    #[arg(long)]
    consumer: Option<String>,
    /// After the first item, wait up to this long for a full batch
    #[arg(long, value_parser = duration)]
    batch_wait: Option<Duration>,
    /// All items of a batch have the same value for this key
    #[arg(long, value_name = "KEY")]
    batch_key: Option<String>,
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let items = |queue: &str| client.queue(queue).items();
    match verb {
        Verb::Enqueue(enqueue) => add(client, *enqueue, output).await,
        Verb::Result { which, wait } => {
            let item = which.find_newest(client).await?;
            result::show(client, (&which.queue, &items(&which.queue)), item, wait, output).await
        }
        Verb::Change(change) => change.run(client, output).await,
        Verb::Delivery(verb) => delivery::run(client, verb, output).await,
        Verb::EnqueueBatch { queue } => import::enqueue_batch(client, &queue, output).await,
        Verb::Import(arguments) => import::import(client, *arguments, output).await,
        Verb::Dequeue(dequeue) => take(client, *dequeue, output).await,
        Verb::Work(arguments) => crate::commands::queues::work::run(client, *arguments).await,
        Verb::Borrow(_) => unreachable!("the caller handles it, because it has its own exit codes"),
        Verb::Cancel(some) => some.cancel(client, output).await,
        Verb::Front(some) => some.reschedule(RescheduleTo::Front, client, output).await,
        Verb::RunNow(some) => some.reschedule(RescheduleTo::Now, client, output).await,
        Verb::Get { which, finished: true } => finished::get(client, &which, output).await,
        Verb::Get { which, finished: false } => get(client, &which, output).await,
        Verb::Find(find) => find.run(client, output).await,
        Verb::Logs(which) => logs::show(client, &which, output).await,
        Verb::Rerun(which) => finished::rerun(client, &which, output).await,
        Verb::When(which) => when::show(client, &which, output).await,
        Verb::Explain(which) => explain::item(client, &which.queue, which.find_next(client).await?, output).await,
        Verb::Keys { queue, keys } => {
            keys.show(async |request| client.queue(&queue).items().facets(request).await, output).await
        }
        Verb::Query { queue, query, data, finished: true, .. } => {
            finished::list(client, &queue, &query, data, output).await
        }
        Verb::Query { queue, query, states, data, .. } => list(client, &queue, &query, states, data, output).await,
        Verb::Watch { queue, query } => watch(items(&queue).follow(&read_query(&query)?), output).await,
    }
}

async fn get(client: &Client, which: &WhichItem, output: &Output) -> Result<(), Failure> {
    let shown = async { output.one(&client.queue(&which.queue).items().get(which.find(client).await?).await?) }.await;
    if shown.as_ref().is_err_and(|failure| failure.code() == code::NOT_FOUND) {
        match jobs::get(client, which, output).await {
            Ok(job) => return output.one(&job),
            // An older server has no jobs, but may have the finished item.
            Err(failure) if failure.code() == code::NOT_FOUND => {
                if let Ok(item) = finished::fetch(client, which, output).await {
                    return output.one(&item);
                }
            }
            Err(failure) => return Err(failure),
        }
    }
    shown
}

async fn list(
    client: &Client,
    queue: &str,
    query: &QueryArguments,
    states: Vec<State>,
    with_data: bool,
    output: &Output,
) -> Result<(), Failure> {
    let states: Vec<ItemState> = states.into_iter().map(Into::into).collect();
    if states.contains(&ItemState::Dead) {
        let hint = format!("dead items are not listed here, but by `willow dead-letter list {}`", word(queue));
        return Err(Failure::usage(hint));
    }
    let items = client.queue(queue).items().in_states(&states);
    let items = if with_data { items.with_data() } else { items };
    let (pages, about) = (|query| items.query_all(query), ("item", &fields::ITEMS));
    if output.format() != Format::Table {
        return print_items(
            query,
            pages,
            output,
            about,
            if output.format() == Format::Csv { export::ITEMS } else { ITEMS },
        )
        .await;
    }
    print_query_as(query, pages, output, about, ITEMS, async |found| when::rows(&items, found).await).await?;
    note_pauses(client, queue).await;
    Ok(())
}

async fn add(client: &Client, enqueue: Enqueue, output: &Output) -> Result<(), Failure> {
    let (name, wait) = (enqueue.queue.clone(), enqueue.wait);
    let items = client.queue(&name).items();
    let queue = client.queue(enqueue.after_queue.as_ref().unwrap_or(&name));
    let item = new_item(enqueue)?;
    let (others, costs) = (item.after.clone(), item.costs.clone());
    let added = items.enqueue(&item.into_request(None)).await?;
    for unknown in added.unknown_after.iter().filter_map(|at| others.get(at)) {
        note_unknown_channel(&queue, unknown).await;
    }
    if added.waits_for == Some(0) && added.unknown_after.is_empty() && others.iter().any(|other| other.group.is_none())
    {
        note_missing_others(&queue, &others).await;
    }
    if let Some(limit) = added.max_weight {
        eprintln!("note: the weight of this item exceeds a limit of {limit}, so it cannot start until that is raised");
    }
    lookalikes::note_unknown_units(client, &costs).await;
    if added.cost_exceeds_limit {
        eprintln!("note: a cost of this item exceeds a limit, so it cannot start until that is raised");
    }
    match wait {
        Some(wait) => result::wait(client, (&name, &items), &added, wait, output).await,
        None => output.one(&added),
    }
}

async fn note_unknown_channel(queue: &QueueHandle, other: &Earlier) {
    let Some(named) = other.key_values.as_ref().and_then(|named| named.check(Origin::User).ok()) else { return };
    let channels = queue.channels();
    let hint = lookalikes::hint(&named, |query| channels.query_all(query)).await;
    eprintln!("note: this item does not wait for {named}, which is neither in the queue nor in its history{hint}");
}

/// Says that an item waits for nothing, although it should: a key may be misspelt.
async fn note_missing_others(queue: &QueueHandle, others: &[Earlier]) {
    let (mut hint, channels) = (String::new(), queue.channels());
    for other in others.iter().filter_map(|other| other.key_values.as_ref()?.check(Origin::User).ok()) {
        hint += &lookalikes::hint(&other, |query| channels.query_all(query)).await;
    }
    eprintln!("note: this item has no dependency; what --after names has finished or never existed{hint}");
}

/// The default of `--at-the-latest`.
const DEBOUNCE_MAX: Duration = Duration::from_secs(60 * 60);

fn new_item(enqueue: Enqueue) -> Result<NewItem, Failure> {
    if enqueue.time_zone.is_some() && enqueue.at.is_none() && enqueue.once_per.is_none() {
        return Err(Failure::usage("--time-zone requires --at or --once-per"));
    }
    let mut item = NewItem::new(key_values(&enqueue.key_values)?);
    item.data = enqueue.data.as_deref().map(json).transpose()?;
    item.set_options(enqueue.options.request());
    let debounce = enqueue.debounce.map(|quiet| enqueue.at_the_latest.map_or(quiet, |latest| quiet.min(latest)));
    item.delay_ms = enqueue.delay.or(debounce).map(ms);
    item.due_at = enqueue.at.map(|at| time::read(&at, enqueue.time_zone.as_deref())).transpose()?;
    if enqueue.debounce.is_some() {
        (item.updatable, item.postpone_max_ms) = (Some(true), Some(ms(enqueue.at_the_latest.unwrap_or(DEBOUNCE_MAX))));
    }
    (item.after, item.if_failed) = (enqueue.after.earlier()?, enqueue.if_failed.map(Into::into));
    for other in &mut item.after {
        other.queue.clone_from(&enqueue.after_queue);
    }
    item.after.extend(enqueue.after_group.earlier()?);
    item.on_failure = enqueue.on_failure.handler();
    item.costs = enqueue.cost.amounts()?;
    enqueue.membership.apply([&mut item])?;
    item.expires_in_ms = enqueue.expires_in.map(ms);
    item.idempotency_key = enqueue.idempotency_key;
    item.once_per = enqueue.once_per.map(Into::into);
    item.time_zone = enqueue.time_zone.filter(|_| item.once_per.is_some());
    Ok(item)
}

/// The value of `--data`.
pub(in crate::commands) fn json(data: &str) -> Result<RawJson, Failure> {
    let text = stdin_or(data)?;
    if data == "-" && text.trim().is_empty() {
        return Err(Failure::usage("standard input is empty; without --data, an item has no data"));
    }
    serde_json::from_str(&text).map(RawJson).map_err(|error| {
        let is_text = !text.trim_start().starts_with(['{', '[', '"']);
        let cure = if is_text { "; a string needs double quotes, as in --data '\"hello\"'" } else { "" };
        Failure::usage(format!("--data is not JSON: {error}{cure}"))
    })
}

async fn take(client: &Client, dequeue: Dequeue, output: &Output) -> Result<(), Failure> {
    let query = read_query(&dequeue.which.query)?;
    let request = DequeueRequest {
        max_items: dequeue.max_items.or_else(|| query.explicit_limit()),
        lease_ms: dequeue.lease.map(ms),
        wait_ms: Some(ms(dequeue.wait)),
        consumer: dequeue.consumer,
        batch_wait_ms: dequeue.batch_wait.map(ms),
        batch_key: dequeue.batch_key,
        ..dequeue.which.request()?
    };
    let items = client.queue(&dequeue.queue).items();
    let call = async |left| items.dequeue(&DequeueRequest { wait_ms: Some(ms(left)), ..request.clone() }).await;
    let is_noted = Cell::new(false);
    let misspelt = async || {
        if !is_noted.replace(true) {
            note_misspelt_query(client, &dequeue.queue, &query).await?;
        }
        Ok(String::new())
    };
    let reply = interrupt::wait(client, dequeue.wait, call, misspelt).await?;
    let shown = match output.format() {
        Format::Json => output.one(&reply),
        _ => output.list(&reply.items, DELIVERIES),
    };
    if let Err(failure) = shown {
        let give_back = async {
            for delivery in &reply.items {
                let request = LeaseRequest { lease_token: delivery.lease_token, request_id: None };
                items.release(delivery.item, &request).await?;
            }
            Ok(())
        };
        return Err(interrupt::give_back(failure, give_back).await);
    }
    if !is_noted.get() {
        note_unknown_keys("channel", &NO_FIELDS, &reply.unknown_keys);
        if reply.items.is_empty() && reply.unknown_keys.is_empty() && !query.filter.is_all() {
            let _only_a_note = note_misspelt_query(client, &dequeue.queue, &query).await;
        }
    }
    if reply.items.is_empty() && output.format() == Format::Table {
        eprintln!("there is no item for you now; `willow channel explain` says why a channel gives none");
    }
    Ok(())
}
