//! `Retry-After`, and the headers `RateLimit` and `RateLimit-Policy` of draft-ietf-httpapi-ratelimit-headers.
//!
//! Revision 12 renames the parameters `r` and `t` to `a` and `w`. Clients ignore parameters that they do not know, so
//! both spellings are sent.

use std::{borrow::Cow, cmp::Reverse, fmt::Write as _};

use http::{HeaderName, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use willow_api::check::{CheckReply, CheckStatus, CheckedLimit};

const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
/// The most rules in a header. Even with the longest names, the response fits nginx's default buffer of 4 KiB.
const POLICIES: usize = 3;
/// The longest wait if there is no memory for a bucket. Any other bucket may expire long before this window would end.
const MEMORY_RETRY_MS: u64 = 10_000;
/// The wait while a circuit breaker has a probe running, which may end at any time.
const PROBE_RETRY_MS: u64 = 1000;
/// The largest integer of a structured field (RFC 9651, 3.3.1).
const INTEGER_MAX: u64 = 999_999_999_999_999;

/// An enforced limit, as the public sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Enforced<'a> {
    pub(super) limit: &'a CheckedLimit,
    pub(super) refuses: bool,
    pub(super) remaining: u64,
    /// If it refuses, this is the time until a retry. A request that can never fit gets the whole window.
    pub(super) reset_ms: u64,
}

/// The limits that are not in shadow mode: first those that refuse, by the longest wait, then the others, by the fewest
/// further requests. The loan of a partition is left out, because callers would take it for the remaining capacity.
pub(super) fn enforced(reply: &CheckReply) -> Vec<Enforced<'_>> {
    let limits =
        reply.limits.iter().filter(|limit| !limit.shadow && (!limit.partial || limit.refuses())).map(|limit| {
            let (remaining, reset_ms) = match limit.status {
                CheckStatus::Ok | CheckStatus::Untracked => (limit.remaining, limit.reset_ms),
                CheckStatus::Exceeded if limit.requested > limit.limit => (limit.remaining, limit.per_ms),
                CheckStatus::Exceeded => (limit.remaining, limit.retry_after_ms.unwrap_or(PROBE_RETRY_MS)),
                CheckStatus::MemoryFull => (0, limit.per_ms.min(MEMORY_RETRY_MS)),
            };
            Enforced { limit, refuses: limit.refuses(), remaining, reset_ms }
        });
    let mut limits: Vec<_> = limits.collect();
    limits.sort_by_key(|it| {
        (
            Reverse(it.refuses.then_some(it.reset_ms)),
            it.remaining / it.limit.requested.max(1),
            it.remaining,
            Reverse(it.reset_ms),
        )
    });
    limits
}

/// The headers for the response to the public. `limits` come from [`enforced`].
pub(super) fn of(reply: &CheckReply, limits: &[Enforced<'_>]) -> Vec<(HeaderName, String)> {
    let (mut names, mut policies, mut states) = (Vec::<&str>::new(), String::new(), String::new());
    for Enforced { limit, remaining, reset_ms, .. } in limits {
        // The draft compares names without case, and forbids duplicates.
        if names.len() == POLICIES || names.iter().any(|name| name.eq_ignore_ascii_case(&limit.rule_name)) {
            continue;
        }
        let (comma, name) = (if names.is_empty() { "" } else { ", " }, escaped(&limit.rule_name));
        names.push(&limit.rule_name);
        let (quota, window) = (limit.limit.min(INTEGER_MAX), seconds(limit.per_ms));
        let unit = limit.unit.as_deref().map(|unit| format!(";qu=\"{}\"", escaped(unit))).unwrap_or_default();
        let _written = write!(policies, "{comma}\"{name}\";q={quota};w={window}{unit}");
        let (remaining, reset) = (INTEGER_MAX.min(*remaining), seconds(*reset_ms));
        let _written = write!(states, "{comma}\"{name}\";r={remaining};t={reset};a={remaining};w={reset}");
    }
    let mut headers =
        if names.is_empty() { Vec::new() } else { vec![(RATE_LIMIT, states), (RATE_LIMIT_POLICY, policies)] };
    if !reply.allowed {
        let wait_ms = limits.first().filter(|it| it.refuses).map(|it| it.reset_ms).max(reply.retry_after_ms);
        headers.push((header::RETRY_AFTER, wait_ms.map_or(1, seconds).max(1).to_string()));
    }
    headers
}

/// Rounds up, so that no client retries too early.
pub(super) fn seconds(ms: u64) -> u64 {
    ms.div_ceil(1000).min(INTEGER_MAX)
}

/// The content of a string in a structured field (RFC 9651, 3.3.3). It can hold only ASCII, so the rest is
/// percent-encoded.
pub(super) fn escaped(text: &str) -> String {
    const ENCODED: &AsciiSet = &CONTROLS.add(b'%');
    Cow::from(utf8_percent_encode(text, ENCODED)).replace('\\', "\\\\").replace('"', "\\\"")
}
