//! The commands that explain what waits, why, and for how long, and what has changed.

pub(super) mod causes;
pub(crate) mod changes;
mod dependencies;
pub(crate) mod explain;
pub(super) mod keys;
pub(crate) mod lookalikes;
pub(crate) mod overview;
pub(super) mod watch;
pub(crate) mod what_if;
pub(crate) mod why;
