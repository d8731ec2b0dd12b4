//! All API calls. Each handler converts the request, proposes an operation or reads the machine, and converts the
//! reply. [`table`] has everything else about a call, in one row.

pub(crate) mod access;
mod apps;
mod calls;
mod chains;
mod changes;
pub(crate) mod check;
pub(crate) mod cluster;
pub(crate) mod counters;
mod erase;
mod events;
pub(crate) mod facets;
pub(crate) mod gateway;
pub(crate) mod isolate;
pub(crate) mod locks;
mod login;
pub(crate) mod operations;
mod overview;
mod paging;
pub(crate) mod partitions;
mod query_text;
pub(crate) mod queue;
pub(crate) mod requests;
mod restart_group;
pub(crate) mod rules;
pub(crate) mod scrub;
pub(crate) mod sessions;
pub(crate) mod spaces;
pub(crate) mod table;
mod workers;

use serde::Deserialize;
use willow_api::Consistency;

/// Query parameters of a read.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct ReadParams {
    /// The read consistency. With `linearizable`, the default, the response includes all changes that were acknowledged
    /// before the request. With `stale`, it may be out of date.
    #[cfg_attr(test, param(inline))]
    pub(crate) consistency: Consistency,
}
