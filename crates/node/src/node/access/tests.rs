use std::sync::atomic::AtomicBool;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::access::{Command, CreateIdentity, Grant, NewToken, Quotas, TokenHash, UpdateIdentity};
use willow_core::{Refusal, SpaceNumber};

use super::*;
use crate::NodeId;
use crate::Proposed;
use crate::node::distance_tests::{delayed, set_links};
use crate::testing::commands::{take_lock, wait_for};
use crate::testing::{Cluster, catches, sleep_ms, until};

fn create(name: &str) -> Command {
    let token = Some(NewToken { hash: TokenHash::of(name), ends_in_ms: None });
    let (grants, proofs, quotas) = (vec![Grant::everything()], Vec::new(), Quotas::default());
    Command::Create(CreateIdentity { name: name.into(), grants, proofs, token, quotas, by: "".into(), is_first: false })
}

#[test]
fn failure_24_every_node_knows_a_change_soon_after_its_answer() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::of(3).await;
        cluster.node(2).change_access(create("root"), None, None).await.unwrap();
        let guest = cluster.node(3).change_access(create("guest"), None, None).await.unwrap().identity.unwrap();
        let lock = take_lock("gate");
        cluster
            .node(1)
            .propose_in(SpaceNumber::DEFAULT, lock, None, Caller::default())
            .await
            .unwrap()
            .outcome()
            .await
            .unwrap();
        let wait = wait_for("gate", 60_000).on_behalf_of(guest.right);
        let waiting = cluster.node(3).propose_in(SpaceNumber::DEFAULT, wait, None, Caller::default()).await;
        let Ok(Proposed::Waiting(waiting)) = waiting else { panic!("{waiting:?}") };
        // The command may be sent only when a caller waits for its outcome. It must arrive before the rights end.
        let waiting = SimRuntime::spawn(waiting);
        sleep_ms(1_000).await;

        let (name, by, revoke_tokens) = ("guest".into(), "".into(), true);
        let update =
            UpdateIdentity { name, grants: None, other_proofs: None, revoke_tokens, quotas: None, by, keeps: None };
        let changed = cluster.node(1).change_access(Command::Update(update), None, None).await.unwrap();
        assert_eq!(changed.pending, []);
        let ended = waiting.await.unwrap().map(|(outcome, _)| outcome);
        assert!(matches!(ended, Err(ProposeError::Refused(Refusal::RightsChanged))), "{ended:?}");
        sleep_ms(100).await;
        for id in 1..=3 {
            assert!(cluster.node(id).directory().by_token("guest", 0).is_none(), "node {id}");
            assert!(cluster.node(id).directory().by_token("root", 0).is_some(), "node {id}");
            let late = take_lock("late").on_behalf_of(guest.right);
            let late = cluster.node(id).propose_in(SpaceNumber::DEFAULT, late, None, Caller::default()).await;
            assert!(matches!(late, Err(ProposeError::Refused(Refusal::RightsChanged))), "node {id}: {late:?}");
        }
    });
}

#[test]
fn all_nodes_know_when_a_token_was_used() {
    SimRuntime::with_seed(2).block_on(async {
        let cluster = Cluster::of(3).await;
        cluster.node(1).change_access(create("root"), None, None).await.unwrap();
        let used_ms = 1_800_000_000_000;
        assert!(cluster.node(2).directory().by_token("root", used_ms).is_some());
        // This makes new directories.
        cluster.node(3).change_access(create("guest"), None, None).await.unwrap();
        let directory = cluster.node(3).directory();
        sleep_ms(NOTE_USES_MS + 2_000).await;
        for id in 1..=3 {
            let identities = cluster.node(id).identities_with_uses();
            let used = identities.iter().map(|one| (&*one.name, one.tokens().next().unwrap().used_ms.is_some()));
            assert_eq!(used.collect::<Vec<_>>(), [("guest", false), ("root", true)], "node {id}");
        }
        assert!(Arc::ptr_eq(&directory, &cluster.node(3).directory()), "nobody has made another directory since");
    });
}

#[test]
fn failure_203_a_restarted_node_does_not_trust_the_rights_that_it_has_stored() {
    catches(&[Bug::ContactConfirmsRights], || async {
        let mut cluster = Cluster::of(3).await;
        cluster.node(1).change_access(create("root"), None, None).await.unwrap();
        let guest = cluster.node(1).change_access(create("guest"), None, None).await.unwrap().identity.unwrap();
        sleep_ms(1_000).await;
        cluster.crash(2);
        let (name, by, revoke_tokens) = ("guest".into(), "".into(), true);
        let update =
            UpdateIdentity { name, grants: None, other_proofs: None, revoke_tokens, quotas: None, by, keeps: None };
        cluster.node(1).change_access(Command::Update(update), None, None).await.unwrap();
        cluster.start(2).await;
        let node = cluster.node(3);
        let mut is_honest = node.is_directory_behind();
        for _ in 0..2_000 {
            is_honest &= !node.has_new_directory() || node.directory().by_token("guest", 0).is_none();
            sleep_ms(1).await;
        }
        assert!(node.knows_of_revocation(Some(guest.right)));
        node.inner.refresh_directory().await.unwrap();
        is_honest && node.has_new_directory()
    });
}

