//! The resources that the clients of a run use, and how to create them.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::limiter::{self, Costs, CreateOverride, CreateRule, Limit, QueryCounters, RuleMode};
use willow_core::locker::GetLock;
use willow_core::queue::{
    self, Backoff, CreateQueue, ItemOptions, Position, QueryDeadLetters, QueryItems, QueueConfig,
};
use willow_core::{Command, Listing, Space, limiter::Selector};
use willow_model::{Id, KeyValues, Value};
use willow_query::Query;

use crate::history::{Census, ChannelCensus, CounterCensus, ItemState, Job, JobState, Setup, Stored, Window};
use crate::scripts::queue::SHELF_CHANNELS;
use crate::scripts::{Stage, pairs};

/// Locks; the last one is a semaphore.
pub const LOCKS: [&str; 4] = ["l0", "l1", "l2", "s0"];
/// The resources that the clients compete for.
pub(super) const STAGE: Stage = Stage {
    exclusive: LOCKS.split_at(3).0,
    semaphores: LOCKS.split_at(3).1,
    counters: &COUNTERS,
    channels: &CHANNELS,
    updated: &UPDATED,
};
/// A counter and a channel that share a rate limit.
const MAILS: [&str; 2] = ["t3.m0", "t4.m0"];
/// Counters, by team.
pub const COUNTERS: [&str; 5] = ["t0.j0", "t0.j1", "t1.j0", "t1.j1", MAILS[0]];
/// Channels with the limits of the teams.
pub const CHANNELS: [&str; 7] = ["t0.c0", "t0.c1", "t0.c2", "t1.c0", "t1.c1", "t1.c2", MAILS[1]];
/// Channels whose items are updated while they wait.
pub const UPDATED: [&str; 2] = ["u0", "u1"];
/// The queue of all these channels.
pub const WORK: &str = "work";
/// A queue from which no worker takes items.
pub const SHELF: &str = "shelf";
/// The resources of clients that disconnect: locks, a counter with a limit, and a queue with a channel of the same name.
pub(super) const LEFT_LOCKS: [&str; 2] = ["left0", "left1"];
pub(super) const LEFT_COUNTER: &str = "t2.j0";
/// Counters of a team that no other client uses. The second one has a share of the limit, and lends it to the first.
pub const LENT: [&str; 2] = ["t5.j0", "t5.j9"];
/// The queue of clients that disconnect.
pub const LEFT: &str = "left";
/// A queue with fair queuing by namespace.
pub const TURNS: &str = "turns";
/// A strict FIFO queue. Its second channel depends on the first.
pub const ORDERED: &str = "ordered";
pub(super) const STEPS: [&str; 2] = ["first", "second"];
/// All queues of the clients.
pub const QUEUES: [&str; 5] = [WORK, SHELF, LEFT, TURNS, ORDERED];
/// Number of namespaces, and of channels that each of them has.
pub(super) const NAMESPACES: u32 = 4;
pub(super) const PARTS: u32 = 3;
/// The partition key, and its values. Every resource has it, so that any space can be partitioned.
pub const TENANT: &str = "tenant";
pub const TENANTS: [&str; 6] = ["t0", "t1", "t2", "t3", "t4", "t5"];
/// Resources with this key belong to probes, and are in no history.
pub const PROBE: &str = "probe";
/// In a partitioned space, these teams also share a global limit.
const POOLED: [&str; 2] = ["t0.", "t1."];
const POOL: &str = "pool";
const POOL_LIMIT: u64 = 8;
/// The limit of each team.
pub const LIMIT: u64 = 6;
/// The rate limit of [`MAILS`], and its window in ms.
const WINDOW_LIMIT: u64 = 6;
const WINDOW_MS: u64 = 4000;
/// How much faster than true time the log time may run: half a percent, in thousandths.
const FAST_MILLI: u64 = 5;
/// How far ahead a leader may jump at once while it catches up with its wall clock, in ms.
const AHEAD_MS: u64 = 1;

/// The setup, which is the same for every run.
#[must_use]
pub fn setup() -> Setup {
    let mut setup = Setup { clock_fast_milli: FAST_MILLI, clock_ahead_ms: AHEAD_MS, ..Setup::default() };
    setup.shelves = BTreeSet::from([SHELF.to_owned()]);
    for name in COUNTERS.iter().chain(&CHANNELS).chain([&LEFT_COUNTER]).chain(&LENT) {
        let bucket = name.split('.').next().unwrap_or_default().to_owned();
        setup.limits.insert(bucket.clone(), LIMIT);
        setup.buckets.insert((*name).to_owned(), vec![bucket]);
    }
    let counters = MAILS.map(str::to_owned).into();
    setup.windows = vec![Window { counters, limit: WINDOW_LIMIT, per_ms: WINDOW_MS }];
    let channels = (0..NAMESPACES).flat_map(|namespace| (0..PARTS).map(move |part| (namespace, part)));
    let [first, second] = STEPS.map(str::to_owned);
    setup.in_order = [(first.clone(), None), (second, Some(first))].into();
    setup.turns = channels.map(|(namespace, part)| (channel_of(namespace, part), format!("n{namespace}"))).collect();
    setup
}

