//! Shared settle requests: one call settles several items, and fetches the next ones.

use std::{
    mem,
    sync::{Arc, atomic::Ordering},
};

use futures_util::future::join_all;
use willow_api::{
    ErrorCode, Problem,
    item::{Delivery, DequeueRequest, SettleAction, SettleReply, SettleRequest, SettleResult, Settlement},
};

use super::{Item, PAUSE, Worker, is_gone, shortened};
use crate::{
    Error, Items,
    clock::Moment,
    policy::{SETTLE_ITEM_BYTES, SETTLE_MAX_BYTES, SETTLE_MAX_ITEMS},
};

/// The server's default for a snooze with a signal but no `retry_after_ms`.
const SIGNAL_SNOOZE_MS: u64 = 1000;

/// A finished item that is not settled yet.
pub(super) struct Finished {
    pub(super) settlement: Settlement,
    /// `None` if its work has not started.
    pub(super) item: Option<Item>,
}

impl Finished {
    /// About how long its JSON is, at most.
    fn bytes(&self) -> usize {
        let Settlement { output, reason, traceback, logs, pause_key, signal_rule, input_schema, used, .. } =
            &self.settlement;
        let output = output.as_ref().map_or(0, |output| output.get().len());
        let texts = [reason, traceback, logs, pause_key, signal_rule, input_schema];
        let text: usize = texts.into_iter().flatten().chain(used.keys()).map(String::len).sum();
        // JSON may need six bytes to escape one, and an amount has up to 20 digits.
        SETTLE_ITEM_BYTES + output + 6 * text + 24 * used.len()
    }

    /// How many of the first items fit into one request. At least 1.
    pub(super) fn in_one_request<'a>(all: impl IntoIterator<Item = &'a Self>) -> usize {
        let mut bytes = 0;
        let fitting = all.into_iter().take(SETTLE_MAX_ITEMS).take_while(|ended| {
            bytes += ended.bytes();
            bytes <= SETTLE_MAX_BYTES
        });
        fitting.count().max(1)
    }
}

/// The items that a call has fetched.
pub(super) struct Fetched {
    pub(super) deliveries: Vec<Delivery>,
    /// When the call was sent.
    pub(super) sent: Moment,
}

impl Worker {
    /// Settles items, and takes up to `wanted` others.
    pub(super) async fn settle_together(self: Arc<Self>, finished: Vec<Finished>, wanted: u32) -> Fetched {
        let sent = Moment::now();
        let settlements = finished.iter().map(|finished| finished.settlement.clone()).collect();
        let reply = self.send_settlements(settlements, wanted, || finished.iter().any(is_valid)).await;
        let deliveries = match reply {
            // The server, or a proxy, may have refused only one of them, or their size.
            Err(error) if finished.len() > 1 && !self.may_succeed_later(&error) && !error.is_unknown() => {
                let alone = |finished| async {
                    let Finished { settlement, .. }: &Finished = finished;
                    next_of(self.send_settlements(vec![settlement.clone()], 0, || is_valid(finished)).await)
                };
                join_all(finished.iter().map(alone)).await;
                Vec::new()
            }
            reply => next_of(reply),
        };
        // The work may have left an item to a task that still runs.
        finished.iter().flat_map(|finished| &finished.item).for_each(|item| item.lease().end());
        Fetched { deliveries, sent }
    }

