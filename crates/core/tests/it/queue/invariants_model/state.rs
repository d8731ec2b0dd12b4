//! What the model knows: what it has asked for, and what replies and reads have shown.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    LogVersion, ReadOperation, Reading, WaiterId,
    limiter::Selector,
    queue::{
        AddDueItem, CreateQueue, Data, Delivery, FinishedView, GetFinishedItem, ItemState, ItemView, NewItem,
        QueryDeadLetters, QueryItems, WorkResult,
    },
    read::Step,
};
use willow_model::{Id, KeyValues, Kind};
use willow_query::{Filter, Query};

use super::{
    features::Feature,
    ops::{Channel, New, Take},
    usage::Limits,
};
use crate::support::{
    Logged, kv,
    queue::{Bench, config},
};

/// Both share all limits and all workers.
pub(super) const QUEUES: [&str; 2] = ["q", "r"];

/// A broken promise. The text starts with its name.
pub(super) type Checked = Result<(), String>;

/// Returns a broken promise from the function, unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($broken:tt)+) => {
        if !$holds {
            return Err(format!($($broken)+));
        }
    };
}
pub(super) use ensure;

pub(super) struct Model {
    pub(super) bench: Bench,
    pub(super) known: BTreeMap<Id, Known>,
    pub(super) queues: [QueueModel; 2],
    pub(super) limits: Limits,
    /// Empty with an older log.
    pub(super) groups: Vec<GroupModel>,
    /// Items in flight whose batch is still being filled.
    pub(super) collected: BTreeMap<Id, Collected>,
    /// The items and dead letters after the last step, oldest first.
    pub(super) seen: Vec<ItemView>,
    /// The time of the last step.
    pub(super) seen_ms: u64,
    /// Deliveries that no worker has settled. Their leases may have expired.
    pub(super) running: Vec<Running>,
    /// The deliveries of this step.
    pub(super) delivered: Vec<(Delivery, Take)>,
    /// The item that this step has updated, with the due time and the priority that it must have.
    pub(super) updated: Option<(Id, u64, i32)>,
    /// Requests of this step that got nothing.
    pub(super) unserved: Vec<Take>,
    /// How many empty polls have wanted each item while a limit blocked it.
    pub(super) denied_polls: BTreeMap<Id, u32>,
    /// Waiting workers, and whether the leader knows that they are connected.
    pub(super) waiting: BTreeMap<WaiterId, (Take, bool)>,
    /// The requests of producers.
    pub(super) sent: Vec<(New, NewItem)>,
    pub(super) fired: Vec<AddDueItem>,
    /// A logical clock that orders the versions of items.
    pub(super) events: u64,
}

#[derive(Default)]
pub(super) struct QueueModel {
    pub(super) added: Vec<Id>,
    /// Channels, and when their pause ends: never, with `u64::MAX`.
    pub(super) paused: BTreeMap<usize, u64>,
    pub(super) paused_schedules: BTreeSet<usize>,
    pub(super) draining: BTreeSet<usize>,
    /// Channels, and whether the taint is by query.
    pub(super) tainted: BTreeSet<(usize, bool)>,
    pub(super) max_items: Option<u64>,
    pub(super) max_bytes: Option<u64>,
    /// Whether it may have evicted history entries or dead letters.
    pub(super) is_forgetful: bool,
    /// By idempotency key, and by channel if the key is that of a period: the item, its channel and its data.
    #[expect(clippy::type_complexity, reason = "only this field has the type")]
    pub(super) keys: BTreeMap<(Box<str>, Option<usize>), (Id, usize, Data)>,
    /// The last position of its source.
    pub(super) position: u64,
    pub(super) receipts: BTreeMap<u64, Id>,
    /// By channel: the item, and when it is due.
    pub(super) schedules: BTreeMap<usize, (New, NewItem, u64)>,
}

