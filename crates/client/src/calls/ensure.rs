//! Set-up that a program can do each time it starts. It changes only what is different.

use serde::Serialize;
use serde_json::Value;
use willow_api::{ErrorCode, limiter, queue};
use willow_model::Origin;

use super::{Queues, Rules};
use crate::Error;

fn exists(error: &Error) -> bool {
    error.code() == Some(ErrorCode::AlreadyExists)
}

/// Whether all that is given is so already.
fn has(present: &Value, given: &Value) -> bool {
    match (present, given) {
        (Value::Object(present), Value::Object(given)) => given.iter().all(|(key, given)| match present.get(key) {
            None if key == "max_runtime_ms" => given == 0,
            present => has(present.unwrap_or(&Value::Null), given),
        }),
        // A queue without this limit does not show it.
        (Value::Null, Value::String(given)) => given == "unlimited",
        (present, given) => present == given,
    }
}

fn json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

impl Queues {
    /// Adds a queue. If it exists already, it gets the settings that are given here, and keeps the others.
    ///
    /// # Errors
    /// See [`Error`]. `ALREADY_EXISTS` if the queue has other key values than those that are given.
    pub async fn ensure(&self, request: &queue::CreateQueueRequest) -> Result<queue::Queue, Error> {
        let refused = match self.create(request).await {
            Err(error) if exists(&error) => error,
            made => return made,
        };
        let handle = self.client.queue(&request.name);
        let existing = handle.get().await?;
        let labels = request.key_values.as_ref().and_then(|labels| labels.check(Origin::User).ok());
        if labels.is_some() && labels != existing.key_values {
            return Err(refused);
        }
        let change = queue::PatchQueueRequest {
            max_items: request.max_items,
            max_bytes: request.max_bytes,
            max_dead_letters: request.max_dead_letters,
            history_bytes: request.history_bytes,
            keep_results_ms: request.keep_results_ms,
            keep_records_ms: request.keep_records_ms,
            max_record_bytes: request.max_record_bytes,
            metric_keys: request.metric_keys.clone(),
            defaults: request.defaults,
            request_id: None,
            on_failure: request.on_failure.clone(),
        };
        // A handler is replaced as a whole.
        let handler = existing.on_failure.clone().unwrap_or_default();
        let has_handler = change.on_failure.as_ref().is_none_or(|given| *given == handler);
        let settings = queue::PatchQueueRequest { on_failure: None, ..change.clone() };
        if has_handler && has(&json(&existing), &json(&settings)) {
            Ok(existing)
        } else {
            handle.update(&change, None).await
        }
    }
}

impl Rules {
    /// Adds a rule. If there is one with these key values already that has the same name or the same window, it gets this name, limit,
    /// mode, `adaptive`, `pace` and `burst`, and a warning is logged if this renames it. A shadow rule is added beside
    /// an enforced rule of another name.
    ///
    /// # Errors
    /// See [`Error`]. `ALREADY_EXISTS` if the rule with this name has other key values, another unit or another anchor date.
    pub async fn ensure(&self, request: &limiter::CreateRuleRequest) -> Result<limiter::Rule, Error> {
        let refused = match self.create(request).await {
            Err(error) if exists(&error) => error,
            made => return made,
        };
        let Error::Refused(problem) = &refused else { return Err(refused) };
        let Some(existing) = problem.facts.existing else { return Err(refused) };
        let existing = self.get(&existing.to_string()).await?;
        if request.key_values.check(Origin::Pattern).ok().as_ref() != Some(&existing.key_values) {
            return Err(refused);
        }
        // Neither can change.
        if (&request.unit, &request.anchor_date) != (&existing.unit, &existing.anchor_date) {
            let mut problem = problem.clone();
            problem.detail = format!(
                "the rule {:?} has another unit or anchor date, and these cannot change; delete it first",
                existing.name
            );
            return Err(Error::Refused(problem));
        }
        let mode = request.mode.unwrap_or(existing.mode);
        let is_same_window =
            (request.per_ms, request.each, &request.time_zone) == (existing.per_ms, existing.each, &existing.time_zone);
        if !is_same_window && request.name != existing.name && request.beside.is_none() {
            // Older servers let rules with different windows coexist only on request.
            let beside = limiter::CreateRuleRequest { beside: Some(true), ..request.clone() };
            return Box::pin(self.ensure(&beside)).await;
        }
        // Only what differs is sent, because older servers reject these fields.
        let is_paced = request.pace || request.burst.is_some();
        let adaptive = Some(request.adaptive).filter(|adaptive| *adaptive != existing.adaptive);
        let pace = Some(is_paced).filter(|pace| *pace != existing.pace);
        let burst = Some(request.burst.unwrap_or(1)).filter(|burst| is_paced && *burst != existing.burst.unwrap_or(1));
        let is_same = (&request.name, request.limit, mode) == (&existing.name, existing.limit, existing.mode);
        if is_same_window && is_same && (adaptive, pace, burst) == (None, None, None) {
            return Ok(existing);
        }
        if request.name != existing.name {
            let (from, to) = (&existing.name, &request.name);
            tracing::warn!(from, to, ?mode, "ensure renames the rule that has these key values and this window");
        }
        let change = limiter::UpdateRuleRequest {
            name: Some(request.name.clone()),
            key_values: None,
            limit: request.limit,
            per_ms: request.per_ms,
            each: request.each,
            time_zone: request.time_zone.clone(),
            unit: None,
            anchor_date: None,
            mode,
            request_id: None,
            adaptive,
            pace,
            burst,
        };
        self.update(&existing.id.to_string(), &change, None).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_given_is_compared_and_nothing_else() {
        let present =
            json!({"max_dead_letters": 10, "defaults": {"priority": 3, "backoff": {"max_ms": 5, "jitter": 0.1}}});
        for same in [
            json!({}),
            json!({"defaults": {}}),
            json!({"max_items": "unlimited", "defaults": {"backoff": {"max_ms": 5}}}),
            json!({"max_dead_letters": 10, "defaults": {"priority": 3}}),
        ] {
            assert!(has(&present, &same), "{same}");
        }
        for other in [json!({"max_items": 1}), json!({"defaults": {"backoff": {"max_ms": 6}}})] {
            assert!(!has(&present, &other), "{other}");
        }
    }
}
