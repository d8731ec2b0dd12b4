//! Starts the node of a server, after a restore or an accepted loss of data if the settings ask for one.

use std::net::SocketAddr;

use willow_node::{BackupContents, Node, RestoreError, StartError};

use super::peering::{PeeringError, Peers};
use super::{RunError, administrator};
use crate::{Config, restores::download};

/// A node that runs.
pub(super) struct Started {
    pub(super) node: Node,
    /// The listener for other nodes, if the settings ask for one.
    pub(super) peers: Option<Peers>,
    /// The backup that the node has just been restored from.
    pub(super) restored: Option<BackupContents>,
}

/// Starts the node for a server that will listen on `listen`. If it belongs to a cluster, it is open then, but may not
/// be ready yet.
pub(super) async fn start_node(config: Config, listen: SocketAddr) -> Result<Started, RunError> {
    let mut node_config = for_node(&config);
    let Some(peer_listen) = config.peer_listen else {
        let restored = restore(&config, &node_config).await?;
        return Ok(Started { node: Node::start(node_config).await?, peers: None, restored });
    };
    let has_start_option = config.bootstrap || !config.join.is_empty() || config.restore.is_some();
    if !has_start_option && !willow_node::is_member(node_config.vfs.as_ref(), &config.data_dir)? {
        return Err(PeeringError::NoStart(config.data_dir).into());
    }
    let client_url = config.client_url.clone().unwrap_or_else(|| format!("{}://{listen}", config.scheme()));
    let (peers, peering) = Peers::listen(&config, peer_listen, client_url).await?;
    node_config.peering = Some(peering);
    let opened = async {
        let restored = restore(&config, &node_config).await?;
        Ok((Node::open(node_config).await?, restored))
    };
    match opened.await {
        Ok((node, restored)) => Ok(Started { node, peers: Some(peers), restored }),
        Err(error) => {
            peers.stop().await;
            Err(error)
        }
    }
}

/// Fills an empty data directory from a backup, if the settings name one. If another node belongs to a cluster, this node has
/// lost its disk, and joins it.
async fn restore(config: &Config, node: &willow_node::Config) -> Result<Option<BackupContents>, RunError> {
    let Some(backup) = config.restore.clone() else { return Ok(None) };
    let ignored = |why| tracing::warn!(backup = %backup.display(), "the backup is not restored, because {why}");
    if willow_node::is_member(node.vfs.as_ref(), &config.data_dir)? {
        // After a restart with the same settings, the node continues with its data.
        ignored("the data directory already has data");
        if config.restore_backup.is_some() || !crate::backups::read::is_location(&backup) {
            tracing::warn!("remove --restore, or the loss of this disk can set the data back to that old backup");
        }
        return Ok(None);
    }
    if willow_node::finds_cluster(node).await {
        ignored("the other nodes belong to a cluster, which this node joins");
        return Ok(None);
    }
    let peer_addr = node.peering.as_ref().map_or("", |peering| &peering.peer_addr).to_owned();
    let (mut node, only) = (node.clone(), config.restore_space.clone());
    let sources: Vec<_> = [&backup].into_iter().chain(&config.restore_also).cloned().collect();
    let config = config.clone();
    let restoring = move || {
        let (files, _downloads) = download::files_of(&config, &sources)?;
        node.earlier_clusters = download::earlier_clusters(&config, &sources);
        willow_node::restore_combined(&node, &files, &peer_addr, &only, config.empty_missing_partitions)
    };
    let restoring = tokio::task::spawn_blocking(restoring);
    let restored = restoring.await.map_err(|error| RestoreError::Write(error.to_string()))??;
    let BackupContents { cluster, spaces, .. } = &restored;
    tracing::info!(of_cluster = cluster, spaces = spaces.len(), "a new cluster was created from a backup");
    Ok(Some(restored))
}

/// Replaces damaged data by what is left of it, if the settings allow this. Returns what is left.
pub(super) async fn accept_loss(config: Config) -> Result<Option<BackupContents>, RunError> {
    if !config.accept_data_loss {
        return Ok(None);
    }
    let (node, checked) = (for_node(&config), for_node(&config));
    let finding = tokio::task::spawn_blocking(move || willow_node::find_data_loss(&checked));
    let Some(damage) = finding.await.map_err(|error| StartError::Storage(error.to_string()))?? else {
        tracing::warn!("no data is lost; remove --accept-data-loss, so that a later loss does not pass unnoticed");
        return Ok(None);
    };
    tracing::warn!(damage, "acknowledged data is lost");
    // The identities may be among what is lost. Then the server must not serve anonymous clients, even after a crash.
    let needs_token = config.is_reachable() && !administrator::is_missing(&config);
    if needs_token {
        administrator::prepare(&config).map_err(RunError::Token)?;
    }
    let peer_addr = config.peer_addr.clone().or_else(|| Some(config.peer_listen?.to_string())).unwrap_or_default();
    let accepted = willow_node::accept_data_loss(&node, &peer_addr).await;
    if accepted.as_ref().is_err_and(willow_node::AcceptLossError::may_have_peers) {
        if needs_token {
            administrator::is_not_needed(&config).map_err(RunError::Token)?;
        }
        if config.peer_listen.is_some() {
            tracing::warn!("--accept-data-loss is ignored, because the other nodes repair this one");
            return Ok(None);
        }
    }
    Ok(Some(accepted?))
}

fn for_node(config: &Config) -> willow_node::Config {
    willow_node::Config {
        digest_interval_ms: config.digest_interval_ms,
        fence: config.fence.clone(),
        unfence: config.unfence.as_ref().and_then(|id| id.parse().ok()),
        zone: config.zone.clone(),
        leader_zone: config.leader_zone.clone(),
        rebuild_after_ms: config.rebuild_after_ms,
        election_timeout_ms: Some(config.election_timeout_ms),
        ..willow_node::Config::new(&config.data_dir)
    }
}
