//! Checks the dependencies that an item cannot wait for, because they have ended. They must be known to have succeeded.
//!
//! ```text
//!              a dead letter │ in the history              │ no trace
//!  an item     refused       │ refused, unless it was done │ refused
//!  a channel   refused       │ the same for its last item  │ nothing to wait for
//! ```
//! If an item is refused for want of a trace, the server looks in the records, and sends it again with what it has found.
//! A channel has no trace before its first item, so it must be possible to name one that has none.

use willow_model::{
    Id, KeyValues, Kind,
    bugs::{self, Bug},
    words::ItemGroupState,
};
use willow_query::Index;

use crate::queue::state::rows::{Channel, DeadLetter, Item, QueueRow};
use crate::{
    Context, Feature, limits,
    queue::{DependencyProblem, Error, Queues, WorkResult, validate::out_of_bounds},
    table::Slot,
    types::item::{After, Other},
};

/// Channels or dead letters that are tested to find out whether key values are a part of theirs.
const TESTED: usize = 128;

impl Queues {
    /// An item, a dead letter or a finished item, with its queue and its key values.
    pub(in crate::queue) fn find_anywhere(&self, id: Id) -> Option<(Slot<QueueRow>, &KeyValues, &Item)> {
        if let Some(item) = self.items.by_key(&id) {
            let channel = self.channel_row(item.channel);
            return Some((channel.queue, &channel.key_values, item));
        }
        let dead = self.dead_letters.by_key(&id).map(|letter| (letter.queue, &letter.key_values, &letter.item));
        dead.or_else(|| self.finished.rows().by_key(&id).map(|row| (row.queue, &row.key_values, &row.item)))
    }
}

/// Refuses a dependency of a new item that has failed, or that may be other work than its producer thinks.
pub(super) fn check_ended_dependency(
    queues: &Queues,
    queue: Slot<QueueRow>,
    other: &Other,
    after: &After,
    cx: &mut Context,
) -> Result<(), Error> {
    cx.work.spend(1);
    let ignores_failures = after.ignores_failures;
    let problem = match other {
        Other::Item(id) | Other::ItemIn(_, id) if is_hidden(queues, queue, *id, after) => {
            Some(DependencyProblem::Unknown)
        }
        Other::Item(id) | Other::ItemIn(_, id) => {
            match (problem_of_item(queues, queue, *id), after.ended.iter().find(|(ended, _)| ended == id)) {
                (Some(DependencyProblem::Unknown), Some((_, true))) => None,
                (Some(DependencyProblem::Unknown), Some(_)) => Some(DependencyProblem::Unsuccessful),
                (problem, _) => problem,
            }
        }
        Other::Group(_) => None,
        Other::Channel(key_values) | Other::ChannelIn(_, key_values) => {
            problem_of_channel(queues, queue, key_values, ignores_failures, cx)
        }
    };
    match problem {
        None => Ok(()),
        Some(DependencyProblem::DeadLetter | DependencyProblem::Unsuccessful) if ignores_failures => Ok(()),
        Some(problem) => Err(unmet(other, problem)),
    }
}

fn is_hidden(queues: &Queues, queue: Slot<QueueRow>, id: Id, after: &After) -> bool {
    let Some(reach) = after.within.as_ref().filter(|_| !bugs::is_on(Bug::HiddenDependencyShown)) else { return false };
    let keys = queues.find_anywhere(id).map(|(_, keys, _)| keys);
    let keys = keys.or_else(|| Some(&queues.histories.entry_of(queue, id)?.key_values));
    keys.is_some_and(|keys| !reach.contains(Some(&queues.queue_row(queue).name), keys))
}

/// Refuses to redrive a dead letter that would start although one of its dependencies has not succeeded.
pub(in crate::queue) fn check_dependencies_of_dead_letter(
    queues: &Queues,
    slot: Slot<DeadLetter>,
    cx: &mut Context,
) -> Result<(), Error> {
    let DeadLetter { queue, item, key_values, .. } = queues.dead_letter(slot);
    check_dependencies_again(queues, *queue, item, key_values, cx)
}

/// The same for any item that has ended.
pub(in crate::queue) fn check_dependencies_again(
    queues: &Queues,
    queue: Slot<QueueRow>,
    item: &Item,
    key_values: &KeyValues,
    cx: &mut Context,
) -> Result<(), Error> {
    if item.ignores_failures() || !cx.has(Feature::VerifiedDependencies) {
        return Ok(());
    }
    cx.work.spend(item.dependencies().len());
    let problem_of = |id: Id| match queues.item_groups.by_id(id).map(|group| group.state()) {
        Some(state) => (state.has_ended() && state != ItemGroupState::Done).then_some(DependencyProblem::Unsuccessful),
        None => problem_of_item(queues, queue_with(queues, id, cx).unwrap_or(queue), id),
    };
    let unmet = item.dependencies().iter().find_map(|id| Some((id, problem_of(*id)?)));
    let Some((id, problem)) = unmet else { return Ok(()) };
    // A dead letter is told of each success.
    let problem = if problem == DependencyProblem::Unknown { DependencyProblem::Unsuccessful } else { problem };
    let name = if cx.has(Feature::OrderedRedrives) {
        format!("{} of the dead letter {}", name_of_dependency(queues, *id), short_name(key_values))
    } else {
        format!("item {id}")
    };
    Err(Error::UnmetDependency { name: name.into(), problem })
}