/// The setup of a space that gets partitioned, and has [`global_rule`].
#[must_use]
pub fn partitioned_setup() -> Setup {
    let mut setup = setup();
    setup.limits.insert(POOL.to_owned(), POOL_LIMIT);
    let pooled = setup.buckets.iter_mut().filter(|(name, _)| is_pooled(name));
    pooled.for_each(|(_, buckets)| buckets.push(POOL.to_owned()));
    let fixed = [&LOCKS[..], &LEFT_LOCKS, &UPDATED, &STEPS, &[LEFT]].concat().into_iter().map(str::to_owned);
    let shelved = (0..SHELF_CHANNELS).map(|number| format!("s{number}"));
    let names = fixed.chain(shelved).chain(setup.buckets.keys().chain(setup.turns.keys()).cloned());
    setup.tenants = names.map(|name| (name.clone(), tenant_of(&name).to_owned())).collect();
    setup
}

/// A concurrency limit without the partition key.
#[must_use]
pub fn global_rule() -> Command {
    rule(POOL, [(POOL, Value::Any)], Limit::At(POOL_LIMIT)).into()
}

/// A rule that is enforced, and counts amounts.
#[must_use]
pub fn rule<const N: usize>(name: &str, pattern: [(&str, Value); N], limit: Limit) -> CreateRule {
    let key_values = KeyValues::pattern(pattern).expect("short names are valid patterns");
    let mode = RuleMode::Enforce;
    CreateRule {
        name: name.into(),
        key_values,
        limit,
        mode,
        beside: false,
        zone: None,
        unit: None,
        anchor: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }
}

fn is_pooled(name: &str) -> bool {
    POOLED.iter().any(|team| name.starts_with(team))
}

/// Resources that are used together, or whose order is checked, have the same tenant.
fn tenant_of(name: &str) -> &'static str {
    let number = match name.as_bytes() {
        _ if name.starts_with(LEFT) => 2,
        [b't' | b'u', digit, ..] => digit - b'0',
        [b's', digit] => digit - b'0' + 1,
        [b'l', ..] => 0,
        [b'n', ..] => 3,
        _ => 4,
    };
    TENANTS[usize::from(number) % TENANTS.len()]
}

/// The key values of a lock, counter or channel.
pub(super) fn key_values(name: &str) -> KeyValues {
    let mut pairs = pairs(name);
    pairs.push((TENANT, tenant_of(name)));
    pairs.extend(is_pooled(name).then_some((POOL, "teams")));
    KeyValues::user(pairs).expect("short names are valid key values")
}

/// A channel of a namespace.
pub(super) fn channel_of(namespace: u32, part: u32) -> String {
    format!("n{namespace}.p{part}")
}

/// The reverse of [`key_values`]. Ignores reserved keys.
pub(super) fn name(key_values: &KeyValues) -> String {
    let get = |key: &str| key_values.get(key).and_then(|value| value.as_str().map(str::to_owned));
    let first = get("team").or_else(|| get("namespace"));
    match (first, ["job", "mail", "part", "channel"].into_iter().find_map(get)) {
        (Some(first), Some(rest)) => format!("{first}.{rest}"),
        _ => get("name").unwrap_or_else(|| key_values.to_string()),
    }
}