#[test]
fn failure_206_a_restarted_node_serves_only_stale_reads_until_it_has_caught_up() {
    catches(&[Bug::StoredRightsAfterTimeout], || async {
        let mut cluster = Cluster::of(3).await;
        sleep_ms(1_000).await;
        cluster.crash(2);
        cluster.node(1).change_access(create("root"), None, None).await.unwrap();
        cluster.crash(1);
        sleep_ms(3_000).await;
        cluster.crash(0);
        cluster.start(2).await;
        cluster.node(3).catch_up_on_rights(true).await.unwrap();
        let is_refused = cluster.node(3).catch_up_on_rights(false).await.is_err();
        cluster.start(0).await;
        let node = cluster.node(3);
        until("it catches up by itself", || !node.is_directory_behind()).await;
        is_refused && node.directory().is_on
    });
}

#[test]
fn failure_209_a_node_that_was_paused_catches_up_before_it_trusts_its_identities() {
    catches(&[Bug::PausedNodeTrustsRights], || async {
        let cluster = Cluster::of(3).await;
        sleep_ms(2_000).await;
        let node = cluster.node(3);
        assert!(node.has_new_directory());
        // This is what a request finds that is served before any other task.
        node.inner.awake_ms.fetch_sub(PAUSE_MS, Ordering::SeqCst);
        let is_behind_at_once = node.is_directory_behind();
        node.inner.note_awake();
        let stays_behind = node.is_directory_behind();
        node.catch_up_on_rights(false).await.unwrap();
        is_behind_at_once && stays_behind && node.has_new_directory()
    });
}

/// A cluster whose catalogue is led by node 1, and whose nodes all know the identities.
async fn led_by_first_node(nodes: u64) -> Cluster {
    set_links(|_, _, _| [Some(0); 2]);
    let cluster = Cluster::with(nodes, delayed).await;
    sleep_ms(5_000).await;
    cluster.node(1).transfer_leader(GroupId::CATALOGUE, NodeId(1)).await.expect("it is a voter");
    sleep_ms(2_000).await;
    cluster
}

/// What the server does before each request.
async fn serves(node: &Node, is_stale_read: bool) -> bool {
    node.has_new_directory() || node.catch_up_on_rights(is_stale_read).await.is_ok()
}

#[test]
fn failure_217_a_node_that_cannot_reach_the_leader_serves_only_until_it_misses_a_change() {
    for changing in [1, 2] {
        catches(&[Bug::CutOffNodeTrustsRights], || async {
            let cluster = led_by_first_node(3).await;
            let cut = || set_links(|from, to, _| [(from + to != 4).then_some(0); 2]);
            let (node, clock) = (cluster.node(3), &cluster.node(3).inner.catalogue.clock);
            cut();
            sleep_ms(10_000).await;
            let began_ms = clock.monotonic_ms();
            assert!(serves(node, false).await && clock.monotonic_ms() - began_ms < 50, "it has missed nothing");
            set_links(|_, _, _| [Some(0); 2]);
            sleep_ms(10_000).await;
            assert_eq!(cluster.leader(GroupId::CATALOGUE), Some(1));

            // The change comes while the node still counts on the last heartbeat.
            cut();
            cluster.node(changing).change_access(create("root"), None, None).await.unwrap();
            let mut is_honest = true;
            for is_stale_read in [false, true, false, true] {
                is_honest &= !serves(node, is_stale_read).await;
                sleep_ms(5_000).await;
            }
            // It does not forget this with its last link.
            set_links(|from, to, _| [(from != 3 && to != 3).then_some(0); 2]);
            sleep_ms(5_000).await;
            is_honest &= !serves(node, true).await;
            assert!(node.knows_of_revocation(None));
            set_links(|_, _, _| [Some(0); 2]);
            until("it catches up", || node.has_new_directory()).await;
            is_honest && node.directory().is_on
        });
    }
}

#[test]
fn failure_219_a_revocation_reaches_a_group_whose_leader_has_not_heard_of_it() {
    catches(&[Bug::OnlyLeaderFences], || async {
        let cluster = led_by_first_node(3).await;
        let (first, cut_off) = (cluster.node(1), cluster.node(3));
        first.change_access(create("root"), None, None).await.unwrap();
        let guest = first.change_access(create("guest"), None, None).await.unwrap().identity.unwrap();
        first.transfer_leader(GroupId::DATA, NodeId(3)).await.unwrap();
        let has_noticed = AtomicBool::new(false);
        let notice = async {
            cut_off.await_directory(|_| cut_off.must_abort_waits()).await;
            has_noticed.store(true, Ordering::Relaxed);
        };
        let revoke = async {
            set_links(|from, to, _| [(from + to != 4).then_some(0); 2]);
            first.change_access(Command::Delete { name: "guest".into() }, None, None).await.unwrap();
            assert!(has_noticed.load(Ordering::Relaxed), "its waits end before the change returns");
        };
        tokio::join!(notice, revoke);
        assert_ne!(cut_off.health(), crate::Health::Ready);
        cut_off.knows_of_revocation(Some(guest.right))
    });
}

