//! `willow cluster`.

mod backups;

use std::{
    fs::File,
    io::{BufWriter, Write},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::Subcommand;
use indicatif::HumanBytes;
use serde::Serialize;
use willow_client::{
    Backup, BackupError, Client,
    api::cluster::{Availability, Cluster, Group, HealthState, Node, NodeState, Role},
};
use willow_server::BackupContents;

use super::{certs, pod_zone, update_pods};
use crate::output::{BACKUP, Columns, Format, Output, failure::Failure, table_of};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Show all nodes, whether each Raft group can commit, and problems with their cures
    Status,
    /// Remove a node, even if it is permanently down
    Remove {
        /// Node id, as shown by `willow cluster status`
        node: u64,
    },
    /// Restart a partition or an isolated space that has lost its majority for good, from one intact replica
    RestartGroup(super::salvage::RestartGroup),
    /// Transfer leadership to a node
    TransferLeader {
        /// Node id, as shown by `willow cluster status`
        node: u64,
        /// Raft group, as shown by `willow cluster status`: 0 is the catalogue, 1 the data, and isolated spaces have
        /// their own
        #[arg(long, default_value_t = 1)]
        group: u32,
    },
    /// Back up all or selected spaces to a file; `willow server --restore` creates a new cluster from it
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Backup {
        #[command(subcommand)]
        verb: Option<backups::Verb>,
        /// Output file, or `-` for stdout; an existing file is replaced only when the new one is complete
        #[arg(long, required = true)]
        file: Option<PathBuf>,
        /// Back up only this space; can be repeated [default: all spaces]
        // It has the id of the global option, and so replaces it.
        #[arg(long = "space", id = "space", value_name = "NAME")]
        spaces: Vec<String>,
        /// Leave out spaces and partitions that are unavailable, and name them
        #[arg(long, conflicts_with = "data_dir")]
        allow_incomplete: bool,
        /// Read from the data directory of a stopped server; for a cluster that has lost its quorum
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
    },
    /// Restore one space, or the lost items of one queue, from a backup into the running cluster
    Restore(super::restore::Arguments),
    /// Remove deleted data from the disks of all nodes now, and wait until they are done
    Scrub(super::scrub::Arguments),
    /// Create a node certificate, and the cluster CA if it does not exist
    Certs(certs::Arguments),
    /// Perform a rolling update of the pods of a StatefulSet; the Helm chart runs this in Kubernetes
    UpdatePods(update_pods::Arguments),
    /// Write the zone of a pod to a configuration file; the Helm chart runs this in Kubernetes
    PodZone(pod_zone::Arguments),
}

