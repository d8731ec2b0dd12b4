//! A backup as the parts of its groups, for storage that keeps what earlier backups have written. An unchanged group is not read,
//! and the reader asks only for the payloads that it lacks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use willow_core::SpaceNumber;
use willow_core::payload::PayloadRef;
use willow_core::snapshot::backup::space_start;
use willow_core::snapshot::payloads::{from_chunk, named_in};
use willow_core::space_list::SpaceRecord;

use super::{Backup, BackupContents, Part, failed};
use crate::net::wire::PartHead;
use crate::payloads::{Payloads, id_of};
use crate::{Availability, GroupId, GroupReport, PayloadError, SnapshotError, Survey};

/// The open snapshots of a backup. Each part must be passed to [`BackupParts::include`] or to [`BackupParts::leave_out`].
#[derive(Debug)]
pub struct BackupParts {
    backup: Backup,
    spaces: Vec<SpaceRecord>,
    parts: VecDeque<GroupPart>,
    missing: BTreeMap<String, String>,
}

/// The spaces of one Raft group in a backup.
#[derive(Debug)]
pub enum GroupPart {
    /// The group has had no log entry since the earlier part that the caller has named.
    Unchanged(PartSummary),
    /// It has to be read.
    Changed(Box<PartReader>),
}

/// What a backup needs of a part besides its rows and payloads.
#[derive(Clone, Debug)]
pub struct PartSummary {
    group: GroupId,
    spaces: BTreeSet<SpaceNumber>,
    head: PartHead,
    /// The first chunk of each space.
    starts: Vec<Bytes>,
    lost_payloads: u64,
}

/// Reads a group's snapshot. The snapshot and its payloads stay on disk until the last rows were read, or this is dropped.
#[derive(Debug)]
pub struct PartReader {
    summary: PartSummary,
    /// `None` at the end, and after an error.
    part: Option<Part>,
    payloads: Arc<Payloads>,
}

/// A chunk of a backup that is not a payload.
#[derive(Debug)]
pub struct RowChunk {
    /// Its bytes.
    pub bytes: Bytes,
    /// The payloads that follow it in a backup file.
    pub payloads: Vec<PayloadRef>,
}

impl BackupParts {
    /// `missing` has the names of the spaces that were left out, with the reasons.
    pub(crate) fn new(
        backup: Backup,
        spaces: Vec<SpaceRecord>,
        parts: Vec<GroupPart>,
        missing: BTreeMap<String, String>,
    ) -> Self {
        Self { backup, spaces, parts: parts.into(), missing }
    }

    /// The same backup as a file. All parts must be new, and have their payloads.
    pub(crate) fn into_file(self) -> Backup {
        let Self { mut backup, parts, missing, .. } = self;
        for part in parts {
            if let GroupPart::Changed(reader) = part
                && let PartReader { summary, part: Some(part), .. } = *reader
            {
                backup.add(&summary.head, part);
            }
        }
        backup.contents.missing = missing.into_keys().collect();
        backup
    }

    /// The next part. That of the space `default` is the first.
    pub fn next_part(&mut self) -> Option<GroupPart> {
        self.parts.pop_front()
    }

    /// Notes that a part is stored in full.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn include(&mut self, part: &PartSummary) -> Result<(), SnapshotError> {
        self.backup.note_head(&part.head);
        self.backup.contents.lost_payloads += part.lost_payloads;
        part.starts.iter().try_for_each(|start| self.backup.note(start, part.head.facts.time_ms))
    }

    /// Lists the spaces of a group as missing, because its part has failed.
    ///
    /// # Errors
    /// Returns `error` if the other parts are useless without this one.
    pub fn leave_out(&mut self, group: GroupId, error: SnapshotError) -> Result<(), SnapshotError> {
        let (lost, others): (Vec<_>, Vec<_>) = self.spaces.iter().partition(|space| space.group == group.0);
        let is_orphan = |space: &&SpaceRecord| lost.iter().any(|lost| Some(lost.space) == space.parent());
        if group == GroupId::DATA || others.iter().any(is_orphan) {
            return Err(error);
        }
        let SnapshotError::Failed(reason) = error else { return Err(error) };
        self.missing.extend(lost.iter().map(|space| (space.name.to_string(), reason.clone())));
        Ok(())
    }

    /// Returns the contents, and why spaces are missing, by their names.
    #[must_use]
    pub fn finish(mut self) -> (BackupContents, BTreeMap<String, String>) {
        self.backup.contents.missing = self.missing.keys().cloned().collect();
        self.backup.complete_contents();
        (self.backup.contents, self.missing)
    }
}

