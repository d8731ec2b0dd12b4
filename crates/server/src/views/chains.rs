//! Who waits for whom, as far as the caller may see it.

use willow_api::{
    Consistency,
    chain::{Chain, ChainEnd, ChainLink, Deadlocks, Party},
};
use willow_core::{
    access::Permission::{LimitsRead, LimitsUse, LocksRead, LocksUse, QueuesRead},
    chain::{self as core, End, FindDeadlocks, GetHoldingChain, Holding},
    limiter::Selector,
};
use willow_model::KeyValues;

use crate::{convert, reply::Failure, space::InSpace};

/// The most times that a chain goes from one space to another.
const CROSSINGS: usize = 20;

/// Follows a chain through the spaces of isolated queues, and returns what the caller may see of it. The worker of an isolated
/// queue waits for locks in the original space, and their holders can wait for the results of its items.
pub(crate) async fn followed(
    app: &InSpace,
    mut chain: core::Chain,
    consistency: Consistency,
) -> Result<Chain, Failure> {
    if chain.open_end.is_none() {
        return seen(app, convert::chain::chain(chain)).await;
    }
    let spaces = app.with_isolated(consistency).await?;
    // The holdings at which the chain has crossed, each with the number of the next link.
    let mut crossings: Vec<(Holding, usize)> = Vec::new();
    let mut required_from = 0;
    while let Some(open) = chain.open_end.take().filter(|_| !spaces.is_empty()) {
        let next_link = chain.links.len();
        if !open.is_required {
            required_from = next_link;
        }
        let earlier = crossings.iter().find(|(holding, _)| *holding == open.holding).map(|(_, link)| *link);
        if earlier.is_some() || crossings.len() == CROSSINGS {
            // A cycle is a deadlock only if no other holder can free capacity.
            chain.end =
                earlier.filter(|link| *link >= required_from).map_or(End::TooLong, |link| End::Circle(link as u32));
            break;
        }
        crossings.push((open.holding, next_link));
        let found = spaces.read_each(|_, _| Some(GetHoldingChain { holding: open.holding })).await?;
        let Some((_, rest)) = found.replies.into_iter().find(|(_, rest)| !rest.links.is_empty()) else {
            if found.missing_queues > 0 {
                // It may continue there.
                chain.end = End::TooLong;
            }
            break;
        };
        chain.end =
            if let End::Circle(back_to) = rest.end { End::Circle(back_to + next_link as u32) } else { rest.end };
        chain.open_end = rest.open_end;
        chain.links.extend(rest.links);
    }
    seen(app, convert::chain::chain(chain)).await
}

/// The deadlocks of which the caller may see every part.
pub(crate) async fn deadlocks(app: &InSpace, consistency: Consistency) -> Result<Deadlocks, Failure> {
    let found = app.read(FindDeadlocks, consistency).await?;
    let mut circles = Vec::new();
    for circle in found.circles {
        let circle = seen(app, convert::chain::chain(circle)).await?;
        circles.extend((circle.end != ChainEnd::Hidden).then_some(circle));
    }
    Ok(Deadlocks { circles, is_cut_short: found.is_cut_short })
}

/// If a call was refused because of a deadlock, this names the deadlock in its text.
pub(crate) async fn with_deadlock(app: &InSpace, Failure(mut problem): Failure) -> Failure {
    let Some(circle) = problem.facts.circle.take() else { return Failure(problem) };
    let nothing = Chain { links: Vec::new(), end: ChainEnd::Hidden, back_to: None };
    let circle = seen(app, circle).await.unwrap_or(nothing);
    let you = if circle.end == ChainEnd::Circle { " (that is you)" } else { "" };
    problem.detail = format!("{}: {circle}{you}", problem.detail);
    let advice = "release what you hold before you wait, or acquire in the same order in all programs";
    problem.advise(advice).with(|facts| facts.circle = Some(circle)).into()
}

/// A chain up to the first thing that the caller may not see.
async fn seen(app: &InSpace, mut chain: Chain) -> Result<Chain, Failure> {
    for at in 0..chain.links.len() {
        let link = &mut chain.links[at];
        let shown = if !shows_awaited(app, link).await? {
            at
        } else if link.party.take_if(|party| !shows_party(app, party)).is_some() {
            link.others_stuck = 0;
            at + 1
        } else {
            continue;
        };
        chain.links.truncate(shown);
        return Ok(Chain { links: chain.links, end: ChainEnd::Hidden, back_to: None });
    }
    Ok(chain)
}

/// A caller who may use a lock or a limit hears of it in refusals, too.
async fn shows_awaited(app: &InSpace, link: &ChainLink) -> Result<bool, Failure> {
    if let Some(of) = &link.result_of
        && !shows_item(app, of.queue.as_str(), &of.key_values)
    {
        return Ok(false);
    }
    if let Some(lock) = &link.lock {
        return Ok([LocksRead, LocksUse].into_iter().any(|may| app.scope_of(may).contains(&lock.key_values)));
    }
    for may in [LimitsRead, LimitsUse] {
        let mut limits: Vec<_> = link.limit.iter().collect();
        if app.seen_with(may).hide_rules(&mut limits, |limit| Some(limit.rule)).await? == 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

fn shows_party(app: &InSpace, party: &Party) -> bool {
    match (&party.queue, &party.key_values) {
        (Some(queue), Some(key_values)) => shows_item(app, queue.as_str(), key_values),
        (None, Some(key_values)) => app.scope_of(LimitsRead).contains(key_values),
        (_, None) => true,
    }
}

fn shows_item(app: &InSpace, queue: &str, key_values: &KeyValues) -> bool {
    app.scope_of(QueuesRead).of_queue(&Selector::Name(queue.into())).contains(key_values)
}
