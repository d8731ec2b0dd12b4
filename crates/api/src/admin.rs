//! Administration of a cluster: access control, logins, nodes, spaces and the change history.
//! The root of the crate exports these modules.

pub mod access;
pub mod backup;
pub mod changes;
pub mod cluster;
pub mod erasure;
pub mod login;
pub mod partition;
pub mod restore;
pub mod scrub;
pub mod space;
