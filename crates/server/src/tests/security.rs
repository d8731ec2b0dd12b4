//! Authentication, authorization, TLS, and what one caller can do to others.

pub(super) mod access;
pub(super) mod capacity;
mod changed_grants;
pub(super) mod cross_origin;
pub(super) mod hidden;
pub(super) mod issuers;
pub(super) mod login;
pub(super) mod provider;
mod retries;
mod side_effects;
pub(super) mod tls;
mod token_metrics;
pub(super) mod visibility;
