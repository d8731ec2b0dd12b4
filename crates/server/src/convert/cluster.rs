//! The cluster.

use willow_api::cluster::{Availability, Disk, Group, HealthState, Node, NodeGroup};
use willow_node::{ClusterStatus, GroupHealth, GroupReport, Health, NodeId, NodeReport, NodeStatus};

/// The state of a node, and why it is not `ready`, or does not lead.
pub(crate) fn health(health: &Health) -> (HealthState, Option<String>) {
    match health {
        Health::Starting => {
            let reason = "the node is reading its log, or has no leader. If this lasts, its log names the nodes that it cannot reach";
            (HealthState::Starting, Some(reason.to_owned()))
        }
        Health::Ready => (HealthState::Ready, None),
        Health::Slow => {
            let reason = "the disk takes seconds for a write, so this node does not lead if another one can";
            (HealthState::Ready, Some(reason.to_owned()))
        }
        Health::ReadOnly(why) => (HealthState::ReadOnly, Some(why.to_string())),
        Health::Stopping => (HealthState::Stopping, Some("the node is shutting down".to_owned())),
    }
}

pub(crate) fn availability(availability: willow_node::Availability) -> Availability {
    match availability {
        willow_node::Availability::Available => Availability::Available,
        willow_node::Availability::Starting => Availability::Starting,
        willow_node::Availability::Degraded => Availability::Degraded,
        willow_node::Availability::Unavailable => Availability::Unavailable,
    }
}

pub(crate) fn group(group: &GroupHealth) -> Group {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    Group {
        id: group.group.0,
        name: group.name().to_owned(),
        leader: group.leader.map(|node| node.0),
        term: group.term,
        committed_index: group.committed_index,
        voters: ids(&group.voters),
        learners: ids(&group.learners),
        availability: Some(availability(group.availability)),
        live_replicas: Some(group.live_replicas as u32),
        replicas: Some(group.replicas as u32),
        reason: group.reason(),
    }
}

/// Its nodes.
pub(crate) fn nodes(status: ClusterStatus, groups: &[Group]) -> Vec<Node> {
    status.nodes.into_iter().map(|status| node(status, groups)).collect()
}

fn node(status: NodeStatus, groups: &[Group]) -> Node {
    let NodeStatus { id, peer_addr, client_url, state, zone, round_trip_ms, report } = status;
    let some = |text: String| (!text.is_empty()).then_some(text);
    let mut node = Node {
        id: id.0,
        state,
        peer_addr: some(peer_addr),
        client_url: some(client_url),
        health: HealthState::Unreachable,
        reason: None,
        version: None,
        disk: None,
        groups: Vec::new(),
        zone,
        round_trip_ms,
    };
    match report {
        Err(reason) => node.reason = Some(reason),
        Ok(report) => {
            (node.health, node.reason) = health(&report.health);
            node.version = Some(report.version);
            let NodeReport { log_bytes, snapshot_bytes, payload_bytes, free_bytes, .. } = report;
            node.disk = Some(Disk { log_bytes, snapshot_bytes, payload_bytes: Some(payload_bytes), free_bytes });
            node.groups = report.groups.into_iter().map(|part| node_group(&part, groups)).collect();
        }
    }
    node
}

fn node_group(part: &GroupReport, groups: &[Group]) -> NodeGroup {
    let committed = groups.iter().find(|group| group.id == part.group.0).map_or(0, |group| group.committed_index);
    NodeGroup {
        group: part.group.0,
        role: part.role,
        term: part.term,
        leader: part.leader.map(|leader| leader.0),
        last_index: part.last_index,
        committed_index: part.committed_index,
        applied_index: part.applied_index,
        snapshot_index: part.snapshot_index,
        lag: committed.saturating_sub(part.applied_index),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use willow_node::{GroupId, NodeState, Role};

    use super::*;

    #[test]
    fn lag_counts_from_what_is_committed_anywhere() {
        let group =
            serde_json::from_value(json!({"id": 1, "name": "data", "term": 4, "committed_index": 100})).unwrap();
        let part = GroupReport {
            group: GroupId::DATA,
            role: Role::Follower,
            term: 4,
            leader: None,
            last_index: 85,
            committed_index: 85,
            applied_index: 80,
            snapshot_index: 0,
            purged_index: 0,
            voters: Vec::new(),
            learners: Vec::new(),
            commands: 0,
            is_in_repair: false,
            cannot_write: false,
            is_stalled: false,
            stuck_members: Vec::new(),
        };
        assert_eq!(node_group(&part, &[group]).lag, 20);
    }

    #[test]
    fn a_node_without_a_report_is_unreachable() {
        let (peer_addr, client_url, report) = (String::new(), String::new(), Err("refused".to_owned()));
        let node = node(
            NodeStatus {
                id: NodeId(1),
                peer_addr,
                client_url,
                state: NodeState::Active,
                zone: None,
                round_trip_ms: None,
                report,
            },
            &[],
        );
        assert_eq!((node.health, node.reason.as_deref()), (HealthState::Unreachable, Some("refused")));
    }
}