#[derive(Default)]
pub(super) struct GroupModel {
    pub(super) members: Vec<Id>,
    /// The number of further members that are gone with their queue.
    pub(super) lost: u32,
    pub(super) is_sealed: bool,
    pub(super) is_cancelled: bool,
    /// It was cancelled, or a failure has cancelled its members.
    pub(super) is_stopped: bool,
    /// Its members that had failed or were cancelled after the last step, or after a retry.
    pub(super) failures: u32,
    pub(super) has_ended: bool,
    /// The bytes of its finished members, by queue.
    pub(super) finished_bytes: [u64; 2],
}

pub(super) struct Collected {
    pub(super) worker: usize,
    pub(super) attempt: u32,
    pub(super) at_ms: u64,
}

/// What is promised for an item.
pub(super) struct Known {
    pub(super) channel: Channel,
    pub(super) updatable: bool,
    pub(super) weight: u64,
    pub(super) tokens: u64,
    pub(super) max_runtime_ms: Option<u64>,
    pub(super) checkpoint: Option<Data>,
    /// The group that must end before it starts, and whether that may fail.
    pub(super) needs_group: Option<(usize, bool)>,
    pub(super) data: Data,
    /// When it got this data, in events.
    pub(super) version: u64,
    /// When it joined the strict order of its channel, in events.
    pub(super) strict_since: Option<u64>,
    /// The items that must succeed before it starts.
    pub(super) needs: Vec<Id>,
    /// It does not start earlier.
    pub(super) due_ms: u64,
    pub(super) expires_ms: Option<u64>,
    pub(super) next_attempt: u32,
    pub(super) has_succeeded: bool,
    pub(super) is_cancelled: bool,
    /// How its worker has ended it, and the output.
    pub(super) result: Option<(WorkResult, Option<Data>)>,
    /// It has left the queue and its dead letters, for a valid reason.
    pub(super) is_gone: bool,
    /// It may be a dead letter in the records, and a redrive has selected it.
    pub(super) may_return: bool,
    /// Whether its group was retried while its worker was still stopping. It comes back when that has ended.
    pub(super) is_retried: bool,
    /// The features that have had an effect on it.
    pub(super) effects: BTreeSet<Feature>,
}

pub(super) struct Running {
    pub(super) delivery: Delivery,
    pub(super) expires_ms: u64,
    pub(super) is_preempted: bool,
    /// `u64::MAX` without a maximum runtime.
    pub(super) timeout_ms: u64,
}

impl Known {
    /// It is back in its queue after it had ended.
    pub(super) fn restart(&mut self, now_ms: u64) {
        (self.due_ms, self.next_attempt, self.result) = (0, 1, None);
        self.expires_ms.take_if(|at_ms| *at_ms <= now_ms);
    }
}

impl Channel {
    pub(super) fn key_values(self) -> KeyValues {
        kv(&format!("pool=p c={}", self.number))
    }

    pub(super) fn query(self) -> Query {
        format!("c = {}", self.number).parse().expect("a query")
    }

    pub(super) fn id(self) -> Id {
        let queue = Id::derive(Kind::Queue, None, QUEUES[self.queue].as_bytes());
        Id::derive(Kind::Channel, Some(queue), self.key_values().as_bytes())
    }
}

pub(super) fn group_name(group: usize) -> KeyValues {
    kv(&format!("g={group}"))
}

pub(super) fn selector(queue: usize) -> Selector {
    Selector::Name(QUEUES[queue].into())
}

/// One of the candidates, counted back from the last.
pub(super) fn pick<T>(candidates: impl IntoIterator<Item = T>, at: usize) -> Option<T> {
    let candidates: Vec<T> = candidates.into_iter().collect();
    let at = at % candidates.len().max(1);
    candidates.into_iter().rev().nth(at)
}

pub(super) fn is_queued(item: &ItemView) -> bool {
    matches!(item.state, ItemState::Waiting | ItemState::Delayed)
}

/// Whether it waits for items, or has named a group.
pub(super) fn may_wait(item: &ItemView) -> bool {
    !item.after.is_empty() || item.details.as_ref().is_some_and(|details| !details.after_groups.is_empty())
}

