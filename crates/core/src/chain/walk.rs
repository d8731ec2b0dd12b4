//! Follows a chain from an item or a lock, as far as it goes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::{
    Holding,
    search::{Need, Resource, Search},
};
use crate::{
    Space, WaiterId,
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    limits,
    types::chain::{Chain, End, Link, OpenEnd, Party, PartyKind},
};

/// Stands for the item or the lock that a chain starts with. No wait has this id.
const ASKED: WaiterId = WaiterId(u64::MAX);
/// The most links before a cycle.
const LINKS: usize = 20;
/// Those who use a lock or limit, of which a chain chooses one.
const USERS: usize = 32;

/// Asks what an item waits for: before it starts, or in a call of its worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetItemChain {
    /// The queue.
    pub queue: Selector,
    /// The id of the item.
    pub item: Id,
}

declare_read! {
    GetItemChain as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.item),
}

/// Asks who has a lock, and what this one waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLockChain {
    /// The id of the lock.
    pub lock: Id,
}

declare_read! {
    GetLockChain as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Id(it.lock),
}

/// Asks what the calls within a holding wait for. The holding may belong to another space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetHoldingChain {
    /// An item, a grant or a hold.
    pub holding: Holding,
}

declare_read! {
    GetHoldingChain as it;
    since: Feature::IsolatedReads.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Id(match it.holding {
        Holding::Item(id) | Holding::Hold(id) | Holding::Lock { lock: id, .. } => id,
    }),
}

impl Answer for GetHoldingChain {
    type Input<'a> = &'a Space;
    type Reply = Chain;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<Chain> {
        let mut walk = Walk::new(space, lookup);
        let start = walk.wait_within(self.holding);
        Ok(Step::Done(walk.follow(start)))
    }
}

impl Answer for GetItemChain {
    type Input<'a> = &'a Space;
    type Reply = Chain;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<Chain> {
        let mut walk = Walk::new(space, lookup);
        space.queues.check_item(&self.queue, self.item)?;
        let start = match walk.search.needs_of_item(self.item) {
            Some(needs) => Ok(walk.begin_with(needs)),
            None => walk.wait_within(Holding::Item(self.item)),
        };
        Ok(Step::Done(walk.follow(start)))
    }
}

impl Answer for GetLockChain {
    type Input<'a> = &'a Space;
    type Reply = Chain;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<Chain> {
        let mut walk = Walk::new(space, lookup);
        let start = walk.begin_with(vec![space.locker.need_of_newcomer(self.lock)?.map(Resource::Lock)]);
        Ok(Step::Done(walk.follow(Ok(start))))
    }
}

struct Walk<'a> {
    search: Search<'a>,
    links: Vec<Link>,
    visited: BTreeSet<WaiterId>,
    /// Whether each party so far leaves no capacity on its own.
    is_required: bool,
    open_end: Option<OpenEnd>,
}

impl<'a> Walk<'a> {
    fn new(space: &'a Space, lookup: Lookup<'_>) -> Self {
        let mut search = Search::new(space, lookup.now_ms, limits::DEADLOCK_ROWS);
        search.totals = lookup.totals.to_vec();
        Self { search, links: Vec::new(), visited: BTreeSet::new(), is_required: true, open_end: None }
    }

    fn begin_with(&mut self, needs: Vec<Need>) -> WaiterId {
        self.search.look_at_needs(ASKED, needs);
        ASKED
    }

    fn follow(mut self, mut next: Result<WaiterId, End>) -> Chain {
        loop {
            next = match next {
                Ok(waiter) => self.step(waiter),
                Err(end) => return Chain { links: self.links, end, open_end: self.open_end },
            };
        }
    }

