//! Compares the digests of the replicas of each group, like the corruption check of etcd.
//!
//! ```text
//!  leader: entry `Digest` ──► each replica hashes its state at this entry, in steps ──► leader: collects and compares
//!                                                                                       └─► a replica that differs from a majority stops
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use parking_lot::Mutex;
use willow_core::{Command, machine};
use willow_model::bugs::{self, Bug};

use super::{Inner, REPORT_TIMEOUT};
use crate::group::Group;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, DigestResult};
use crate::status::stats::load;
use crate::write::caller::Caller;
use crate::{GroupId, NodeId};

/// How often a node looks for groups whose check is due, in ms.
pub(super) const DIGEST_CHECK_MS: u64 = 500;
/// The pause after a check is at least this many times as long as the digest took. So digests take at most 2% of a core.
const PAUSE_PER_DIGEST: u64 = 50;
/// How often the leader looks at its own digest, in ms.
const OWN_POLL_MS: u64 = 5;
/// How often a replica is asked for its digest, in ms.
const POLL_MS: u64 = 50;
/// How much longer than twice the leader's time another replica may take, in ms.
const PATIENCE_MS: u64 = 2_000;

/// The checks of the groups that this node leads.
#[derive(Debug, Default)]
pub(super) struct DigestChecks {
    groups: Mutex<BTreeMap<GroupId, LastCheck>>,
    checks: AtomicU64,
    mismatches: AtomicU64,
}

#[derive(Clone, Debug, Default)]
struct LastCheck {
    /// When the next one is due, in monotonic ms.
    due_ms: u64,
    /// The last entry at which all replicas were equal.
    equal_at: u64,
    /// How they differ, if no majority says who is right.
    undecided: Option<String>,
}

impl DigestChecks {
    /// The numbers of checks and of mismatches.
    pub(super) fn counts(&self) -> (u64, u64) {
        (load(&self.checks), load(&self.mismatches))
    }

    /// The groups whose replicas differ while none of them has stopped, each with the evidence.
    pub(super) fn undecided(&self) -> Vec<(GroupId, String)> {
        self.groups.lock().iter().filter_map(|(id, last)| Some((*id, last.undecided.clone()?))).collect()
    }
}

/// The nodes whose digests differ from that of a majority of the voters. `None` if there is no such majority.
fn outliers(digests: &BTreeMap<NodeId, [u8; 32]>, voters: &BTreeSet<NodeId>) -> Option<Vec<NodeId>> {
    let votes = |digest| voters.iter().filter(|voter| digests.get(voter) == Some(digest)).count();
    let agreed = digests.values().find(|digest| votes(digest) > voters.len() / 2)?;
    Some(digests.iter().filter(|(_, digest)| *digest != agreed).map(|(node, _)| *node).collect())
}

impl Inner {
    /// Checks the groups that are due, one after the other.
    pub(super) async fn compare_digests(&self) {
        let (clock, interval_ms) = (&self.catalogue.clock, self.config.digest_interval_ms);
        let mut led = self.groups();
        led.retain(|group| group.leader.is_this_node() && !group.leader.is_this_node_alone());
        self.digest_checks.groups.lock().retain(|id, _| led.iter().any(|group| group.id == *id));
        for group in led {
            let first = LastCheck { due_ms: clock.monotonic_ms().saturating_add(interval_ms), ..LastCheck::default() };
            let mut last = self.digest_checks.groups.lock().entry(group.id).or_insert(first).clone();
            // A listed group in which nothing has happened may go on sleeping.
            let is_idle = group.id > GroupId::DATA && load(&group.replica.stats.applied_index) == last.equal_at;
            // On a full disk, the last capacity of the log is for work that frees space.
            if clock.monotonic_ms() < last.due_ms || is_idle || group.log.is_limited() || group.is_cluster_full() {
                continue;
            }
            let took_ms = self.check_group(&group, &mut last).await.unwrap_or(0);
            last.due_ms = clock.monotonic_ms().saturating_add(interval_ms.max(took_ms * PAUSE_PER_DIGEST));
            self.digest_checks.groups.lock().insert(group.id, last);
        }
    }

