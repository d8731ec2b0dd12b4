//! A bounded copy of the state that determines when work starts. It is made by ordinary reads, one after the other, so the state
//! may change in between. Later reads win: an item that was seen waiting and then in flight counts as in flight.

mod reservations;

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    Listing, ReadOperation,
    limiter::{
        BucketView, Costs, CounterView, Limit, OverrideView, QueryBuckets, QueryCounters, QueryOverrides, QueryRules,
        RuleMode, RuleView, Selector, State, Zone,
    },
    queue::{
        ChannelView, GetItemGroup, GetQueryTaints, GetQueue, GetRecentConsumers, GroupTies, HistoryEntry,
        ItemGroupView, ItemState, ItemView, PastPause, PauseKind, QueryChannels, QueryConsumers, QueryHistory,
        QueryItems, QueryQueues, QueryTaints, QueueView, RecentRequest, WaitingConsumer, WorkResult,
    },
};
use willow_model::{
    Id, KeyValues,
    limits::PAGE_LIMIT,
    reserved::{QUEUE_NAME, QUEUE_WAITING},
};
use willow_query::{Filter, Query, eval::pattern_matches};

use self::reservations::{BehindReservation, behind_reservations};
use crate::usage::UsageRatios;

const PAGE: usize = PAGE_LIMIT as usize;
/// Waiting items of a queue that are copied, and as many in flight. The highest-priority ones come first.
pub const WAITING_MAX: usize = 2 * PAGE;
/// Queues that are simulated together, because they share limits.
pub const QUEUES_MAX: usize = 5;
/// The maximum number of rules that are examined, and of overrides of all rules together.
const RULES_MAX: usize = 2 * PAGE;
/// Item groups that are copied because items wait for them.
const GROUPS_MAX: usize = 200;

/// Serves the reads of one space.
pub trait Source: Sync {
    /// Why a read fails.
    type Error: Send;

    /// Serves a read.
    fn read<R>(&self, read: R) -> impl Future<Output = Result<R::Reply, Self::Error>> + Send
    where
        R: ReadOperation + Send,
        R::Reply: Send;

    /// The time zone with this name.
    fn zone(&self, name: &str, now_ms: u64) -> Option<Zone>;
}

/// Some queues, with the limits that apply to them.
#[derive(Clone, Debug)]
pub struct Workload {
    /// When the copy was complete, in ms since the Unix epoch.
    pub now_ms: u64,
    pub(crate) queues: Vec<QueueCopy>,
    pub(crate) rules: Vec<RuleCopy>,
    /// What holds, counters and further queues use under these rules.
    pub(crate) others: Vec<CounterView>,
    /// The usage of rate limits.
    pub(crate) windows: Vec<BucketView>,
    /// The buckets of concurrency limits that a signal has paused.
    pub(crate) paused: Vec<BucketView>,
    /// Channels of the first queue.
    pub(crate) behind_reservations: Vec<BehindReservation>,
    /// Whether there were too many rules or overrides to copy.
    pub(crate) lacks_rules: bool,
    /// The item groups that items wait for.
    pub(crate) groups: Vec<ItemGroupView>,
}

#[derive(Clone, Debug)]
pub(crate) struct RuleCopy {
    pub(crate) view: RuleView,
    pub(crate) zone: Option<Zone>,
    pub(crate) overrides: Vec<OverrideView>,
}

impl RuleCopy {
    /// Nobody knows which signals will come, so an adaptive bucket keeps its current limit, as an override.
    fn pin(&mut self, bucket: &BucketView) {
        let Some(adaptive) = bucket.adaptive.as_ref().filter(|it| Some(it.limit) < bucket.limit.most()) else { return };
        self.overrides.retain(|other| other.key_values != bucket.key_values);
        self.overrides.push(OverrideView {
            id: bucket.id(),
            rule: bucket.rule,
            name: format!("adapted-{}", bucket.id()).into(),
            key_values: bucket.key_values.clone(),
            limit: Limit::At(adaptive.limit),
            state: State::Active,
            revision: self.view.revision,
            overlaps: Vec::new(),
            guarantee: None,
            used: None,
            anchor: None,
        });
    }
}