/// A cancelled item uses its capacity until its worker knows.
pub(super) fn uses_capacity(item: &ItemView) -> bool {
    matches!(item.state, ItemState::InFlight | ItemState::Cancelled)
}

impl Model {
    pub(super) fn new(version: LogVersion) -> Self {
        let mut bench = Bench { logged: Logged::with_version(version) };
        let limits = Limits::create(&mut bench);
        let mut model = Self {
            seen_ms: bench.logged.now_ms,
            bench,
            known: BTreeMap::new(),
            queues: Default::default(),
            limits,
            seen: vec![],
            groups: vec![],
            collected: BTreeMap::new(),
            running: vec![],
            delivered: vec![],
            updated: None,
            unserved: vec![],
            denied_polls: BTreeMap::new(),
            waiting: BTreeMap::new(),
            sent: vec![],
            fired: vec![],
            events: 0,
        };
        (0..QUEUES.len()).for_each(|queue| model.create_queue(queue));
        model.create_groups();
        model
    }

    pub(super) fn create_queue(&mut self, queue: usize) {
        self.bench.logged.call(CreateQueue { name: QUEUES[queue].into(), key_values: None, config: config() });
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.bench.logged.now_ms
    }

    pub(super) fn next_event(&mut self) -> u64 {
        self.events += 1;
        self.events
    }

    /// Reads at the current time, which may be ahead of that of an idle space.
    pub(super) fn read<R: ReadOperation>(&self, read: R) -> Option<R::Reply> {
        let logged = &self.bench.logged;
        let mut reading = Reading::new(read.into(), 0).of_space(logged.space);
        loop {
            if let Step::Done(reply) = reading.step(&logged.machine, logged.now_ms).ok()? {
                return R::reply(reply);
            }
        }
    }

    /// The items and dead letters of both queues.
    pub(super) fn read_items(&self) -> Vec<ItemView> {
        let query = Query { limit: 1000, ..Query::default() };
        let mut items = Vec::new();
        for queue in (0..QUEUES.len()).map(selector) {
            let dead = QueryDeadLetters { queue: queue.clone(), query: query.clone(), with_data: true };
            let others = QueryItems { queue, query: query.clone(), states: vec![], with_data: true };
            items.extend([self.read(dead), self.read(others)].into_iter().flat_map(|page| page.expect("a page").items));
        }
        items.sort_by_key(|item| item.revision);
        items
    }

    pub(super) fn read_finished(&self, item: Id) -> Option<FinishedView> {
        self.read(GetFinishedItem { queue: selector(self.known[&item].channel.queue), item, within: Filter::all() })
    }

    /// Whether the log has the features from [`Feature::Cost`] on.
    pub(super) fn is_newest(&self) -> bool {
        self.bench.logged.machine.version().has(willow_core::Feature::ItemGroups)
    }

    pub(super) fn view(&self, item: Id) -> Option<&ItemView> {
        self.seen.iter().find(|view| view.id == item)
    }

    pub(super) fn channel_of(&self, item: &ItemView) -> Channel {
        self.known[&item.id].channel
    }

    /// The items and dead letters of a channel.
    pub(super) fn items_of(&self, channel: Channel) -> impl Iterator<Item = &ItemView> {
        self.seen.iter().filter(move |item| self.channel_of(item) == channel)
    }

    pub(super) fn ids(&self, is_wanted: impl Fn(&ItemView, Channel) -> bool) -> Vec<Id> {
        self.seen.iter().filter(|item| is_wanted(item, self.channel_of(item))).map(|item| item.id).collect()
    }

    pub(super) fn known_mut(&mut self, item: Id) -> &mut Known {
        self.known.get_mut(&item).expect("it was enqueued")
    }

    /// Notes that a feature has had an effect on these items.
    pub(super) fn mark(&mut self, feature: Feature, items: impl IntoIterator<Item = Id>) {
        for item in items {
            self.known_mut(item).effects.insert(feature);
        }
    }
}
