//! The tasks of a group: they propose batches, retry failed writes, write snapshots, and report callers that are gone.

use std::sync::Arc;
use std::time::Duration;

use willow_core::Command;

use super::{Group, LogEventHandler};
use crate::disk::group_log::{GroupLog, LogEvents};
use crate::raft::{Consensus, ConsensusStopped, ProposalResult};
use crate::replica::Replica;
use crate::runtime::clock::LogClock;
use crate::runtime::tasks::Tasks;
use crate::snapshots::{Snapshots, Written};
use crate::status::health::Health;
use crate::write::batcher::BatchId;
use crate::write::caller::Caller;
use crate::write::pending_batch::Proposal;
use crate::write::proposer::Proposer;
use crate::write::receipt::GoneCaller;
use crate::write::timer::QuietTicks;
use crate::{ProposeError, SnapshotError, Unavailable};

/// How often failed writes to the log are retried, in ms.
const LOG_RETRY_MS: u64 = 200;
/// The pause between two snapshots that are to free space on a full disk, in ms.
const FREE_SPACE_PAUSE_MS: u64 = 2_000;
/// The pause after a snapshot that could not be written, in ms. Each try reads the whole state.
const SNAPSHOT_RETRY_MS: u64 = 10_000;
/// How often a group with large snapshots checks whether most of its data is gone, in ms.
pub(crate) const SHRINK_CHECK_MS: u64 = 5_000;
/// How often a snapshot tries to begin while a space leaves the group.
const FOUNDING_PAUSE: Duration = Duration::from_millis(50);

impl Group {
    pub(super) fn spawn_tasks(self: &Arc<Self>, log_events: &Arc<LogEventHandler>) {
        let (clock, proposer) = (Arc::clone(&self.clock), Arc::clone(&self.proposer));
        let timer = Arc::clone(&self.replica.timer).run(clock, proposer, QuietTicks::of(self.id));
        let (proposer, consensus) = (Arc::clone(&self.proposer), Arc::clone(&self.consensus));
        let propose = propose_batches(proposer, consensus, Arc::clone(&self.log), Arc::clone(log_events));
        let (log, replica) = (Arc::clone(&self.log), Arc::clone(&self.replica));
        let retry = retry_log(log, Arc::clone(log_events), replica, Arc::clone(&self.clock));
        self.running_tasks.push(self.tasks.spawn(Box::pin(propose)));
        self.running_tasks.push(self.tasks.spawn(Box::pin(timer)));
        self.running_tasks.push(self.tasks.spawn(Box::pin(retry)));
        self.running_tasks.push(self.tasks.spawn(Box::pin(self.resolve_clock_doubts())));
        let (replica, snapshots) = (Arc::clone(&self.replica), Arc::clone(&self.snapshots));
        let (consensus, clock, tasks) = (Arc::clone(&self.consensus), Arc::clone(&self.clock), Arc::clone(&self.tasks));
        let write = write_snapshots(replica, snapshots, consensus, clock, tasks);
        self.snapshot_task.push(self.tasks.spawn(Box::pin(write)));
    }

    /// Reports callers of this node that are gone to the leader, because the leader has their commands. Runs as long as
    /// the group.
    pub(crate) fn forward_gone_callers(self: &Arc<Self>) -> impl Future<Output = ()> + Send + 'static {
        let (weak, proposer) = (Arc::downgrade(self), Arc::clone(&self.proposer));
        async move {
            loop {
                for gone in proposer.take_gone_callers().await {
                    let Some(group) = weak.upgrade() else { return };
                    // Each report has its own task, so that a slow leader does not delay the others.
                    let tasks = Arc::clone(&group.tasks);
                    drop(tasks.spawn(Box::pin(async move { group.report_gone_caller(gone).await })));
                }
            }
        }
    }

    async fn report_gone_caller(self: Arc<Self>, GoneCaller { space, gone, .. }: GoneCaller) {
        let report = self.propose_in(space, Command::CallerGone(gone), None, Caller::default());
        if let Err(error) = report.await {
            // This is normal while there is no leader. What the caller left behind ends at its own deadline.
            tracing::debug!(%error, "could not report to the leader that a caller is gone");
        }
    }
}

/// Gives a batch to consensus.
pub(crate) async fn propose_batch(
    proposer: &Arc<Proposer>,
    consensus: &dyn Consensus,
    (id, proposal): (BatchId, Proposal),
) -> Result<(), ConsensusStopped> {
    let batch = ProposedBatch { id, proposal: proposal.clone(), proposer: Arc::clone(proposer) };
    consensus.propose(proposal, Box::new(|result| batch.finish(result))).await
}