#[derive(Clone, Debug)]
pub(crate) struct QueueCopy {
    pub(crate) view: QueueView,
    /// Items that are waiting or delayed, in dequeue order.
    pub(crate) waiting: Vec<ItemView>,
    pub(crate) in_flight: Vec<ItemView>,
    /// Whether there were too many items to copy.
    pub(crate) lacks_waiting: bool,
    pub(crate) lacks_in_flight: bool,
    /// The oldest entry first.
    pub(crate) history: Vec<HistoryEntry>,
    /// Only channels with metadata or taints.
    pub(crate) channels: Vec<ChannelView>,
    pub(crate) taints: Vec<QueryTaints>,
    pub(crate) requests: Vec<RecentRequest>,
    pub(crate) consumers: Vec<WaitingConsumer>,
    /// The time to which the ages of its items refer.
    pub(crate) now_ms: u64,
    usage: UsageRatios,
    pub(crate) past_pauses: Vec<PastPause>,
}

/// The work on an item: finished, in flight or not yet started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt<'a> {
    pub(crate) key_values: &'a KeyValues,
    /// Empty if it has no name.
    pub(crate) consumer: &'a str,
    pub(crate) due_ms: u64,
    pub(crate) started_ms: Option<u64>,
    pub(crate) ended_ms: Option<u64>,
    pub(crate) priority: i32,
    pub(crate) weight: u32,
    pub(crate) costs: &'a Costs,
    /// What it has reported, if it has ended.
    pub(crate) used: Option<&'a Costs>,
    pub(crate) runs_alone: bool,
    pub(crate) is_retry: bool,
    pub(crate) has_failed: bool,
    /// Orders items that were due in the same millisecond.
    pub(crate) revision: u64,
    /// Its groups, and when it was enqueued. Only for an attempt that has ended.
    pub(crate) groups: Option<(&'a GroupTies, u64)>,
}

impl Workload {
    /// Copies these queues, those that use the same limits now, and those that their items may depend on. `entries` is how much of
    /// each history is copied.
    ///
    /// # Errors
    /// If a read of one of these queues fails.
    pub async fn copy<S: Source>(source: &S, queues: &[Selector], entries: usize) -> Result<Self, S::Error> {
        let (mut rules, lacks_rules) = pages(source, all(), RULES_MAX, |query| QueryRules { query }).await?;
        rules.retain(|rule| {
            rule.mode == RuleMode::Enforce
                && rule.state == State::Active
                && rule.key_values.get(QUEUE_WAITING).is_none()
        });
        let mut copies = Vec::new();
        for queue in queues.iter().take(QUEUES_MAX) {
            copies.push(QueueCopy::read(source, queue, entries).await?);
        }
        let mut applied = rules_of(&copies, &rules);
        let mut others = users_of(source, &applied, &copies).await?;
        let names: BTreeSet<&str> = others.iter().filter_map(queue_of).collect();
        let asked_for = copies.len();
        let tied = tied_queues(source, &copies).await;
        let tied = tied.iter().map(|name| &**name).filter(|name| !names.contains(name));
        for name in names.iter().copied().chain(tied).collect::<Vec<_>>().into_iter().take(QUEUES_MAX - asked_for) {
            // Any program can count under the name of a queue, even if there is none.
            copies.extend(QueueCopy::read(source, &Selector::Name(name.into()), entries).await.ok());
        }
        if copies.len() > asked_for {
            applied = rules_of(&copies, &rules);
            others = users_of(source, &applied, &copies).await?;
        }
        let now_ms = copies.iter().map(|queue| queue.now_ms).max().unwrap_or_default();
        let groups = groups_of(source, &copies).await;
        let behind_reservations = match copies.first() {
            Some(queue) if !applied.is_empty() => behind_reservations(source, queue).await,
            _ => Vec::new(),
        };
        let mut workload = Self {
            now_ms,
            queues: copies,
            rules: Vec::new(),
            others,
            windows: Vec::new(),
            paused: Vec::new(),
            behind_reservations,
            lacks_rules,
            groups,
        };
        workload.add_rules(source, applied).await?;
        Ok(workload)
    }

