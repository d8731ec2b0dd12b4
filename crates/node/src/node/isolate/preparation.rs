//! The work with which one node prepares a move: the mirror of the space if a queue leaves, and the draft of the first snapshot. All
//! methods block the thread.

use std::ops::ControlFlow;
use std::sync::Arc;

use willow_core::SpaceNumber;
use willow_core::detach::mirror::Mirror;
use willow_core::snapshot::draft::{Draft, DraftStep};
use willow_core::space_list::SpaceRecord;
use willow_storage::log::Log;

use crate::replica::Replica;
use crate::runtime::tasks::let_others_run;
use crate::snapshots::first_snapshot::{self, DraftFile};
use crate::{Config, GroupId, SnapshotError};

/// Why a preparation cannot go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interrupted {
    #[error("commands arrive faster than the copy can follow, or another move has come first")]
    Overtaken,
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// See the module.
#[derive(Debug)]
pub(super) struct Preparation {
    pub(super) group: GroupId,
    /// The space that the group will have.
    space: SpaceNumber,
    replica: Arc<Replica>,
    chunk_bytes: usize,
    pub(super) mirror: Option<Mirror>,
    /// `None` if the draft has failed. Then the mirror is still of use.
    pub(super) file: Option<Box<DraftFile>>,
}

impl Preparation {
    /// `None` if this is not possible now. The caller must have the lock of the group's snapshots until all rows are read.
    pub(super) fn begin(
        record: &SpaceRecord,
        replica: Arc<Replica>,
        config: &Config,
        log: &Log,
    ) -> Result<Option<Self>, Interrupted> {
        let (space, Some(group)) = (record.space, record.moving_to.map(GroupId)) else { return Ok(None) };
        if first_snapshot::is_known(config, log, group) {
            return Err(Interrupted::Failed("this node has the group already".to_owned()));
        }
        let begun = replica.blocking_read(|state| {
            state.founding.is_empty().then(|| (state.founders(), Draft::begin(&state.machine, space, &record.name)))
        });
        let Some((members, (draft, chunks))) = begun else { return Ok(None) };
        let mut file = DraftFile::create(config, group, members, draft, &replica.payloads)?;
        file.append(&chunks)?;
        let mut mirror = None;
        if let Some(queue) = &record.made_for {
            // A queue that has left meanwhile may still be reading its rows.
            let begun = replica.blocking_write(|state| {
                state.founding.is_empty().then(|| state.machine.begin_mirror(queue.space, group.0))
            });
            mirror = Some(begun.flatten().ok_or(Interrupted::Overtaken)?);
        }
        let (chunk_bytes, file) = (config.snapshot_chunk_bytes, Some(Box::new(file)));
        Ok(Some(Self { group, space, replica, chunk_bytes, mirror, file }))
    }

    /// Copies some rows into the mirror. Breaks after the last ones.
    pub(super) fn read_rows(&mut self) -> Result<ControlFlow<()>, Interrupted> {
        let Some(mirror) = &mut self.mirror else { return Ok(ControlFlow::Break(())) };
        let rows = self.replica.blocking_write(|state| mirror.read(&mut state.machine, self.chunk_bytes));
        let Some(rows) = rows.map_err(|_| Interrupted::Overtaken)? else {
            self.replica.drop_spaces(self.replica.blocking_write(|state| state.machine.take_removed()));
            return Ok(ControlFlow::Break(()));
        };
        mirror.add(rows).map_err(|error| Interrupted::Failed(error.to_string()))?;
        let_others_run();
        Ok(ControlFlow::Continue(()))
    }

    /// Lets the mirror catch up, and continues the draft. Adds the turns and rows to `work`. Breaks at the end of a pass, or if the
    /// space or the queue has left.
    pub(super) fn catch_up(&mut self, work: &mut usize) -> Result<ControlFlow<()>, Interrupted> {
        let_others_run();
        let _pause = self.replica.payloads.store.pause();
        let (file, bytes) = (&mut self.file, self.chunk_bytes);
        let mut continue_draft = |space: &mut _| match file {
            Some(file) => file.draft.step(space, bytes),
            None => DraftStep { ends_pass: true, ..DraftStep::default() },
        };
        let step = match &mut self.mirror {
            Some(mirror) => {
                let taken = self
                    .replica
                    .blocking_write(|state| Some((state.machine.take_turns(self.group.0)?, state.machine.version())));
                taken.map(|(turns, version)| {
                    *work += turns.count();
                    continue_draft(mirror.follow(turns, version))
                })
            }
            None => self.replica.blocking_write(|state| state.machine.other_space_mut(self.space).map(continue_draft)),
        };
        let Some(step) = step else {
            return if self.has_left() { Ok(ControlFlow::Break(())) } else { Err(Interrupted::Overtaken) };
        };
        *work += step.rows;
        if let Some(Err(error)) = self.file.as_mut().map(|file| file.append(&step.chunks)) {
            tracing::warn!(group = %self.group, %error, "the first snapshot cannot be written in advance");
            self.file = None;
        }
        Ok(if step.ends_pass { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }

    fn has_left(&self) -> bool {
        self.replica.blocking_read(|state| state.machine.moved_to(self.space).is_some())
    }

    /// Stops the machine's part of the work, and drops the rest.
    pub(super) fn abandon(self) {
        let _turns = self.replica.blocking_write(|state| {
            state.machine.end_drafts();
            state.machine.end_mirror(self.group.0)
        });
    }
}
