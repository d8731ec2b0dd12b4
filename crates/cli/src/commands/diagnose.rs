//! The commands that explain what waits, why, and for how long, and what has changed.

pub(super) mod causes;
pub(crate) mod changes;
pub(crate) mod explain;
pub(super) mod keys;
pub(crate) mod overview;
pub(crate) mod twins;
pub(super) mod watch;
pub(crate) mod what_if;
pub(super) mod when;
pub(crate) mod why;
