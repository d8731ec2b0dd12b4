//! For every group: can it commit, and how many live replicas has it? This is the only place that decides it. The status, the lists
//! of spaces and partitions, the metrics and the alerts show its result.
//!
//! The inputs are the catalogue and the reports of the nodes. So a group is listed even if none of its nodes answers, and a
//! sleeping group is judged without waking it.

use std::collections::BTreeMap;

use willow_core::catalogue::{GroupRecord, GroupState};
use willow_core::space_list::SpaceRecord;
use willow_model::bugs::{self, Bug};

use super::{GroupReport, NodeReport, Role};
use crate::{GroupId, Health, NodeId, Unavailable};

/// The most groups that one problem names.
const NAMED_GROUPS: usize = 10;

/// Whether a group serves. The greater, the worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    /// It can commit, and all its replicas are live.
    Available,
    /// It is new, and no node has opened it yet.
    Starting,
    /// It can commit, but has fewer live replicas than it should.
    Degraded,
    /// It cannot commit.
    Unavailable,
}

/// Why a replica does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Unreachable,
    OutOfService,
    Missing,
    InRepair,
    CannotWrite,
    Stuck,
}

impl Fault {
    fn describe(self, node: NodeId) -> String {
        let what = match self {
            Self::Unreachable => "does not answer",
            Self::OutOfService => "is out of service",
            Self::Missing => "has not opened its replica",
            Self::InRepair => "is in repair",
            Self::CannotWrite => "cannot write to its disk",
            Self::Stuck => "does not acknowledge the leader's messages",
        };
        format!("node {node} {what}")
    }
}

/// Why a group cannot commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    NoMajority,
    NoLeader,
    Stalled(NodeId),
}

/// The state of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupHealth {
    /// The group.
    pub group: GroupId,
    /// The space that it stores. `None` for the first two groups.
    pub space: Option<SpaceRecord>,
    /// Whether it serves.
    pub availability: Availability,
    /// The node that reports that it leads in the newest term. It may be unable to commit.
    pub leader: Option<NodeId>,
    /// The newest term of any replica.
    pub term: u64,
    /// The last entry that any replica knows to be committed.
    pub committed_index: u64,
    /// Its voters, according to the newest replica. If none answers, these are its members in the catalogue.
    pub voters: Vec<NodeId>,
    /// Its other members.
    pub learners: Vec<NodeId>,
    /// The voters that answer, can write, are not in repair, and follow the leader.
    pub live_replicas: usize,
    /// How many there should be.
    pub replicas: usize,
    /// The voters that are not live.
    faults: Vec<(NodeId, Fault)>,
    cause: Option<Cause>,
}

/// What the catalogue of one node says about the groups.
#[derive(Debug, Default)]
pub(crate) struct Listed {
    /// The nodes that were not removed.
    pub(crate) nodes: Vec<NodeId>,
    /// The groups that were not removed. A group that this catalogue does not know yet has no record, like the first two.
    pub(crate) groups: BTreeMap<GroupId, Option<GroupRecord>>,
    /// The spaces that have groups of their own, or are moving to one.
    pub(crate) spaces: BTreeMap<GroupId, SpaceRecord>,
}

/// The state of all groups, by id. `reports` has the nodes that have answered.
pub(crate) fn derive(mut listed: Listed, reports: &BTreeMap<NodeId, &NodeReport>) -> Vec<GroupHealth> {
    let mut replicas: BTreeMap<GroupId, BTreeMap<NodeId, &GroupReport>> = BTreeMap::new();
    for (node, report) in reports {
        for replica in &report.groups {
            replicas.entry(replica.group).or_default().insert(*node, replica);
        }
    }
    let groups = listed.groups.iter().map(|(group, record)| {
        let replicas = replicas.remove(group).unwrap_or_default();
        let evidence = Evidence { record: record.as_ref(), nodes: &listed.nodes, reports, replicas };
        evidence.judge(*group, listed.spaces.remove(group))
    });
    groups.collect()
}

/// What is known of one group.
struct Evidence<'a> {
    record: Option<&'a GroupRecord>,
    nodes: &'a [NodeId],
    reports: &'a BTreeMap<NodeId, &'a NodeReport>,
    replicas: BTreeMap<NodeId, &'a GroupReport>,
}

