//! The commands for clusters, spaces, certificates and access control.

pub(crate) mod access;
pub(crate) mod certs;
pub(crate) mod cluster;
pub(crate) mod context;
pub(crate) mod login;
pub(super) mod pod_zone;
pub(crate) mod restore;
mod salvage;
pub(crate) mod scrub;
pub(crate) mod space;
pub(crate) mod tls;
pub(super) mod update_pods;
