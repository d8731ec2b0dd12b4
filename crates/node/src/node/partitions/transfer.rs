//! Runs one transfer: copies its rows, lets the home commit or abort it, and tells both partitions the outcome.
//!
//! ```text
//!  pause both ─► copy ─► seal the sender ─► the home commits ─► sender: release │ receiver: resume
//!       └─────────┴───────────┴─ stalled ─► the home aborts  ─► sender: keep    │ receiver: discard
//! ```

use std::sync::{Arc, atomic::Ordering};

use parking_lot::Mutex;
use willow_core::{
    SpaceNumber,
    partition::{
        AbortReason, Expectation, ExportRows, GetPartition, HOME, HomeCommand, LastStep, PartitionCommand,
        PartitionError, Partitioning, PauseStage, Transfer,
    },
};
use willow_model::{Key, visits};

use super::{
    outages::PROBE_MS,
    router::{Result, Router},
};
use crate::PayloadError;

/// Rows in one log entry.
fn shipment_rows() -> u32 {
    if cfg!(test) { 40 } else { visits::bound(40, 1_000) as u32 }
}
/// A transfer is aborted if no shipment has arrived for this long. An election takes less.
const STALLED_MS: u64 = 10_000;
/// The pause between two attempts, and between two checks of the progress.
const RETRY_MS: u64 = 100;

/// How this node's part in a transfer has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    /// The receiver has the values. This node has copied so many rows.
    Moved { rows: usize },
    /// This node has aborted it.
    Aborted,
    /// An operator or another node has ended it, or another node is in charge now.
    Interrupted,
}

#[derive(Debug)]
struct Progress {
    rows: usize,
    /// When the last shipment arrived.
    advanced_ms: u64,
    /// What the current step depends on.
    waits_for: AbortReason,
    /// The same for the last step that has failed since then.
    failed: Option<AbortReason>,
}

impl Router {
    /// Runs a transfer from wherever it is to its end.
    pub(super) async fn transfer(&self, transfer: Transfer, state: &Partitioning) -> Result<Ending> {
        let Transfer { epoch, from: (_, sender), to: (_, receiver), .. } = transfer;
        let progress = Progress { rows: 0, advanced_ms: self.now_ms(), waits_for: AbortReason::Receiver, failed: None };
        let progress = Mutex::new(progress);
        if transfer.is_abortable {
            let stopped = tokio::select! {
                biased;
                copied = self.keep_copying(transfer, &state.map.key, &progress) => copied.err(),
                stalled = self.watch(epoch, stall_limit_ms(state), &progress) => match stalled {
                    None => return Ok(Ending::Interrupted),
                    stalled => stalled,
                },
            };
            if let Some(reason) = stopped {
                return self.abort(transfer, reason).await;
            }
        } else {
            self.copy(transfer, &state.map.key, &progress).await?;
            self.complete(sender, PartitionCommand::Release(transfer)).await?;
            self.order(receiver, PartitionCommand::Resume(transfer)).await?;
        }
        self.order(self.home, HomeCommand::EndTransfer(epoch)).await?;
        self.await_last_steps(&[sender, receiver]).await?;
        let rows = progress.lock().rows;
        tracing::debug!(space = self.home.0, ?transfer, rows, "values have moved to another partition");
        Ok(Ending::Moved { rows })
    }

    async fn abort(&self, transfer: Transfer, reason: AbortReason) -> Result<Ending> {
        self.order(self.home, HomeCommand::AbortTransfer(transfer.epoch, reason)).await?;
        let (from, to) = (transfer.old_owner(), transfer.to.0);
        tracing::warn!(space = self.home.0, from, to, %reason, "a transfer between partitions was aborted; retrying later");
        self.node.inner.data.replica.stats.transfers_aborted.fetch_add(1, Ordering::Relaxed);
        self.await_last_steps(&[transfer.from.1]).await?;
        Ok(Ending::Aborted)
    }

    /// Returns the reason for an abort if the transfer stalls, and `None` if it is no longer this node's business.
    async fn watch(&self, epoch: u64, limit_ms: u64, progress: &Mutex<Progress>) -> Option<AbortReason> {
        loop {
            self.sleep(RETRY_MS).await;
            let home = self.read_home(true).await;
            let is_decided = home.is_ok_and(|home| home.partitioning.is_some_and(|state| state.map.epoch >= epoch));
            if is_decided || !self.node.inner.data.leader.is_this_node() || !self.node.is_partitioned(self.home) {
                return None;
            }
            let Progress { advanced_ms, waits_for, failed, .. } = *progress.lock();
            if self.now_ms() - advanced_ms > limit_ms {
                return Some(failed.unwrap_or(waits_for));
            }
        }
    }

