//! Administration of a cluster: access control, logins, nodes, spaces and the change history.
//! The root of the crate exports these modules.

pub mod access;
pub mod changes;
pub mod cluster;
pub mod login;
pub mod partition;
pub mod space;