const NODES: Columns = &[
    "id",
    "zone",
    "round_trip_ms",
    "state",
    "health",
    "catalogue",
    "data",
    "term",
    "lag",
    "log_bytes",
    "snapshot_bytes",
    "payload_bytes",
    "free_bytes",
    "version",
    "client",
    "peers",
    "why",
];
const GROUPS: Columns =
    &["group", "name", "availability", "live", "leader", "voters", "learners", "term", "committed", "why"];

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Certs(_) => unreachable!("handled before a client is made"),
        Verb::UpdatePods(arguments) => update_pods::run(client, &arguments).await,
        Verb::PodZone(arguments) => pod_zone::run(&arguments),
        Verb::Scrub(arguments) => super::scrub::run(client, &arguments, output).await,
        Verb::Status => {
            let cluster = client.cluster().await?;
            if output.format() != Format::Table {
                return output.one(&cluster);
            }
            output.list(&nodes(&cluster), NODES)?;
            output.line("")?;
            output.list(&groups(&cluster), GROUPS)?;
            if !cluster.problems.is_empty() || !cluster.warnings.is_empty() {
                output.line("")?;
            }
            for problem in &cluster.problems {
                output.line(&format!("problem: {problem}"))?;
            }
            for warning in &cluster.warnings {
                output.line(&format!("warning: {warning}"))?;
            }
            let Cluster { id, answered_by, revision, waiting, .. } = &cluster;
            eprintln!("cluster {id}, answered by node {answered_by}: revision {revision}, {waiting} waiting");
            Ok(())
        }
        Verb::Remove { node } => {
            let reply = client.remove_node(node).await?;
            output.one(&reply)?;
            if reply.state == NodeState::Leaving {
                eprintln!("the node has left when `willow cluster status` no longer shows it");
            }
            Ok(())
        }
        Verb::Backup { verb: Some(verb), .. } => Box::pin(backups::run(client, verb, output)).await,
        Verb::Backup { file: None, .. } => unreachable!("clap requires --file or a subcommand"),
        Verb::Backup { file: Some(file), spaces, data_dir: Some(data_dir), .. } => {
            let (size_bytes, contents) = match file.as_os_str() == "-" {
                true => offline_backup(&data_dir, &spaces, std::io::stdout()).await?,
                false => into_file(&file, async |out| offline_backup(&data_dir, &spaces, out).await).await?,
            };
            show(&file, size_bytes, &contents.spaces, output)?;
            contents.offline.iter().for_each(|offline| eprintln!("{offline}"));
            check_losses(contents.lost_payloads)
        }
        Verb::Backup { file: Some(file), spaces, allow_incomplete, .. } => {
            online_backup(client, &file, &spaces, allow_incomplete, output).await
        }
        Verb::Restore(_) => unreachable!("it makes its own clients"),
        Verb::RestartGroup(arguments) => super::salvage::restart_group(client, &arguments, output).await,
        Verb::TransferLeader { node, group } => output.one(&client.transfer_leader(group, node).await?),
    }
}

async fn online_backup(
    client: &Client,
    file: &Path,
    spaces: &[String],
    allow_incomplete: bool,
    output: &Output,
) -> Result<(), Failure> {
    let download = async |out: &mut (dyn Write + Send)| match allow_incomplete {
        true => client.backup_available(spaces, out).await.map(|(it, gaps)| (it, gaps.lost_payloads, gaps.missing)),
        false => client.backup_despite_losses(spaces, out).await.map(|(it, lost)| (it, lost, Vec::new())),
    };
    let written = match file.as_os_str() == "-" {
        true => download(&mut std::io::stdout()).await.map_err(anyhow::Error::from),
        false => into_file(file, async |mut out| Ok(download(&mut out).await?)).await,
    };
    let (Backup { bytes, spaces }, lost_payloads, missing) = written.map_err(download_failure)?;
    show(file, bytes, &spaces, output)?;
    if !missing.is_empty() {
        eprintln!(
            "warning: the backup lacks these unavailable spaces: {}. Keep your older backups",
            missing.join(", ")
        );
    }
    check_losses(lost_payloads)
}

fn download_failure(error: anyhow::Error) -> Failure {
    if matches!(error.downcast_ref(), Some(BackupError::Call(error)) if error.code().is_none()) {
        eprintln!("note: a server ends the connection if it cannot complete a backup; its log then says why");
    }
    error.downcast::<BackupError>().map_or_else(Failure::Other, Failure::from)
}

/// The file is kept, but a script must not take it for a complete backup.
fn check_losses(lost_payloads: u64) -> Result<(), Failure> {
    if lost_payloads == 0 {
        return Ok(());
    }
    Err(Failure::Other(anyhow::anyhow!(
        "the backup lacks the data of items or results ({lost_payloads}), because it is damaged on disk. Everything else can be \
         restored from it. Keep your older backups, and see the runbook WillowPayloadsMissing"
    )))
}

/// What was written.
#[derive(Serialize)]
struct Written<'a, S> {
    file: &'a Path,
    size_bytes: u64,
    spaces: &'a [S],
}

/// Says what was written. If the backup itself is on stdout, this goes to stderr.
fn show<S: Serialize>(file: &Path, size_bytes: u64, spaces: &[S], output: &Output) -> Result<(), Failure> {
    if file.as_os_str() == "-" {
        eprintln!("{}", table_of(spaces, BACKUP));
        return Ok(());
    }
    if output.format() != Format::Table {
        return output.one(&Written { file, size_bytes, spaces });
    }
    output.list(spaces, BACKUP)?;
    eprintln!("written to {} ({})", file.display(), HumanBytes(size_bytes));
    Ok(())
}

