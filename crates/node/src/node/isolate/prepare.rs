//! Prepares the move of a large space or queue while it still serves, so that its pause does not grow with its size.
//!
//! ```text
//!  each voter   reads the mirror ─► catches up in passes ─► ready: tells the others, and keeps up until the entry
//!  the leader   proposes the entry when a majority is ready, or when it has waited twice as long as it took itself
//! ```
//! This only saves time. A node that is not prepared does all the work after the entry, with the same result. Moves are prepared
//! one at a time.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use parking_lot::Mutex;
use willow_core::Feature;
use willow_core::detach::mirror::Mirror;
use willow_core::space_list::SpaceRecord;

use super::preparation::{Interrupted, Preparation};
use crate::net::wire::Call;
use crate::node::Inner;
use crate::runtime::tasks::{blocking, stepping};
use crate::snapshots::first_snapshot::DraftFile;
use crate::{GroupId, NodeId};

/// A node has caught up if a pass has at most so many turns and rows.
const SMALL_PASS: usize = 10_000;
/// After so many passes, further ones would not get smaller.
const PASSES_MAX: u32 = 10;
/// After so many interruptions, the move happens without preparation.
const ATTEMPTS: u32 = 3;
/// The least time that a leader gives the others after it is ready itself, in ms.
const OTHERS_MS: u64 = 1_000;

/// What this node knows about the move that is being prepared.
#[derive(Debug, Default)]
pub(in crate::node) struct Preparations {
    /// Locked during a pass.
    current: tokio::sync::Mutex<Option<Preparation>>,
    progress: Mutex<Option<Progress>>,
    /// The last group for which each other node was ready.
    others: Mutex<BTreeMap<NodeId, GroupId>>,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    group: GroupId,
    /// Monotonic, like the next one.
    started_ms: u64,
    ready_ms: Option<u64>,
    interruptions: u32,
}

impl Progress {
    const fn has_given_up(&self) -> bool {
        self.interruptions >= ATTEMPTS
    }
}

/// Whether the leader can propose a move.
pub(super) enum Readiness {
    Preparing,
    Ready { has_mirror: bool },
}

impl Inner {
    /// Starts or continues the preparation of the next large move. There must be only one call at a time.
    pub(in crate::node) async fn prepare_move(&self) {
        let Preparations { current, progress, .. } = &self.listed.preparations;
        let mut current = current.lock().await;
        let moving = self.moving_spaces();
        let record_of = |group: GroupId| moving.iter().find(|record| record.moving_to == Some(group.0));
        // A preparation whose entry is applied waits for `take_prepared`, unless a snapshot from the leader has brought the entry.
        let is_over = |group| record_of(group).is_none_or(|record| self.has_left(record)) && !self.is_founding(group);
        let known = *progress.lock();
        if known.is_some_and(|known| is_over(known.group)) {
            *progress.lock() = None;
            self.abandon(current.take()).await;
        }
        if progress.lock().is_none() {
            let large = moving.iter().filter(|record| !self.has_left(record) && self.is_large(record));
            let Some(group) = large.filter_map(|record| record.moving_to).min().map(GroupId) else { return };
            tracing::info!(%group, "this node prepares a move");
            let started_ms = self.catalogue.clock.monotonic_ms();
            *progress.lock() = Some(Progress { group, started_ms, ready_ms: None, interruptions: 0 });
        }
        let Some(mut known) = *progress.lock() else { return };
        let Some(record) = record_of(known.group).filter(|record| !self.has_left(record)) else { return };
        if !known.has_given_up() {
            match self.bring_up_to_date(record, &mut current).await {
                Ok(false) => return,
                Ok(true) => drop(known.ready_ms.get_or_insert_with(|| self.catalogue.clock.monotonic_ms())),
                Err(error) => {
                    (known.ready_ms, known.interruptions) = (None, known.interruptions + 1);
                    let next = if known.has_given_up() { "its pause will grow with its size" } else { "retrying" };
                    tracing::warn!(group = %known.group, %error, "the move cannot be prepared; {next}");
                    self.abandon(current.take()).await;
                }
            }
            *progress.lock() = Some(known);
        }
        if known.ready_ms.is_some() {
            self.broadcast(&Call::Prepared { group: known.group.0 });
        }
        self.moves_wanted.notify_one();
    }