    /// Settles items. If the server refuses one for good, its attempt fails with that reason, instead of with an expired lease.
    /// The caller must send each one alone if the whole request is refused.
    pub(super) async fn send_settlements(
        &self,
        items: Vec<Settlement>,
        wanted: u32,
        is_valid: impl Fn() -> bool,
    ) -> Result<SettleReply, Error> {
        let prefetch = self.prefetch > 0;
        let next = || DequeueRequest { wait_ms: None, max_items: Some(wanted), prefetch, ..self.request.clone() };
        let mut request = SettleRequest { items, next: (wanted > 0).then(next), request_id: None };
        let mut reply = match (self.send_request(&mut request, &is_valid).await, &request.items[..]) {
            (Err(Error::Refused(problem)), [only]) if !is_about_next(&problem) => {
                let failed = self.fail(only, &problem, &is_valid).await.ok_or(Error::Refused(problem))?;
                return Ok(SettleReply { results: vec![failed], next: Vec::new() });
            }
            (reply, _) => reply?,
        };
        for (result, refused) in reply.results.iter_mut().zip(&request.items) {
            if let Some(problem) = &result.error
                && let Some(failed) = self.fail(refused, problem, &is_valid).await
            {
                *result = failed;
            }
        }
        if let Some(ignored) = reply.results.iter().find(|result| result.signal_ignored)
            && !self.is_signal_noted.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(item = %ignored.item, "a signal only snoozes its item, because no adaptive limit applies");
        }
        Ok(reply)
    }

    /// Fails the attempt whose settlement was refused. `None` if this is not right, or not possible either.
    async fn fail(&self, refused: &Settlement, problem: &Problem, is_valid: impl Fn() -> bool) -> Option<SettleResult> {
        let error = Error::Refused(Box::new(problem.clone()));
        let is_final = problem.status < 500 && !problem.retryable && problem.code != ErrorCode::Unauthenticated;
        // A release must never cost an attempt.
        if !is_final || is_gone(&error) || refused.action == SettleAction::Release {
            return None;
        }
        let Settlement { item, lease_token, give_up, used, traceback, logs, reason, .. } = refused.clone();
        let own = reason.map(|reason| format!("; the work had failed: {reason}")).unwrap_or_default();
        let reason = Some(shortened(format!("the server refused the settlement: {}{own}", problem.detail)));
        let nack = Settlement {
            give_up,
            used,
            traceback,
            logs,
            reason,
            ..Settlement::new(item, lease_token, SettleAction::Nack)
        };
        let mut request = SettleRequest { items: vec![nack], next: None, request_id: None };
        let result = Box::pin(self.send_request(&mut request, is_valid)).await.ok()?.results.pop()?;
        result.error.is_none().then(|| SettleResult { error: Some(Box::new(problem.clone())), ..result })
    }

    /// As long as a lease lasts, a result still counts when the server is back. So this goes on trying while `is_valid`.
    async fn send_request(
        &self,
        request: &mut SettleRequest,
        is_valid: impl Fn() -> bool,
    ) -> Result<SettleReply, Error> {
        loop {
            let call = self.items.settle_call(request)?;
            // The request id stays: the server ignores the hints when it recognizes a retry, and an attempt may have succeeded.
            let plain = |error: &Error| {
                let is_changed = remove_signals(request, error) || remove_hints(request, error);
                is_changed.then(|| self.items.settle_call(request).ok())?
            };
            let reply = self.send_until_response(call, PAUSE, |_| is_valid(), plain).await;
            match (reply, &mut request.items[..]) {
                // The work is done all the same.
                (Err(Error::Refused(problem)), [only]) if !only.used.is_empty() && is_about_usage(&problem) => {
                    tracing::warn!(item = %only.item, reason = problem.detail, "the item is settled without its usage");
                    only.used.clear();
                }
                (Err(Error::Refused(problem)), [only]) if only.output.is_some() && !problem.retryable => {
                    let (item, reason) = (only.item, problem.detail);
                    // A server that refuses the reason, too, is too old for outputs.
                    if only.output.take().is_some_and(|output| output.as_output_error().is_none()) {
                        tracing::warn!(%item, reason, "the item is settled, but its output cannot be stored");
                        only.output = Some(willow_api::item::RawJson::output_error(&reason));
                    }
                }
                (reply, _) => return reply,
            }
        }
    }
}

/// Releases an item whose work has not started.
pub(super) async fn release(items: Items, unstarted: Settlement) -> Result<(), Error> {
    let mut request = SettleRequest { items: vec![unstarted], next: None, request_id: None };
    match items.settle(&request).await {
        Err(error) if remove_hints(&mut request, &error) => items.settle(&request).await.map(drop),
        reply => reply.map(drop),
    }
}

/// Clears signals that an older server, or a cluster during an upgrade, has rejected, so that their snoozes still cost no attempt.
/// Returns whether the request has changed.
fn remove_signals(request: &mut SettleRequest, error: &Error) -> bool {
    let Error::Refused(problem) = error else { return false };
    let is_signal = problem.facts.field.as_ref().is_some_and(|field| field.ends_with("signal"));
    let is_too_old = problem.code == ErrorCode::ChangePending || problem.code == ErrorCode::InvalidField && is_signal;
    if !is_too_old || request.items.iter().all(|settlement| settlement.signal.is_none()) {
        return false;
    }
    tracing::warn!(reason = problem.detail, "items are settled without their signals, because the server is too old");
    for settlement in request.items.iter_mut().filter(|settlement| settlement.signal.is_some()) {
        if settlement.action == SettleAction::Snooze {
            settlement.delay_ms = settlement.delay_ms.or(settlement.retry_after_ms).or(Some(SIGNAL_SNOOZE_MS));
        }
        (settlement.signal, settlement.retry_after_ms, settlement.signal_rule) = (None, None, None);
    }
    true
}

