//! The id of a restored cluster says which clusters it replaces.
//!
//! ```text
//!  │ family: 48 bits │ time of the restore, in ms: 44 bits │ random: 12 bits │ checksum: 24 bits │
//! ```
//! The id of a cluster that was never restored is random, and its first 48 bits name its family. A restore keeps them. So all
//! descendants of a cluster are one family, in which the latest restore replaces all others. The checksum tells the id of a restored
//! cluster from a random one.

use willow_model::Id;

const CHECKSUM_BITS: u32 = 24;
const TIME_SHIFT: u32 = CHECKSUM_BITS + 12;
const FAMILY_SHIFT: u32 = TIME_SHIFT + 44;
/// The latest time that fits, in the year 2527.
const LAST_MS: u128 = (1 << (FAMILY_SHIFT - TIME_SHIFT)) - 1;

/// The id of a cluster that is restored from a backup of `predecessor`, and begins with this revision. Restores are ordered like their
/// revisions, so the cluster with the greater fencing tokens prevails.
pub(crate) fn successor(predecessor: u128, first_revision: u64, random: u128) -> u128 {
    let earliest_ms = u128::from(restore_time_ms(Id::from_u128(predecessor)).unwrap_or(0)) + 1;
    let time_ms = u128::from(first_revision / 1000).max(earliest_ms).min(LAST_MS);
    let random = random % (1 << (TIME_SHIFT - CHECKSUM_BITS));
    sealed(predecessor >> FAMILY_SHIFT << FAMILY_SHIFT | time_ms << TIME_SHIFT | random << CHECKSUM_BITS)
}

/// Whether this is the id of a cluster that was restored from a backup.
pub(crate) fn is_restored(cluster: Id) -> bool {
    sealed(cluster.to_u128()) == cluster.to_u128()
}

/// When the cluster with this id was restored, by the clock of that restore, in ms since the Unix epoch. `None` if it never was.
#[must_use]
pub fn restore_time_ms(cluster: Id) -> Option<u64> {
    u64::try_from(cluster.to_u128() >> TIME_SHIFT & LAST_MS).ok().filter(|_| is_restored(cluster))
}

/// The revision that a restore from a backup of `predecessor` must exceed to replace its relatives among `others`. Each of those comes
/// with a revision that it is known to have reached.
pub(crate) fn revision_to_exceed(predecessor: u128, others: impl IntoIterator<Item = (Id, u64)>) -> u64 {
    let relatives = others.into_iter().filter(|(id, _)| id.to_u128() >> FAMILY_SHIFT == predecessor >> FAMILY_SHIFT);
    let above_first = |id| restore_time_ms(id).map_or(0, |time_ms| (time_ms + 1) * 1000);
    relatives.map(|(id, revision)| revision.max(above_first(id))).max().unwrap_or(0)
}

/// Whether `newer` has taken the place of `older`.
pub(crate) fn replaces(newer: Id, older: Id) -> bool {
    let is_relative = newer != older && newer.to_u128() >> FAMILY_SHIFT == older.to_u128() >> FAMILY_SHIFT;
    is_relative && is_restored(newer) && (newer > older || !is_restored(older))
}

/// Replaces the last bits by the checksum of the others.
fn sealed(id: u128) -> u128 {
    let rest = id >> CHECKSUM_BITS;
    let [a, b, c, ..] = *blake3::hash(&rest.to_be_bytes()).as_bytes();
    rest << CHECKSUM_BITS | u128::from(u32::from_be_bytes([0, a, b, c]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its middle bits would be a time far ahead.
    const ORIGINAL: u128 = 0x7b0f_5a9e_6a53_fc1e_8d0a_2f9f_7f1f_5c3e;
    const NOW_US: u64 = 1_800_000_000_000_000;

    fn assert_ordered(ids: &[u128]) {
        for (one, other) in (0..ids.len()).flat_map(|one| (0..ids.len()).map(move |other| (one, other))) {
            assert_eq!(replaces(Id::from_u128(ids[one]), Id::from_u128(ids[other])), one > other, "{one}, {other}");
        }
    }

    #[test]
    fn the_latest_restore_replaces_its_ancestors_and_siblings() {
        let child = successor(ORIGINAL, NOW_US, u128::MAX);
        let grandchild = successor(child, NOW_US + 1000, 7);
        assert_ordered(&[ORIGINAL, child, grandchild, successor(ORIGINAL, NOW_US + 2000, 0)]);
    }

    #[test]
    fn a_clock_that_is_behind_does_not_put_a_child_before_its_parent() {
        let child = successor(ORIGINAL, NOW_US, u128::MAX);
        assert_ordered(&[ORIGINAL, child, successor(child, 5, 0)]);
    }

    #[test]
    fn other_families_replace_nothing() {
        let stranger = Id::from_u128(successor(ORIGINAL ^ 1 << FAMILY_SHIFT, NOW_US + 1000, 0));
        for id in [ORIGINAL, successor(ORIGINAL, NOW_US, 0)].map(Id::from_u128) {
            assert!(!replaces(stranger, id) && !replaces(id, stranger));
        }
        assert_eq!(revision_to_exceed(ORIGINAL, [(stranger, 9), (Id::from_u128(ORIGINAL), 7)]), 7);
    }

    /// Data directories and backups have such ids, so their format must stay.
    #[test]
    fn the_format_stays() {
        assert_eq!(
            Id::from_u128(successor(ORIGINAL, NOW_US, 0xabc)).to_string(),
            "7b0f5a9e-6a53-1a31-85c5-000abc1c4f21"
        );
    }
}
