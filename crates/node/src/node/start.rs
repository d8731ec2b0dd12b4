//! Starts a node: opens its data directory, and creates or joins a cluster if the directory is empty.

use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use willow_core::catalogue::NodeFacts;
use willow_model::bugs::{self, Bug};
use willow_storage::log::Log;
use willow_storage::vfs::Vfs;

use super::addresses::Announcement;
use super::balancing::LoadSamples;
use super::digests::DigestChecks;
use super::disk::DiskWatch;
use super::groups::ListedGroups;
use super::payload_upkeep::PayloadUpkeep;
use super::problems::Seen;
use super::repair::RepairWatch;
use super::sleeping::IdleGroups;
use super::{FIRST_NODE, Inner, Node, peer_calls};
use crate::backup::stored_nodes;
use crate::config::Start;
use crate::disk::identity::{self, Identity};
use crate::group::Group;
use crate::group::destination::GroupFinder;
use crate::membership::join::{ClusterSearch, JoinResult};
use crate::net::addresses::OwnAddress;
use crate::net::peers::Peers;
use crate::net::wire::Joined;
use crate::payloads::Payloads;
use crate::runtime::clock::offsets::Offsets;
use crate::runtime::tasks::{OwnedTasks, Tasks, blocking};
use crate::{
    Config, GroupId, NodeId, StartError, repair,
    snapshots::{self, first_snapshot},
};

/// See [`Node::open`].
pub(super) async fn open(config: Config) -> Result<Node, StartError> {
    config.validate()?;
    let tasks = config.runtime.tasks();
    let peering = config.peering.as_ref();
    let facts = facts(&config);
    let identity = read_identity(&config, &tasks).await?;
    let opening = config.clone();
    let (log, has_peers) = on_disk(&config, &tasks, move |_, _| open_log(&opening, identity)).await?;
    let is_new = !identity.is_member();
    let identity = if is_new { join(&config, &facts, &tasks, identity).await? } else { identity };
    let id = NodeId(identity.node);
    let transport = peering.map(|peering| Arc::clone(&peering.transport));
    let peers = Peers::new(identity.cluster, id, transport, Arc::clone(&tasks));
    if has_peers || id != FIRST_NODE {
        peers.note_peers();
    }
    let finder = GroupFinder::default();
    let (opening, others) = (config.clone(), Arc::clone(&peers));
    let payloads = on_disk(&config, &tasks, move |_, _| Payloads::open(&opening, Some(others))).await?;
    let open = |group| {
        Group::open(group, &config, log.clone(), Arc::clone(&peers), Arc::clone(&finder), Arc::clone(&payloads))
    };
    let (catalogue, data) = (open(GroupId::CATALOGUE).await?, open(GroupId::DATA).await?);
    check_peer_settings(&catalogue, &data).await?;
    let listed = ListedGroups::open(&config, &log, &catalogue).await?;
    let clock_offsets = restart_clocks(&config, &tasks, [&catalogue, &data], &listed).await?;
    let own_address = on_disk(&config, &tasks, |vfs, dir| Ok(OwnAddress::read(vfs, dir)));
    let announcement = Announcement::new(&own_address.await?, &facts.peer_addr);
    let inner = Arc::new(Inner {
        id,
        identity,
        facts,
        catalogue,
        data,
        listed,
        idle: IdleGroups::default(),
        partitioned: super::partitions::PartitionedSpaces::default(),
        peers,
        tasks,
        config,
        log,
        payloads,
        payload_upkeep: PayloadUpkeep::default(),
        scrubber: super::scrub::Scrubber::default(),
        space_groups: RwLock::default(),
        moved_queues: RwLock::default(),
        directory: RwLock::default(),
        directory_changed: tokio::sync::Notify::new(),
        confirmations: super::access::Confirmations::default(),
        awake_ms: 0.into(),
        moves_wanted: Arc::default(),
        groups_changed: Arc::default(),
        loads: LoadSamples::default(),
        misplaced_leaders: super::leaders::MisplacedLeaders::default(),
        disk_watch: DiskWatch::default(),
        repair_watch: RepairWatch::default(),
        digest_checks: DigestChecks::default(),
        has_founded: is_new && id == FIRST_NODE,
        clock_offsets: Mutex::new(clock_offsets),
        restoring: Mutex::default(),
        announcement: Mutex::new(announcement),
        seen: Seen::default(),
        surveys: super::survey::Surveys::default(),
        backups: super::backups::Backups::default(),
        running: OwnedTasks::default(),
        wrong_node_logged: std::sync::Once::new(),
    });
    take_part(&inner).await?;
    Ok(Node { inner })
}