    /// Adds what a wait waits for. Returns the wait of the party that blocks it.
    fn step(&mut self, waiter: WaiterId) -> Result<WaiterId, End> {
        self.search.look_at(waiter);
        if self.search.rows == 0 || self.links.len() == LINKS || !self.visited.insert(waiter) {
            return Err(End::TooLong);
        }
        if let Some(mut circle) = self.search.circle_of(waiter) {
            // The way into the cycle may be a part of it already.
            let is_in_it = self.links.last() == circle.last();
            let back_to = self.links.len() - usize::from(is_in_it);
            circle.truncate(circle.len() - usize::from(is_in_it));
            self.links.extend(circle);
            return Err(End::Circle(back_to as u32));
        }
        if let Some(edge) = self.search.edges(waiter, &mut BTreeSet::new()).first() {
            self.links.push(self.search.link(edge));
            return Ok(edge.to);
        }
        let need = self.search.first_need(waiter).ok_or(End::Works)?;
        let link = self.search.link_of(waiter, need, None);
        let (party, next) = match need.first_in_line.filter(|_| need.has_capacity) {
            Some(first) => (Some(self.search.first_in_line(first)), Ok(first)),
            None => match self.user_in_the_way(need) {
                Ok(holding) => {
                    self.is_required &= self.leaves_no_capacity(holding, need);
                    (self.search.party(holding), self.wait_within(holding))
                }
                Err(Some(counter)) => (Some(counter), Err(End::Unnamed)),
                Err(None) if matches!(need.resource, Resource::Item(_)) => (None, Err(End::Works)),
                Err(None) => (None, Err(End::Nobody)),
            },
        };
        self.links.push(Link { party, ..link });
        next
    }

    fn leaves_no_capacity(&self, holding: Holding, need: &Need) -> bool {
        let space = self.search.space;
        let amount = match &need.resource {
            Resource::Lock(need) => space.locker.in_the_way_of(need, holding),
            Resource::Limit(need) => need
                .number
                .zip(space.counted(holding))
                .map_or(0, |(bucket, (_, demand))| space.limiter.counted_in(bucket, &demand)),
            Resource::Item(_) => 1,
        };
        need.others_may_keep.is_some_and(|most| u128::from(amount) > most)
    }

    /// The user that is most likely to make capacity available: one that works, or else one that is not stuck. Without any, there
    /// may be a counter.
    fn user_in_the_way(&self, need: &Need) -> Result<Holding, Option<Party>> {
        let space = self.search.space;
        let (holdings, counter) = match &need.resource {
            _ if need.has_capacity => (Vec::new(), None),
            Resource::Item(item) => (vec![Holding::Item(*item)], None),
            Resource::Lock(need) => (space.locker.holders_in_the_way(need).take(USERS).collect(), None),
            Resource::Limit(need) => {
                let users = space.limiter.users_in_the_way(need, USERS);
                let counter = users.iter().find(|user| user.free > 0).map(|user| user.key_values.clone());
                let holds = users.iter().flat_map(|user| &user.holds).map(|hold| Holding::Hold(hold.id));
                let items =
                    users.iter().flat_map(|user| space.queues.items_under(&user.key_values, user.unit.as_deref()));
                (items.map(Holding::Item).chain(holds).take(USERS).collect::<Vec<_>>(), counter)
            }
        };
        let counter = counter.map(|of| Party { kind: PartyKind::Counter(of), name: None, for_ms: None });
        let is_stuck = |holding: &Holding| self.search.stuck_within(*holding).next().is_some();
        let rank = |holding: &Holding| {
            let first = self.waits_within(*holding).next();
            (is_stuck(holding), first.map(|waiter| self.visited.contains(&waiter)))
        };
        holdings.into_iter().min_by_key(rank).filter(|best| !is_stuck(best) || counter.is_none()).ok_or(counter)
    }

    fn waits_within(&self, holding: Holding) -> impl Iterator<Item = WaiterId> + use<'a> {
        let cx = &self.search.space.cx;
        cx.links.within(holding).take(USERS).filter(|waiter| cx.callers.is_in_line(*waiter))
    }

    /// A call that waits within a holding, a stuck one if there is any. Otherwise, the chain ends here.
    fn wait_within(&mut self, holding: Holding) -> Result<WaiterId, End> {
        let waits: Vec<_> = self.waits_within(holding).collect();
        waits.iter().for_each(|waiter| self.search.look_at(*waiter));
        if let Some(waiter) = waits.iter().find(|waiter| self.search.is_stuck(**waiter)).or_else(|| waits.first()) {
            return Ok(*waiter);
        }
        self.open_end = Some(OpenEnd { holding, is_required: self.is_required });
        let Some(party) = self.search.party(holding) else { return Err(End::Works) };
        let name = party.name.ok_or(End::Unnamed)?;
        let Space { cx, locker, limiter, .. } = self.search.space;
        let others = cx.callers.here().take(limits::DEADLOCK_ROWS / 4);
        let mut unlinked = others.filter(|waiter| cx.links.around(*waiter).is_empty());
        let has_name = |waiter| locker.name_of_waiter(waiter).or_else(|| limiter.name_of_waiter(waiter)) == Some(&name);
        Err(if unlinked.any(has_name) { End::Unlinked } else { End::Works })
    }
}
