//! The metrics of continuous backups.

use std::sync::atomic::AtomicU64;

use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

type Seconds = Gauge<f64, AtomicU64>;

/// All clones are the same series. They exist on every node, also if backups are off.
#[derive(Clone, Debug, Default)]
pub(crate) struct BackupMetrics {
    pub(crate) enabled: Gauge,
    pub(crate) interval: Seconds,
    pub(crate) last_complete: Seconds,
    pub(crate) duration: Seconds,
    pub(crate) missing_spaces: Gauge,
    pub(crate) failures: Counter,
    pub(crate) uploaded_bytes: Counter,
}

impl BackupMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let Self { enabled, interval, last_complete, duration, missing_spaces, failures, uploaded_bytes } =
            metrics.clone();
        registry.register("backup_enabled", "1 if this node has backup_to", enabled);
        registry.register("backup_interval_seconds", "The configured time between two backups", interval);
        registry.register(
            "backup_last_complete_timestamp_seconds",
            "The start of the newest complete backup that this node knows, as Unix time; 0 if there is none",
            last_complete,
        );
        registry.register("backup_duration_seconds", "How long this node's last backup took", duration);
        registry.register(
            "backup_missing_spaces",
            "Spaces and partitions that the last backup lacks; 0 on nodes that do not make the backups",
            missing_spaces,
        );
        registry.register("backup_failures", "Backups that this node began, but could not store", failures);
        registry.register("backup_uploaded_bytes", "Bytes that this node wrote to the backup storage", uploaded_bytes);
        metrics
    }
}