    /// Returns how long the digest of this node took, in ms. `None` if there was none.
    async fn check_group(&self, group: &Arc<Group>, last: &mut LastCheck) -> Option<u64> {
        let (clock, command) = (&self.catalogue.clock, Command::from(machine::Command::Digest));
        let before = load(&group.replica.stats.applied_index);
        // This is refused as long as a node of the cluster is too old for it.
        group.propose(command, None, Caller::default()).await.ok()?.outcome().await.ok()?;
        let started_ms = clock.monotonic_ms();
        let index = loop {
            match group.snapshots.last_digest().filter(|own| own.index > before) {
                Some(own) if own.result != DigestResult::Pending => break own.index,
                _ if !group.leader.is_this_node() => return None,
                // A group that has stopped keeps its last leader, and finishes no digest.
                _ if group.is_stopping() && !bugs::is_on(Bug::StoppedGroupAwaitsDigest) => return None,
                _ => clock.sleep(OWN_POLL_MS).await,
            }
        };
        let took_ms = clock.monotonic_ms() - started_ms;
        let deadline_ms = clock.monotonic_ms().saturating_add(took_ms + PATIENCE_MS);
        let members = group.consensus.membership();
        let asking = members
            .voters
            .iter()
            .chain(&members.learners)
            .map(|&node| async move { Some((node, self.digest_of(group, node, index, deadline_ms).await?)) });
        let digests: BTreeMap<_, _> = join_all(asking).await.into_iter().flatten().collect();
        if digests.len() < 2 {
            return Some(took_ms);
        }
        self.digest_checks.checks.fetch_add(1, Ordering::Relaxed);
        if digests.values().min() != digests.values().max() {
            last.undecided = self.stop_outliers(group, index, &digests, &members.voters).await;
        } else if digests.len() == members.voters.len() + members.learners.len() {
            (last.equal_at, last.undecided) = (index, None);
        }
        Some(took_ms)
    }

    async fn digest_of(&self, group: &Group, node: NodeId, index: u64, deadline_ms: u64) -> Option<[u8; 32]> {
        let clock = &self.catalogue.clock;
        loop {
            let result = if node == self.id {
                group.snapshots.digest_at(index, &group.replica)
            } else {
                let asked =
                    self.peers.call_within(REPORT_TIMEOUT, node, group.id, Lane::Client, Call::Digest { index });
                let Ok(Answer::Digest(result)) = asked.await else { return None };
                result
            };
            match result {
                DigestResult::Done(digest) => return Some(digest),
                DigestResult::Pending if clock.monotonic_ms() < deadline_ms => clock.sleep(POLL_MS).await,
                DigestResult::Pending | DigestResult::Skipped => return None,
            }
        }
    }