/// A batch that was given to consensus.
struct ProposedBatch {
    id: BatchId,
    proposal: Proposal,
    proposer: Arc<Proposer>,
}

impl ProposedBatch {
    /// Tells the callers if the batch was not applied. Otherwise, they have their answers already.
    fn finish(self, result: ProposalResult) {
        let Self { id, proposal, proposer } = self;
        let error = match result {
            ProposalResult::Applied => None,
            ProposalResult::NotLeader { leader } => Some(ProposeError::NotLeader { leader }),
            ProposalResult::Unknown { reason } => Some(ProposeError::OutcomeUnknown { reason }),
        };
        if let Some(error) = error {
            proposer.resend_gone_callers(id);
            proposal.fail(&error);
        }
        proposer.finished(id);
    }
}

/// Proposes one batch after the other, until consensus stops.
async fn propose_batches(
    proposer: Arc<Proposer>,
    consensus: Arc<dyn Consensus>,
    log: Arc<GroupLog>,
    log_events: Arc<LogEventHandler>,
) {
    loop {
        // The log is checked before each batch. So callers get a refusal, and not an unknown outcome, if the disk is nearly
        // full.
        let next = proposer.next(|bytes| log.capacity(bytes)).await;
        if let Err(stopped) = propose_batch(&proposer, consensus.as_ref(), next).await {
            log_events.log_stalled(Unavailable::Stopped(stopped.to_string()));
            return;
        }
    }
}

/// Retries failed writes to the log until they succeed, and frees space on a full disk.
async fn retry_log(log: Arc<GroupLog>, log_events: Arc<LogEventHandler>, replica: Arc<Replica>, clock: Arc<LogClock>) {
    loop {
        log_events.stalled.notified().await;
        let mut next_snapshot_ms = 0;
        while log.is_limited() {
            // A snapshot replaces a part of the log, which frees space. Another one can help as soon as there is less data. If
            // nothing has changed, none is written, but the log that was kept for the older snapshot is removed.
            let now_ms = clock.monotonic_ms();
            if now_ms >= next_snapshot_ms && log_events.health.get() == Health::ReadOnly(Unavailable::DiskFull) {
                next_snapshot_ms = now_ms.saturating_add(FREE_SPACE_PAUSE_MS);
                replica.request_snapshot();
            }
            clock.sleep(LOG_RETRY_MS).await;
            log.retry();
        }
    }
}

/// Writes a snapshot whenever one is due, until snapshots are stopped.
async fn write_snapshots(
    replica: Arc<Replica>,
    snapshots: Arc<Snapshots>,
    consensus: Arc<dyn Consensus>,
    clock: Arc<LogClock>,
    tasks: Arc<dyn Tasks>,
) {
    let mut not_before_ms = 0;
    loop {
        let is_large = replica.policy.is_large(snapshots.kept());
        let has_shrunk = tokio::select! {
            biased;
            () = replica.snapshot_due.notified() => false,
            () = async { clock.sleep(SHRINK_CHECK_MS).await }, if is_large => {
                replica.policy.has_shrunk(snapshots.kept(), replica.read(|state| state.machine.size_estimate()).await)
            }
        };
        if snapshots.is_stopped() {
            return;
        }
        // Entries that are applied during a snapshot wake this task, although that snapshot may be enough.
        if clock.monotonic_ms() < not_before_ms || !(replica.take_is_snapshot_due() || has_shrunk) {
            continue;
        }
        if has_shrunk {
            snapshots.write_even_if_unchanged();
        }
        if let Err(error) = write_snapshot(&replica, &snapshots, consensus.as_ref(), &clock, tasks.as_ref()).await {
            tracing::warn!(%error, "no snapshot was written; the log grows until the next one");
            not_before_ms = clock.monotonic_ms().saturating_add(SNAPSHOT_RETRY_MS);
        }
    }
}

/// Writes a snapshot, and lets consensus remove the log before it.
pub(super) async fn write_snapshot(
    replica: &Arc<Replica>,
    snapshots: &Arc<Snapshots>,
    consensus: &dyn Consensus,
    clock: &LogClock,
    tasks: &dyn Tasks,
) -> Result<(), SnapshotError> {
    while snapshots.write(replica, clock.monotonic_ms(), tasks).await? == Written::NotNow {
        if snapshots.is_stopped() {
            return Err(SnapshotError::Failed("aborted, because the node is stopping".to_owned()));
        }
        tasks.sleep(FOUNDING_PAUSE).await;
    }
    consensus.snapshot_written().await.map_err(|stopped| SnapshotError::Failed(stopped.to_string()))
}