/// The commands that create the resources of a run.
#[must_use]
pub fn prepare() -> Vec<Command> {
    let queue = |name: &str| {
        let config = QueueConfig {
            max_bytes: None,
            keep_results_ms: None,
            max_items: None,
            max_dead_letters: 100_000,
            defaults: defaults(),
            keep_records_ms: None,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        Command::from(CreateQueue { name: name.into(), key_values: None, config })
    };
    let window = Limit::new(Some(WINDOW_LIMIT), Some(WINDOW_MS));
    // In a partitioned space, the second one is global.
    let rules = [
        rule("team", [("team", Value::Any), (TENANT, Value::Any)], Limit::At(LIMIT)),
        rule("mail", [("mail", Value::Any)], window),
    ]
    .map(Command::from);
    let share = CreateOverride {
        rule: Selector::Name("team".into()),
        name: "lent".into(),
        key_values: KeyValues::pattern([("job", "j9")]).expect("a short name is a value"),
        limit: Limit::Unlimited,
        anchor: None,
        guarantee: Some(1),
    };
    QUEUES.into_iter().map(queue).chain(rules).chain([share.into()]).collect()
}

/// The options of all items that set none.
#[must_use]
pub fn defaults() -> ItemOptions {
    ItemOptions {
        updatable: false,
        costs: Costs::NONE,
        max_runtime_ms: None,
        max_attempts: Some(5),
        backoff: Backoff { initial_ms: 50, factor_milli: 2000, max_ms: 400, jitter_milli: 200 },
        retry_position: Position::Back,
        lease_ms: 1000,
        priority: 0,
        weight: 1,
        in_order: false,
        inherited: Default::default(),
        job: None,
    }
}

/// Everything that is stored in a space, for the checkers.
#[must_use]
pub fn census(space: &Space, now_ms: u64) -> Census {
    let mut census = Census {
        locks: space.locker().len() as u64,
        waiting: space.waiting() as u64,
        overdue_ms: space.next_deadline_ms().map_or(0, |at_ms| now_ms.saturating_sub(at_ms)),
        ..Census::default()
    };
    let mut in_flight: BTreeMap<String, u64> = BTreeMap::new();
    for lock in LOCKS.iter().chain(&LEFT_LOCKS) {
        let view = space.read(&GetLock { lock: lock_id(lock) });
        let owners = view.into_iter().flat_map(|view| view.holders).filter_map(|holder| holder.owner);
        census.holders.extend(owners.map(|owner| ((*lock).to_owned(), owner.into())));
    }
    for queue in QUEUES {
        let selector = || Selector::Name(queue.into());
        let live = everything(|query| {
            let read = QueryItems { queue: selector(), query: query.clone(), states: vec![], with_data: true };
            space.read(&read).ok()
        });
        let dead = everything(|query| {
            let read = QueryDeadLetters { queue: selector(), query: query.clone(), with_data: true };
            space.read(&read).ok()
        });
        for item in live.into_iter().chain(dead) {
            let channel = name(&item.key_values);
            if matches!(item.state, queue::ItemState::InFlight | queue::ItemState::Cancelled) {
                *in_flight.entry(channel.clone()).or_default() += u64::from(item.options.weight);
            }
            census.items.push(Stored {
                queue: queue.to_owned(),
                channel,
                item: item.id.to_string(),
                revision: item.revision.0,
                data: super::item_data::name(item.data.as_deref().unwrap_or_default(), item.payload),
                state: state(item.state),
            });
        }
    }
    let counters = everything(|query| space.read(&QueryCounters { query: query.clone() }).ok());
    let counter = |counter: limiter::CounterView| CounterCensus {
        counter: name(&counter.key_values),
        amount: counter.amount,
        held: counter.held,
    };
    let counters = counters.into_iter().filter(|counter| counter.key_values.get(PROBE).is_none());
    census.counters = counters.map(counter).collect();
    // The Limiter stores only counters to which a rule applies.
    census.channels = in_flight.into_iter().map(|(channel, in_flight)| ChannelCensus { channel, in_flight }).collect();
    census
}

/// A job of this queue, for the checkers.
#[must_use]
pub fn job(queue: &str, view: &queue::JobView) -> Job {
    let queue::ItemView { id, key_values, data, payload, .. } = &view.item;
    let state = match view.state {
        queue::JobState::Waiting | queue::JobState::Delayed | queue::JobState::InFlight => JobState::Unfinished,
        queue::JobState::Dead => JobState::Dead,
        queue::JobState::Done => JobState::Done,
        queue::JobState::Cancelled => JobState::Cancelled,
        queue::JobState::Purged => JobState::Purged,
        queue::JobState::Superseded => JobState::Superseded,
    };
    let has_data = data.is_some() || payload.is_some();
    let data = has_data.then(|| super::item_data::name(data.as_deref().unwrap_or_default(), *payload));
    Job { queue: queue.to_owned(), channel: name(key_values), item: id.to_string(), data, state }
}

/// All pages of a listing.
fn everything<T>(mut page: impl FnMut(&Query) -> Option<Listing<T>>) -> Vec<T> {
    let mut query = Query { limit: 1000, ..Query::default() };
    let mut all = Vec::new();
    while let Some(listing) = page(&query) {
        all.extend(listing.items);
        query.page_token = listing.next_page_token;
        if query.page_token.is_none() {
            break;
        }
    }
    all
}

pub(super) fn state(state: queue::ItemState) -> ItemState {
    match state {
        queue::ItemState::Waiting => ItemState::Waiting,
        queue::ItemState::Delayed => ItemState::Delayed,
        queue::ItemState::InFlight | queue::ItemState::Cancelled => ItemState::InFlight,
        queue::ItemState::Dead => ItemState::Dead,
    }
}

pub(super) fn lock_id(name: &str) -> Id {
    willow_core::locker::id(&key_values(name))
}
