//! Decides which nodes belong to the cluster and to each group, and where leaders and replicas should be.

pub(crate) mod balance;
pub(crate) mod join;
pub(crate) mod leader_choice;
pub(crate) mod placement;
pub(crate) mod reconcile;
