//! Which rules and overrides apply to a counter, and how a change of them takes effect in steps.

pub(super) mod change;
pub(super) mod copy;
mod flow;
pub(super) mod ids;
pub(super) mod recheck;
pub(super) mod rule_set;
pub(super) mod shapes;
mod successor;