    /// Stops the nodes that differ from a majority. If there is no majority, this returns the evidence.
    async fn stop_outliers(
        &self,
        group: &Group,
        index: u64,
        digests: &BTreeMap<NodeId, [u8; 32]>,
        voters: &BTreeSet<NodeId>,
    ) -> Option<String> {
        self.digest_checks.mismatches.fetch_add(1, Ordering::Relaxed);
        let short = |(node, digest): (&NodeId, &[u8; 32])| {
            format!("node {node} has {:.8}", blake3::Hash::from(*digest).to_hex().as_str())
        };
        let all = digests.iter().map(short).collect::<Vec<_>>().join(", ");
        let evidence = format!("the replicas of group {} have different digests at entry {index} ({all})", group.id);
        tracing::error!("{evidence}");
        let Some(outliers) = outliers(digests, voters) else { return Some(evidence) };
        for node in outliers.into_iter().filter(|_| !bugs::is_on(Bug::DigestMismatchIgnored)) {
            let evidence = evidence.clone();
            if node == self.id {
                self.peers.outage.diverge(evidence);
            } else {
                // If this is lost, the next check finds the same.
                drop(
                    self.peers
                        .call_within(REPORT_TIMEOUT, node, group.id, Lane::Client, Call::Diverged { evidence })
                        .await,
                );
            }
        }
        None
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests {
    use willow_core::{Batch, Envelope, SpaceNumber};

    use super::*;
    use crate::testing::commands::take_lock;
    use crate::testing::{Cluster, catches, sleep_ms, until, within};
    use crate::{Node, Unavailable};

    /// Changes the state of one replica, as a fault of its memory or a bug would.
    fn corrupt(node: &Node) {
        let envelope =
            Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 1, command: take_lock("ghost") };
        let batch = Batch { time_ms: 0, envelopes: vec![envelope] };
        node.inner.data.replica.blocking_write(|state| drop(state.machine.apply(batch)));
    }

    async fn problems(node: &Node) -> String {
        node.status().await.expect("it is a member").problems.join("\n")
    }

    #[test]
    fn a_replica_that_differs_from_the_majority_stops() {
        for is_leader in [false, true] {
            catches(&[Bug::DigestMismatchIgnored], || async move {
                let cluster = Cluster::with(3, |config| config.digest_interval_ms = 1_000).await;
                let leader = cluster.leader(GroupId::DATA).expect("all nodes run");
                assert!(within(5_000, || cluster.node(leader).stats().digest_checks > 0).await);
                assert_eq!(cluster.node(leader).stats().digest_mismatches, 0);
                let odd = if is_leader { leader } else { leader % 3 + 1 };
                corrupt(cluster.node(odd));
                if !within(5_000, || matches!(cluster.node(odd).outage(), Some(Unavailable::Diverged(_)))).await {
                    return false;
                }
                assert_eq!(cluster.node(leader).stats().digest_mismatches, 1);
                assert!(cluster.node(odd).read(|_| ()).await.is_err());
                let other = cluster.node(odd % 3 + 1);
                let problems = problems(other).await;
                assert!(
                    problems.starts_with(&format!("node {odd}: ")) && problems.contains("different digests"),
                    "{problems}"
                );
                until("the others go on", || cluster.leader(GroupId::DATA).is_some_and(|leader| leader != odd)).await;
                other.propose(take_lock("ghost"), None).await.is_ok()
            });
        }
    }

    #[test]
    fn failure_150_a_check_ends_when_its_group_stops() {
        catches(&[Bug::StoppedGroupAwaitsDigest], async || {
            let mut cluster = Cluster::of(3).await;
            let leader = cluster.leader(GroupId::DATA).expect("all nodes run");
            let node = Arc::clone(&cluster.node(leader).inner);
            // This is the first step of leaving, and aborts the digest.
            node.data.snapshots.stop();
            let leaves = async {
                until("the digest has begun", || node.data.snapshots.last_digest().is_some()).await;
                sleep_ms(100).await;
                // A group that is removed never hears of another leader.
                (1..=3).filter(|other| *other != leader).for_each(|other| cluster.crash(other as usize - 1));
                node.data.leave().await;
                sleep_ms(20_000).await;
            };
            let mut last = LastCheck::default();
            tokio::select! {
                biased;
                took_ms = node.check_group(&node.data, &mut last) => took_ms.is_none(),
                () = leaves => false,
            }
        });
    }

    #[test]
    fn two_replicas_that_differ_are_a_problem() {
        catches(&[], async || {
            let cluster = Cluster::with(2, |config| config.digest_interval_ms = 1_000).await;
            corrupt(cluster.node(2));
            assert!(within(5_000, || cluster.running().any(|node| node.stats().digest_mismatches > 0)).await);
            problems(cluster.node(2)).await.contains("no majority of the voters agrees")
        });
    }

    #[test]
    fn only_a_majority_of_the_voters_can_outvote_a_replica() {
        let outliers = |digests: &[(u64, u8)]| {
            let digests = digests.iter().map(|(node, digest)| (NodeId(*node), [*digest; 32])).collect();
            outliers(&digests, &[1, 2, 3].map(NodeId).into())
        };
        assert_eq!(outliers(&[(1, 7), (2, 8), (3, 8)]), Some(vec![NodeId(1)]));
        assert_eq!(outliers(&[(1, 8), (2, 8), (4, 7)]), Some(vec![NodeId(4)]));
        assert_eq!(outliers(&[(1, 7), (2, 8)]), None);
        assert_eq!(outliers(&[(1, 7), (2, 8), (4, 8)]), None, "a learner has no vote");
        assert_eq!(outliers(&[(1, 7), (2, 8), (3, 9)]), None);
    }
}