    /// Retries until everything is copied, unless that is hopeless for now.
    async fn keep_copying(
        &self,
        transfer: Transfer,
        key: &Key,
        progress: &Mutex<Progress>,
    ) -> std::result::Result<(), AbortReason> {
        while let Err(error) = self.copy(transfer, key, progress).await {
            tracing::debug!(space = self.home.0, %error, "could not copy the rows of a transfer yet");
            let cause = progress.lock().waits_for;
            if cause == AbortReason::Payload {
                return Err(cause);
            }
            progress.lock().failed = Some(cause);
            self.sleep(RETRY_MS).await;
        }
        Ok(())
    }

    /// All steps before the commit. If the transfer has been decided meanwhile, they change nothing.
    async fn copy(&self, transfer: Transfer, key: &Key, progress: &Mutex<Progress>) -> Result<()> {
        let Transfer { epoch, from: (index, sender), to: (_, receiver), .. } = transfer;
        let wait_for = |cause| progress.lock().waits_for = cause;
        wait_for(AbortReason::Receiver);
        self.complete(receiver, PartitionCommand::Pause(transfer, key.clone())).await?;
        let mut next = match self.read((receiver, Expectation::Any), GetPartition).await?.pause {
            Some((paused, PauseStage::Frozen(next))) if paused == epoch => next,
            _ => None,
        };
        wait_for(AbortReason::Sender);
        self.complete(sender, PartitionCommand::Pause(transfer, key.clone())).await?;
        while let Some(from) = next {
            let shipment =
                self.read((sender, Expectation::Any), ExportRows { transfer, from, max_rows: shipment_rows() }).await?;
            if !shipment.payloads.is_empty() && !self.node.inner.takes_payloads(receiver) {
                wait_for(AbortReason::Receiver);
                return Err(PartitionError::Paused.into());
            }
            wait_for(AbortReason::Payload);
            // An item whose data is lost moves without it, and fails with that reason as it would have here.
            let loaded = self.node.load_payloads(&shipment.payloads).await;
            let loaded = loaded.into_iter().filter(|data| *data != Err(PayloadError::Lost));
            let payloads = loaded.collect::<std::result::Result<_, _>>().map_err(|_| PartitionError::Paused)?;
            let rows = shipment.row_count();
            next = shipment.next;
            wait_for(AbortReason::Receiver);
            self.order(receiver, PartitionCommand::Import { epoch, from, shipment, payloads }).await?;
            let rows = rows + progress.lock().rows;
            *progress.lock() =
                Progress { rows, advanced_ms: self.now_ms(), waits_for: AbortReason::Sender, failed: None };
        }
        if transfer.is_last && index != HOME {
            self.copy_journal(transfer.from, 0).await?;
        }
        if transfer.is_abortable {
            self.order(sender, PartitionCommand::Seal(transfer)).await?;
        }
        Ok(())
    }

    /// Starts the last steps after a decision, and gives these partitions a moment to take them.
    async fn await_last_steps(&self, spaces: &[SpaceNumber]) -> Result<()> {
        let Some(state) = self.read_home(false).await?.partitioning else { return Ok(()) };
        self.start_last_steps(&state);
        let began_ms = self.now_ms();
        let is_running = || spaces.iter().any(|space| self.state.finishing.lock().contains(space));
        while is_running() && self.now_ms() - began_ms < PROBE_MS {
            self.sleep(((self.now_ms() - began_ms) / 8).max(1)).await;
        }
        Ok(())
    }

    /// Each step has a task of its own, so that an unreachable partition delays no other.
    pub(super) fn start_last_steps(&self, state: &Partitioning) {
        for step in &state.last_steps {
            if !self.state.finishing.lock().insert(step.space) {
                continue;
            }
            let (inner, router, step) = (Arc::clone(&self.node.inner), self.clone(), step.clone());
            inner.running.push(inner.tasks.spawn(Box::pin(async move {
                let space = step.space;
                if let Err(error) = router.take_last_step(step).await {
                    tracing::debug!(space = space.0, %error, "the partition could not leave its transfer yet");
                }
                router.state.finishing.lock().remove(&space);
            })));
        }
    }

    async fn take_last_step(&self, LastStep { space, epoch, command }: LastStep) -> Result<()> {
        self.complete(space, command)
            .await
            .or_else(|error| if self.is_deleted(space) { Ok(()) } else { Err(error) })?;
        self.order(self.home, HomeCommand::ConfirmStep(space, epoch)).await.map(drop)
    }

    pub(super) fn is_deleted(&self, space: SpaceNumber) -> bool {
        let catalogue = &self.node.inner.catalogue.replica;
        catalogue.blocking_read(|state| !state.machine.space_list().deleted_of([space].into()).is_empty())
    }
}

/// A very large sender may need longer to find the rows of one shipment, so it gets more time with each attempt.
fn stall_limit_ms(state: &Partitioning) -> u64 {
    let of_sender = state.aborts.filter(|aborts| aborts.reason == AbortReason::Sender);
    STALLED_MS << of_sender.map_or(0, |aborts| aborts.count.min(3))
}
