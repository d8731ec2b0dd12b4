//! What `willow cluster status` says about continuous backups.

use std::{
    fmt::Display,
    time::{Duration, UNIX_EPOCH},
};

use super::upload::{Stored, TIME_LIMIT};

/// The most spaces that one problem names.
const NAMED_SPACES: usize = 10;

/// The storage, and the time of the newest complete backup in it, if one is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Storage<'a> {
    pub(super) location: &'a str,
    pub(super) last_complete_ms: Option<u64>,
}

impl Storage<'_> {
    pub(super) fn failed(self, error: impl Display) -> String {
        format!("the last backup to {} has failed: {error}. {}", self.location, self.recovery_point())
    }

    pub(super) fn hangs(self) -> String {
        let (location, minutes) = (self.location, TIME_LIMIT.as_secs() / 60);
        format!(
            "a backup to {location} has not ended in {minutes} minutes; check that storage. {}",
            self.recovery_point()
        )
    }

    /// `None` if the backup has everything.
    pub(super) fn incomplete(self, stored: &Stored) -> Option<String> {
        let Some((first, reason)) = stored.missing.first_key_value() else {
            return Some(format!("{}; see the runbook WillowPayloadsMissing", stored.loss_warning.as_ref()?));
        };
        let mut names = stored.missing.keys().take(NAMED_SPACES).cloned().collect::<Vec<_>>().join(", ");
        if let Some(more @ 1..) = stored.missing.len().checked_sub(NAMED_SPACES) {
            names += &format!(" and {more} more");
        }
        format!("the last backup lacks these spaces: {names} ({first}: {reason}). {}", self.recovery_point()).into()
    }

    pub(super) fn not_pruned(self, error: impl Display) -> String {
        format!("old backups cannot be deleted from {}, so it keeps growing: {error}", self.location)
    }

    pub(super) fn shared_with(self, cluster: &str) -> String {
        format!(
            "{} also has backups of the unrelated cluster {cluster}. If this cluster has started empty by accident, restore one of \
             them by its id. Otherwise, move them away, or give this cluster a location of its own",
            self.location
        )
    }

    pub(super) fn unreadable(self, node: impl Display, error: impl Display) -> String {
        format!("node {node} cannot read the backups in {}, so it could not take them over: {error}", self.location)
    }

    pub(super) fn abandoned(self, node: impl Display) -> String {
        format!(
            "node {node} finds no recent backup in {}. The leader of group 0 makes them, so give all nodes the same --backup-to. \
             A directory must be shared by all of them",
            self.location
        )
    }

    fn recovery_point(self) -> String {
        let Some(time_ms) = self.last_complete_ms else { return "No complete backup is known".to_owned() };
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(time_ms));
        format!("The last complete backup is from {time}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_backup_names_its_first_gaps_and_the_recovery_point() {
        let storage = Storage { location: "backups", last_complete_ms: Some(1_800_000_000_000) };
        let lacking = |count: u32| {
            let missing = (10..10 + count).map(|index| (format!("s/{index}"), "it is down".to_owned())).collect();
            storage.incomplete(&Stored { id: String::new(), time_ms: 0, missing, loss_warning: None })
        };
        assert_eq!(lacking(0), None);
        assert_eq!(
            lacking(2).unwrap(),
            "the last backup lacks these spaces: s/10, s/11 (s/10: it is down). The last complete backup is from \
             2027-01-15T08:00:00Z"
        );
        assert!(lacking(10).unwrap().contains("s/19 (") && lacking(12).unwrap().contains("s/19 and 2 more ("));
    }
}