    /// Returns false if the preparation cannot start yet.
    async fn bring_up_to_date(
        &self,
        record: &SpaceRecord,
        current: &mut Option<Preparation>,
    ) -> Result<bool, Interrupted> {
        if current.is_none() {
            let busy = self.data.snapshots.lock().await;
            let (record, replica) = (record.clone(), Arc::clone(&self.data.replica));
            let (config, log) = (self.config.clone(), self.log.clone());
            let begun =
                blocking(self.tasks.as_ref(), move || Preparation::begin(&record, replica, &config, &log)).await;
            *current = begun.ok_or_else(failed)??;
            if current.is_none() {
                return Ok(false);
            }
            self.in_steps(current, move |preparation, _| {
                let _busy = &busy;
                preparation.read_rows()
            })
            .await?;
        }
        for _ in 0..PASSES_MAX {
            if self.in_steps(current, Preparation::catch_up).await? <= SMALL_PASS {
                break;
            }
        }
        Ok(true)
    }

    /// Repeats `step` until it breaks. Returns the work that it has counted.
    async fn in_steps(
        &self,
        current: &mut Option<Preparation>,
        mut step: impl FnMut(&mut Preparation, &mut usize) -> Result<ControlFlow<()>, Interrupted> + Send + 'static,
    ) -> Result<usize, Interrupted> {
        let (mut preparation, mut work, snapshots) = (current.take(), 0, Arc::clone(&self.data.snapshots));
        let steps = move || {
            let running = preparation.as_mut().filter(|_| !snapshots.is_stopped());
            match running.ok_or_else(failed).and_then(|preparation| step(preparation, &mut work)) {
                Ok(ControlFlow::Continue(())) => ControlFlow::Continue(()),
                ended => ControlFlow::Break((preparation.take(), ended.map(|_| work))),
            }
        };
        let ended;
        (*current, ended) = stepping(self.tasks.as_ref(), steps).await.ok_or_else(failed)?;
        ended
    }

    async fn abandon(&self, preparation: Option<Preparation>) {
        if let Some(preparation) = preparation {
            blocking(self.tasks.as_ref(), move || preparation.abandon()).await;
        }
    }

    /// What was prepared for a group whose entry is applied. A mirror has all its rows.
    pub(super) async fn take_prepared(&self, group: GroupId) -> (Option<Mirror>, Option<Box<DraftFile>>) {
        let Preparations { current, progress, .. } = &self.listed.preparations;
        if progress.lock().is_none_or(|progress| progress.group != group) {
            return (None, None);
        }
        let prepared = current.lock().await.take_if(|preparation| preparation.group == group);
        prepared.map_or((None, None), |prepared| (prepared.mirror, prepared.file))
    }

    /// Another node is ready to start this group.
    pub(in crate::node) fn note_prepared(&self, node: NodeId, group: GroupId) {
        self.listed.preparations.others.lock().insert(node, group);
        self.moves_wanted.notify_one();
    }

    pub(super) fn readiness(&self, record: &SpaceRecord) -> Readiness {
        let Preparations { progress, others, .. } = &self.listed.preparations;
        let Some(known) = progress.lock().filter(|known| record.moving_to == Some(known.group.0)) else {
            return if self.is_large(record) { Readiness::Preparing } else { Readiness::Ready { has_mirror: false } };
        };
        let Some(ready_ms) = known.ready_ms else {
            return if known.has_given_up() { Readiness::Ready { has_mirror: false } } else { Readiness::Preparing };
        };
        let voters = self.data.consensus.membership().voters;
        let is_ready = |voter: &&NodeId| **voter == self.id || others.lock().get(*voter) == Some(&known.group);
        let has_majority = 2 * voters.iter().filter(is_ready).count() > voters.len();
        let until_ms = ready_ms + OTHERS_MS.max(2 * (ready_ms - known.started_ms));
        if has_majority || self.catalogue.clock.monotonic_ms() >= until_ms {
            Readiness::Ready { has_mirror: true }
        } else {
            Readiness::Preparing
        }
    }

    fn is_large(&self, record: &SpaceRecord) -> bool {
        let (space, queue) = record.made_for.as_ref().map_or((record.space, None), |of| (of.space, Some(&*of.queue)));
        self.data.replica.blocking_read(|state| {
            let machine = &state.machine;
            machine.version().has(Feature::PreparedMoves)
                && machine.space(space).is_some()
                && machine.rows_to_detach(space, queue) >= self.config.prepared_move_rows
        })
    }

    fn has_left(&self, record: &SpaceRecord) -> bool {
        self.data.replica.blocking_read(|state| state.machine.moved_to(record.space).is_some())
    }

    fn is_founding(&self, group: GroupId) -> bool {
        self.data.replica.blocking_read(|state| state.founding.contains(&group))
    }
}

fn failed() -> Interrupted {
    Interrupted::Failed("the work was stopped".to_owned())
}
