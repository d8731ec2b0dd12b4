//! Divides large batches into several log entries, so that other callers have their turns in between. The parts behave like one command:
//! see [`willow_core::PartOf`].
//!
//! The same request always gives the same parts, also at an older node, so that a retry gets the recorded response for each.

use std::time::Duration;

use willow_api::{KeyValues, Problem};
use willow_core::{
    command::CancelRequest,
    limits,
    queue::{self, NewItem, RefusedItems, Settlement},
};

use crate::{
    caller::{Caller, Receipts},
    convert::refusal,
    reply::Failure,
    space::InSpace,
};

/// The most bytes of new items in one log entry.
const PART_BYTES: usize = 1024 * 1024;
/// How many deliveries are acknowledged or settled in one log entry.
pub(super) const ACKS_AT_ONCE: usize = 250;
/// The most bytes of settlements in one log entry.
const SETTLED_BYTES: usize = ACKS_AT_ONCE * limits::HISTORY_OUTPUT_BYTES;
/// How long the response to a refused batch waits for groups that the batch may not even have used.
const FORGET_TIMEOUT: Duration = Duration::from_secs(2);

/// The response for one item of a batch.
pub(super) type Answer<T> = Result<T, Box<Problem>>;

/// A batch with parts of type `P` that is being executed, and a `T` for each item that succeeds.
pub(super) struct Batch<'a, P, T> {
    app: &'a InSpace,
    caller: &'a Caller,
    count: usize,
    left: std::vec::IntoIter<P>,
    answers: Vec<Answer<T>>,
    order: ItemOrder,
}

impl<'a, P, T> Batch<'a, P, T> {
    pub(super) fn new(app: &'a InSpace, caller: &'a Caller, parts: Vec<P>) -> Self {
        let (count, left) = (parts.len(), parts.into_iter());
        Self { app, caller, count, left, answers: Vec::new(), order: ItemOrder::default() }
    }

    /// The next part, and the caller with which to propose it.
    pub(super) fn next_part(&mut self) -> Option<(P, Caller)> {
        let (number, part) = (self.count - self.left.len(), self.left.next()?);
        Some((part, if self.count == 1 { self.caller.clone() } else { self.caller.part(number, self.has_begun()) }))
    }

    /// Whether no part follows the current one.
    pub(super) fn is_last(&self) -> bool {
        self.left.len() == 0
    }

    fn has_begun(&self) -> bool {
        self.answers.iter().any(Result::is_ok)
    }

    /// Adds the reply to the current part, which has so many items, and returns their answers.
    ///
    /// # Errors
    /// If the first part has failed, or the request is [interrupted]. Otherwise, each item of a part reports its failure.
    pub(super) fn add(
        &mut self,
        items: usize,
        reply: Result<Vec<Result<T, queue::Error>>, Failure>,
    ) -> Result<&[Answer<T>], Failure> {
        let before = self.answers.len();
        match reply {
            Ok(done) => self.answers.extend(done.into_iter().map(answer)),
            Err(failure) if before == 0 => return Err(failure),
            Err(Failure(mut error)) => {
                interrupted(&error, self.caller).map_or(Ok(()), Err)?;
                error.facts.field = error.facts.field.map(|field| in_whole_call(field, before));
                self.answers.extend((0..items).map(|_| Err(error.clone())));
            }
        }
        Ok(&self.answers[before..])
    }

    /// The answers. If all are refusals, a retry is executed again.
    pub(super) async fn finish(self) -> Vec<Answer<T>> {
        if let Some(request) = self.caller.request_id.filter(|_| self.count > 1 && !self.has_begun()) {
            let caller = Caller { receipts: Receipts::default(), ..self.caller.on_the_side() };
            let forget = Box::pin(self.app.propose(CancelRequest::of_refusals(request), caller));
            // If this fails, the next retry is replayed, and comes here again.
            let _forgotten = tokio::time::timeout(FORGET_TIMEOUT, forget).await;
        }
        self.answers
    }

    /// The answers of a request that has had another effect.
    pub(super) fn into_answers(self) -> Vec<Answer<T>> {
        self.answers
    }
}

impl<T> Batch<'_, Vec<NewItem>, T> {
    /// Like [`Batch::next_part`]. The items know which refused ones they must not overtake.
    pub(super) fn next_items(&mut self) -> Option<(Vec<NewItem>, Caller)> {
        let (mut items, caller) = self.next_part()?;
        if self.count > 1 {
            self.order.continue_with(&mut items, &self.answers);
        }
        Some((items, caller))
    }
}

/// Keeps the new items of later parts behind those that were refused.
#[derive(Default)]
pub(super) struct ItemOrder {
    /// The channel and the option `in_order` of each item of the previous part.
    previous: Vec<(KeyValues, Option<bool>)>,
    refused: RefusedItems,
}

impl ItemOrder {
    /// Prepares the next part. `answers` are those of all parts before it.
    pub(super) fn continue_with<T>(&mut self, items: &mut [NewItem], answers: &[Answer<T>]) {
        for ((channel, in_order), answer) in self.previous.iter().rev().zip(answers.iter().rev()) {
            if answer.as_ref().is_err_and(|error| error.code != willow_api::ErrorCode::AlreadyAdded) {
                self.refused.add(channel, *in_order);
            }
        }
        items.iter_mut().for_each(|item| self.refused.mark(item));
        self.previous = items.iter().map(|item| (item.key_values.clone(), item.options.in_order)).collect();
    }
}

/// The failure of a whole request whose later part the server could not take, if its caller can retry it. An earlier try may have executed
/// that part, so nothing can be said about its items, and clients retry no response with results.
pub(super) fn interrupted(error: &Problem, caller: &Caller) -> Option<Failure> {
    let is_of_server = error.status == 429 || error.status >= 500;
    let what = || format!("only a part of this request is known to be done ({})", error.detail);
    (is_of_server && caller.request_id.is_some()).then(|| refusal::outcome_unknown(what(), true).into())
}

pub(super) fn answer<T>(result: Result<T, queue::Error>) -> Answer<T> {
    result.map_err(|error| Box::new(refusal::queue_item(error)))
}

/// `items[3].key_values` of a part that has `before` items before it, as a field of the whole call.
fn in_whole_call(field: String, before: usize) -> String {
    let place = field.strip_prefix("items[").and_then(|rest| rest.split_once(']'));
    let at = place.and_then(|(at, rest)| Some((at.parse::<usize>().ok()?, rest)));
    at.map_or_else(|| field.clone(), |(at, rest)| format!("items[{}]{rest}", before + at))
}

pub(super) fn item_parts(items: Vec<NewItem>) -> Vec<Vec<NewItem>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
    for item in items {
        let size = item.data.len() + item.key_values.as_bytes().len();
        if !part.is_empty() && bytes + size > PART_BYTES {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += size;
        part.push(item);
    }
    parts.push(part);
    parts
}

pub(super) fn settlement_parts(mut rest: &[Settlement]) -> Vec<&[Settlement]> {
    let mut parts = Vec::new();
    while !rest.is_empty() {
        let sums = rest.iter().take(ACKS_AT_ONCE).scan(0, |sum, it| {
            *sum += it.bytes();
            Some(*sum)
        });
        let part;
        (part, rest) = rest.split_at(sums.take_while(|sum| *sum <= SETTLED_BYTES).count().max(1));
        parts.push(part);
    }
    parts
}
