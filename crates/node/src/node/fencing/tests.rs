//! A site returns after its cluster was restored elsewhere.

use std::path::PathBuf;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::space::GetSpace;

use super::*;
use crate::runtime::clock::skewed;
use crate::testing::commands::{grant, holds, take_lock};
use crate::testing::{Cluster, Computer, sleep_ms, until, within};
use crate::{Config, Health, ProposeError, ReadError, Start, Unavailable, finds_cluster, offline_backup, restore};

/// A cluster, and a backup of it.
struct Site {
    old: Cluster,
    backup: PathBuf,
    _folder: tempfile::TempDir,
}

/// A node of a restored cluster.
struct Restored {
    node: Node,
    id: Id,
    computer: Computer,
}

impl Site {
    async fn of(nodes: u64) -> Self {
        let (old, folder) = (Cluster::of(nodes).await, tempfile::tempdir().expect("a folder"));
        until("the version has risen", || old.node(1).inner.data.version() == willow_core::LogVersion::NEWEST).await;
        old.node(1).propose(take_lock("before"), None).await.expect("it is free");
        let backup = folder.path().join("backup");
        save(old.node(1).backup(Vec::new()).await.expect("a backup"), &backup).await;
        Self { old, backup, _folder: folder }
    }

    /// Restores the backup on an empty disk, at the address of computer `number`.
    async fn restore_at(&self, number: u64, adjust: impl FnOnce(&mut Config)) -> Restored {
        // Its random numbers must differ from those of the old computer.
        let mut computer = Computer::new(number + 100, &self.old.network);
        computer.addr = format!("n{number}:1");
        let mut config = computer.config(join(&[]));
        adjust(&mut config);
        restore(&config, &self.backup, &computer.addr, &[]).expect("it is restored");
        let node = Node::start(config).await.expect("it starts");
        Restored { id: node.restored_cluster().expect("it was restored"), node, computer }
    }

    async fn until_fenced(&self, by: Id) {
        until("all are fenced", || self.old.running().all(|node| node.outage() == Some(Unavailable::Fenced(by)))).await;
    }
}

async fn save(mut backup: crate::Backup, path: &std::path::Path) {
    let mut bytes = Vec::new();
    while let Some(part) = backup.next().await.expect("it is complete") {
        bytes.extend_from_slice(&part);
    }
    std::fs::write(path, bytes).expect("it is written");
}

fn join(numbers: &[u64]) -> Start {
    Start::Join { members: numbers.iter().map(|number| format!("n{number}:1")).collect() }
}

/// Waits until `node` names a problem with these words, and returns all its problems.
async fn named(node: &Node, words: &[&str]) -> String {
    for _ in 0..600 {
        let problems = node.status().await.expect("it is a member").problems;
        if problems.iter().any(|problem| words.iter().all(|word| problem.contains(word))) {
            return problems.join("\n");
        }
        sleep_ms(100).await;
    }
    panic!("{words:?}: {:?}", node.status().await.map(|status| status.problems));
}

#[test]
fn a_majority_that_returns_after_a_restore_is_fenced_for_good() {
    SimRuntime::with_seed(1).block_on(async {
        let mut site = Site::of(5).await;
        let late = site.old.node(1).propose(take_lock("after the backup"), None).await.unwrap();
        sleep_ms(1000).await;
        (0..5).for_each(|at| site.old.crash(at));
        // It has the id and the address of the old node 1, like a wiped first node.
        let new = site.restore_at(1, |_| ()).await;
        for at in 1..4 {
            site.old.start(at).await;
        }
        site.until_fenced(new.id).await;
        let fenced = Unavailable::Fenced(new.id);
        for old in site.old.running() {
            assert_eq!(old.propose(take_lock("deploy"), None).await, Err(ProposeError::Unavailable(fenced.clone())));
            assert_eq!(old.read(|_| ()).await, Err(ReadError::Outage(fenced.clone())));
            assert_eq!(old.health(), Health::ReadOnly(fenced.clone()));
        }
        let of_old = named(site.old.node(2), &["was replaced", &format!("--unfence {}", new.id)]).await;
        let of_new = named(&new.node, &["node 2 of cluster", "It is fenced"]).await;
        assert!(!of_old.contains("empty") && !of_new.contains("empty"), "{of_old}\n{of_new}");
        assert!(grant(&new.node.propose(take_lock("deploy"), None).await.unwrap()).1 > grant(&late).1);

        // Without the new cluster, restarted nodes remember the fence, and tell the one that was down.
        new.computer.crash(willow_storage::vfs::CrashMode::LoseUnsynced);
        (1..4).for_each(|at| site.old.crash(at));
        let config = site.old.computers[1].config(join(&[]));
        save(offline_backup(Config { peering: None, ..config }, &[]).await.unwrap(), &site.backup).await;
        for at in 1..5 {
            site.old.start(at).await;
            assert!(at == 4 || site.old.node(at as u64 + 1).outage() == Some(fenced.clone()));
        }
        site.until_fenced(new.id).await;
        assert!(site.restore_at(9, |_| ()).await.node.peek(|machine| holds(machine, &late)));
    });
}