/// Tells the clock of each group its offset from before the restart. Returns the offsets.
async fn restart_clocks(
    config: &Config,
    tasks: &Arc<dyn Tasks>,
    first_groups: [&Arc<Group>; 2],
    listed: &ListedGroups,
) -> Result<Offsets, StartError> {
    let boot = config.clock.boot();
    let offsets = on_disk(config, tasks, |vfs, dir| Ok(Offsets::read(vfs, dir, boot))).await?;
    for group in first_groups.into_iter().chain(&listed.all()) {
        group.clock.restarted(offsets.get(group.id.0));
    }
    Ok(offsets)
}

/// What the catalogue knows of this node.
fn facts(config: &Config) -> NodeFacts {
    let peering = config.peering.as_ref();
    NodeFacts {
        peer_addr: peering.map_or("", |peering| &peering.peer_addr).into(),
        client_url: peering.map_or("", |peering| &peering.client_url).into(),
        version: env!("CARGO_PKG_VERSION").into(),
        log_version: config.log_version,
        zone: config.zone.as_deref().unwrap_or_default().into(),
        leader_zone: config.leader_zone.as_deref().unwrap_or_default().into(),
    }
}

/// Starts to answer other nodes, and to run the groups.
async fn take_part(inner: &Arc<Inner>) -> Result<(), StartError> {
    inner.start_fencing().await?;
    inner.update_outage();
    if let Some(peering) = &inner.config.peering {
        peering.service.open(Arc::new(peer_calls::NodeService(Arc::downgrade(inner))));
    }
    let _first = inner.catalogue.finder.set(Arc::<Inner>::downgrade(inner));
    inner.update_addresses();
    inner.update_space_groups();
    inner.update_directory();
    // The first entry of each group contains the address of the first node. All others join existing groups.
    let first_member = (!inner.peers.has_peers()).then_some(&*inner.facts.peer_addr);
    inner.catalogue.run(first_member).await?;
    inner.data.run(first_member).await?;
    for group in inner.listed.all() {
        inner.run_listed(&group).await?;
    }
    inner.spawn_tasks();
    Ok(())
}

/// Fails if a node without a transport needs other nodes. One whose peers have all been removed does not.
async fn check_peer_settings(catalogue: &Group, data: &Group) -> Result<(), StartError> {
    let (peers, me) = (&catalogue.peers, catalogue.peers.me());
    if !peers.is_single_node() || !peers.has_peers() || bugs::is_on(Bug::MemberRunsAlone) {
        return Ok(());
    }
    let nodes: Vec<_> = catalogue.read_stale(|machine| machine.catalogue().nodes().cloned().collect()).await;
    let votes_alone = |group: &Group| group.replica.blocking_read(|state| state.members.is_only_voter(me.0));
    // The first node notes its peers before a join is committed, and that join may have failed.
    let may_be_too_old = nodes.is_empty() || me != FIRST_NODE || catalogue.is_in_repair();
    if repair::needs_peers(me, &nodes, votes_alone(catalogue) && votes_alone(data)).unwrap_or(may_be_too_old) {
        return Err(StartError::PeersMissing(me));
    }
    if catalogue.is_in_repair() { Err(repair::rebuilt_before()) } else { Ok(()) }
}

