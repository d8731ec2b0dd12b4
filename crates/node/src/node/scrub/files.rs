//! The second half of a scrub. It removes the bytes of purged entries and of freed payloads from the files that all groups share.

use std::ops::ControlFlow;
use std::sync::Arc;

use willow_storage::log::LogScrub;
use willow_storage::payloads::HoldEpoch;

use super::marks::Obstacle;
use crate::node::Inner;
use crate::runtime::tasks::{blocking, stepping};

const LOG: &str = "the log to be compacted";
const PAYLOADS: &str = "the payload files to be compacted";
const HOLDS: &str = "a backup, a restore or a snapshot transfer to end";

/// How far the files are.
#[derive(Debug, Default)]
pub(super) struct FileScrub {
    log: LogStage,
    payloads: PayloadStage,
}

#[derive(Clone, Copy, Debug, Default)]
enum LogStage {
    #[default]
    New,
    Compacting(LogScrub),
    Done,
}

#[derive(Clone, Copy, Debug, Default)]
enum PayloadStage {
    #[default]
    New,
    /// Work that began before the snapshots were replaced may still hold old payloads, and may have a file of its own.
    Held(HoldEpoch),
    Compacting,
    Done,
}

impl Inner {
    /// Continues with the log and with the payloads. Neither holds up the other.
    pub(super) async fn scrub_files(&self, files: &mut FileScrub) -> Result<(), Obstacle> {
        let log = self.scrub_log(&mut files.log).await;
        let payloads = self.scrub_payloads(&mut files.payloads).await;
        log.and(payloads)
    }

    async fn scrub_log(&self, stage: &mut LogStage) -> Result<(), Obstacle> {
        let begun = match *stage {
            LogStage::New => None,
            LogStage::Compacting(scrub) => Some(scrub),
            LogStage::Done => return Ok(()),
        };
        let log = self.log.clone();
        let step = move || {
            let scrub = begun.unwrap_or_else(|| log.begin_scrub());
            (scrub, log.continue_scrub(scrub))
        };
        let (scrub, result) = blocking(self.tasks.as_ref(), step).await.ok_or_else(|| Obstacle::wait(LOG))?;
        *stage = LogStage::Compacting(scrub);
        if !result.map_err(|error| Obstacle::failure(LOG, error))? {
            return Err(Obstacle::wait(LOG));
        }
        *stage = LogStage::Done;
        Ok(())
    }

    async fn scrub_payloads(&self, stage: &mut PayloadStage) -> Result<(), Obstacle> {
        let store = self.payloads.store.clone();
        loop {
            *stage = match *stage {
                PayloadStage::New => PayloadStage::Held(store.end_hold_epoch().ok_or_else(|| Obstacle::wait(HOLDS))?),
                PayloadStage::Held(epoch) => {
                    self.abort_stale_transfers().await;
                    let freeing =
                        async { self.free_payloads().await.map_err(|error| Obstacle::failure(PAYLOADS, error)) };
                    if !store.is_released(epoch) || !freeing.await? {
                        return Err(Obstacle::wait(HOLDS));
                    }
                    let store = store.clone();
                    let begun = blocking(self.tasks.as_ref(), move || store.begin_scrub()).await;
                    begun.map(|()| PayloadStage::Compacting).ok_or_else(|| Obstacle::wait(PAYLOADS))?
                }
                PayloadStage::Compacting => {
                    let store = store.clone();
                    let step = move || match store.continue_scrub() {
                        Ok(false) => ControlFlow::Continue(()),
                        result => ControlFlow::Break(result),
                    };
                    let result = stepping(self.tasks.as_ref(), step).await.ok_or_else(|| Obstacle::wait(PAYLOADS))?;
                    result.map(|_| PayloadStage::Done).map_err(|error| Obstacle::failure(PAYLOADS, error))?
                }
                PayloadStage::Done => return Ok(()),
            };
        }
    }

    /// A transfer whose leader has failed would otherwise stay until the group's next snapshot.
    async fn abort_stale_transfers(&self) {
        let mut groups = Vec::new();
        for group in self.groups() {
            let applied = group.replica.read(|state| state.applied).await;
            groups.push((Arc::clone(&group.snapshots), applied, group.clock.monotonic_ms()));
        }
        let aborting = move || {
            groups.into_iter().for_each(|(snapshots, applied, now_ms)| snapshots.abort_stale_transfer(applied, now_ms));
        };
        blocking(self.tasks.as_ref(), aborting).await;
    }
}
