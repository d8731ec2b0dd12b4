//! The work queue.

mod adaptive;
mod backlog;
mod behaviour;
mod contention;
mod contention_model;
mod costs;
pub(crate) mod dependencies;
mod deployments_model;
mod failures;
mod fair;
mod finished;
mod group_dependents;
mod history;
pub(crate) mod in_steps;
pub(crate) mod invariants_model;
mod lapsed_reservations;
mod lookups;
mod many_costs;
mod other_contenders;
mod picks;
mod polls;
pub(crate) mod random_model;
mod search;
pub(crate) mod shares;
mod startable;
pub(crate) mod starvation;
mod work;
