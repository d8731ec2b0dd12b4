//! Enqueues items whose dependencies may have ended long ago. The machine has forgotten those, but the records have not.

use std::collections::BTreeSet;

use willow_api::Consistency;
use willow_core::queue::{DependencyProblem, Enqueue, Enqueued, Error, FindEndedItems, NewItem, Other};
use willow_model::Id;

use crate::{
    caller::{Caller, Overlap},
    reply::Failure,
    space::InSpace,
};

/// The part of a request in which refused items are sent again. A batch has fewer parts.
const SECOND_TRY: usize = 1 << 20;

type Answers = Vec<Result<Enqueued, Error>>;

/// Proposes the command. If it refuses items for an unknown dependency that has a record, the refused ones are sent again.
pub(super) async fn enqueue(app: &InSpace, enqueue: Enqueue, caller: Caller) -> Result<Answers, Failure> {
    if enqueue.items.iter().flat_map(awaited_items).next().is_none() {
        return app.propose(enqueue, caller).await;
    }
    Box::pin(enqueue_dependents(app, enqueue, Caller { overlap: caller.overlap.at_most_in_turn(), ..caller })).await
}

async fn enqueue_dependents(app: &InSpace, enqueue: Enqueue, caller: Caller) -> Result<Answers, Failure> {
    let mut answers = app.propose(enqueue.clone(), caller.clone()).await?;
    let is_unknown =
        |answer: &_| matches!(answer, &Err(Error::UnmetDependency { problem: DependencyProblem::Unknown, .. }));
    if !answers.iter().any(is_unknown) {
        return Ok(answers);
    }
    let Enqueue { queue, items } = enqueue;
    let mut items: Vec<NewItem> =
        items.into_iter().zip(&answers).filter(|(_, it)| it.is_err()).map(|(item, _)| item).collect();
    let wanted: BTreeSet<Id> = items.iter().flat_map(awaited_items).collect();
    let find = FindEndedItems { items: wanted.into_iter().collect(), within: None };
    let at_queue = app.at_queue(&queue, Consistency::Linearizable).await?;
    // During an upgrade, the read fails. The first refusal is still true then.
    let ended = at_queue.read(find, Consistency::Linearizable).await.unwrap_or_default();
    if ended.is_empty() {
        return Ok(answers);
    }
    for item in &mut items {
        let own: Vec<Id> = awaited_items(item).collect();
        let after = item.timing.as_mut().and_then(|timing| timing.after.as_mut());
        after
            .into_iter()
            .for_each(|after| after.ended = ended.iter().copied().filter(|(id, _)| own.contains(id)).collect());
    }
    // A whole request that has added nothing was not recorded, so its id is still free.
    let has_begun = items.len() < answers.len();
    let caller = if has_begun || caller.part_of.is_some() { caller.part(SECOND_TRY, has_begun) } else { caller };
    let again = app.propose(Enqueue { queue, items }, Caller { overlap: Overlap::Alone, ..caller }).await?;
    answers.iter_mut().filter(|answer| answer.is_err()).zip(again).for_each(|(answer, new)| *answer = new);
    Ok(answers)
}

fn awaited_items(item: &NewItem) -> impl Iterator<Item = Id> {
    let others = item.timing.iter().flat_map(|timing| &timing.after).flat_map(|after| &after.others);
    others.filter_map(|other| if let Other::Item(id) | Other::ItemIn(_, id) = other { Some(*id) } else { None })
}
