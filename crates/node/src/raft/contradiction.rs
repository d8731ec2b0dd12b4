//! Recognises a leader whose log contradicts committed entries. In Raft, there is no such leader, unless its voters have lost
//! data without noticing it.

use crate::record::EntryId;

/// Whether one log cannot have both entries. Along a log, the leaders only ever get later.
pub(super) fn contradicts(theirs: EntryId, committed: EntryId) -> bool {
    let by_leader = (theirs.term, theirs.node).cmp(&(committed.term, committed.node));
    by_leader.is_ne() && by_leader != theirs.index.cmp(&committed.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_fit_into_one_log_pass() {
        let id = |term, index| EntryId { term, node: 1, index };
        for fits in [id(1, 9), id(2, 9), id(2, 10), id(2, 11), id(3, 11)] {
            assert!(!contradicts(fits, id(2, 10)), "{fits:?}");
        }
        for other in [id(3, 9), id(3, 10), id(1, 10), id(1, 11)] {
            assert!(contradicts(other, id(2, 10)), "{other:?}");
        }
    }
}
