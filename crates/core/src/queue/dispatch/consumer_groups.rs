//! Waiting consumers, in groups that want the same.
//!
//! If a channel becomes available, it is compared with groups, not with each consumer. Most queries contain an
//! equality, such as `os = "linux"`. Their groups are listed under it, so the channel is compared only with groups
//! whose equality it has, and with those that have none. If a thousand consumers ask for a thousand different values,
//! one of them is looked at.
//!
//! Groups are asked in the order of their oldest consumers. So the first that wants the channel gets it. If the entry
//! has no time left, the next one continues there.

use std::collections::{BTreeMap, BTreeSet};

use willow_encoding::Layout;
use willow_query::{Compiled, Filter, Index, Op, Query};

use crate::{
    WaiterId,
    context::work::Work,
    limits,
    queue::state::{
        channel::{Term, term, terms_of},
        query_taints::tolerates,
        rows::Channel,
    },
    table::Slot,
    types::{
        dequeue::{Dequeue, Order, Toleration},
        queue::Taint,
    },
};

/// A group is listed under at most this many terms, because all of them change with its oldest consumer.
const TERMS_MAX: usize = 32;

/// Consumers with the same query and tolerations.
#[derive(Debug)]
pub(in crate::queue) struct Group {
    pub(in crate::queue) compiled: Compiled,
    pub(in crate::queue) tolerations: Vec<Toleration>,
    pub(in crate::queue) waiters: BTreeSet<WaiterId>,
    /// Consumers that do not want to wait. They get an answer as soon as the search for them is complete.
    without_wait: BTreeSet<WaiterId>,
    key: Vec<u8>,
    seat: u64,
    /// Every channel that matches has one of these. If there are none, the group is compared with every channel.
    terms: Vec<Term>,
}

/// Groups by their oldest consumer, each with its number.
type ByAge = BTreeSet<(WaiterId, u64)>;

/// All groups of one queue.
#[derive(Debug, Default)]
pub(in crate::queue) struct Groups {
    groups: BTreeMap<u64, Group>,
    by_key: BTreeMap<Vec<u8>, u64>,
    by_seat: BTreeSet<(u64, u64)>,
    all: ByAge,
    by_term: BTreeMap<Term, ByAge>,
    without_term: ByAge,
    next: u64,
    waiting: usize,
    /// How many of them are [ranked](Dequeue::is_ranked).
    ranked: usize,
    /// Consumers whose callers are away: they are in no group.
    pub(in crate::queue) away: BTreeSet<WaiterId>,
}

/// Comparing so many taints with a toleration costs as much as a row.
const COMPARED_PER_ROW: usize = 4;

/// Which consumer takes a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Taker {
    /// The one that waits longest of those that want it.
    Consumer(WaiterId),
    Nobody,
    /// None that waits longer than this one. It and the others are still to be asked.
    AskFrom(WaiterId),
}

/// The query that a channel must match for a dequeue. The order is a part of it, because it may exclude channels
/// without a key.
pub(in crate::queue) fn channel_query(dequeue: &Dequeue) -> Query {
    let order_by = match &dequeue.order {
        Order::By(keys) => keys.clone(),
        _ => vec![],
    };
    let Query { filter, ids, key_count, matching, .. } = dequeue.query.clone();
    Query { filter, ids, key_count, matching, order_by, limit: 1, ..Query::default() }
}

/// The cost of comparing so many taints for queries with these tolerations, in rows. The taints of a channel itself cost nothing,
/// as in the first version of the log: an entry must get equally far on nodes of both versions.
pub(in crate::queue) fn rows_to_tolerate(taints: usize, tolerations: &[Toleration]) -> usize {
    taints * tolerations.len() / COMPARED_PER_ROW
}

impl Dequeue {
    /// Whether its order says how its items compare with those of other dequeues.
    pub(super) const fn is_ranked(&self) -> bool {
        matches!(self.order, Order::Priority)
    }
}

impl Groups {
    pub(in crate::queue) fn waiting(&self) -> usize {
        self.waiting
    }

    pub(super) fn ranked(&self) -> usize {
        self.ranked
    }

    /// How many different things the consumers want.
    pub(super) fn count(&self) -> usize {
        self.groups.len()
    }