    async fn add_rules<S: Source>(&mut self, source: &S, rules: Vec<RuleView>) -> Result<(), S::Error> {
        let (counters, mut left) = (counters_of(&self.queues), RULES_MAX);
        for view in rules {
            let mut overrides = Vec::new();
            if view.overrides > 0 {
                let read = |query| QueryOverrides { rule: Selector::Id(view.id), query };
                let (found, are_more) = pages(source, all(), left, read).await?;
                (left, self.lacks_rules) = (left.saturating_sub(found.len()), self.lacks_rules || are_more);
                overrides = found;
                overrides.retain(|one| one.guarantee.is_some() || applies(&one.key_values, &counters));
            }
            let zone = view.time_zone.as_ref().and_then(|name| source.zone(name, self.now_ms));
            self.rules.push(RuleCopy { view, zone, overrides });
        }
        if self.rules.iter().any(|rule| rule.view.flow.is_adaptive) {
            let query = Query { limit: PAGE_LIMIT, ..parsed("@current_limit >= 0 order by @held_back desc") };
            for bucket in source.read(QueryBuckets { query, of_rules: Filter::all() }).await?.items {
                self.rules.iter_mut().filter(|rule| rule.view.id == bucket.rule).for_each(|rule| rule.pin(&bucket));
                self.paused.extend(Some(bucket).filter(|it| it.opens_in_ms.is_some() && it.limit.per_ms().is_none()));
            }
        }
        let with_window = self.rules.iter().filter(|rule| rule.view.limit.per_ms().is_some());
        let with_window: BTreeSet<Id> = with_window.map(|rule| rule.view.id).collect();
        if !with_window.is_empty() {
            let query = Query { limit: PAGE_LIMIT, ..parsed("@used >= 1 order by @fullness desc missing exclude") };
            self.windows = source.read(QueryBuckets { query, of_rules: Filter::all() }).await?.items;
            self.windows.retain(|bucket| with_window.contains(&bucket.rule));
        }
        Ok(())
    }

    /// The names of the queues. Those that were asked for come first.
    pub fn queue_names(&self) -> impl Iterator<Item = &str> {
        self.queues.iter().map(|queue| &*queue.view.name)
    }
}

impl QueueCopy {
    async fn read<S: Source>(source: &S, queue: &Selector, entries: usize) -> Result<Self, S::Error> {
        let view = source.read(GetQueue { queue: queue.clone() }).await?;
        let (counts, queue) = (view.counts, || queue.clone());
        let items = |states: &[ItemState]| {
            let states = states.to_vec();
            move |query| QueryItems { queue: queue(), query, states: states.clone(), with_data: false }
        };
        let (mut waiting, mut lacks_waiting) = (Vec::new(), false);
        let both = [(ItemState::Delayed, counts.delayed, PAGE), (ItemState::Waiting, counts.waiting, WAITING_MAX)];
        for (state, count, most) in both {
            // Sorting takes a pass over all items. Without it, those of a channel come in their true order.
            let (query, most) = match state {
                _ if count <= most as u64 => (all(), most),
                ItemState::Delayed => (parsed("order by @due_in_ms"), most),
                _ => (parsed("order by @priority desc, @revision"), most),
            };
            if count > 0 || state == ItemState::Waiting {
                let (found, are_more) = pages(source, query, most, items(&[state])).await?;
                lacks_waiting |= are_more;
                waiting.extend(in_turns(found, count <= most as u64));
            }
        }
        let (in_flight, lacks_in_flight) = pages(source, all(), WAITING_MAX, items(&[ItemState::InFlight])).await?;
        let (history, _) = pages(source, all(), entries, |query| QueryHistory { queue: queue(), query }).await?;
        let (consumers, _) = pages(source, all(), PAGE, |query| QueryConsumers { queue: queue(), query }).await?;
        let recent = source.read(GetRecentConsumers { queue: queue(), joins_partitions: false }).await?;
        let mut copy = Self {
            view,
            waiting,
            in_flight,
            lacks_waiting,
            lacks_in_flight,
            history: history.into_iter().rev().map(|view| HistoryEntry { output: None, ..view.entry }).collect(),
            channels: Vec::new(),
            taints: source.read(GetQueryTaints { queue: queue(), within: Filter::all() }).await?,
            requests: recent.requests,
            past_pauses: recent.pauses,
            consumers,
            now_ms: recent.now_ms,
            usage: UsageRatios::default(),
        };
        copy.remove_outdated();
        copy.usage = UsageRatios::new(copy.history.iter().rev().filter(|entry| was_worked_on(entry)));
        let ids: BTreeSet<Id> = copy.waiting.iter().chain(&copy.in_flight).map(|item| item.channel).collect();
        for ids in Vec::from_iter(ids).chunks(PAGE) {
            let query = Query { ids: Some(ids.to_vec()), ..all() };
            let (channels, _) = pages(source, query, PAGE, |query| QueryChannels { queue: queue(), query }).await?;
            copy.channels.extend(channels.into_iter().filter(|one| one.metadata.is_some() || !one.taints.is_empty()));
        }
        Ok(copy)
    }