/// Writes a backup out of the data directory of a stopped server. Returns its size and what it contains.
async fn offline_backup(
    data_dir: &Path,
    spaces: &[String],
    mut out: impl Write,
) -> anyhow::Result<(u64, BackupContents)> {
    let mut backup =
        willow_server::offline_backup(data_dir, spaces).await.with_context(|| data_dir.display().to_string())?;
    let mut size_bytes = 0;
    while let Some(bytes) = backup.next().await? {
        out.write_all(&bytes)?;
        size_bytes += bytes.len() as u64;
    }
    out.flush()?;
    Ok((size_bytes, backup.contents().clone()))
}

/// Writes the file under another name first. So a file with this name is always complete.
async fn into_file<T>(
    file: &Path,
    write: impl AsyncFnOnce(BufWriter<&mut File>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    // If the path is a link, its target is replaced. A device or a pipe is not.
    let real = file.canonicalize().ok();
    anyhow::ensure!(
        real.as_deref().is_none_or(Path::is_file),
        "{} is not a regular file; `-` writes to stdout",
        file.display()
    );
    let file = real.as_deref().unwrap_or(file);
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    let mut partial = tempfile::NamedTempFile::new_in(folder)?;
    let written = write(BufWriter::new(partial.as_file_mut())).await?;
    partial.as_file().sync_all()?;
    partial.persist(file)?;
    File::open(folder)?.sync_all()?;
    Ok(written)
}

/// A node, as a line of the table.
#[derive(Serialize)]
struct NodeLine<'a> {
    id: u64,
    zone: Option<&'a str>,
    round_trip_ms: Option<u64>,
    state: NodeState,
    health: HealthState,
    catalogue: Option<Role>,
    data: Option<Role>,
    term: Option<u64>,
    lag: Option<u64>,
    log_bytes: Option<u64>,
    snapshot_bytes: Option<u64>,
    payload_bytes: Option<u64>,
    free_bytes: Option<u64>,
    version: Option<&'a str>,
    client: Option<&'a str>,
    peers: Option<&'a str>,
    why: Option<&'a str>,
}

fn nodes(cluster: &Cluster) -> Vec<NodeLine<'_>> {
    cluster.nodes.iter().map(line).collect()
}

fn line(node: &Node) -> NodeLine<'_> {
    let part = |group: u32| node.groups.iter().find(|part| part.group == group);
    let data = part(1);
    NodeLine {
        id: node.id,
        zone: node.zone.as_deref(),
        // Without zones, it is usually below a millisecond, and only widens the table.
        round_trip_ms: node.round_trip_ms.filter(|_| node.zone.is_some()),
        state: node.state,
        health: node.health,
        catalogue: part(0).map(|part| part.role),
        data: data.map(|part| part.role),
        term: data.map(|part| part.term),
        lag: data.map(|part| part.lag),
        log_bytes: node.disk.map(|disk| disk.log_bytes),
        snapshot_bytes: node.disk.map(|disk| disk.snapshot_bytes),
        payload_bytes: node.disk.and_then(|disk| disk.payload_bytes),
        free_bytes: node.disk.and_then(|disk| disk.free_bytes),
        version: node.version.as_deref(),
        client: node.client_url.as_deref(),
        peers: node.peer_addr.as_deref(),
        why: node.reason.as_deref(),
    }
}

/// A group, as a line of the table.
#[derive(Serialize)]
struct GroupLine<'a> {
    group: u32,
    name: &'a str,
    availability: Option<Availability>,
    live: Option<String>,
    leader: String,
    voters: String,
    learners: Option<String>,
    term: u64,
    committed: u64,
    why: Option<&'a str>,
}

fn groups(cluster: &Cluster) -> Vec<GroupLine<'_>> {
    cluster.groups.iter().map(group_line).collect()
}