#[test]
fn failure_220_a_node_without_a_majority_trusts_its_identities_only_for_some_seconds() {
    catches(&[Bug::RestartedNodeTrustsForever], || async {
        let mut cluster = Cluster::of(3).await;
        sleep_ms(2 * TRUSTED_ALONE_MS).await;
        cluster.crash(0);
        cluster.crash(1);
        let node = cluster.node(3);
        assert!(serves(node, true).await && !node.is_directory_expired());
        sleep_ms(TRUSTED_ALONE_MS + 1_000).await;
        assert!(serves(node, true).await && node.is_directory_expired());
        cluster.crash(2);
        cluster.start(2).await;
        let node = cluster.node(3);
        assert!(serves(node, true).await && node.has_secret());
        node.is_directory_expired()
    });
}

#[test]
fn a_minority_serves_only_stale_reads_also_beside_its_old_leader() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = led_by_first_node(5).await;
        let voters = cluster.node(1).inner.catalogue.consensus.membership().voters;
        let beside = (2..=5).find(|id| voters.len() == 5 || !voters.contains(&NodeId(*id))).unwrap();
        let other = (2..=5).find(|id| *id != beside).unwrap();
        set_links(move |from, to, _| [([1, beside].contains(&from) == [1, beside].contains(&to)).then_some(0); 2]);
        sleep_ms(3_000).await;
        cluster.node(other).change_access(create("root"), None, None).await.unwrap();
        for id in [1, beside] {
            assert!(!serves(cluster.node(id), false).await && serves(cluster.node(id), true).await, "node {id}");
        }
    });
}

#[test]
fn failure_251_the_majority_of_an_isolated_space_does_not_replace_the_catalogue() {
    catches(&[Bug::AnyMajorityConfirmsRights], || async {
        let cluster = led_by_first_node(3).await;
        let (first, node) = (cluster.node(1), cluster.node(3));
        first.create_space("s", None).await.unwrap();
        let record = first.isolate_space("s", &[NodeId(3)], None).await.unwrap();
        let group = GroupId(record.moving_to.unwrap_or(record.group));
        until("the group is on its node", || cluster.hosts(group) == [3]).await;
        sleep_ms(5_000).await;
        set_links(|from, to, _| [(from != 3 && to != 3).then_some(0); 2]);
        sleep_ms(3_000).await;
        assert!(serves(node, true).await && !node.has_lost_catalogue());
        sleep_ms(TRUSTED_ALONE_MS).await;
        assert!(serves(node, false).await && !node.is_directory_expired());
        let has_lost_catalogue = node.has_lost_catalogue();
        set_links(|_, _, _| [Some(0); 2]);
        until("the catalogue is back", || !node.has_lost_catalogue()).await;
        has_lost_catalogue
    });
}

#[test]
fn failure_222_a_node_that_is_cut_off_sends_its_waiters_away_while_they_have_their_positions() {
    catches(&[Bug::CutOffNodeKeepsWaits], || async {
        let cluster = led_by_first_node(3).await;
        let node = cluster.node(1);
        node.transfer_leader(GroupId::DATA, NodeId(1)).await.unwrap();
        let propose = |command| node.propose_in(SpaceNumber::DEFAULT, command, None, Caller::default());
        propose(take_lock("gate")).await.unwrap().outcome().await.unwrap();
        let Ok(Proposed::Waiting(waiting)) = propose(wait_for("gate", 600_000)).await else { panic!("it waits") };
        set_links(|from, to, _| [(from != 1 && to != 1).then_some(0); 2]);
        let within = |ms| Duration::from_millis(ms);
        let tasks = node.inner.tasks.as_ref();
        let (is_noticed, ended) = tokio::join!(
            timeout(tasks, within(6_000), node.await_directory(|_| node.must_abort_waits())),
            timeout(tasks, within(willow_core::limits::CALLER_AWAY_MS), waiting),
        );
        assert_eq!(is_noticed.is_some(), ended.is_some());
        assert!(!cluster.node(2).must_abort_waits());
        ended.is_some_and(|ended| ended.is_err())
    });
}

#[test]
fn failure_229_a_node_that_was_paused_does_not_take_a_broken_connection_for_a_partition() {
    catches(&[Bug::WokenNodeGivesUpAtOnce], || async {
        let cluster = led_by_first_node(3).await;
        let node = cluster.node(3);
        set_links(|from, to, _| [(from != 3 && to != 3).then_some(0); 2]);
        sleep_ms(3_000).await;
        cluster.node(1).change_access(create("root"), None, None).await.unwrap();
        node.inner.awake_ms.fetch_sub(PAUSE_MS, Ordering::SeqCst);
        let reconnect = async {
            sleep_ms(100).await;
            set_links(|_, _, _| [Some(0); 2]);
        };
        tokio::join!(async { !serves(node, true).await || node.directory().is_on }, reconnect).0
    });
}
