//! Errors as RFC 9457 describes them, with a stable code and facts.

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::IdSchema;
use crate::{
    ErrorCode,
    chain::Chain,
    keys::{Id, Revision},
    limiter::Blocking,
    lock::Holder,
};

/// Content type of a [`Problem`].
pub const CONTENT_TYPE: &str = "application/problem+json";

/// The most bytes that `detail` and `field` may have. They can quote the request, and an error must not send a megabyte
/// back.
const TEXT_BYTES: usize = 1024;

/// Why a request failed (RFC 9457), with a stable code and the facts that belong to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "type": "/docs/errors/LOCK_HELD", "title": "The lock is held", "status": 409, "code": "LOCK_HELD",
    "detail": "the lock is held; wait with wait_ms, or retry later", "retryable": true,
    "reason": "the lock is held", "advice": "wait with `wait_ms`, or retry later",
    "lock": "0190163d-8694-739b-aea5-966c26f8ad91",
    "holders": [{"owner": "deployer-7", "mode": "exclusive", "token": 17, "depth": 1, "held_for_ms": 1200,
                 "expires_in_ms": 28800}],
    "position": 1, "retry_after_ms": 28800
})))]
pub struct Problem {
    /// The path of the page that explains this code, on the same server.
    #[serde(rename = "type")]
    pub type_: String,
    /// A short description, which is the same for every error with this code.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// The stable error code, to match on.
    pub code: ErrorCode,
    /// What has happened this time, and what to do.
    pub detail: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// Facts about this error.
    #[serde(flatten)]
    pub facts: Box<Facts>,
}

/// Facts of a [`Problem`]. The code decides which of them are present.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Facts {
    /// What has happened, without what to do. It comes with `advice`, and `detail` has both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// What to do. The fields, headers and endpoints of the API in it are in backticks, such as `` `wait_ms` `` and
    /// `` `POST /v1/queues` ``. So a client can show the names that its callers use for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub advice: Option<String>,
    /// The time after which a retry may succeed, in ms. The header `Retry-After` has the same time in seconds, rounded
    /// up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub retry_after_ms: Option<u64>,
    /// The field, parameter or header that is wrong. It is a path, such as `items[3].key_values`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub field: Option<String>,
    /// What the field may be, such as `1 to 1000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub bounds: Option<String>,
    /// The lock concerned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub lock: Option<Id>,
    /// Who holds the lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub holders: Option<Vec<Holder>>,
    /// The position in the wait queue that the caller had, or would have had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub position: Option<u32>,
    /// Every limit that does not have enough capacity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub denied_by: Option<Vec<Blocking>>,
    /// The request was refused without waiting, because it would deadlock. The cycle starts with what the request
    /// wants, and ends with its caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub circle: Option<Chain>,
    /// The item concerned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub item: Option<Id>,
    /// The conflicting resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub existing: Option<Id>,
    /// The current revision of the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<u64>))]
    pub current_revision: Option<Revision>,
    /// How much you can subtract from the counter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub available: Option<u64>,
    /// The maximum number of items that the queue may hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_items: Option<u64>,
    /// The maximum number of bytes that a body may have, or that the queue may hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_bytes: Option<u64>,
    /// The leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub leader: Option<u64>,
}

impl Problem {
    /// A problem without facts.
    #[must_use]
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        Self {
            type_: code.path().to_owned(),
            title: code.title().to_owned(),
            status: code.status(),
            code,
            detail: shortened(detail.into()),
            retryable: code.is_retryable(),
            facts: Box::default(),
        }
    }

    /// The same problem with advice. Fields, headers and calls of the API in it are in backticks.
    #[must_use]
    pub fn advise(mut self, advice: impl Into<String>) -> Self {
        let advice = advice.into();
        let both = format!("{}; {}", self.detail, advice.replace('`', ""));
        self.facts.reason = Some(std::mem::replace(&mut self.detail, shortened(both)));
        self.facts.advice = Some(advice);
        self
    }

    /// The same problem with other advice than before.
    #[must_use]
    pub fn advise_instead(mut self, advice: impl Into<String>) -> Self {
        self.detail = self.facts.reason.take().unwrap_or(self.detail);
        self.advise(advice)
    }

    /// What has happened and what to do, with the names that callers have for what is in backticks in the advice.
    #[must_use]
    pub fn explain(&self, name: impl Fn(&str) -> String) -> String {
        let (Some(reason), Some(advice)) = (&self.facts.reason, &self.facts.advice) else { return self.detail.clone() };
        let parts = advice.split('`').enumerate();
        let named = parts.map(|(at, part)| if at % 2 == 0 { part.to_owned() } else { name(part) });
        format!("{reason}; {}", named.collect::<String>())
    }

    /// The same problem with facts.
    #[must_use]
    pub fn with(mut self, add: impl FnOnce(&mut Facts)) -> Self {
        add(&mut self.facts);
        self
    }

    /// The same problem, about a field.
    #[must_use]
    pub fn at(self, field: impl Into<String>) -> Self {
        self.with(|facts| facts.field = Some(shortened(field.into())))
    }
}

/// Removes the middle of a text that is too long. Its start says what the error is about, and its end says what to do.
fn shortened(text: String) -> String {
    if text.len() <= TEXT_BYTES {
        return text;
    }
    let half = TEXT_BYTES / 2 - '…'.len_utf8();
    let (head, tail) = (text.floor_char_boundary(half), text.ceil_char_boundary(text.len() - half));
    format!("{}…{}", &text[..head], &text[tail..])
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.code, self.detail)
    }
}

impl std::error::Error for Problem {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_has_the_names_that_a_caller_knows() {
        let held = Problem::new(ErrorCode::LockHeld, "the lock is held").advise("wait with `wait_ms`, or retry later");
        assert_eq!(held.detail, "the lock is held; wait with wait_ms, or retry later");
        assert_eq!(held.explain(|field| format!("<{field}>")), "the lock is held; wait with <wait_ms>, or retry later");
        assert_eq!(Problem::new(ErrorCode::LockHeld, "it is held").explain(str::to_owned), "it is held");
    }

    #[test]
    fn what_the_caller_sent_is_not_sent_back_at_any_length() {
        for filler in ["x", "é", "\u{1F600}"] {
            let long = format!("unknown {} here", filler.repeat(100_000));
            let problem = Problem::new(ErrorCode::InvalidField, long.clone()).at(long);
            let field = problem.facts.field.unwrap_or_default();
            for text in [problem.detail, field] {
                assert!(text.len() <= TEXT_BYTES, "{} bytes", text.len());
                assert!(text.starts_with("unknown ") && text.contains('…') && text.ends_with(" here"), "{text}");
            }
        }
        assert_eq!(Problem::new(ErrorCode::InvalidField, "short").detail, "short");
    }
}
