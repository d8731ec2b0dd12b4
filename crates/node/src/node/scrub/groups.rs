//! The first half of a scrub. Afterwards, no snapshot and no live entry of the log is older than the mark.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use willow_core::catalogue::GroupState;

use super::marks::{self, Marks, Obstacle};
use crate::group::Group;
use crate::left_group::{self, has_replica};
use crate::node::Inner;
use crate::runtime::tasks::blocking;
use crate::{Config, GroupId, snapshots};

/// How often a step looks whether consensus has purged the log.
const PURGE_CHECKS: u32 = 5;
const PURGE_PAUSE: Duration = Duration::from_millis(10);
/// For so many steps, the log is kept for members that lack a part of it. Then they get a snapshot instead.
const STEPS_FOR_MEMBERS: u32 = 4;

/// The barrier of each group that has one.
pub(super) type Barriers = BTreeMap<GroupId, Barrier>;

/// An entry that this node has applied, and that is not older than anything that was committed before the mark.
#[derive(Debug)]
pub(super) struct Barrier {
    index: u64,
    /// The steps that have tried to purge the log up to there.
    purges: u32,
}

impl Inner {
    /// Scrubs as many groups as possible. Returns whether it has finished one, and the first obstacle.
    pub(super) async fn scrub_groups(
        &self,
        scrub: u64,
        marks: &Marks,
        barriers: &mut Barriers,
    ) -> (bool, Result<(), Obstacle>) {
        let unscrubbed = marks.unscrubbed(self, scrub);
        let new = unscrubbed.iter().filter(|id| !barriers.contains_key(*id)).filter_map(|id| self.group(*id));
        let mut results = Vec::new();
        for found in join_all(new.map(find_barrier).collect::<Vec<_>>()).await {
            results.push(found.map(|barrier| barriers.extend([barrier])));
        }
        let mut has_progressed = false;
        for id in unscrubbed {
            let scrubbed = match (self.group(id), barriers.get_mut(&id)) {
                (Some(group), Some(barrier)) => self.scrub_group(&group, barrier).await.map(|()| true),
                (Some(_), None) => Err(Obstacle::wait(format!("the leader of group {id}"))),
                (None, _) if has_replica(&self.log, id) => {
                    Err(Obstacle::wait(format!("this node to leave group {id}")))
                }
                (None, _) => Ok(false),
            };
            let result = match scrubbed {
                Ok(is_open) => marks::set_scrubbed(self, id, scrub, is_open).await,
                Err(obstacle) => Err(obstacle),
            };
            has_progressed |= result.is_ok();
            results.push(result);
        }
        results.push(self.remove_leftovers(marks).await);
        results.extend(marks.moving_space().map(|name| Err(Obstacle::wait(format!("the move of the space {name}")))));
        let obstacles = results.into_iter().filter_map(Result::err);
        (has_progressed, obstacles.min_by_key(|obstacle| !obstacle.is_failure).map_or(Ok(()), Err))
    }

    async fn scrub_group(&self, group: &Group, barrier: &mut Barrier) -> Result<(), Obstacle> {
        self.replace_snapshots(group, barrier.index).await?;
        barrier.purges += 1;
        let is_purged = || group.log.bounds().purged >= Some(barrier.index);
        for check in 0..PURGE_CHECKS {
            // Both calls only start the work. Consensus purges no further than the last snapshot that it has heard of.
            let _stopped = group.consensus.snapshot_written().await;
            group.consensus.purge_log(barrier.index, check == 0 && barrier.purges > STEPS_FOR_MEMBERS).await;
            self.tasks.sleep(PURGE_PAUSE).await;
            // A purge that is not durable yet is undone if its write fails.
            if is_purged() && left_group::write(&self.log, Vec::new()).await.is_ok() && is_purged() {
                return Ok(());
            }
        }
        Err(Obstacle::wait(format!("the log of group {} to be purged", group.id)))
    }

