//! Refuses items before the disk is full, so that locks and workers can go on.

use willow_api::{ErrorCode, Problem};
use willow_core::{Command, SpaceNumber};
use willow_node::Node;

use crate::reply::Failure;

/// Refuses items for which a node that would store them has no disk space.
pub(crate) fn check(node: &Node, space: SpaceNumber, command: &Command) -> Result<(), Failure> {
    let Some(node) = node.lacks_disk(space, command) else { return Ok(()) };
    let detail = format!(
        "the disk of node {node} is nearly full or takes no writes, so it takes no more items; let workers drain the queues, purge \
         items, or free disk space"
    );
    Err(Problem::new(ErrorCode::DiskFull, detail).with(|facts| facts.retry_after_ms = Some(5000)).into())
}