/// Reads the identity of this node. A new node gets one, which is written to disk first. So if the node crashes while
/// it joins a cluster, it joins again under the same identity.
async fn read_identity(config: &Config, tasks: &Arc<dyn Tasks>) -> Result<Identity, StartError> {
    if let Some(identity) = on_disk(config, tasks, Identity::read).await? {
        return Ok(identity);
    }
    let identity = Identity::new(config.entropy.draw().max(1));
    on_disk(config, tasks, move |vfs, dir| identity.write(vfs, dir)).await?;
    Ok(identity)
}

/// Finds or creates the cluster of a new node, and writes it to disk.
async fn join(
    config: &Config,
    facts: &NodeFacts,
    tasks: &Arc<dyn Tasks>,
    mut identity: Identity,
) -> Result<Identity, StartError> {
    let result = match &config.peering {
        None => JoinResult::CreateCluster,
        Some(peering) => {
            let creates_cluster = matches!(peering.start, Start::Bootstrap { .. });
            peering.service.set_bootstraps(if creates_cluster { identity.identity } else { 0 });
            let (tasks, clock) = (Arc::clone(tasks), Arc::clone(&config.clock));
            ClusterSearch { peering, identity, facts: facts.clone(), tasks, clock }.run().await
        }
    };
    (identity.cluster, identity.node) = match result {
        JoinResult::CreateCluster => (config.entropy.draw().max(1), FIRST_NODE.0),
        JoinResult::Joined(Joined { cluster, node }) => (cluster, node),
    };
    let write = move |vfs: &dyn Vfs, dir: &Path| {
        if result != JoinResult::CreateCluster {
            identity::note_peers(vfs, dir)?;
        }
        identity.write(vfs, dir)
    };
    on_disk(config, tasks, write).await?;
    Ok(identity)
}

/// Runs `work`, which blocks its thread, on the data directory.
async fn on_disk<T: Send + 'static>(
    config: &Config,
    tasks: &Arc<dyn Tasks>,
    work: impl FnOnce(&dyn Vfs, &Path) -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let (vfs, dir) = (Arc::clone(&config.vfs), config.data_dir.clone());
    let done = blocking(tasks.as_ref(), move || work(vfs.as_ref(), &dir)).await;
    done.ok_or_else(|| StartError::Storage("the data directory could not be read".to_owned()))?
}

/// Opens the log that all groups share. Also returns [`identity::has_peers`]. Blocks the thread.
fn open_log(config: &Config, identity: Identity) -> Result<(Log, bool), StartError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    if !identity.is_member() {
        let has_snapshot = |group| first_snapshot::has_snapshot(vfs, &snapshots::dir(config, group));
        if has_snapshot(GroupId::CATALOGUE) || has_snapshot(GroupId::DATA) {
            return Err(StartError::LogGone);
        }
        return Ok((repair::open_intact_log(config, false)?, false));
    }
    repair::check_not_diverged(config)?;
    let opened = match open_log_of_member(config, identity) {
        Err(StartError::DataLost(_)) if identity::may_have_peers(vfs, dir)? => {
            identity::note_peers(vfs, dir)?;
            open_log_of_member(config, identity)
        }
        opened => opened,
    }?;
    // This comes last, because the copy of the identity ends the doubt about peers.
    identity.mend(vfs, dir);
    Ok(opened)
}

fn open_log_of_member(config: &Config, identity: Identity) -> Result<(Log, bool), StartError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    // Earlier releases did not write this down, and the file may be lost. The other signs last, too.
    let is_noted = identity::has_peers(vfs, dir)?;
    let has_joined = identity.node != FIRST_NODE.0;
    if has_joined && !is_noted {
        identity::note_peers(vfs, dir)?;
    }
    let log = repair::open_log(config, is_noted || has_joined)?;
    if is_noted || has_joined {
        return Ok((log, true));
    }
    // The catalogue never forgets a node.
    let nodes = stored_nodes(config, &log).map_err(|error| match error {
        StartError::Record(cause) => StartError::Storage(cause.to_string()),
        error => error,
    });
    let has_peers = nodes?.len() > 1;
    if has_peers {
        identity::note_peers(vfs, dir)?;
    }
    Ok((log, has_peers))
}
