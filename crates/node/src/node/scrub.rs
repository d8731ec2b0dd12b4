//! Removes deleted data from the disk of this node, when the catalogue has a [mark](willow_core::scrub) for it.
//!
//! ```text
//!  for each group   catch up with the leader ─► replace all snapshots ─► purge the log up to there    `groups`
//!  then             remove old log segments, and compact payload files                               `files`
//! ```
//! Only the end of a group and the end of the whole scrub are durable. After a crash, the rest is repeated.

mod files;
mod groups;
mod marks;

use std::collections::BTreeSet;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use willow_core::scrub::Scrubs;
use willow_core::{Feature, Machine, SpaceNumber, catalogue::NodeState, space_list};

use self::files::FileScrub;
use self::groups::Barriers;
use self::marks::{Marks, Obstacle};
use super::{Inner, Node, REPORT_TIMEOUT};
use crate::cluster::Problem;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, ScrubReport};
use crate::write::caller::Caller;
use crate::{GroupId, NodeId, ProposeError, ReadError};

/// The pause between two steps, in ms.
pub(super) const STEP_MS: u64 = 500;
/// The pause after a failure, in ms. A snapshot that fails may have read the whole state.
const RETRY_MS: u64 = 10_000;
/// If a group holds up a scrub for so long, the files are scrubbed of the data of the other groups, in ms.
const WITHOUT_GROUP_MS: u64 = 30_000;
/// After this time, a scrub that is held up makes way for a later one, in ms.
const GIVE_WAY_MS: u64 = 120_000;
/// After this time, an unfinished scrub is a problem for an operator, in ms.
const PROBLEM_MS: u64 = 30 * 60_000;

/// How far the nodes are with the scrubs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubStatus {
    /// The number of the last scrub. 0 if none was requested.
    pub requested: u64,
    /// The time until it is due, in ms. `None` if it is due.
    pub starts_in_ms: Option<u64>,
    /// All members of the cluster.
    pub nodes: Vec<NodeScrub>,
}

/// How far one node is with the scrubs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeScrub {
    /// The node.
    pub node: NodeId,
    /// The last scrub that it has finished. `None` if it does not answer.
    pub done: Option<u64>,
    /// What an unfinished scrub waits for, or why the node does not answer.
    pub waits_for: Option<String>,
}

impl ScrubStatus {
    /// The last scrub that all nodes are known to have finished.
    #[must_use]
    pub fn done(&self) -> u64 {
        self.nodes.iter().map(|node| node.done.unwrap_or(0)).min().unwrap_or(0)
    }

    /// Whether all nodes have finished this scrub.
    #[must_use]
    pub fn is_done(&self, scrub: u64) -> bool {
        self.done() >= scrub
    }
}

/// The scrub that is running on this node.
#[derive(Debug, Default)]
pub(super) struct Scrubber {
    /// `None` during a step, too.
    running: Mutex<Option<Scrub>>,
    /// Since when a scrub has been due, in monotonic ms.
    due_since_ms: Mutex<Option<u64>>,
    waits_for: Mutex<Option<String>>,
}

impl Scrubber {
    fn reset(&self) {
        *self.running.lock() = None;
        *self.due_since_ms.lock() = None;
        *self.waits_for.lock() = None;
    }
}

#[derive(Debug)]
struct Scrub {
    number: u64,
    /// In monotonic ms.
    started_ms: u64,
    barriers: Barriers,
    files: Option<FileScrub>,
    /// No group held this scrub up when `files` began.
    has_all_groups: bool,
    /// When to retry the last step if it has failed, in monotonic ms.
    retry_ms: Option<u64>,
}

impl Scrub {
    fn new(number: u64, started_ms: u64) -> Self {
        Self { number, started_ms, barriers: Barriers::new(), files: None, has_all_groups: false, retry_ms: None }
    }

    /// Whether a scrub that is due by now should replace this one. Otherwise, damage or a lost group would delay all later ones.
    fn gives_way(&self, due: u64, now_ms: u64) -> bool {
        let is_held_up = self.retry_ms.is_some() || !self.has_all_groups;
        due > self.number && is_held_up && now_ms >= self.started_ms + GIVE_WAY_MS
    }
}

impl Node {
    /// Makes all nodes remove from their disks what was deleted before this call: in a space with its partitions and isolated
    /// queues, or in all spaces. Unless it is urgent, they start within [`willow_core::scrub::SCRUB_DELAY_MS`]. Returns the
    /// number of the scrub, for [`ScrubStatus::is_done`].
    ///
    /// # Errors
    /// See [`ProposeError`]. It can always be retried.
    pub fn request_scrub(
        &self,
        space: Option<SpaceNumber>,
        is_urgent: bool,
    ) -> BoxFuture<'_, Result<u64, ProposeError>> {
        let (inner, catalogue) = (&self.inner, &self.inner.catalogue);
        Box::pin(async move {
            if let Some(outage) = self.outage() {
                return Err(ProposeError::Unavailable(outage));
            }
            inner.wait_for_version(Feature::Scrubs.since()).await;
            let scrub = space_list::Command::Scrub { space, is_urgent };
            catalogue.propose(scrub.into(), None, Caller::default()).await?.outcome().await?;
            // A later request may have come meanwhile, and may not be urgent.
            let number = move |scrubs: &Scrubs| if is_urgent { scrubs.due(0) } else { scrubs.last() };
            let read = catalogue.read(|machine| machine.space_list().scrubs().map_or(0, number)).await;
            read.map_err(|error| ProposeError::OutcomeUnknown { reason: error.to_string() })
        })
    }

    /// Asks all nodes how far they are with the scrubs.
    ///
    /// # Errors
    /// If this node cannot be sure that it knows all scrubs.
    pub fn scrub_status(&self) -> BoxFuture<'_, Result<ScrubStatus, ReadError>> {
        let inner = &self.inner;
        Box::pin(async move {
            inner.check_in_service()?;
            let now_ms = inner.catalogue.clock.now_ms();
            let last = |machine: &Machine| machine.space_list().scrubs().map(|it| (it.last(), it.due_in_ms(now_ms)));
            let (requested, starts_in_ms) = inner.catalogue.read(last).await?.unwrap_or_default();
            let members = inner.records().into_iter().filter(|record| record.state != NodeState::Removed);
            let members: BTreeSet<_> = members.map(|it| NodeId(it.node)).chain([inner.id]).collect();
            let nodes = join_all(members.into_iter().map(|node| inner.scrub_of(node, requested))).await;
            Ok(ScrubStatus { requested, starts_in_ms, nodes })
        })
    }
}

