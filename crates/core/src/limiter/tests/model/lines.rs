//! Whether the wait queues of the Limiter contain all waiters, and nothing else.

use super::*;

impl Run {
    pub(super) fn check_lines(&self, context: &str) {
        let limiter = &self.world.limiter;
        let (mut waiting, mut elsewhere) = (BTreeSet::new(), 0);
        for (_, bucket) in limiter.buckets.iter() {
            let Some(line) = &bucket.line else { continue };
            let terms = limiter.rule_set.terms(bucket.limit);
            if limiter.rule_set.is_share(bucket.limit) {
                for slot in line.blocked_here.values() {
                    let lines = limiter.waiters.get(*slot).unwrap().lines.as_ref().unwrap();
                    assert_eq!(lines.share, Some(bucket.limit), "{context}");
                }
                continue;
            }
            for (waiter, slot) in line.blocked_here.iter().chain(&line.can_never_fit) {
                let row = limiter.waiters.get(*slot).unwrap();
                assert!(row.id == *waiter && waiting.insert(*waiter), "{context}: {waiter:?} waits twice");
                assert_eq!(row.lines.as_ref().unwrap().blocked_by, bucket.limit, "{context}: {waiter:?}");
                assert_eq!(terms.could_fit(row.amount), line.blocked_here.contains_key(waiter), "{context}");
            }
            for waiter in line.blocked_elsewhere.keys() {
                let row = limiter.waiters.by_key(waiter).unwrap();
                assert!(row.lines.as_ref().unwrap().also_needs.contains(&bucket.limit), "{context}: {waiter:?}");
                elsewhere += 1;
            }
            for waiter in &line.yielding {
                let row = limiter.waiters.by_key(waiter).unwrap();
                assert!(row.lines.as_ref().unwrap().yields_under.contains(&bucket.limit), "{context}: {waiter:?}");
                elsewhere += 1;
            }
        }
        for (_, row) in limiter.lines.iter() {
            let bucket = limiter.buckets.get(limiter.buckets.find(row.limit, &row.values).unwrap());
            let is_needed = bucket.line.as_ref().unwrap().waiting() > 0 || row.is_unserved;
            let is_coming = bucket.used > 0 && (!row.asked.is_empty() || row.kept_until_ms.is_some());
            assert!(is_needed || is_coming, "{context}: {row:?} is kept for nobody");
        }
        for (_, row) in limiter.waiters.iter() {
            assert!(waiting.contains(&row.id), "{context}: {:?} is in no line", row.id);
            elsewhere -= row.lines.as_ref().unwrap().limits().count() - 1;
            let target = limiter.target_of_waiter(row, self.naive.now_ms);
            let blocked_by = limiter.where_to_wait(&target, row.id);
            assert!(blocked_by.is_some(), "{context}: {:?} waits for nothing", row.id);
        }
        assert_eq!(elsewhere, 0, "{context}: a waiter in a line is stored");
        let all: BTreeSet<WaiterId> = self.waiting.keys().chain(self.channels.waiting.keys()).copied().collect();
        assert_eq!(waiting, all, "{context}: who waits is in a line");
    }
}