    pub(in crate::queue) fn insert(&mut self, waiter: WaiterId, dequeue: &Dequeue, index: &Index) {
        let key = key(dequeue);
        let number = self.by_key.get(&key).copied().unwrap_or_else(|| {
            let query = channel_query(dequeue);
            let (compiled, tolerations) = (index.compile(&query), dequeue.tolerations.clone());
            let terms =
                Some(equality_terms(&query.filter)).filter(|terms| terms.len() <= TERMS_MAX).unwrap_or_default();
            let (waiters, without_wait) = (BTreeSet::new(), BTreeSet::new());
            self.next += 1;
            self.by_key.insert(key.clone(), self.next);
            let seat = seat(&key);
            self.by_seat.insert((seat, self.next));
            self.groups.insert(self.next, Group { compiled, tolerations, waiters, without_wait, key, seat, terms });
            self.next
        });
        self.waiting += 1;
        self.ranked += usize::from(dequeue.is_ranked());
        self.update_group(number, |group| {
            group.waiters.insert(waiter);
            if dequeue.wait_ms == 0 {
                group.without_wait.insert(waiter);
            }
        });
    }

    pub(in crate::queue) fn remove(&mut self, waiter: WaiterId, dequeue: &Dequeue) {
        if self.away.remove(&waiter) {
            return;
        }
        let Some(number) = self.by_key.get(&key(dequeue)).copied() else { return };
        if !self.groups.get(&number).is_some_and(|group| group.waiters.contains(&waiter)) {
            return;
        }
        self.waiting -= 1;
        self.ranked -= usize::from(dequeue.is_ranked());
        self.update_group(number, |group| {
            group.waiters.remove(&waiter);
            group.without_wait.remove(&waiter);
        });
        if let Some(group) = self.groups.get(&number).filter(|group| group.waiters.is_empty()) {
            self.by_key.remove(&group.key);
            self.by_seat.remove(&(group.seat, number));
            self.groups.remove(&number);
        }
    }

    /// Changes the consumers of a group. It is listed by the oldest of them.
    fn update_group(&mut self, number: u64, update: impl FnOnce(&mut Group)) {
        let Some(group) = self.groups.get_mut(&number) else { return };
        let before = group.waiters.first().copied();
        update(group);
        let after = group.waiters.first().copied();
        if before == after {
            return;
        }
        let relist = |groups: &mut ByAge| {
            before.map(|waiter| groups.remove(&(waiter, number)));
            groups.extend(after.map(|waiter| (waiter, number)));
        };
        relist(&mut self.all);
        if group.terms.is_empty() {
            relist(&mut self.without_term);
        }
        for term in &group.terms {
            let groups = self.by_term.entry(term.clone()).or_default();
            relist(groups);
            if groups.is_empty() {
                self.by_term.remove(term);
            }
        }
    }

    /// The consumer that takes a channel: the one that waits longest, from `from` on, of those that want it.
    pub(in crate::queue) fn first_taker(
        &self,
        slot: Slot<Channel>,
        (channel, taints): (&Channel, &[Taint]),
        index: &Index,
        from: WaiterId,
        work: &mut Work,
    ) -> Taker {
        let of_queries = taints.len().saturating_sub(channel.taints().len());
        for (asked, (waiter, group)) in self.candidates(channel, from).enumerate() {
            if asked > 0 && work.is_spent() {
                return Taker::AskFrom(waiter);
            }
            work.spend(group.compiled.rows_per_test() + rows_to_tolerate(of_queries, &group.tolerations));
            if group.wants(slot, taints, index) {
                return Taker::Consumer(waiter);
            }
        }
        Taker::Nobody
    }