    /// Removes items that a later read has seen, too.
    fn remove_outdated(&mut self) {
        // An item that is processed repeatedly has the same id and attempt each time, so only the newest entries count.
        let ended: BTreeMap<(Id, u32), u64> =
            self.history.iter().map(|entry| ((entry.item, entry.attempt), entry.ended_ms)).collect();
        let now_ms = self.now_ms;
        let has_ended = |item: &ItemView, attempt: u32, since_ms: Option<u64>| {
            let since_ms = now_ms.saturating_sub(since_ms.unwrap_or_default());
            ended.get(&(item.id, attempt)).is_some_and(|ended_ms| *ended_ms > since_ms)
        };
        self.in_flight.retain(|item| !has_ended(item, item.attempts, item.worked_ms));
        let mut seen: BTreeSet<Id> = self.in_flight.iter().map(|item| item.id).collect();
        self.waiting.retain(|item| !has_ended(item, item.attempts + 1, item.waited_ms) && seen.insert(item.id));
        self.waiting.sort_by_key(|item| (item.turn.1, item.revision));
    }

    /// All attempts: those that have ended, then those in flight, then those that are due.
    pub(crate) fn attempts(&self) -> Vec<Attempt<'_>> {
        let defaults = &self.view.config.defaults;
        let ended = self.history.iter().filter(|entry| was_worked_on(entry)).map(|entry| {
            let started_ms = entry.ended_ms.saturating_sub(entry.worked_ms);
            let has_options = entry.weight > 0;
            Attempt {
                key_values: &entry.key_values,
                consumer: entry.consumer.as_deref().unwrap_or_default(),
                due_ms: started_ms.saturating_sub(entry.waited_ms),
                started_ms: Some(started_ms),
                ended_ms: Some(entry.ended_ms),
                priority: if has_options { entry.priority } else { defaults.priority },
                weight: if has_options { entry.weight } else { defaults.weight },
                costs: &entry.costs,
                used: Some(&entry.used),
                runs_alone: if has_options { entry.runs_alone } else { defaults.in_order || defaults.updatable },
                is_retry: entry.attempt > 1,
                has_failed: matches!(entry.result, WorkResult::Failed | WorkResult::Dead),
                revision: entry.revision.0,
                groups: entry.groups.as_deref().zip(entry.enqueued_ms),
            }
        });
        // No change of limits or workers helps an item that is paused.
        let due =
            self.waiting.iter().filter(|item| item.state == ItemState::Waiting && self.paused_until_ms(item).is_none());
        ended.chain(self.in_flight.iter().chain(due).map(|item| self.attempt_of(item))).collect()
    }

    /// The pauses of dequeues, each with its end, if it has one.
    pub(crate) fn pauses(&self) -> impl Iterator<Item = (Option<&Query>, Option<u64>)> {
        let pauses = self.view.pauses.iter().enumerate().filter(|(_, (kind, _))| *kind == PauseKind::Dequeue);
        pauses.map(|(at, (_, query))| (query.as_ref(), self.view.pause_ends_ms.get(at).copied().flatten()))
    }

    /// When the last pause of the item ends. `u64::MAX` if one has no end.
    pub(crate) fn paused_until_ms(&self, item: &ItemView) -> Option<u64> {
        let own =
            self.pauses().filter(|(query, _)| query.is_none_or(|query| query.selects(item.channel, &item.key_values)));
        own.map(|(_, ends_ms)| ends_ms.unwrap_or(u64::MAX)).max()
    }

    /// The usage that an attempt has reported, or will probably report.
    pub(crate) fn usage_of(&self, attempt: &Attempt<'_>) -> Costs {
        attempt.used.cloned().unwrap_or_else(|| self.usage.predict(attempt.weight, attempt.costs))
    }

    /// The time from which the history is complete. Earlier entries were evicted, or were not copied.
    pub(crate) fn known_since_ms(&self) -> u64 {
        self.history.first().filter(|entry| entry.number > 0).map_or(0, |entry| entry.ended_ms)
    }

    /// The present or next attempt of an item.
    pub(crate) fn attempt_of<'a>(&self, item: &'a ItemView) -> Attempt<'a> {
        let started_ms = item.worked_ms.map(|worked_ms| self.now_ms.saturating_sub(worked_ms));
        Attempt {
            key_values: &item.key_values,
            consumer: item.consumer.as_deref().unwrap_or_default(),
            due_ms: started_ms.unwrap_or(self.now_ms).saturating_sub(item.waited_ms.unwrap_or_default()),
            started_ms,
            ended_ms: None,
            priority: if item.turn.0 == 0 && item.turn.1 > 0 { i32::MAX } else { item.options.priority },
            weight: item.options.weight,
            costs: &item.options.costs,
            used: None,
            runs_alone: item.options.in_order || item.options.updatable,
            is_retry: item.attempts > u32::from(started_ms.is_some()),
            has_failed: false,
            revision: item.revision.0,
            groups: None,
        }
    }

    /// The key values under which the limiter counts an item of this queue.
    pub(crate) fn counter_of(&self, key_values: &KeyValues) -> KeyValues {
        key_values.with_reserved(QUEUE_NAME, &*self.view.name).unwrap_or_else(|_| key_values.clone())
    }
}

