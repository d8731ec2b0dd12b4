//! Finds the deadlocks that no call has completed. They come about if a limit is lowered, for example.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::search::Search;
use crate::{
    Space, WaiterId,
    answer::{Answer, Answered, Lookup, Step},
    limits,
    types::chain::{Awaited, Chain},
};

/// Deadlocks in one answer.
const DEADLOCKS: usize = 20;
/// Steps of one answer. Together, they take about a second.
const STEPS: usize = 1000;

/// Asks for the calls that wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindDeadlocks;

declare_read! {
    FindDeadlocks as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: true,
    route: ReadRoute::Sum(None, Deadlocks::add),
}

/// The answer to [`FindDeadlocks`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Deadlocks {
    /// The deadlock with the oldest wait comes first. Of those through the same locks and limits, there is only one.
    pub circles: Vec<Chain>,
    /// Whether there may be more.
    pub is_cut_short: bool,
}

impl Deadlocks {
    /// Adds those of another space.
    pub fn add(&mut self, other: Self) {
        self.circles.extend(other.circles);
        self.is_cut_short |= other.is_cut_short || self.circles.len() > DEADLOCKS;
        self.circles.truncate(DEADLOCKS);
    }
}

/// The progress of the search.
#[derive(Debug, Default)]
pub struct DeadlockSearch {
    next: WaiterId,
    steps: usize,
    found: Deadlocks,
}

impl Answer for FindDeadlocks {
    type Input<'a> = &'a Space;
    type Reply = Deadlocks;
    type Progress = DeadlockSearch;

    fn answer(&self, progress: &mut DeadlockSearch, space: &Space, lookup: Lookup<'_>) -> Answered<Deadlocks> {
        let DeadlockSearch { next, steps, found } = progress;
        // Each wait gets as many rows as a call that starts to wait.
        let mut search = Search::new(space, lookup.now_ms, limits::DEADLOCK_ROWS + lookup.rows);
        while let Some(waiter) = space.cx.links.first_from(*next) {
            if *steps == STEPS || found.circles.len() == DEADLOCKS {
                found.is_cut_short = true;
                break;
            }
            if search.rows <= limits::DEADLOCK_ROWS {
                *steps += 1;
                return Ok(Step::Continue);
            }
            *next = WaiterId(waiter.0 + 1);
            search.look_at(waiter);
            let links = search.circle_of(waiter);
            found.is_cut_short |= !search.spend(1);
            let Some(links) = links else { continue };
            let chain = Chain::circle(links);
            search.spend(chain.links.iter().map(|link| 16 + 2 * link.others_stuck as usize).sum());
            let way = way_of(&chain);
            if !found.circles.iter().any(|other| way_of(other) == way) {
                found.circles.push(chain);
            }
        }
        Ok(Step::Done(std::mem::take(found)))
    }
}

/// The locks, limits and items through which a chain goes.
fn way_of(chain: &Chain) -> BTreeSet<(Id, &[u8])> {
    let names = chain.links.iter().map(|link| match &link.awaited {
        Awaited::Limit { rule: id, key_values, .. } | Awaited::Lock { lock: id, key_values } => {
            (*id, key_values.as_bytes())
        }
        Awaited::Item(item) => (*item, &[][..]),
    });
    names.collect()
}