    /// Writes snapshots until none is older than this entry. So there always is one to fall back on.
    async fn replace_snapshots(&self, group: &Group, index: u64) -> Result<(), Obstacle> {
        let what = format!("new snapshots of group {}", group.id);
        let all_include = async || {
            let snapshots = Arc::clone(&group.snapshots);
            blocking(self.tasks.as_ref(), move || snapshots.all_include(index)).await == Some(true)
        };
        for _ in 0..self.config.snapshots.keep.max(2) {
            if all_include().await {
                return Ok(());
            }
            *self.scrubber.waits_for.lock() = Some(what.clone());
            self.free_space_for_snapshot().await;
            group.snapshots.write_even_if_unchanged();
            group.snapshot().await.map_err(|error| Obstacle::failure(&what, error))?;
        }
        if all_include().await { Ok(()) } else { Err(Obstacle::wait(what)) }
    }

    /// Makes sure that nothing is left of removed groups, and that those which are not open have no snapshots.
    async fn remove_leftovers(&self, marks: &Marks) -> Result<(), Obstacle> {
        let in_log = self.log.groups().into_iter().map(GroupId).filter(|id| has_replica(&self.log, *id));
        let mut replicas = in_log.chain(self.groups().into_iter().map(|group| group.id));
        if let Some(id) = replicas.find(|id| self.is_group_removed(*id)) {
            return Err(Obstacle::wait(format!("this node to leave group {id}")));
        }
        let config = self.config.clone();
        let found = blocking(self.tasks.as_ref(), move || snapshots::try_groups(&config)).await;
        let found = found.unwrap_or_else(|| Err(ErrorKind::Other.into()));
        for id in found.map_err(|error| Obstacle::failure("the list of snapshots", error))? {
            if self.group(id).is_some() || !(marks.covers(id) || self.is_group_removed(id)) {
                continue;
            }
            let (config, is_unused) = (self.config.clone(), self.is_unused(id));
            match blocking(self.tasks.as_ref(), move || clear_directory(&config, id, is_unused)).await {
                Some(Ok(true)) => {}
                Some(Err(error)) if error.kind() != ErrorKind::WouldBlock => {
                    return Err(Obstacle::failure(format!("the removal of the snapshots of group {id}"), error));
                }
                _ => return Err(Obstacle::wait(format!("this node to open or leave group {id}"))),
            }
        }
        Ok(())
    }

    /// Whether this node has no use for files of a group that is not open. A crash can leave a draft of its first snapshot.
    fn is_unused(&self, id: GroupId) -> bool {
        let is_elsewhere = self.group_record(id).is_some_and(|record| {
            let is_member = record.nodes.contains(&self.id.0) || record.members.nodes.contains(&self.id.0);
            record.state == GroupState::Active && !is_member
        });
        !has_replica(&self.log, id) && (is_elsewhere || self.is_group_removed(id))
    }
}

/// Waits until this node has everything that the group had committed before this call.
async fn find_barrier(group: Arc<Group>) -> Result<(GroupId, Barrier), Obstacle> {
    let what = format!("the leader of group {}", group.id);
    group.confirm_read().await.map_err(|error| Obstacle::wait(format!("{what} ({error})")))?;
    // The first snapshot of a group has index 0, and may have rows that were deleted while it was written.
    let index = group.replica.read(|state| state.applied.map_or(0, |applied| applied.index)).await;
    if index == 0 { Err(Obstacle::wait(what)) } else { Ok((group.id, Barrier { index, purges: 0 })) }
}

/// Removes the files of a group if they are unused. Returns whether it has none. Blocks the thread.
fn clear_directory(config: &Config, group: GroupId, is_unused: bool) -> io::Result<bool> {
    let dir = snapshots::dir(config, group);
    match config.vfs.list(&dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
        Ok(names) if is_unused && !names.is_empty() => {
            snapshots::remove_dir(config, group)?;
            dir.parent().map_or(Ok(()), |parent| config.vfs.sync_dir(parent)).map(|()| true)
        }
        names => Ok(names?.is_empty()),
    }
}
