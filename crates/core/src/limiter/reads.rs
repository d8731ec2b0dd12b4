//! Everything that looks at rules, buckets and holds without changing them.

pub(super) mod awaited;
pub(super) mod check_hold;
mod declared;
pub(crate) mod dry_run;
pub(super) mod explain;
pub(crate) mod gather;
pub(super) mod list_borrowed;
pub(super) mod needs;
pub(super) mod query_buckets;
pub(super) mod query_holds;
pub(super) mod settings;
pub(super) mod users;
pub(crate) mod views;
