//! Lists of what is in use, and sums of it.

use willow_core::{limiter::QueryBuckets, locker::QuerySessions, queue::GetOverview};

use super::{Restrict, Visibility, refused};
use crate::reply::Failure;

/// Shows the buckets of the rules that the caller may see.
impl Restrict for QueryBuckets {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.of_rules = visibility.scope.condition();
        visibility.query(&mut self.query)
    }
}

/// A session can hold locks that the caller may not see.
impl Restrict for QuerySessions {
    fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
        Err(refused(
            "to list sessions, you need locks.read for all key values; list the locks that you may see instead",
        ))
    }
}

/// Sums up the queues of which the caller may see everything.
impl Restrict for GetOverview {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.queues = visibility.scope.whole_queues();
        Ok(())
    }
}