    /// Groups that want a channel. Only the oldest are looked at, because there may be too many for a read.
    pub(in crate::queue) fn that_want<'a>(
        &'a self,
        slot: Slot<Channel>,
        (channel, taints): (&'a Channel, &'a [Taint]),
        index: &'a Index,
    ) -> impl Iterator<Item = &'a Group> {
        let candidates = self.candidates(channel, WaiterId(0)).map(|(_, group)| group);
        candidates.take(limits::READ_ROWS).filter(move |group| group.wants(slot, taints, index))
    }

    /// The consumers of each group that wants a channel: the oldest, and how many they are. So many groups are asked at most.
    pub(in crate::queue) fn that_wait_for(
        &self,
        slot: Slot<Channel>,
        (channel, taints): (&Channel, &[Taint]),
        index: &Index,
        groups: usize,
        work: &mut Work,
    ) -> Vec<(WaiterId, usize)> {
        let mut wants = |group: &Group| {
            work.spend(group.compiled.rows_per_test() + rows_to_tolerate(taints.len(), &group.tolerations));
            group.wants(slot, taints, index)
        };
        let candidates = self.candidates(channel, WaiterId(0)).take(groups).filter(|(_, group)| wants(group));
        candidates.map(|(oldest, group)| (oldest, group.waiters.len())).collect()
    }

    /// Groups that may want a channel, by age, each once.
    fn candidates(&self, channel: &Channel, from: WaiterId) -> impl Iterator<Item = (WaiterId, &Group)> {
        let terms: Vec<Term> = if self.by_term.is_empty() { vec![] } else { terms_of(channel).collect() };
        let lists = terms.iter().filter_map(|term| self.by_term.get(term)).chain([&self.without_term]);
        let mut lists: Vec<_> = lists.map(|groups| groups.range((from, 0)..).copied().peekable()).collect();
        let mut last = None;
        std::iter::from_fn(move || {
            loop {
                let heads = lists.iter_mut().enumerate().filter_map(|(at, list)| Some((*list.peek()?, at)));
                let (group, at) = heads.min()?;
                lists[at].next();
                // A group that is listed under two terms of the channel comes twice.
                if last.replace(group) != Some(group) {
                    return Some((group.0, self.groups.get(&group.1)?));
                }
            }
        })
    }

    /// The oldest consumer of a group, from `from` on.
    pub(in crate::queue) fn next(&self, from: WaiterId) -> Option<WaiterId> {
        self.all.range((from, 0)..).next().map(|(waiter, _)| *waiter)
    }

    /// The first [`seat`] from `from` on, and the oldest consumer of its group.
    pub(super) fn next_seat(&self, from: u64) -> Option<(u64, WaiterId)> {
        let (seat, number) = self.by_seat.range((from, 0)..).next()?;
        Some((*seat, *self.groups.get(number)?.waiters.first()?))
    }

    /// The [`seat`] of the group whose oldest consumer this is.
    pub(super) fn seat_of(&self, oldest: WaiterId) -> Option<u64> {
        Some(self.groups.get(&self.group_of(oldest)?)?.seat)
    }

    /// The oldest consumer that wants the same as this dequeue.
    pub(in crate::queue) fn first_like(&self, dequeue: &Dequeue) -> Option<WaiterId> {
        self.all_like(dequeue).next()
    }

    /// The consumers that want the same as this dequeue, the oldest first.
    pub(in crate::queue) fn all_like(&self, dequeue: &Dequeue) -> impl Iterator<Item = WaiterId> {
        let group = self.by_key.get(&key(dequeue)).and_then(|number| self.groups.get(number));
        group.into_iter().flat_map(|group| group.waiters.iter().copied())
    }

    /// The number of the group whose oldest consumer this is.
    pub(in crate::queue) fn group_of(&self, oldest: WaiterId) -> Option<u64> {
        let (first, group) = self.all.range((oldest, 0)..).next()?;
        (*first == oldest).then_some(*group)
    }

    /// The newest consumer of a group that does not want to wait.
    pub(in crate::queue) fn newest_without_wait(&self, group: u64) -> Option<WaiterId> {
        self.groups.get(&group)?.without_wait.last().copied()
    }

    /// Any waiting consumer, also one whose caller is away.
    pub(in crate::queue) fn anyone(&self) -> Option<WaiterId> {
        self.all.first().map(|(waiter, _)| *waiter).or_else(|| self.away.first().copied())
    }
}

impl Group {
    fn wants(&self, slot: Slot<Channel>, taints: &[Taint], index: &Index) -> bool {
        tolerates(&self.tolerations, taints) && index.matches(slot.doc(), &self.compiled)
    }
}

/// Equal for all dequeues that want the same.
pub(in crate::queue) fn key(dequeue: &Dequeue) -> Vec<u8> {
    key_in(Layout::Growing, dequeue)
}

/// Where the group with this [`key`] stands among the [sides](super::sides) of its queue. It is never 0.
pub(super) fn seat(key: &[u8]) -> u64 {
    blake3::hash(key).as_bytes().first_chunk().map_or(0, |start| u64::from_be_bytes(*start)) | 1
}

/// [`key`] in this layout. The name of a cursor is stored, so it uses the layout of the log.
pub(in crate::queue) fn key_in(layout: Layout, dequeue: &Dequeue) -> Vec<u8> {
    willow_encoding::to_vec(layout, &(channel_query(dequeue), &dequeue.tolerations))
}

/// Terms such that every match of the filter has at least one of them. Empty if the filter has no suitable equalities.
fn equality_terms(filter: &Filter) -> Vec<Term> {
    match filter {
        Filter::Term { key, op: Op::Eq(value) } => vec![term(key, value.as_ref())],
        Filter::Term { key, op: Op::In(values) } => values.iter().map(|value| term(key, value.as_ref())).collect(),
        Filter::And(parts) => {
            let terms = parts.iter().map(equality_terms).filter(|terms| !terms.is_empty());
            terms.min_by_key(Vec::len).unwrap_or_default()
        }
        Filter::Or(parts) => {
            let terms: Vec<Vec<Term>> = parts.iter().map(equality_terms).collect();
            if terms.iter().any(Vec::is_empty) { vec![] } else { terms.concat() }
        }
        Filter::Not(_) | Filter::Term { .. } => vec![],
    }
}
