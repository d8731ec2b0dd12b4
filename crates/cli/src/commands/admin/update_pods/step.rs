//! Decides which pod is next.

use std::fmt;

use willow_client::api::cluster::{Cluster, Group, HealthState, Node};

/// A node that lacks no more entries than this has caught up. Some are always in flight.
const ENTRIES_ON_THEIR_WAY: u64 = 1000;
/// The groups before this one are the catalogue and the shared spaces.
const FIRST_ISOLATED_GROUP: u32 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pod {
    pub(super) name: String,
    /// Empty if it does not exist.
    pub(super) uid: String,
    pub(super) state: PodState,
    /// Whether it has the newest version of everything that the StatefulSet says.
    pub(super) is_newest: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PodState {
    /// It does not exist, or is being deleted.
    Missing,
    /// Kubernetes cannot start its program.
    CannotStart,
    /// Its program starts, or runs without being ready.
    NotReady,
    Ready,
}

impl fmt::Display for PodState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "it is being deleted or created",
            Self::CannotStart => "its program cannot start",
            Self::NotReady => "it is not ready",
            Self::Ready => "it is ready",
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    /// All pods are ready and have the newest version.
    Finish,
    WaitFor(&'a Pod),
    /// Replace a pod without which the cluster has gone on so far.
    Delete(&'a Pod),
    /// Replace a pod that works, if Willow and Kubernetes agree.
    Evict(&'a Pod),
}

/// Replaces pods one by one, the last one first. A pod that works is only replaced when all others are ready.
pub(super) fn next_step(pods: &[Pod]) -> Step<'_> {
    // Then no other pod may get this version.
    if let Some(pod) = pods.iter().find(|pod| pod.is_newest && pod.state == PodState::CannotStart) {
        return Step::WaitFor(pod);
    }
    let mut older = pods.iter().rev().filter(|pod| !pod.is_newest && pod.state != PodState::Missing);
    // These do not wait for others. Otherwise, a cluster could never start after a mistake in its first settings.
    if let Some(pod) = older.clone().find(|pod| pod.state == PodState::CannotStart) {
        return Step::Delete(pod);
    }
    let mut not_ready = pods.iter().filter(|pod| pod.state != PodState::Ready);
    match (not_ready.next(), not_ready.next()) {
        (None, _) => older.next().map_or(Step::Finish, Step::Evict),
        (Some(pod), None) if !pod.is_newest && pod.state == PodState::NotReady => Step::Evict(pod),
        (Some(pod), _) => Step::WaitFor(pod),
    }
}

/// Why the cluster cannot do without this pod. More nodes can vote than there are pods, such as after the loss of a disk.
pub(super) fn too_few_nodes(cluster: &Cluster, pod: &Pod) -> Option<String> {
    let url = format!("https://{}.", pod.name);
    let runs_in_pod = |node: &Node| node.client_url.as_ref().is_some_and(|other| other.starts_with(&url));
    let in_pod: Vec<u64> = cluster.nodes.iter().filter(|node| runs_in_pod(node)).map(|node| node.id).collect();
    let depends_on_pod = |group: &&Group| {
        let is_elsewhere = !in_pod.is_empty() && !in_pod.iter().any(|node| group.voters.contains(node));
        // Waiting does not bring back the majority of a lost partition, and the update would never end.
        let is_lost = group.id >= FIRST_ISOLATED_GROUP
            && group.live_replicas.is_some_and(|live| live as usize * 2 <= group.voters.len());
        !is_elsewhere && !is_lost
    };
    cluster.groups.iter().filter(depends_on_pod).find_map(|group| {
        let has_caught_up = |node: &&Node| {
            let part = node.groups.iter().find(|part| part.group == group.id);
            node.health == HealthState::Ready
                && group.voters.contains(&node.id)
                && part.is_some_and(|part| part.last_index + ENTRIES_ON_THEIR_WAY >= group.committed_index)
        };
        let (voters, working) = (group.voters.len(), cluster.nodes.iter().filter(has_caught_up).count());
        // A node can work while Kubernetes still says that its pod is not ready.
        let works = pod.state == PodState::Ready || cluster.nodes.iter().filter(has_caught_up).any(runs_in_pod);
        let lost = usize::from(works);
        // Two nodes or one cannot do without any.
        let is_too_few = voters > 2 && working.saturating_sub(lost) * 2 <= voters;
        is_too_few.then(|| format!("only {working} of {voters} voting nodes work in the group {}", group.name))
    })
}

#[cfg(test)]
mod tests {
    use PodState::{CannotStart, Missing, NotReady, Ready};
    use serde_json::json;
    use willow_client::api::cluster::NodeGroup;

    use super::*;

    /// Pods with these states. Those with `true` have the newest version.
    fn pods(states: &[(PodState, bool)]) -> Vec<Pod> {
        let pod = |(number, &(state, is_newest)): (usize, &(PodState, bool))| Pod {
            name: number.to_string(),
            uid: String::new(),
            state,
            is_newest,
        };
        states.iter().enumerate().map(pod).collect()
    }

    fn step(states: &[(PodState, bool)]) -> String {
        match next_step(&pods(states)) {
            Step::Finish => "finish".to_owned(),
            Step::WaitFor(pod) => format!("wait for {}", pod.name),
            Step::Delete(pod) => format!("delete {}", pod.name),
            Step::Evict(pod) => format!("evict {}", pod.name),
        }
    }

    #[test]
    fn an_update_replaces_the_last_pod_first() {
        assert_eq!(step(&[(Ready, false), (Ready, false), (Ready, false)]), "evict 2");
        assert_eq!(step(&[(Ready, false), (Ready, false), (Missing, false)]), "wait for 2");
        assert_eq!(step(&[(Ready, false), (Ready, false), (NotReady, true)]), "wait for 2");
        assert_eq!(step(&[(Ready, false), (Ready, false), (Ready, true)]), "evict 1");
        assert_eq!(step(&[(Ready, true), (Ready, true), (Ready, true)]), "finish");
    }

    #[test]
    fn an_update_waits_while_another_pod_is_down() {
        assert_eq!(step(&[(Missing, false), (Ready, false), (Ready, false)]), "wait for 0");
        assert_eq!(step(&[(Ready, false), (NotReady, true), (Ready, true)]), "wait for 1");
        // Without a leader, no node is ready for a moment.
        assert_eq!(step(&[(NotReady, false), (NotReady, false), (NotReady, false)]), "wait for 0");
        // The others do without this one already.
        assert_eq!(step(&[(Ready, false), (NotReady, false), (Ready, false)]), "evict 1");
    }

    #[test]
    fn failure_48_a_version_that_cannot_start_costs_one_pod_until_it_is_mended() {
        assert_eq!(step(&[(Ready, false), (Ready, false), (CannotStart, true)]), "wait for 2");
        assert_eq!(step(&[(Ready, false), (CannotStart, false), (CannotStart, true)]), "wait for 2");
        // The next version is there.
        assert_eq!(step(&[(Missing, false), (Ready, false), (CannotStart, false)]), "delete 2");
    }

    #[test]
    fn a_cluster_begins_after_a_mistake_in_its_first_settings() {
        assert_eq!(step(&[(CannotStart, false), (CannotStart, false), (NotReady, true)]), "delete 1");
        assert_eq!(step(&[(CannotStart, false), (NotReady, true), (NotReady, true)]), "delete 0");
    }

    /// A cluster with one group, in which so many nodes vote. Each of `last_indexes` belongs to a node that is ready.
    fn cluster(voters: u64, last_indexes: &[u64]) -> Cluster {
        let node = |(id, last_index): (u64, &u64)| {
            json!({"id": id, "health": "ready", "groups": [{
                "group": 1, "role": "follower", "term": 1, "last_index": last_index, "committed_index": last_index,
                "applied_index": last_index, "snapshot_index": 0, "lag": 0,
            }]})
        };
        let nodes: Vec<_> = (1..).zip(last_indexes).map(node).collect();
        let voters: Vec<_> = (1..=voters).collect();
        let group = json!({"id": 1, "name": "data", "term": 1, "committed_index": 5000, "voters": voters});
        let cluster = json!({
            "id": "5b0c4a1e-3f0e-4b53-9d59-0a4f5d5f3c11", "answered_by": 1, "version": "", "revision": 1, "waiting": 0,
            "nodes": nodes, "groups": [group],
        });
        serde_json::from_value(cluster).unwrap()
    }

    #[test]
    fn an_update_waits_neither_for_a_lost_partition_nor_for_one_on_other_nodes() {
        let pod = pods(&[(Ready, false)]).remove(0);
        let with_partition = |voters: [u64; 3], live: u32| {
            let mut cluster = cluster(5, &[5000; 5]);
            cluster.nodes[0].client_url = Some("https://0.willow-nodes.team.svc:7070".to_owned());
            let group = json!({"id": 2, "name": "shop/1", "term": 1, "committed_index": 1, "voters": voters, "live_replicas": live});
            cluster.groups.push(serde_json::from_value(group).unwrap());
            for node in &mut cluster.nodes {
                node.groups.push(NodeGroup { group: 2, ..node.groups[0] });
            }
            too_few_nodes(&cluster, &pod)
        };
        assert_eq!(with_partition([1, 2, 7], 2).unwrap(), "only 2 of 3 voting nodes work in the group shop/1");
        assert_eq!(with_partition([2, 3, 7], 2), None);
        assert_eq!(with_partition([1, 6, 7], 1), None);
    }

    #[test]
    fn failure_47_a_pod_stays_if_the_others_are_no_majority() {
        let [ready, not_ready] = [Ready, NotReady].map(|state| pods(&[(state, false)]).remove(0));
        assert_eq!(too_few_nodes(&cluster(3, &[5000, 5000, 4990]), &ready), None);
        // All pods are ready, but one of them has replaced a node that still votes.
        let reason = too_few_nodes(&cluster(4, &[5000, 5000, 5000]), &ready);
        assert_eq!(reason.unwrap(), "only 3 of 4 voting nodes work in the group data");
        assert!(too_few_nodes(&cluster(3, &[5000, 5000, 7]), &ready).is_some(), "one has not caught up");
        assert_eq!(too_few_nodes(&cluster(3, &[5000, 5000]), &not_ready), None);
        // Kubernetes does not know yet that the node in this pod works, and that another one is down.
        let mut late = cluster(3, &[5000, 5000]);
        late.nodes[1].client_url = Some("https://0.willow-nodes.team.svc:7070".to_owned());
        assert!(too_few_nodes(&late, &not_ready).is_some(), "the node in this pod works");
        assert_eq!(too_few_nodes(&cluster(1, &[5000]), &ready), None);
    }
}