/// Items that are cancelled or expire while they wait have an entry, too.
pub(crate) fn was_worked_on(entry: &HistoryEntry) -> bool {
    entry.worked_ms > 0 || entry.consumer.is_some() || matches!(entry.result, WorkResult::Done | WorkResult::Failed)
}

/// A failed item is old, but is behind newer items of its channel, so it takes their position in the order.
fn in_turns(mut items: Vec<ItemView>, are_in_channel_order: bool) -> Vec<ItemView> {
    for at in 1..if are_in_channel_order { items.len() } else { 0 } {
        let (before, item) = (&items[at - 1], &items[at]);
        let is_behind = before.channel == item.channel && before.turn.0 == item.turn.0;
        if is_behind && item.state == ItemState::Waiting && before.turn.1 >= item.turn.1 {
            items[at].turn.1 = items[at - 1].turn.1 + 1;
        }
    }
    items
}

/// The groups that an item may still wait for.
pub(crate) fn awaited_groups(item: &ItemView) -> &[KeyValues] {
    let details = item.details.as_ref().filter(|_| item.state == ItemState::Delayed);
    details.map_or(&[], |details| &details.after_groups)
}

/// The groups that items wait for. Items have no estimate if theirs is missing here, for example because the caller may not see it.
async fn groups_of<S: Source>(source: &S, queues: &[QueueCopy]) -> Vec<ItemGroupView> {
    let awaited: BTreeSet<&KeyValues> =
        queues.iter().flat_map(|queue| &queue.waiting).flat_map(awaited_groups).collect();
    let mut groups = Vec::new();
    for key_values in awaited.into_iter().take(GROUPS_MAX) {
        groups.extend(source.read(GetItemGroup { key_values: key_values.clone(), wait_ms: 0 }).await.ok());
    }
    groups
}

