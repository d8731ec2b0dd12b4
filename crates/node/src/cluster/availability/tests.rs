use willow_core::SpaceNumber;
use willow_core::catalogue::{GroupMembers, GroupOrigin};
use willow_core::space_list::{PartitionRole, SpaceState};
use willow_model::Revision;

use super::*;

const GROUP: GroupId = GroupId(2);

fn replica(role: Role, term: u64) -> GroupReport {
    GroupReport {
        group: GROUP,
        role,
        term,
        leader: None,
        last_index: term * 10,
        committed_index: term * 10,
        applied_index: 0,
        snapshot_index: 0,
        purged_index: 0,
        voters: [1, 2, 3].map(NodeId).to_vec(),
        learners: Vec::new(),
        commands: 0,
        is_in_repair: false,
        cannot_write: false,
        is_stalled: false,
        stuck_members: Vec::new(),
    }
}

fn leader() -> GroupReport {
    replica(Role::Leader, 3)
}

fn follower() -> GroupReport {
    replica(Role::Follower, 3)
}

/// A partition on the nodes 1 to 3. The first nodes answer, with these replicas.
fn judge(state: GroupState, replicas: Vec<GroupReport>) -> GroupHealth {
    let (nodes, origin) = (vec![1, 2, 3], GroupOrigin::Empty);
    let members = GroupMembers { index: 1, nodes: nodes.clone() };
    let record = GroupRecord { group: GROUP.0, key: 0, origin, nodes, is_pinned: false, members, state };
    let space = SpaceRecord {
        name: "shop/4".into(),
        space: SpaceNumber(2),
        group: GROUP.0,
        moving_to: None,
        state: SpaceState::Active,
        after: Revision(0),
        made_for: None,
        role: Some(PartitionRole::Partition { home: SpaceNumber(1), index: 4 }),
        planned: None,
    };
    let report = |replica| NodeReport {
        version: String::new(),
        health: Health::Ready,
        log_bytes: 0,
        snapshot_bytes: 0,
        free_bytes: None,
        groups: vec![replica],
        payload_bytes: 0,
    };
    let reports: Vec<NodeReport> = replicas.into_iter().map(report).collect();
    let listed = Listed { nodes: Vec::new(), groups: [(GROUP, Some(record))].into(), spaces: [(GROUP, space)].into() };
    derive(listed, &(1..).map(NodeId).zip(&reports).collect()).remove(0)
}

fn summary(replicas: Vec<GroupReport>) -> String {
    let group = judge(GroupState::Active, replicas);
    let reason = group.reason().unwrap_or_default();
    format!("{:?} {}/{} {reason}", group.availability, group.live_replicas, group.replicas)
}

#[test]
fn only_replicas_that_can_acknowledge_a_write_are_live() {
    assert_eq!(summary(vec![leader(), follower(), follower()]), "Available 3/3 ");
    assert_eq!(summary(vec![leader(), follower()]), "Degraded 2/3 node 3 does not answer");
    let full = GroupReport { cannot_write: true, ..follower() };
    let emptied = GroupReport { is_in_repair: true, voters: Vec::new(), ..replica(Role::Learner, 0) };
    assert_eq!(
        summary(vec![leader(), full, emptied.clone()]),
        "Unavailable 1/3 node 2 cannot write to its disk, node 3 is in repair"
    );
    assert_eq!(
        summary(vec![emptied]),
        "Unavailable 0/3 node 1 is in repair, node 2 does not answer, node 3 does not answer"
    );
    assert_eq!(
        summary(vec![GroupReport { stuck_members: vec![NodeId(2)], ..leader() }, follower(), follower()]),
        "Degraded 2/3 node 2 does not acknowledge the leader's messages"
    );
    let two_voters = |replica| GroupReport { voters: vec![NodeId(1), NodeId(2)], ..replica };
    assert_eq!(
        summary(vec![two_voters(leader()), two_voters(follower())]),
        "Degraded 2/3 a new replica is catching up"
    );
}

#[test]
fn live_replicas_are_not_enough_without_a_leader_that_commits() {
    assert_eq!(
        summary(vec![GroupReport { is_stalled: true, ..leader() }, follower(), follower()]),
        "Unavailable 3/3 node 1 leads, but its commits have stalled"
    );
    assert_eq!(
        summary(vec![leader(), replica(Role::Candidate, 4), follower()]),
        "Unavailable 3/3 no leader is elected"
    );
}

#[test]
fn the_leader_of_the_newest_term_counts() {
    let deposed = GroupReport { is_stalled: true, voters: vec![NodeId(1)], ..leader() };
    let group = judge(GroupState::Active, vec![deposed, replica(Role::Leader, 4), replica(Role::Follower, 4)]);
    assert_eq!((group.leader, group.term, group.committed_index), (Some(NodeId(2)), 4, 40));
    assert_eq!((group.availability, group.voters.len()), (Availability::Available, 3));
}

#[test]
fn a_group_that_has_not_begun_is_no_problem() {
    let group = judge(GroupState::Founding, Vec::new());
    assert_eq!(group.availability, Availability::Starting);
    assert_eq!(problems(&[group]), Vec::<String>::new());
}

#[test]
fn groups_with_the_same_cause_share_a_problem() {
    let lost = judge(GroupState::Active, vec![leader()]);
    assert_eq!(
        problems(&[lost.clone(), judge(GroupState::Active, vec![leader(), follower()])]),
        [
            "partition shop/4 (group 2) cannot commit: node 2 does not answer, node 3 does not answer. A majority of the \
             replicas must work, so restore these nodes. If they are lost for good, and groups 0 and 1 work, continue from an intact \
             replica with `willow cluster restart-group 2 --accept-data-loss`, or, if there is none, give up the data with `willow space delete \
             shop/4 --force`",
            "node 3 does not answer, so a replica is missing for partition shop/4 (group 2). Start it, or restore its network. \
             If it is lost for good, run `willow cluster remove 3`"
        ]
    );
    let many = problems(&vec![lost; 25]);
    assert!(many.len() == 1 && many[0].contains("(group 2) and 15 more cannot commit"), "{many:?}");
}