fn group_line(group: &Group) -> GroupLine<'_> {
    let ids = |nodes: &[u64]| nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    GroupLine {
        group: group.id,
        name: &group.name,
        availability: group.availability,
        live: live_replicas(group.live_replicas, group.replicas),
        leader: group.leader.map_or_else(|| "none".to_owned(), |node| node.to_string()),
        voters: ids(&group.voters),
        learners: Some(ids(&group.learners)).filter(|ids| !ids.is_empty()),
        term: group.term,
        committed: group.committed_index,
        why: group.reason.as_deref(),
    }
}

/// `2/3`. An older server does not say it.
pub(super) fn live_replicas(live: Option<u32>, all: Option<u32>) -> Option<String> {
    Some(format!("{}/{}", live?, all?))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use willow_client::api::cluster::{Disk, NodeGroup};

    use super::*;

    fn node(id: u64, role: Option<Role>, reason: Option<&str>) -> Node {
        let part = |group| {
            let (term, leader, last_index) = (3, Some(1), 40);
            let [committed_index, applied_index] = [40, 38];
            role.map(|role| NodeGroup {
                group,
                role,
                term,
                leader,
                last_index,
                committed_index,
                applied_index,
                snapshot_index: 0,
                lag: 2,
            })
        };
        Node {
            id,
            state: NodeState::Active,
            peer_addr: Some(format!("10.0.0.{id}:7171")),
            client_url: Some(format!("http://10.0.0.{id}:7070")),
            health: if role.is_some() { HealthState::Ready } else { HealthState::Unreachable },
            reason: reason.map(str::to_owned),
            version: role.map(|_| "0.1.0".to_owned()),
            disk: role.map(|_| Disk {
                log_bytes: 67_108_864,
                snapshot_bytes: 0,
                payload_bytes: None,
                free_bytes: Some(1 << 34),
            }),
            groups: [part(0), part(1)].into_iter().flatten().collect(),
            zone: None,
            round_trip_ms: Some(1),
        }
    }

    #[test]
    fn nodes_and_groups_are_tables() {
        let cluster = Cluster {
            id: willow_client::api::Id::from_u128(7),
            answered_by: 1,
            version: "0.1.0".to_owned(),
            revision: willow_client::api::Revision(9),
            waiting: 0,
            nodes: vec![
                node(1, Some(Role::Leader), None),
                node(2, Some(Role::Learner), None),
                node(3, None, Some("10.0.0.3:7171 cannot be reached: connection refused")),
            ],
            groups: vec![Group {
                id: 1,
                name: "data".to_owned(),
                leader: None,
                term: 3,
                committed_index: 40,
                voters: vec![1, 3],
                learners: vec![2],
                availability: Some(Availability::Unavailable),
                live_replicas: Some(1),
                replicas: Some(2),
                reason: Some("node 3 does not answer".to_owned()),
            }],
            problems: vec![],
            warnings: vec![],
        };
        expect![[r#"
            id  state   health       catalogue  data     term  lag  log        snapshot  free       version  client                peers          why
            1   active  ready        leader     leader   3     2    64.00 MiB  0 B       16.00 GiB  0.1.0    http://10.0.0.1:7070  10.0.0.1:7171  -
            2   active  ready        learner    learner  3     2    64.00 MiB  0 B       16.00 GiB  0.1.0    http://10.0.0.2:7070  10.0.0.2:7171  -
            3   active  unreachable  -          -        -     -    -          -         -          -        http://10.0.0.3:7070  10.0.0.3:7171  10.0.0.3:7171 cannot be reached: connection refused"#]].assert_eq(&table_of(&nodes(&cluster), NODES));
        expect![[r#"
            group  name  availability  live  leader  voters  learners  term  committed  why
            1      data  unavailable   1/2   none    1,3     2         3     40         node 3 does not answer"#]]
        .assert_eq(&table_of(&groups(&cluster), GROUPS));
        let in_zone = Node { zone: Some("eu-1a".to_owned()), ..node(3, None, None) };
        assert!(table_of(&[line(&in_zone)], NODES).starts_with("id  zone   round_trip  state"));
    }
}
