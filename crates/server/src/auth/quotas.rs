//! Quotas of identities at this server.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use willow_api::{ErrorCode, Problem};
use willow_core::access::{Identity, IdentityNumber};

use crate::reply::Failure;

/// What identities with quotas use now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quotas(Arc<Mutex<HashMap<Account, Usage>>>);

/// The watches of an identity are counted apart from its other calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Account {
    identity: IdentityNumber,
    is_for_watches: bool,
}

#[derive(Debug)]
struct Usage {
    calls: u32,
    /// The time at which all calls so far would have been made at the allowed rate. It may be up to [`BURST`] ahead.
    paced_until: Instant,
}

/// A call that counts under a quota until this is dropped.
#[derive(Debug)]
pub(crate) struct QuotaGuard {
    quotas: Quotas,
    account: Account,
}

/// So much of the allowed rate can be used at once.
const BURST: Duration = Duration::from_secs(1);
/// A refusal is held back for at least this long, and for less than twice as long. So callers who retry refused calls
/// immediately do not keep the server busy, and do not come back all at the same moment.
pub(crate) const REJECTION_DELAY: Duration = Duration::from_millis(100);

impl Quotas {
    /// Counts a call. `None` if the identity has no quotas.
    pub(crate) fn count(
        &self,
        identity: &Identity,
        is_watch: bool,
        now: Instant,
    ) -> Result<Option<QuotaGuard>, Failure> {
        let quotas = identity.quotas;
        if quotas == willow_core::access::Quotas::default() {
            return Ok(None);
        }
        let mut usages = self.0.lock();
        let account = Account { identity: identity.right.identity, is_for_watches: is_watch };
        let usage = usages.entry(account).or_insert(Usage { calls: 0, paced_until: now });
        if let Some(most) = quotas.calls_at_once.filter(|most| usage.calls >= *most) {
            return Err(reached(&format!("you have {most} concurrent requests, which is your quota"), BURST));
        }
        if let Some(rate) = quotas.calls_per_second {
            let paced_until = usage.paced_until.max(now) + Duration::from_secs(1) / rate;
            let ahead = paced_until - now;
            if ahead > BURST {
                return Err(reached(&format!("your quota is {rate} requests per second"), ahead - BURST));
            }
            usage.paced_until = paced_until;
        }
        usage.calls += 1;
        Ok(Some(QuotaGuard { quotas: self.clone(), account }))
    }
}

impl Drop for QuotaGuard {
    fn drop(&mut self) {
        let mut usages = self.quotas.0.lock();
        if let Some(usage) = usages.get_mut(&self.account) {
            usage.calls -= 1;
            if usage.calls == 0 && usage.paced_until <= Instant::now() {
                usages.remove(&self.account);
            }
        }
    }
}

fn reached(what: &str, after: Duration) -> Failure {
    let detail = format!("{what}; send fewer requests, or ask an administrator for a higher quota");
    let after = after.saturating_sub(REJECTION_DELAY);
    let retry_after_ms = u64::try_from(after.as_millis()).unwrap_or(u64::MAX).max(1);
    Problem::new(ErrorCode::QuotaReached, detail).with(|facts| facts.retry_after_ms = Some(retry_after_ms)).into()
}

#[cfg(test)]
mod tests {
    use willow_core::access::{self, Change, Right};

    use super::*;

    fn identity(calls_per_second: Option<u32>, calls_at_once: Option<u32>) -> Identity {
        let right = Right { identity: IdentityNumber(1), epoch: 0 };
        let quotas = access::Quotas { calls_per_second, calls_at_once };
        let (grants, proofs, changed) = ([].into(), Vec::new(), Change::default());
        Identity { name: "a".into(), right, grants, proofs, quotas, changed, person: None, grants_changed_ms: 0 }
    }

    #[test]
    fn calls_at_once_are_counted_until_they_end() {
        let (quotas, now) = (Quotas::default(), Instant::now());
        let count = || quotas.count(&identity(None, Some(2)), false, now);
        let (first, _second) = (count().unwrap(), count().unwrap());
        let problem = count().unwrap_err().0;
        assert_eq!((problem.code, problem.facts.retry_after_ms), (ErrorCode::QuotaReached, Some(900)));
        drop(first);
        assert!(count().is_ok());
        assert!(quotas.count(&identity(None, None), false, now).unwrap().is_none());
    }

    #[test]
    fn a_rate_allows_a_burst_and_then_what_it_says() {
        let (quotas, start) = (Quotas::default(), Instant::now());
        let count = |ms| quotas.count(&identity(Some(10), None), false, start + Duration::from_millis(ms));
        let taken = |ms| (0..100).take_while(|_| count(ms).is_ok()).count();
        assert_eq!((taken(0), taken(99), taken(100), taken(450)), (10, 0, 1, 3));
        assert_eq!(count(450).unwrap_err().0.facts.retry_after_ms, Some(1), "it is due before the refusal has arrived");
        assert_eq!(taken(60_000), 10);
    }
}