/// The other queues that may have work that items of these ones wait for.
async fn tied_queues<S: Source>(source: &S, queues: &[QueueCopy]) -> Vec<Box<str>> {
    let has_dependencies = |item: &ItemView| !item.after.is_empty() || !awaited_groups(item).is_empty();
    if !queues.iter().any(|queue| queue.view.ties > 0 && queue.waiting.iter().any(has_dependencies)) {
        return Vec::new();
    }
    let (mut found, _) = pages(source, all(), PAGE, |query| QueryQueues { query }).await.unwrap_or_default();
    found.retain(|view| view.ties > 0 && view.counts.waiting + view.counts.delayed + view.counts.in_flight > 0);
    found.into_iter().map(|view| view.name).filter(|name| queues.iter().all(|queue| queue.view.name != *name)).collect()
}

fn counters_of(queues: &[QueueCopy]) -> Vec<KeyValues> {
    let of_queue = |queue: &QueueCopy| {
        let items = queue.waiting.iter().chain(&queue.in_flight).map(|item| &item.key_values);
        let channels: BTreeSet<&KeyValues> = items.chain(queue.history.iter().map(|entry| &entry.key_values)).collect();
        channels.into_iter().map(|key_values| queue.counter_of(key_values)).collect::<Vec<_>>()
    };
    queues.iter().flat_map(of_queue).collect()
}

fn applies(pattern: &KeyValues, counters: &[KeyValues]) -> bool {
    counters.iter().any(|counter| pattern_matches(pattern, counter))
}

fn rules_of(queues: &[QueueCopy], rules: &[RuleView]) -> Vec<RuleView> {
    let counters = counters_of(queues);
    rules.iter().filter(|rule| applies(&rule.key_values, &counters)).cloned().collect()
}

fn queue_of(counter: &CounterView) -> Option<&str> {
    counter.key_values.get(QUEUE_NAME)?.as_str()
}

/// The counters under these rules, without the items of these queues.
async fn users_of<S: Source>(
    source: &S,
    rules: &[RuleView],
    queues: &[QueueCopy],
) -> Result<Vec<CounterView>, S::Error> {
    if rules.is_empty() {
        return Ok(Vec::new());
    }
    let query = parsed(&format!("not {QUEUE_WAITING} = true"));
    let (mut counters, _) = pages(source, query, 2 * WAITING_MAX, |query| QueryCounters { query }).await?;
    let mut of_items: BTreeMap<KeyValues, Vec<&ItemView>> = BTreeMap::new();
    for queue in queues {
        // Items that started after the copy are already in the counters. Those that are counted twice would block slots
        // permanently.
        for item in queue.in_flight.iter().chain(&queue.waiting) {
            of_items.entry(queue.counter_of(&item.key_values)).or_default().push(item);
        }
    }
    for counter in &mut counters {
        let Some(items) = of_items.get(&counter.key_values) else { continue };
        let sum = |unit: Option<&str>| {
            items.iter().map(|item| item.options.costs.counted(unit, item.options.weight.into())).sum()
        };
        counter.amount = counter.amount.saturating_sub(sum(None));
        counter.costs = counter.costs.iter().map(|(unit, cost)| (unit, cost.saturating_sub(sum(Some(unit))))).collect();
    }
    let is_limited =
        |counter: &CounterView| rules.iter().any(|rule| pattern_matches(&rule.key_values, &counter.key_values));
    counters.retain(|counter| counter.amount > 0 && is_limited(counter));
    counters.truncate(PAGE);
    Ok(counters)
}

fn all() -> Query {
    Query::default()
}

fn parsed(text: &str) -> Query {
    text.parse().expect("the queries of this file are well-formed")
}

/// Reads up to `most` resources. Also returns whether there are more.
async fn pages<S, R, V>(
    source: &S,
    mut query: Query,
    most: usize,
    read: impl Fn(Query) -> R,
) -> Result<(Vec<V>, bool), S::Error>
where
    S: Source,
    R: ReadOperation<Reply = Listing<V>> + Send,
    V: Send,
{
    query.limit = PAGE_LIMIT;
    let mut found = Vec::new();
    // A page may end early, if its resources are large or hard to find.
    for _ in 0..3 * most.div_ceil(PAGE) {
        let page = source.read(read(query.clone())).await?;
        found.extend(page.items);
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            return Ok((found, false));
        }
        if found.len() >= most {
            break;
        }
    }
    Ok((found, true))
}