#[test]
fn a_trial_restore_stops_nothing_until_it_is_told_an_address() {
    SimRuntime::with_seed(2).block_on(async {
        let site = Site::of(3).await;
        let trial = site.restore_at(8, |config| config.peering.as_mut().unwrap().start = join(&[1, 2, 3])).await;
        // A node without a leader searches its `join` list.
        let searched = trial.node.inner.peers.call_member_at(ANSWER_TIMEOUT, "n1:1", Call::Addresses(Vec::new())).await;
        assert!(matches!(searched, Err(CallError::Refused(Refused::OtherCluster(_)))), "{searched:?}");
        assert!(!within(10_000, || site.old.running().any(|node| node.outage().is_some())).await);
        assert!(site.old.node(1).is_replaced_by(trial.id) && site.old.node(1).restored_cluster().is_none());

        let new = site.restore_at(9, |config| config.fence = vec!["n2:1".to_owned(), "n8:1".to_owned()]).await;
        site.until_fenced(new.id).await;
        until("the earlier sibling is fenced", || trial.node.outage() == Some(Unavailable::Fenced(new.id))).await;
        named(&new.node, &["the node at n2:1", "It is fenced"]).await;
        assert!(!new.node.is_replaced_by(trial.id) && new.node.outage().is_none());
    });
}

#[test]
fn one_node_lifts_the_fence_of_all_until_the_next_restore() {
    SimRuntime::with_seed(3).block_on(async {
        let mut site = Site::of(3).await;
        let fence = |config: &mut Config| config.fence = vec!["n1:1".to_owned()];
        let mistake = site.restore_at(8, fence).await;
        site.until_fenced(mistake.id).await;
        sleep_ms(1000).await;
        site.old.crash(1);
        site.old.crash(2);
        let typo = Id::from_u128(mistake.id.to_u128() ^ 1 << 70);
        let config = Config { unfence: Some(typo), ..site.old.computers[2].config(join(&[])) };
        assert!(Node::open(config).await.unwrap_err().to_string().contains("not the id of a restored cluster"));
        site.old.crash(2);
        let config = Config { unfence: Some(mistake.id), ..site.old.computers[2].config(join(&[])) };
        let lifting = Node::start(config).await.unwrap();
        lifting.propose(take_lock("again"), None).await.unwrap();
        site.old.start(1).await;
        until("no node is fenced", || site.old.running().all(|node| node.outage().is_none())).await;
        site.old.node(2).ready().await.unwrap();
        site.old.node(2).propose(take_lock("through the node that was down"), None).await.unwrap();
        assert!(!site.old.node(2).is_replaced_by(mistake.id), "clients that have seen it are served");
        named(&mistake.node, &["the node at n1:1", "its fence was lifted"]).await;

        site.old.crash(0);
        site.old.start(0).await;
        assert_eq!(site.old.node(1).outage(), None);
        let new = site.restore_at(9, fence).await;
        site.until_fenced(new.id).await;
    });
}

#[test]
fn a_restore_replaces_a_known_sibling_whose_clock_was_ahead() {
    SimRuntime::with_seed(5).block_on(async {
        let site = Site::of(1).await;
        skewed::set_forward(24 * skewed::HOUR_MS);
        let ahead = site.restore_at(7, skewed::no_skew).await;
        let token = grant(&ahead.node.propose(take_lock("deploy"), None).await.unwrap()).1;
        // Each restore of a space has raised its tokens further.
        let highest = willow_model::Revision(token.0 + (5 << 32));
        let stored = site.restore_at(8, |config| config.earlier_clusters = [(ahead.id, highest.0)].into()).await;
        let named = site.restore_at(9, |config| config.unfence = Some(ahead.id)).await;
        for (later, token) in [(stored, highest), (named, token)] {
            assert!(ahead.node.is_replaced_by(later.id) && !later.node.is_replaced_by(ahead.id));
            assert!(grant(&later.node.propose(take_lock("deploy"), None).await.unwrap()).1 > token);
        }
        // This one has lower fencing tokens, so it must not serve those who have seen the others.
        assert!(site.restore_at(6, |_| ()).await.node.is_replaced_by(ahead.id));
    });
}

#[test]
fn a_restore_passes_over_only_the_silent_nodes_that_it_is_to_fence() {
    SimRuntime::with_seed(4).block_on(async {
        let mut old = Cluster::of(3).await;
        (0..3).for_each(|at| old.crash(at));
        let mut computer = Computer::new(9, &old.network);
        let mut fencing =
            |fence: &[u64]| Config { fence: join(fence).addresses().to_vec(), ..computer.config(join(&[1, 2, 3])) };
        assert!(!finds_cluster(&fencing(&[1, 2, 3])).await);
        let waited = SimRuntime::timeout(Duration::from_secs(60), finds_cluster(&fencing(&[1, 2]))).await;
        assert!(waited.is_err(), "node 3 may only be cut off");

        // This process listens, and is still reading its log.
        let _starting = old.computers[0].config(join(&[]));
        let config = fencing(&[1, 2, 3]);
        let finding = SimRuntime::spawn(async move { finds_cluster(&config).await });
        sleep_ms(60_000).await;
        old.start(0).await;
        assert!(finding.await.unwrap());
    });
}

#[test]
fn a_new_node_joins_the_restored_cluster_and_not_its_predecessor() {
    SimRuntime::with_seed(5).block_on(async {
        let site = Site::of(1).await;
        let new = site.restore_at(8, |_| ()).await;
        let mut computer = Computer::new(9, &site.old.network);
        let joined = Node::start(computer.config(join(&[1, 8]))).await.unwrap();
        assert_eq!(joined.restored_cluster(), Some(new.id));

        let view = |node: &Node| node.peek(|machine| machine.read(&GetSpace).unwrap());
        assert_eq!(view(site.old.node(1)).restored, None);
        until("it has the space", || view(&joined).restored.is_some()).await;
        let restored = view(&joined).restored.unwrap();
        assert!(restored.revision > view(site.old.node(1)).revision && restored.revision <= view(&joined).revision);
        assert!((1_700_000_000_000..=new.node.log_time_ms()).contains(&restored.as_of_ms), "{restored:?}");
    });
}