impl GroupPart {
    pub(crate) fn summary(&self) -> &PartSummary {
        match self {
            Self::Unchanged(summary) => summary,
            Self::Changed(reader) => &reader.summary,
        }
    }
}

impl PartSummary {
    /// Its Raft group.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// The spaces that the group was asked for, but does not have.
    pub(crate) fn absent(&self) -> &[SpaceNumber] {
        &self.head.missing
    }

    /// Whether a new part with these spaces would be the same. A committed entry is in the logs of a majority, so the reports of a
    /// majority show it, and no sleeping group has to wake. A lost payload may have been repaired since.
    pub(crate) fn is_current(&self, spaces: &BTreeSet<SpaceNumber>, survey: &Survey) -> bool {
        let (Some(last), Some(health)) = (self.head.last, survey.group(self.group)) else { return false };
        let reports = survey.nodes.iter().filter_map(|node| node.report.as_ref().ok());
        let replicas = reports.flat_map(|report| &report.groups).filter(|replica| replica.group == self.group);
        let end_of_log = |replica: &GroupReport| replica.last_index.max(replica.applied_index);
        matches!(health.availability, Availability::Available | Availability::Degraded)
            && (health.term, replicas.map(end_of_log).max()) == (last.term, Some(last.index))
            && self.spaces == *spaces
            && self.lost_payloads == 0
    }

    /// The same part, known to show the group at this time, too.
    pub(crate) fn as_of(&self, time_ms: u64) -> Self {
        let mut summary = self.clone();
        summary.head.facts.time_ms = time_ms.max(self.head.facts.time_ms);
        summary
    }
}

impl PartReader {
    pub(crate) fn new(
        group: GroupId,
        spaces: BTreeSet<SpaceNumber>,
        head: PartHead,
        part: Part,
        payloads: Arc<Payloads>,
    ) -> Self {
        let summary = PartSummary { group, spaces, head, starts: Vec::new(), lost_payloads: 0 };
        Self { summary, part: Some(part), payloads }
    }

    /// What was read so far.
    #[must_use]
    pub const fn summary(&self) -> &PartSummary {
        &self.summary
    }

    /// The next chunks, or `None` at the end. Load their payloads before the next call.
    ///
    /// # Errors
    /// If the snapshot cannot be read any more.
    pub async fn next_rows(&mut self) -> Result<Option<Vec<RowChunk>>, SnapshotError> {
        let Some(part) = self.part.take() else { return Ok(None) };
        let (part, read) = part.next().await.map_err(SnapshotError::Failed)?;
        self.part = (!read.is_last).then_some(part);
        let mut rows = Vec::new();
        for bytes in read.chunks {
            // During an upgrade, members send all payloads.
            if from_chunk(&bytes).map_err(failed)?.is_some() {
                continue;
            }
            if space_start(&bytes).map_err(failed)?.is_some() {
                self.summary.starts.push(Bytes::copy_from_slice(&bytes));
            }
            rows.push(RowChunk { payloads: named_in(&bytes).map_err(failed)?, bytes });
        }
        Ok(Some(rows))
    }

    /// Loads payloads of the last chunks, all at once. `None` is one that is damaged on all nodes.
    ///
    /// # Errors
    /// If a payload may be on a node that does not answer.
    pub async fn load(&mut self, payloads: &[PayloadRef]) -> Result<Vec<Option<Bytes>>, SnapshotError> {
        let ids: Vec<_> = payloads.iter().copied().map(id_of).collect();
        let mut loaded = match &self.part {
            Some(Part::Elsewhere(part)) => part.payloads(&ids).await.map_err(SnapshotError::Failed)?,
            _ => vec![None; ids.len()],
        };
        let lacking: Vec<_> = ids.iter().zip(&loaded).filter(|(_, bytes)| bytes.is_none()).map(|(id, _)| *id).collect();
        let found = self.payloads.load(&lacking).await;
        for (bytes, found) in loaded.iter_mut().filter(|bytes| bytes.is_none()).zip(found) {
            match found {
                Ok(data) => *bytes = Some(Bytes::from_owner(data.into_shared())),
                Err(PayloadError::Lost) => self.summary.lost_payloads += 1,
                Err(error) => return Err(failed(format!("an item cannot be saved: {error}"))),
            }
        }
        Ok(loaded)
    }
}
