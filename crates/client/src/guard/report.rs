//! What the work on an item reports: progress, checkpoints, usage, signals, logs, and the details of a failure.

use std::{
    sync::{MutexGuard, PoisonError},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use willow_api::{
    Costs,
    item::{NackReply, NackStatus, RawJson, SettleAction, SettleResult, SettleStatus, Settlement},
};
use willow_model::limits::{COST_MAX, TRACEBACK_BYTES, UNIT_BYTES, UNITS};

use super::{DeliveryGuard, millis};
use crate::{Error, LogTail, SignalReport};

/// What is sent when the delivery is settled.
#[derive(Debug, Default)]
pub(super) struct Report {
    used: Costs,
    /// What the work returns if it fails.
    output: Option<RawJson>,
    traceback: Option<String>,
    logs: LogTail,
    /// Whether the logs are sent with an ack, too.
    keeps_logs: bool,
    signal: Option<SignalReport>,
}

impl DeliveryGuard {
    /// Says how far the work is, such as `40%`, or where its log is. The producer of the item sees this. At most 256 bytes.
    ///
    /// # Errors
    /// See [`Error`]. The work can go on.
    pub async fn report(&self, progress: &str) -> Result<(), Error> {
        self.extend_with(Some(progress.to_owned()), None).await
    }

    /// The last progress that an earlier attempt has reported.
    #[must_use]
    pub fn last_progress(&self) -> Option<&str> {
        self.delivery.last_progress.as_deref()
    }

    /// Stores state for the next attempt, as JSON of at most 64 KiB.
    ///
    /// # Errors
    /// See [`Error`]. The work can go on.
    pub async fn save_checkpoint(&self, state: &(impl Serialize + Sync)) -> Result<(), Error> {
        let state =
            RawJson::of(state).map_err(|error| Error::BadOption(format!("the checkpoint is not JSON: {error}")))?;
        self.extend_with(None, Some(state)).await
    }

    /// The last state that an earlier attempt has saved.
    ///
    /// # Errors
    /// If it has another form than `T`.
    pub fn checkpoint<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<Option<T>> {
        self.delivery.checkpoint.as_ref().map(|state| serde_json::from_str(state.get())).transpose()
    }

    /// Sets how much of a unit this attempt has used in total. When the item is settled, its rate limits are corrected by the
    /// difference to its cost. Invalid usage is logged and ignored.
    pub fn report_usage(&self, unit: impl Into<String>, amount: u64) {
        let (unit, mut report): (String, _) = (unit.into(), self.pending());
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-./".contains(letter);
        let is_name = (1..=UNIT_BYTES).contains(&unit.len()) && unit.chars().all(is_allowed);
        if is_name && amount <= COST_MAX && (report.used.len() < UNITS || report.used.contains_key(&unit)) {
            report.used.insert(unit, amount);
        } else {
            // The server would reject the settlement, and the finished work would run again.
            tracing::warn!(%unit, amount, "usage is ignored: invalid unit name, too many units, or too large an amount");
        }
    }

    /// Sets what the work returns if it fails, as JSON of at most 1 MiB. The producer of the item can get it. This is for items
    /// of a [`Worker`](crate::Worker).
    pub fn set_output(&self, output: RawJson) {
        self.pending().output = Some(output);
    }

    /// Sets the stack trace or log that is stored if the work fails. The last 16 KiB are kept.
    pub fn set_traceback(&self, traceback: &str) {
        let start = traceback.ceil_char_boundary(traceback.len().saturating_sub(TRACEBACK_BYTES));
        self.pending().traceback = Some(traceback[start..].to_owned());
    }

    /// Appends text to the logs of this attempt, which are stored if the work fails. End each line with a newline. The last
    /// 64 KiB are kept. [`Jobs::logs`](crate::Jobs::logs) reads them.
    pub fn append_logs(&self, text: &str) {
        self.pending().logs.push(text.as_bytes());
    }

    /// Stores the logs of this attempt even if the work succeeds.
    pub fn keep_logs(&self) {
        self.pending().keeps_logs = true;
    }

    /// Returns the item to the queue for `delay`, without counting an attempt. With `pause_key`, all items of the queue that
    /// have the same value for this key are paused that long, too.
    ///
    /// # Errors
    /// As [`DeliveryGuard::ack`].
    pub async fn snooze(self, delay: Duration, pause_key: Option<String>) -> Result<SettleResult, Error> {
        self.settle(Settlement { delay_ms: Some(millis(delay)), pause_key, ..self.settlement(SettleAction::Snooze) })
            .await
    }

    /// Reports that a downstream service is overloaded or down, and returns the item to the queue for the `retry_after` of the
    /// report, or 1 s. This does not count as an attempt. The result has `signal_ignored` if no adaptive limit applies.
    ///
    /// # Errors
    /// As [`DeliveryGuard::ack`].
    pub async fn signal(self, report: SignalReport) -> Result<SettleResult, Error> {
        self.settle(report.added_to(self.settlement(SettleAction::Snooze))).await
    }

    /// Adds a signal to the outcome of this attempt, for work that completes or fails although a service was overloaded or down.
    pub fn set_signal(&self, report: SignalReport) {
        self.pending().signal = Some(report);
    }

    /// A settlement that ends the delivery, with all that the work has reported.
    pub(crate) fn settlement(&self, action: SettleAction) -> Settlement {
        let Report { used, output, traceback, logs, keeps_logs, signal } = std::mem::take(&mut *self.pending());
        let sends_logs = action == SettleAction::Nack || action == SettleAction::Ack && keeps_logs;
        let logs = (sends_logs && !logs.is_empty()).then(|| logs.text());
        let mut plain =
            Settlement { used, logs, ..Settlement::new(self.delivery.item, self.delivery.lease_token, action) };
        if let Some(signal) = signal.filter(|_| action != SettleAction::Decline) {
            plain = signal.added_to(plain);
        }
        if action == SettleAction::Nack { Settlement { output, traceback, ..plain } } else { plain }
    }

    /// Whether there is something to report that only the call `settle` accepts.
    pub(super) fn has_report(&self) -> bool {
        let report = self.pending();
        !report.used.is_empty() || report.traceback.is_some() || !report.logs.is_empty() || report.signal.is_some()
    }

    pub(super) async fn settle(&self, settlement: Settlement) -> Result<SettleResult, Error> {
        self.start_settling();
        if settlement.logs.is_none() {
            return self.items.settle_one(settlement).await;
        }
        match self.items.settle_one(settlement.clone()).await {
            Err(error) if error.may_be_about_logs() => {
                self.items.settle_one(Settlement { logs: None, ..settlement }).await
            }
            settled => settled,
        }
    }

    async fn extend_with(&self, progress: Option<String>, checkpoint: Option<RawJson>) -> Result<(), Error> {
        if self.is_cancelled() {
            // A report would end the delivery, and free its capacity while the work still cleans up.
            return Ok(());
        }
        let extend = Settlement::new(self.delivery.item, self.delivery.lease_token, SettleAction::Extend);
        self.items.settle_one(Settlement { progress, checkpoint, ..extend }).await.map(drop)
    }

    fn pending(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn nack_reply(result: &SettleResult) -> NackReply {
    let status = match result.status {
        Some(SettleStatus::DeadLetter) => NackStatus::DeadLetter,
        Some(SettleStatus::Superseded) => NackStatus::Superseded,
        Some(SettleStatus::Cancelled) => NackStatus::Cancelled,
        _ => NackStatus::Retry,
    };
    NackReply { status, delay_ms: result.delay_ms }
}
