//! Finds the waits that can never be granted, because they wait for each other.
//!
//! A holding is *stuck* if a stuck call waits within it. A call is stuck if stuck holdings alone leave it no capacity, or if the
//! first in the wait queue of its lock is stuck. The search first marks every wait that it reaches as stuck, and then clears
//! those for which this is not true, until nothing changes. (This is the reduction of a wait-for graph: Holt, "Some Deadlock
//! Properties of Computer Systems", 1972.)
//!
//! What the search does not know counts as not stuck. So it can miss a deadlock, but never makes one up.

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry};

use willow_model::Id;

use super::Holding;
use crate::types::partition::TotalUsage;
use crate::{
    Space, WaiterId,
    limiter::{BucketNumber, Demand, LimitNeed},
    locker::LockNeed,
    types::chain::{Awaited, Link, Party, PartyKind},
};

/// What it costs to find out what a wait needs, in rows.
const COST_OF_WAIT: usize = 16;
/// What each limit that applies to a wait adds to this, in rows.
const COST_OF_LIMIT: usize = 2;
/// What it costs to describe a step of a deadlock, in rows.
const COST_OF_LINK: usize = 8;
/// What it costs to find out what a holding uses, in rows.
const COST_OF_HOLDING: usize = 4;

pub(super) type Need = crate::types::chain::Need<Resource>;

/// A lock, a limit or the end of an item, as a wait needs it.
#[derive(Debug)]
pub(crate) enum Resource {
    Lock(LockNeed),
    Limit(LimitNeed),
    Item(Id),
}

/// A holding within which a call waits, and how much it uses of a lock or limit.
#[derive(Clone, Copy, Debug)]
struct User {
    holding: Holding,
    amount: u64,
}

/// The holdings that use a lock or limit, as far as a call waits within them. All waits for the same bucket share one list.
#[derive(Debug, Default)]
struct Users {
    all: Vec<User>,
    /// What they use together.
    amount: u128,
    /// Whether the waits within them belong to the search.
    are_followed: bool,
    /// What the stuck ones use together.
    stuck_amount: u128,
}

/// How a stuck wait depends on another one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    from: WaiterId,
    /// The index in the needs of `from`.
    need: usize,
    /// What `to` waits within. `None` if it is first in the wait queue.
    holding: Option<Holding>,
    pub(super) to: WaiterId,
}

