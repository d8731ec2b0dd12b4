//! Responses that take more than one read: chains, event streams, forecasts, lists of queues, overviews and metrics.

mod adaptive_metrics;
pub(crate) mod chains;
mod data_usage;
pub(crate) mod drift;
pub(crate) mod follow;
pub(crate) mod forecasts;
pub(crate) mod other_values;
pub(crate) mod overviews;
pub(crate) mod queue_lists;
mod record_metrics;
pub(crate) mod scrape;
pub(crate) mod startable;
mod token_metrics;
pub(crate) mod unserved;
mod worker_metrics;