impl Evidence<'_> {
    fn judge(&self, group: GroupId, space: Option<SpaceRecord>) -> GroupHealth {
        let term = self.replicas.values().map(|replica| replica.term).max().unwrap_or(0);
        // A leader that was cut off keeps its old term for a while.
        let leader = self.replicas.iter().find(|(_, replica)| replica.role == Role::Leader && replica.term == term);
        let leader = leader.map(|(node, replica)| (*node, *replica));
        let (voters, learners) = self.members();
        let fault = |node: &NodeId| Some((*node, self.fault(*node, leader.map(|(_, replica)| replica))?));
        let mut faults: Vec<(NodeId, Fault)> = voters.iter().filter_map(fault).collect();
        let (live_replicas, wanted) = (voters.len() - faults.len(), self.record.map_or(0, |record| record.nodes.len()));
        let replicas = voters.len().max(wanted);
        let is_founding = self.record.is_some_and(|record| record.state == GroupState::Founding);
        let is_starting = is_founding && self.replicas.is_empty();
        if is_starting {
            faults.clear();
        }
        let cause = match leader {
            _ if is_starting => None,
            Some(_) if bugs::is_on(Bug::HealthFromRole) => None,
            _ if live_replicas * 2 <= voters.len() => Some(Cause::NoMajority),
            Some((node, replica)) => replica.is_stalled.then_some(Cause::Stalled(node)),
            None => Some(Cause::NoLeader),
        };
        let availability = match cause {
            Some(_) => Availability::Unavailable,
            None if is_starting => Availability::Starting,
            None if live_replicas < replicas => Availability::Degraded,
            None => Availability::Available,
        };
        GroupHealth {
            group,
            space,
            availability,
            leader: leader.map(|(node, _)| node),
            term,
            committed_index: self.replicas.values().map(|replica| replica.committed_index).max().unwrap_or(0),
            voters,
            learners,
            live_replicas,
            replicas,
            faults,
            cause,
        }
    }

    /// The voters and the learners.
    fn members(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        // A replica that is new, or has lost its log, knows no members.
        let informed = self.replicas.values().filter(|replica| !replica.voters.is_empty());
        let newest = informed.max_by_key(|replica| (replica.term, replica.role == Role::Leader, replica.last_index));
        let ids = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect();
        match (newest, self.record) {
            (Some(replica), _) => (replica.voters.clone(), replica.learners.clone()),
            (None, Some(record)) if record.members.nodes.is_empty() => (ids(&record.nodes), Vec::new()),
            (None, Some(record)) => (ids(&record.members.nodes), Vec::new()),
            (None, None) => (self.nodes.to_vec(), Vec::new()),
        }
    }

    fn fault(&self, node: NodeId, leader: Option<&GroupReport>) -> Option<Fault> {
        let Some(report) = self.reports.get(&node) else { return Some(Fault::Unreachable) };
        if matches!(report.health, Health::ReadOnly(Unavailable::Diverged(_) | Unavailable::Removed)) {
            return Some(Fault::OutOfService);
        }
        match self.replicas.get(&node) {
            None if report.health == Health::ReadOnly(Unavailable::Repairing) => Some(Fault::InRepair),
            None => Some(Fault::Missing),
            Some(replica) if replica.is_in_repair => Some(Fault::InRepair),
            Some(replica) if replica.cannot_write => Some(Fault::CannotWrite),
            Some(_) => leader.is_some_and(|leader| leader.stuck_members.contains(&node)).then_some(Fault::Stuck),
        }
    }
}

impl GroupHealth {
    /// `catalogue`, `data`, or the name of its space.
    #[must_use]
    pub fn name(&self) -> &str {
        match (self.group, &self.space) {
            (GroupId::CATALOGUE, _) => "catalogue",
            (GroupId::DATA, _) => "data",
            (_, Some(space)) => &space.name,
            (_, None) => "new",
        }
    }