/// Clears `unstarted`, `traceback` and `next.prefetch`, if an older server, or a cluster during an upgrade, may have rejected
/// the request for them. Logs go first and alone, because a server may know all but them. Returns whether the request has
/// changed.
fn remove_hints(request: &mut SettleRequest, error: &Error) -> bool {
    if error.may_be_about_logs() && request.items.iter().any(|settlement| settlement.logs.is_some()) {
        request.items.iter_mut().for_each(|settlement| settlement.logs = None);
        return true;
    }
    if !matches!(error.code(), Some(ErrorCode::InvalidField | ErrorCode::ChangePending)) {
        return false;
    }
    let mut had_hints = request.next.as_mut().is_some_and(|next| mem::take(&mut next.prefetch));
    for settlement in &mut request.items {
        had_hints |= mem::take(&mut settlement.unstarted);
        had_hints |= settlement.traceback.take().is_some();
    }
    had_hints
}

pub(super) fn is_valid(finished: &Finished) -> bool {
    finished.item.as_ref().is_some_and(|item| item.lease().valid_until().is_some())
}

/// Reports what has gone wrong, and returns the next items.
fn next_of(reply: Result<SettleReply, Error>) -> Vec<Delivery> {
    let Ok(reply) = reply.inspect_err(log_redelivery) else { return Vec::new() };
    reply.results.iter().for_each(log_refusal);
    reply.next
}

pub(super) fn log_refusal(SettleResult { item, status, error, .. }: &SettleResult) {
    if let Some(error) = error {
        let has_failed = status.is_some();
        tracing::warn!(%item, error = error.detail, has_failed, "the server refuses the result of an item");
    }
}

pub(super) fn log_redelivery(error: &Error) {
    tracing::warn!(%error, "an item will be redelivered, because its lease expired or its result did not arrive");
}

fn is_about_next(problem: &Problem) -> bool {
    problem.facts.field.as_ref().is_some_and(|field| field.starts_with("next"))
}

fn is_about_usage(problem: &Problem) -> bool {
    problem.code == ErrorCode::ChangePending || problem.facts.field.as_ref().is_some_and(|field| field.contains("used"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_refuses_a_signal_still_gets_the_snooze() {
        let json = r#"{"items": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "lease_token": "23-9f3a1c07",
                                  "action": "snooze", "signal": "down", "retry_after_ms": 5000}]}"#;
        let mut request: SettleRequest = serde_json::from_str(json).unwrap();
        let mut after = |field| {
            let error = Error::Refused(Box::new(Problem::new(ErrorCode::InvalidField, "").at(field)));
            (remove_signals(&mut request, &error), request.items[0].retry_after_ms, request.items[0].delay_ms)
        };
        assert_eq!(after("items[0].signal_rule"), (false, Some(5000), None));
        assert_eq!(after("items[0].signal"), (true, None, Some(5000)));
        assert_eq!(after("items[0].signal"), (false, None, Some(5000)));
    }

    #[test]
    fn a_server_that_refuses_logs_still_gets_the_traceback() {
        let json = r#"{"items": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "lease_token": "23-9f3a1c07",
                                  "action": "nack", "traceback": "at main", "logs": "page 7"}]}"#;
        let mut request: SettleRequest = serde_json::from_str(json).unwrap();
        let mut after = |code| {
            let is_changed = remove_hints(&mut request, &Error::Refused(Box::new(Problem::new(code, ""))));
            (is_changed, request.items[0].logs.is_some(), request.items[0].traceback.is_some())
        };
        assert_eq!(after(ErrorCode::NoLeader), (false, true, true));
        assert_eq!(after(ErrorCode::InvalidField), (true, false, true));
        assert_eq!(after(ErrorCode::InvalidField), (true, false, false));
        assert_eq!(after(ErrorCode::InvalidField), (false, false, false));
    }
}