/// The positions of the channels that have no trace, and so may be misspelt. `None` if there are none.
pub(in crate::queue) fn unknown_channels(
    queues: &Queues,
    queue: Slot<QueueRow>,
    others: &[Other],
    cx: &mut Context,
) -> Option<Box<[u8]>> {
    if !cx.has(Feature::UnknownDependencies) {
        return None;
    }
    cx.work.spend(others.len());
    let is_unknown = |other: &Other| {
        let (Other::Channel(key_values) | Other::ChannelIn(_, key_values)) = other else { return false };
        let Ok(queue) = queue_of_dependency(queues, queue, other, cx) else { return false };
        let id = Id::derive(Kind::Channel, Some(queues.queue_row(queue).id), key_values.as_bytes());
        queues.channels.slot(&id).is_none()
            && queues.state(queue).dead_letters_by_channel.decisive(id).is_none()
            && queues.histories.last_of_channel(queue, key_values).is_none()
    };
    let unknown: Box<[u8]> =
        (0..=u8::MAX).zip(others).filter(|(_, other)| is_unknown(other)).map(|(at, _)| at).collect();
    (!unknown.is_empty()).then_some(unknown)
}

/// The queue in which to look for a dependency of an item of the queue `own`.
pub(super) fn queue_of_dependency(
    queues: &Queues,
    own: Slot<QueueRow>,
    other: &Other,
    cx: &Context,
) -> Result<Slot<QueueRow>, Error> {
    match other {
        Other::Item(id) => Ok(queue_with(queues, *id, cx).unwrap_or(own)),
        Other::Channel(_) | Other::Group(_) => Ok(own),
        Other::ItemIn(name, _) | Other::ChannelIn(name, _) => {
            let queue = queues.directory.find(name).filter(|queue| !queues.queue_row(*queue).deleting);
            queue.ok_or_else(|| {
                out_of_bounds(
                    "after",
                    format!("the queue {name:?} does not exist, or one of the two queues is isolated"),
                )
            })
        }
    }
}

/// The queue that has this item, dead letter or finished item, if dependencies work across queues.
pub(super) fn queue_with(queues: &Queues, id: Id, cx: &Context) -> Option<Slot<QueueRow>> {
    cx.has(Feature::ItemGroups).then(|| queues.find_anywhere(id)).flatten().map(|(queue, ..)| queue)
}

pub(super) fn name_of_dependency(queues: &Queues, id: Id) -> String {
    queues
        .item_groups
        .by_id(id)
        .map_or_else(|| format!("item {id}"), |group| format!("group {}", short_name(&group.key_values)))
}

fn problem_of_item(queues: &Queues, queue: Slot<QueueRow>, id: Id) -> Option<DependencyProblem> {
    if queues.item_slot(queue, id).is_some() {
        return None;
    }
    if queues.dead_letters.by_key(&id).is_some_and(|letter| letter.queue == queue) {
        return Some(DependencyProblem::DeadLetter);
    }
    let finished = queues.finished.rows().by_key(&id).filter(|row| row.queue == queue).map(|row| row.ending.result);
    match finished.or_else(|| Some(queues.histories.last_of_item(queue, id)?.result)) {
        Some(result) => (result != WorkResult::Done).then_some(DependencyProblem::Unsuccessful),
        None => Some(DependencyProblem::Unknown),
    }
}

fn problem_of_channel(
    queues: &Queues,
    queue: Slot<QueueRow>,
    key_values: &KeyValues,
    ignores_failures: bool,
    cx: &mut Context,
) -> Option<DependencyProblem> {
    let id = Id::derive(Kind::Channel, Some(queues.queue_row(queue).id), key_values.as_bytes());
    let (channel, last) = (queues.channels.by_key(&id), queues.histories.last_of_channel(queue, key_values));
    let state = queues.state(queue);
    if let Some(letter) = state.dead_letters_by_channel.decisive(id) {
        let item = &queues.dead_letter(letter).item;
        let done = last.filter(|last| last.result == WorkResult::Done).map(|last| last.revision);
        let is_replaced = channel.and_then(Channel::newest).max(done) > Some(item.revision);
        if !(item.options.updatable && is_replaced) {
            return Some(DependencyProblem::DeadLetter);
        }
    }
    if channel.is_some_and(|channel| channel.items() > 0) {
        return None;
    }
    if let Some(last) = last {
        return (last.result != WorkResult::Done).then_some(DependencyProblem::Unsuccessful);
    }
    let has_items = |doc| queues.channel_row(Slot::of_doc(doc)).items() > 0;
    let is_partial = channel.is_none()
        && (is_part_of(&state.index, key_values, has_items, cx)
            || (!ignores_failures && is_part_of(&state.dead_letter_index, key_values, |_| true, cx)));
    is_partial.then_some(DependencyProblem::Partial)
}

/// Whether a document that counts has all these pairs. If each of several pairs is too common to test, the answer is no.
fn is_part_of(index: &Index, key_values: &KeyValues, counts: impl Fn(u32) -> bool, cx: &mut Context) -> bool {
    cx.work.spend(index.rows_to_match(key_values).min(TESTED));
    match index.matched_by(key_values, TESTED) {
        Some(docs) => docs.into_iter().any(counts),
        None => key_values.byte_pairs().count() == 1,
    }
}

fn unmet(other: &Other, problem: DependencyProblem) -> Error {
    let name = match other {
        Other::Item(id) | Other::ItemIn(_, id) => format!("item {id}"),
        Other::Channel(key_values) | Other::ChannelIn(_, key_values) | Other::Group(key_values) => {
            short_name(key_values)
        }
    };
    Error::UnmetDependency { name: name.into(), problem }
}

pub(in crate::queue) fn short_name(key_values: &KeyValues) -> String {
    let mut name = key_values.to_string();
    if name.len() > limits::LABEL_BYTES {
        name.truncate(name.floor_char_boundary(limits::LABEL_BYTES));
        name.push('…');
    }
    name
}
