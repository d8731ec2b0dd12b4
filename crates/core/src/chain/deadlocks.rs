//! Finds the circles that no call has closed. They come about if a limit is lowered, for example.

use serde::{Deserialize, Serialize};

use super::{Awaited, Chain, End, search::Search};
use crate::{
    Space, WaiterId, limits,
    read::{Answer, Answered, Lookup, Step},
};

/// Circles in one answer.
const CIRCLES: usize = 20;
/// Steps of one answer. Together, they take about a second.
const STEPS: usize = 1000;

/// Asks for the calls that wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindDeadlocks;

/// The answer to [`FindDeadlocks`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Deadlocks {
    /// The circle with the oldest wait comes first. Of those through the same locks and limits, there is only one.
    pub circles: Vec<Chain>,
    /// Whether there may be more.
    pub is_cut_short: bool,
}

/// The progress of the search.
#[derive(Debug, Default)]
pub struct DeadlockSearch {
    next: WaiterId,
    steps: usize,
    found: Deadlocks,
}

impl Answer for FindDeadlocks {
    type Reply = Deadlocks;
    type Progress = DeadlockSearch;

    fn answer(&self, progress: &mut DeadlockSearch, space: &Space, lookup: Lookup<'_>) -> Answered<Deadlocks> {
        let DeadlockSearch { next, steps, found } = progress;
        // Each wait gets as many rows as a call that begins to wait.
        let mut search = Search::new(space, lookup.now_ms, limits::CIRCLE_ROWS + lookup.rows);
        while let Some(waiter) = space.cx.links.first_from(*next) {
            if *steps == STEPS || found.circles.len() == CIRCLES {
                found.is_cut_short = true;
                break;
            }
            if search.rows <= limits::CIRCLE_ROWS {
                *steps += 1;
                return Ok(Step::Continue);
            }
            *next = WaiterId(waiter.0 + 1);
            search.look_at(waiter);
            found.is_cut_short |= !search.spend(1);
            let Some(circle) = search.circle_of(waiter) else { continue };
            let chain = Chain { links: circle.iter().map(|edge| search.link(edge)).collect(), end: End::Circle(0) };
            search.spend(chain.links.iter().map(|link| 16 + 2 * link.others_stuck as usize).sum());
            if !found.circles.iter().any(|other| is_within(&chain, other) && is_within(other, &chain)) {
                found.circles.push(chain);
            }
        }
        Ok(Step::Done(std::mem::take(found)))
    }
}

/// Whether `other` goes through all locks and limits of `chain`.
fn is_within(chain: &Chain, other: &Chain) -> bool {
    let name = |awaited: &Awaited| match awaited {
        Awaited::Limit { rule, key_values, .. } => (*rule, key_values.clone()),
        Awaited::Lock { lock, key_values } => (*lock, key_values.clone()),
    };
    chain.links.iter().all(|link| other.links.iter().any(|of_other| name(&of_other.awaited) == name(&link.awaited)))
}