impl Inner {
    async fn scrub_of(&self, node: NodeId, requested: u64) -> NodeScrub {
        let report = match node {
            // It may have a version that does not know the call.
            _ if requested == 0 => Ok(ScrubReport { done: 0, waits_for: None }),
            node if node == self.id => Ok(self.scrub_report()),
            node => {
                match self.peers.call_within(REPORT_TIMEOUT, node, GroupId::DATA, Lane::Client, Call::Scrub).await {
                    Ok(Answer::Scrub(report)) => Ok(report),
                    Ok(_) => Err("it sent the answer to another call".to_owned()),
                    Err(error) => Err(error.to_string()),
                }
            }
        };
        match report {
            Ok(ScrubReport { done, waits_for }) => NodeScrub { node, done: Some(done), waits_for },
            Err(reason) => NodeScrub { node, done: None, waits_for: Some(format!("the node to answer ({reason})")) },
        }
    }

    /// Answers [`Call::Scrub`].
    pub(super) fn scrub_report(&self) -> ScrubReport {
        let done = Marks::of(self).map_or(0, |marks| marks.done);
        ScrubReport { done, waits_for: self.scrubber.waits_for.lock().clone() }
    }

    /// How long a scrub has been due on this node and is not finished, in ms.
    pub(super) fn scrub_overdue_ms(&self) -> u64 {
        let since_ms = *self.scrubber.due_since_ms.lock();
        since_ms.map_or(0, |since_ms| self.catalogue.clock.monotonic_ms().saturating_sub(since_ms))
    }

    pub(super) fn scrub_problem(&self) -> Option<Problem> {
        let waits_for = self.scrubber.waits_for.lock().clone().filter(|_| self.scrub_overdue_ms() >= PROBLEM_MS)?;
        let (me, minutes) = (self.id, self.scrub_overdue_ms() / 60_000);
        let text = format!(
            "node {me} still has deleted data on its disk. Its scrub has been due for {minutes} minutes, and waits for \
             {waits_for}. See the runbook WillowScrubOverdue"
        );
        Some(Problem { about: format!("scrub of {me}"), text })
    }

    /// Takes the next step of a scrub, if one is due. There must be only one call at a time.
    pub(super) async fn scrub(&self) {
        let scrubber = &self.scrubber;
        let Some(marks) = Marks::of(self).filter(|marks| marks.done < marks.due) else {
            return scrubber.reset();
        };
        let now_ms = self.catalogue.clock.monotonic_ms();
        scrubber.due_since_ms.lock().get_or_insert(now_ms);
        if scrubber.running.lock().as_ref().is_some_and(|scrub| Some(now_ms) < scrub.retry_ms) {
            return;
        }
        let running = scrubber.running.lock().take().filter(|scrub| !scrub.gives_way(marks.due, now_ms));
        let mut scrub = running.unwrap_or_else(|| Scrub::new(marks.due, now_ms));
        let Err(obstacle) = self.continue_scrub(&mut scrub, &marks).await else {
            let took_ms = self.catalogue.clock.monotonic_ms() - scrub.started_ms;
            tracing::info!(scrub = scrub.number, took_ms, "deleted data is removed from the disk");
            return scrubber.reset();
        };
        let Obstacle { what, is_failure } = obstacle;
        if is_failure && scrub.retry_ms.is_none() {
            tracing::warn!(scrub = scrub.number, waits_for = what, "deleted data cannot be removed from the disk yet");
        }
        scrub.retry_ms = is_failure.then(|| self.catalogue.clock.monotonic_ms() + RETRY_MS);
        *scrubber.running.lock() = Some(scrub);
        *scrubber.waits_for.lock() = Some(what);
    }

    async fn continue_scrub(&self, scrub: &mut Scrub, marks: &Marks) -> Result<(), Obstacle> {
        let mut groups = Ok(());
        if !scrub.has_all_groups {
            // Until now, only a group has shown that an earlier scrub has to be repeated.
            marks::lower_done(self, marks.done).await?;
            let has_progressed;
            (has_progressed, groups) = self.scrub_groups(scrub.number, marks, &mut scrub.barriers).await;
            scrub.has_all_groups = groups.is_ok();
            if has_progressed || scrub.has_all_groups {
                scrub.files = None;
            }
            if groups.is_err() && self.catalogue.clock.monotonic_ms() < scrub.started_ms + WITHOUT_GROUP_MS {
                return groups;
            }
        }
        if scrub.has_all_groups {
            *self.scrubber.waits_for.lock() = Some("the log and the payload files to be compacted".to_owned());
        }
        let files = self.scrub_files(scrub.files.get_or_insert_default()).await;
        groups.and(files)?;
        marks::set_done(self, scrub.number).await
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
