//! Lists of what is in use, and sums of it.

use willow_core::{limiter::QueryBuckets, locker::QuerySessions, queue::GetOverview};

use super::{Limited, Limits, refused};
use crate::reply::Failure;

/// Shows the buckets of the rules that the caller may see.
impl Limited for QueryBuckets {
    fn limit(&mut self, limits: &Limits<'_>) -> Result<(), Failure> {
        self.of_rules = limits.scope.condition();
        limits.query(&mut self.query)
    }
}

/// A session can hold locks that the caller may not see.
impl Limited for QuerySessions {
    fn limit(&mut self, _: &Limits<'_>) -> Result<(), Failure> {
        Err(refused(
            "to list sessions, you need locks.read for all key values; list the locks that you may see instead",
        ))
    }
}

/// Sums up the queues of which the caller may see everything.
impl Limited for GetOverview {
    fn limit(&mut self, limits: &Limits<'_>) -> Result<(), Failure> {
        self.queues = limits.scope.whole_queues();
        Ok(())
    }
}