    /// Why it cannot commit, or why it lacks replicas.
    #[must_use]
    pub fn reason(&self) -> Option<String> {
        let cause = self.cause.and_then(|cause| match cause {
            Cause::NoMajority => None,
            Cause::NoLeader => Some("no leader is elected".to_owned()),
            Cause::Stalled(leader) => Some(format!("node {leader} leads, but its commits have stalled")),
        });
        let faults = self.faults.iter().map(|(node, fault)| fault.describe(*node));
        let reasons: Vec<String> = cause.into_iter().chain(faults).collect();
        match self.availability {
            Availability::Available | Availability::Starting => None,
            Availability::Degraded if reasons.is_empty() => Some("a new replica is catching up".to_owned()),
            Availability::Degraded | Availability::Unavailable => Some(reasons.join(", ")),
        }
    }

    /// The group in a sentence.
    fn title(&self) -> String {
        let group = self.group;
        match (group, &self.space) {
            (GroupId::CATALOGUE, _) => "the catalogue (group 0)".to_owned(),
            (GroupId::DATA, _) => "the shared spaces (group 1)".to_owned(),
            (_, Some(space)) if space.partition_of().is_some() => format!("partition {} (group {group})", space.name),
            (_, Some(space)) => format!("space {} (group {group})", space.name),
            (_, None) => format!("group {group}"),
        }
    }
}

/// What an operator must do about the groups. Groups with the same cause share a line, because one node can have hundreds.
pub(crate) fn problems(groups: &[GroupHealth]) -> Vec<String> {
    let mut unavailable = BTreeMap::<_, Vec<&GroupHealth>>::new();
    let mut degraded = BTreeMap::<_, Vec<&GroupHealth>>::new();
    for group in groups {
        match group.cause {
            Some(cause) => {
                unavailable.entry((group.group > GroupId::DATA, cause, &group.faults)).or_default().push(group)
            }
            None => group.faults.iter().for_each(|fault| degraded.entry(*fault).or_default().push(group)),
        }
    }
    let unavailable = unavailable.into_iter().filter_map(|((_, cause, _), groups)| {
        let first = groups.first()?;
        let (titles, reason, cure) = (titles(&groups), first.reason()?, cure(cause, first, groups.len()));
        Some(format!("{titles} cannot commit: {reason}. {cure}"))
    });
    let degraded = degraded.into_iter().filter_map(|((node, fault), groups)| {
        let cure = match fault {
            Fault::Unreachable => {
                format!("Start it, or restore its network. If it is lost for good, run `willow cluster remove {node}`")
            }
            Fault::CannotWrite => "Free space on its disk, or replace the disk".to_owned(),
            Fault::Stuck => "Unless it is receiving a snapshot, check its disk and its network".to_owned(),
            // These end by themselves, or the node reports a problem of its own.
            Fault::OutOfService | Fault::Missing | Fault::InRepair => return None,
        };
        Some(format!("{}, so a replica is missing for {}. {cure}", fault.describe(node), titles(&groups)))
    });
    unavailable.chain(degraded).collect()
}

fn titles(groups: &[&GroupHealth]) -> String {
    let mut titles: Vec<String> = groups.iter().take(NAMED_GROUPS).map(|group| group.title()).collect();
    if groups.len() > NAMED_GROUPS {
        titles.push(format!("{} more", groups.len() - NAMED_GROUPS));
    }
    match titles.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => titles.concat(),
    }
}

/// What to do about `count` groups that fail like `first`.
fn cure(cause: Cause, first: &GroupHealth, count: usize) -> String {
    match cause {
        Cause::NoLeader => "An election takes seconds. If this lasts, check the network between the nodes".to_owned(),
        Cause::Stalled(_) => format!(
            "Check its disk and its network, or choose another leader with `willow cluster transfer-leader NODE --group {}`",
            first.group
        ),
        Cause::NoMajority => {
            let last_resort = match &first.space {
                Some(space) => {
                    let others = if count > 1 { ", and likewise for the others" } else { "" };
                    format!(
                        "and groups 0 and 1 work, continue from an intact replica with `willow cluster restart-group {} \
                         --accept-data-loss`, or, if there is none, give up the data with `willow space delete {} \
                         --force`{others}",
                        first.group, space.name
                    )
                }
                None => "restore a backup, as the runbook WillowGroupUnavailable describes".to_owned(),
            };
            format!(
                "A majority of the replicas must work, so restore these nodes. If they are lost for good, {last_resort}"
            )
        }
    }
}

#[cfg(test)]
mod tests;