/// A search through one state of a space.
#[derive(Debug)]
pub(super) struct Search<'a> {
    pub(super) space: &'a Space,
    pub(super) now_ms: u64,
    /// Rows that it may still read.
    pub(super) rows: usize,
    /// Whether links have [`Link::is_reserved`]. A refusal is recorded, so it must be the same on older nodes.
    pub(super) shows_reservations: bool,
    pub(super) totals: Vec<TotalUsage>,
    /// Each need with its index in `users`.
    waits: BTreeMap<WaiterId, Vec<(Need, usize)>>,
    /// The first list is empty, for unused resources.
    users: Vec<Users>,
    /// Indexes in `users`. `None` until a wait needs a limit.
    users_of_buckets: Option<BTreeMap<BucketNumber, usize>>,
    stuck: BTreeSet<WaiterId>,
    /// The stuck waits by what they wait within, the oldest first.
    stuck_within: BTreeMap<Holding, Vec<WaiterId>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(space: &'a Space, now_ms: u64, rows: usize) -> Self {
        let (waits, stuck, users) = (BTreeMap::new(), BTreeSet::new(), vec![Users::default()]);
        Self {
            space,
            now_ms,
            rows,
            shows_reservations: true,
            totals: Vec::new(),
            waits,
            users,
            users_of_buckets: None,
            stuck,
            stuck_within: BTreeMap::new(),
        }
    }

    /// Returns whether rows are left after that.
    pub(super) fn spend(&mut self, rows: usize) -> bool {
        self.rows = self.rows.saturating_sub(rows);
        self.rows > 0
    }

    /// Finds out whether a wait is stuck.
    pub(super) fn look_at(&mut self, waiter: WaiterId) {
        if !self.waits.contains_key(&waiter) {
            let needs = self.needs_of(waiter);
            self.look_at_needs(waiter, needs);
        }
    }

    /// The same for a call with these needs.
    pub(super) fn look_at_needs(&mut self, waiter: WaiterId, needs: Vec<Need>) {
        let mut open = Vec::new();
        self.add(waiter, needs, &mut open);
        while let Some(waiter) = open.pop() {
            if !self.waits.contains_key(&waiter) && self.spend(COST_OF_WAIT) {
                let needs = self.needs_of(waiter);
                self.add(waiter, needs, &mut open);
            }
        }
        self.find_stuck();
    }

    fn needs_of(&mut self, waiter: WaiterId) -> Vec<Need> {
        let Space { cx, locker, limiter, queues, .. } = self.space;
        // Its caller may be gone for good.
        if cx.callers.is_away(waiter) {
            return Vec::new();
        }
        if let Some(needs) = locker.needs_of(waiter) {
            return needs.into_iter().map(|need| need.map(Resource::Lock)).collect();
        }
        if let Some(awaited) = queues.awaited_by(waiter) {
            return self.needs_of_result(awaited.item);
        }
        self.limit_needs(limiter.needs_of(waiter, self.now_ms))
    }

    fn limit_needs(&mut self, (needs, limits): (Vec<crate::types::chain::Need<LimitNeed>>, usize)) -> Vec<Need> {
        self.spend(COST_OF_LIMIT * limits);
        needs
            .into_iter()
            .filter(|need| !self.space.limiter.lacks_only_loan(&need.resource, &self.totals))
            .map(|need| need.map(Resource::Limit))
            .collect()
    }

    /// The limits that have no capacity for an item. `None` if it is in flight.
    pub(super) fn needs_of_item(&mut self, item: Id) -> Option<Vec<Need>> {
        let needs = self.space.queues.needs_of(item, &self.space.limiter, self.now_ms)?;
        Some(self.limit_needs(needs))
    }

    fn needs_of_result(&mut self, item: Id) -> Vec<Need> {
        let is_in_flight = match self.needs_of_item(item) {
            Some(limits) if !limits.is_empty() => return limits,
            limits => limits.is_none(),
        };
        let others_may_keep = is_in_flight.then_some(0);
        vec![Need { resource: Resource::Item(item), others_may_keep, has_capacity: !is_in_flight, first_in_line: None }]
    }

    /// Notes a wait, and adds those to `open` that could make it stuck.
    fn add(&mut self, waiter: WaiterId, needs: Vec<Need>, open: &mut Vec<WaiterId>) {
        let mut with_users = Vec::with_capacity(needs.len());
        for need in needs {
            self.spend(COST_OF_HOLDING);
            open.extend(need.first_in_line);
            let at = if need.others_may_keep.is_some() { self.users_of(&need.resource) } else { 0 };
            let users = &mut self.users[at];
            if need.others_may_keep.is_some_and(|most| users.amount > most) && !users.are_followed {
                users.are_followed = true;
                let (links, before) = (&self.space.cx.links, open.len());
                open.extend(users.all.iter().flat_map(|user| links.within(user.holding)).take(self.rows));
                self.spend(open.len() - before);
            }
            with_users.push((need, at));
        }
        self.waits.insert(waiter, with_users);
    }

    /// The index in `users` of those who use a resource.
    fn users_of(&mut self, resource: &Resource) -> usize {
        let space = self.space;
        match resource {
            Resource::Lock(need) => {
                let mut users = Users::default();
                for holding in space.cx.links.of_lock(need.lock) {
                    if !self.spend(1) {
                        break;
                    }
                    users.add(holding, space.locker.in_the_way_of(need, holding));
                }
                self.users.push(users);
                self.users.len() - 1
            }
            Resource::Limit(need) => {
                let buckets = self.users_of_buckets.take().unwrap_or_else(|| self.find_users_of_buckets());
                let buckets = self.users_of_buckets.insert(buckets);
                need.number.and_then(|bucket| buckets.get(&bucket).copied()).unwrap_or(0)
            }
            Resource::Item(item) => {
                let mut users = Users::default();
                users.add(Holding::Item(*item), 1);
                self.users.push(users);
                self.users.len() - 1
            }
        }
    }

    fn find_users_of_buckets(&mut self) -> BTreeMap<BucketNumber, usize> {
        let (space, mut places) = (self.space, BTreeMap::new());
        for holding in space.cx.links.under_limits() {
            if !self.spend(COST_OF_HOLDING) {
                break;
            }
            let Some((counter, demand)) = space.counted(holding) else { continue };
            for bucket in space.limiter.buckets_of_counter(counter) {
                self.spend(1);
                let at = *places.entry(bucket).or_insert_with(|| {
                    self.users.push(Users::default());
                    self.users.len() - 1
                });
                match space.limiter.counted_in(bucket, &demand) {
                    0 => {}
                    amount => self.users[at].add(holding, amount),
                }
            }
        }
        places
    }

    fn find_stuck(&mut self) {
        self.stuck = self.waits.keys().copied().collect();
        loop {
            let links = &self.space.cx.links;
            let mut rows = self.users.len();
            self.stuck_within.clear();
            for waiter in &self.stuck {
                for holding in links.around(*waiter) {
                    self.stuck_within.entry(*holding).or_default().push(*waiter);
                    rows += 1;
                }
            }
            for users in self.users.iter_mut().filter(|users| users.are_followed) {
                let stuck = users.all.iter().filter(|user| self.stuck_within.contains_key(&user.holding));
                users.stuck_amount = stuck.map(|user| u128::from(user.amount)).sum();
                rows += users.all.len();
            }
            let has_no_way = |(need, at): &(Need, usize)| self.is_full(need, *at) || self.stuck_first(need).is_some();
            let still = self.stuck.iter().filter(|waiter| self.waits[waiter].iter().any(has_no_way));
            let still: BTreeSet<_> = still.copied().collect();
            rows += self.stuck.iter().map(|waiter| 1 + self.waits[waiter].len()).sum::<usize>();
            let has_rows = self.spend(rows);
            if still.len() == self.stuck.len() {
                return;
            }
            self.stuck = if has_rows { still } else { BTreeSet::new() };
        }
    }

    /// Whether stuck holdings alone leave no capacity.
    fn is_full(&self, need: &Need, users: usize) -> bool {
        need.others_may_keep.is_some_and(|most| self.users[users].stuck_amount > most)
    }

    fn stuck_first(&self, need: &Need) -> Option<WaiterId> {
        need.first_in_line.filter(|first| self.stuck.contains(first))
    }

    pub(super) fn is_stuck(&self, waiter: WaiterId) -> bool {
        self.stuck.contains(&waiter)
    }

    /// The stuck calls that wait within a holding.
    pub(super) fn stuck_within(&self, holding: Holding) -> impl Iterator<Item = WaiterId> {
        self.stuck_within.get(&holding).into_iter().flatten().copied()
    }

    /// The first thing that a wait needs.
    pub(super) fn first_need(&self, waiter: WaiterId) -> Option<&Need> {
        self.waits.get(&waiter)?.first().map(|(need, _)| need)
    }

    /// The stuck waits on which a stuck wait depends. Leaves out the lists of users that are in `seen`, and adds the others to it.
    pub(super) fn edges(&self, from: WaiterId, seen: &mut BTreeSet<usize>) -> Vec<Edge> {
        let mut edges = Vec::new();
        for (at, (need, users)) in self.waits.get(&from).into_iter().flatten().enumerate() {
            if self.is_full(need, *users) && seen.insert(*users) {
                for User { holding, .. } in &self.users[*users].all {
                    let edge = |to| Edge { from, need: at, holding: Some(*holding), to };
                    edges.extend(
                        self.stuck_within(*holding).map(edge).take((self.rows + 1).saturating_sub(edges.len())),
                    );
                }
            }
            edges.extend(self.stuck_first(need).map(|to| Edge { from, need: at, holding: None, to }));
        }
        edges
    }

    /// The shortest cycle that starts with this wait, and comes back to it.
    pub(super) fn circle_of(&mut self, start: WaiterId) -> Option<Vec<Link>> {
        let (mut reached, mut seen) = (BTreeMap::new(), BTreeSet::new());
        let mut open: VecDeque<_> = self.is_stuck(start).then_some(start).into_iter().collect();
        while !reached.contains_key(&start) {
            let edges = self.edges(open.pop_front()?, &mut seen);
            if !self.spend(edges.len()) {
                return None;
            }
            for edge in edges {
                if let Entry::Vacant(entry) = reached.entry(edge.to) {
                    open.push_back(entry.insert(edge).to);
                }
            }
        }
        let before = |edge: &Edge| (edge.from != start).then(|| reached[&edge.from]);
        let mut circle: Vec<_> = std::iter::successors(Some(reached[&start]), before).collect();
        circle.reverse();
        self.spend(COST_OF_LINK * circle.len());
        Some(circle.iter().map(|edge| self.link(edge)).collect())
    }

    /// An edge as people see it.
    pub(super) fn link(&self, edge: &Edge) -> Link {
        let (need, users) = &self.waits[&edge.from][edge.need];
        let Some(holding) = edge.holding else {
            return self.link_of(edge.from, need, Some(self.first_in_line(edge.to)));
        };
        let is_stuck = |user: &&User| user.holding != holding && self.stuck_within.contains_key(&user.holding);
        let others_stuck = self.users[*users].all.iter().filter(is_stuck).count() as u64;
        Link { others_stuck, ..self.link_of(edge.from, need, self.party(holding)) }
    }

    /// What a wait needs, and who is in its way.
    pub(super) fn link_of(&self, waiter: WaiterId, need: &Need, party: Option<Party>) -> Link {
        let awaited = match &need.resource {
            Resource::Lock(need) => self.space.locker.awaited_lock(need),
            Resource::Limit(need) => self.space.limiter.awaited_limit(need),
            Resource::Item(item) => Awaited::Item(*item),
        };
        let is_reserved =
            self.shows_reservations && matches!(&need.resource, Resource::Limit(need) if need.is_reserved);
        Link { awaited, party, others_stuck: 0, result_of: self.space.queues.awaited_by(waiter), is_reserved }
    }

    /// Who has a holding. `None` if it was given back.
    pub(super) fn party(&self, holding: Holding) -> Option<Party> {
        match holding {
            Holding::Item(item) => self.space.queues.worker_of(item, self.now_ms),
            Holding::Hold(hold) => self.space.limiter.owner_of(hold, self.now_ms),
            Holding::Lock { .. } => self.space.locker.holder_of(holding, self.now_ms),
        }
    }

    pub(super) fn first_in_line(&self, waiter: WaiterId) -> Party {
        Party {
            kind: PartyKind::FirstInLine,
            name: self.space.locker.name_of_waiter(waiter).map(Into::into),
            for_ms: None,
        }
    }
}

impl Users {
    fn add(&mut self, holding: Holding, amount: u64) {
        if amount > 0 {
            self.all.push(User { holding, amount });
            self.amount += u128::from(amount);
        }
    }
}

impl Space {
    /// The id of the counter of an item in flight or of a hold, and how much it counts there.
    pub(super) fn counted(&self, holding: Holding) -> Option<(Id, Demand)> {
        match holding {
            Holding::Item(item) => self.queues.counted(item),
            Holding::Hold(hold) => self.limiter.counted(hold),
            Holding::Lock { .. } => None,
        }
    }
}
