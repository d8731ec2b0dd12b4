//! `willow server`.

mod settings;

use std::{
    io::{self, IsTerminal},
    path::PathBuf,
    sync::Arc,
    task::Poll,
};

use anyhow::{Context, anyhow};
use sd_notify::NotifyState;
use serde::Serialize;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::{
    Layer as _, filter::Targets, fmt::writer::BoxMakeWriter, layer::SubscriberExt as _, util::SubscriberInitExt as _,
};
use willow_server::{Control, LogFile, LogFormat};

use crate::output::{BACKUP, table_of};
use settings::{PREFIX, defaults};

/// What an operator must know after `--accept-data-loss`.
const AFTER_LOSS: &str = "Later changes are lost, and all fencing tokens have advanced. Access control was rolled \
                          back, too, and may be off: check `willow access list`. Remove --accept-data-loss before the \
                          next start.";

#[derive(clap::Args, Serialize)]
#[command(after_help = settings())]
pub(crate) struct Arguments {
    /// Data directory; created if it does not exist [default: willow-data]
    #[arg(long, env = "WILLOW_SERVER_DATA_DIR")]
    #[serde(skip)]
    data_dir: Option<PathBuf>,
    /// Listen address for clients; port 0 picks a free port [default: 127.0.0.1:7070]
    #[arg(long, value_name = "HOST:PORT", env = "WILLOW_SERVER_LISTEN")]
    #[serde(skip_serializing_if = "Option::is_none")]
    listen: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    tls: Tls,
    #[command(flatten)]
    #[serde(flatten)]
    access: Access,
    /// TOML configuration file
    #[arg(long, env = "WILLOW_SERVER_CONFIG")]
    #[serde(skip)]
    config: Option<PathBuf>,
    /// If the data directory is empty, create a new cluster from this backup file, or from a backup storage: a directory or
    /// s3://BUCKET/PREFIX
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_RESTORE")]
    #[serde(skip)]
    restore: Vec<PathBuf>,
    /// Let the values of a partition start empty if no backup has them; repeat --restore to combine several backups
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    empty_missing_partitions: bool,
    /// The backup of the storage in --restore: its id, or a time for the last one until then [default: latest]
    #[arg(long = "backup", value_name = "ID|TIME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    restore_backup: Option<String>,
    /// Restore only these spaces of the backup
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "WILLOW_SERVER_RESTORE_SPACE")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    restore_space: Vec<String>,
    /// If this single node has lost acknowledged data, continue with the remaining data and advance all fencing tokens
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    accept_data_loss: bool,
    #[command(flatten)]
    #[serde(flatten)]
    peers: Peers,
    #[command(flatten)]
    #[serde(flatten)]
    backups: Backups,
    /// Memory for the rate limit windows of each space [default: 512 MiB, at most a quarter of the memory limit]
    #[arg(long, value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_window_bytes: Option<u64>,
    /// What happens to a check that needs more than that [default: refuse]
    #[arg(long, value_name = "POLICY", value_parser = ["refuse", "allow"])]
    #[serde(skip_serializing_if = "Option::is_none")]
    window_overflow: Option<String>,
    /// Log format: text or json [default: text]
    #[arg(long, value_parser = ["text", "json"])]
    #[serde(skip_serializing_if = "Option::is_none")]
    log_format: Option<String>,
    /// Append the log to this file [default: stderr]
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_LOG_FILE")]
    #[serde(skip)]
    log_file: Option<PathBuf>,
}

#[derive(clap::Args, Serialize)]
struct Tls {
    /// Server certificate, as a PEM or DER file; `willow tls server` creates one
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_TLS_CERT")]
    #[serde(skip)]
    tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_TLS_KEY")]
    #[serde(skip)]
    tls_key: Option<PathBuf>,
    /// CA for client certificate authentication (mutual TLS), as a PEM file
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_CLIENT_CA")]
    #[serde(skip)]
    client_ca: Option<PathBuf>,
    /// Clients reach this server only through a proxy that terminates TLS
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    tls_at_proxy: bool,
}

/// Who may call the server, and what it writes down about callers.
#[derive(clap::Args, Serialize)]
struct Access {
    /// Allowed host names of this server, in addition to localhost
    #[arg(long, value_name = "HOST", value_delimiter = ',', env = "WILLOW_SERVER_ALLOW_HOST")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    allow_host: Vec<String>,
    /// Other origins whose web pages may send requests to the server (CORS)
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', env = "WILLOW_SERVER_ALLOW_ORIGIN")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    allow_origin: Vec<String>,
    /// CA for issuers with a --keys-url, as a PEM file, in addition to the system's CAs
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_ISSUER_CA")]
    #[serde(skip)]
    issuer_ca: Option<PathBuf>,
    /// Append a JSON line to this file for every management request and every rejected caller
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_AUDIT_LOG")]
    #[serde(skip)]
    audit_log: Option<PathBuf>,
    /// File with the token of the first administrator, instead of generating one in the data directory
    #[arg(long, value_name = "FILE", env = "WILLOW_SERVER_ADMIN_TOKEN_FILE")]
    #[serde(skip)]
    admin_token_file: Option<PathBuf>,
}

/// The heading in the help for the options of continuous backups.
const BACKUPS: &str = "Backup options";

#[derive(clap::Args, Serialize)]
struct Backups {
    /// Back up continuously to this directory, or to s3://BUCKET/PREFIX. Give all nodes the same
    #[arg(long, help_heading = BACKUPS, value_name = "LOCATION", env = "WILLOW_SERVER_BACKUP_TO")]
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_to: Option<String>,
    /// Time between the starts of two backups [default: 30s]
    #[arg(long = "backup-interval", help_heading = BACKUPS, value_name = "DURATION", value_parser = milliseconds)]
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_interval_ms: Option<u64>,
    /// Delete backups of this age; the newest complete one always stays [default: 7d]
    #[arg(long = "backup-retention", help_heading = BACKUPS, value_name = "DURATION", value_parser = milliseconds)]
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_retention_ms: Option<u64>,
    /// Encrypt and decrypt backups with this age identity, as created by `age-keygen`
    #[arg(long, help_heading = BACKUPS, value_name = "FILE", env = "WILLOW_SERVER_BACKUP_KEY_FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_key_file: Option<PathBuf>,
}

/// The heading in the help for the options of a node in a cluster.
const PEERS: &str = "Cluster node options";

#[derive(clap::Args, Serialize)]
struct Peers {
    /// Listen address for peers; without it, the server is a single-node cluster
    #[arg(long, help_heading = PEERS, value_name = "HOST:PORT", env = "WILLOW_SERVER_PEER_LISTEN")]
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_listen: Option<String>,
    /// Advertised address at which peers reach this node [default: --peer-listen]
    #[arg(long, help_heading = PEERS, value_name = "HOST:PORT", env = "WILLOW_SERVER_PEER_ADDR")]
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_addr: Option<String>,
    /// Advertised URL at which clients reach this node [default: that of --listen]
    #[arg(long, help_heading = PEERS, value_name = "URL", env = "WILLOW_SERVER_CLIENT_URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    client_url: Option<String>,
    /// If the data directory is empty, create the cluster, unless a node in --join already has one. If several nodes
    /// have this flag and list each other in --join, one of them creates it
    #[arg(long, help_heading = PEERS)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    bootstrap: bool,
    /// If the data directory is empty, join the cluster of these nodes. Otherwise, also look for peers at these
    /// addresses, in case theirs have changed
    #[arg(long, help_heading = PEERS, value_name = "HOST:PORT", value_delimiter = ',', env = "WILLOW_SERVER_JOIN")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    join: Vec<String>,
    /// After a restore, call the nodes of the replaced cluster at these peer addresses, which stops them from serving
    #[arg(long, help_heading = PEERS, value_name = "HOST:PORT", value_delimiter = ',', env = "WILLOW_SERVER_FENCE")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fence: Vec<String>,
    /// Lift the fence that this restored cluster has set on all nodes, or replace it with --restore; stop that cluster first
    #[arg(long, help_heading = PEERS, value_name = "CLUSTER_ID", env = "WILLOW_SERVER_UNFENCE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    unfence: Option<String>,
    /// Directory with ca.pem, node.pem and node.key, as created by `willow cluster certs`
    #[arg(long, help_heading = PEERS, value_name = "DIR", env = "WILLOW_SERVER_PEER_CERTS")]
    #[serde(skip)]
    peer_certs: Option<PathBuf>,
    /// Run without peer certificates; only for tests on loopback addresses
    #[arg(long, help_heading = PEERS)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    peer_insecure: bool,
    /// Failure domain of this node, such as an availability zone. With three zones or more, the cluster survives the
    /// loss of any one
    #[arg(long, help_heading = PEERS, value_name = "NAME", env = "WILLOW_SERVER_ZONE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    /// Zone in which the leaders should be, for example the one near the clients. Give all nodes the same
    #[arg(long, help_heading = PEERS, value_name = "NAME", env = "WILLOW_SERVER_LEADER_ZONE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_zone: Option<String>,
    /// Rebuild the replicas of a node on other nodes when it has not answered for this long [default: 10m]
    #[arg(long = "rebuild-after", help_heading = PEERS, value_name = "DURATION", value_parser = milliseconds)]
    #[serde(skip_serializing_if = "Option::is_none")]
    rebuild_after_ms: Option<u64>,
    /// Minimum time before followers replace a silent leader; it grows with the measured round-trip time [default: 550ms]
    #[arg(long = "election-timeout", help_heading = PEERS, value_name = "DURATION", value_parser = milliseconds)]
    #[serde(skip_serializing_if = "Option::is_none")]
    election_timeout_ms: Option<u64>,
}

fn milliseconds(text: &str) -> Result<u64, String> {
    crate::args::duration(text).map(|duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// How to start three nodes, for `--help`.
const THREE_NODES: &str = "Three nodes on this machine, in three shells:
  peers=127.0.0.1:7171,127.0.0.1:7181,127.0.0.1:7191
  willow server --data-dir n1 --listen 127.0.0.1:7070 --peer-listen 127.0.0.1:7171 --peer-insecure --join $peers --bootstrap
  willow server --data-dir n2 --listen 127.0.0.1:7080 --peer-listen 127.0.0.1:7181 --peer-insecure --join $peers
  willow server --data-dir n3 --listen 127.0.0.1:7090 --peer-listen 127.0.0.1:7191 --peer-insecure --join $peers

On different machines, each node needs two certificates: one for the other nodes (willow cluster certs), with --peer-certs
instead of --peer-insecure, and one for clients (willow tls server), with --tls-cert and --tls-key. The first node creates
the cluster, after the others confirm that they know of none. If it ever starts with an empty disk again, it joins them
instead. Later, --bootstrap does nothing, and --join helps the nodes to find each other if they have new addresses.
";

/// All settings with their defaults, for `--help`.
fn settings() -> String {
    let mut text = THREE_NODES.to_owned();
    text += "\nSettings, as environment variables. In the TOML file of --config, they have lower-case names without\n\
             WILLOW_SERVER_. Flags override environment variables, which override the file. docs/operating/server.md explains\n\
             each setting.\n\n";
    for (name, default) in defaults() {
        text += &format!("  {PREFIX}{:<27} [default: {default}]\n", name.to_uppercase());
    }
    text
}

/// What is logged by default. `raft_inner` reports every orderly stop as an error, once for each message that still
/// arrives. If Raft stops for another reason, `openraft::core` logs this reason.
const DEFAULT_LOG: &str = "info,openraft=error,openraft::raft::api::management=off,openraft::raft::raft_inner=off";

/// The server writes the token of the first administrator into this file in the data directory.
const ADMINISTRATOR: &str = "admin-token";

pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    serve(arguments).map_err(|error| {
        let is_denied = |cause: &io::Error| cause.kind() == io::ErrorKind::PermissionDenied;
        if !error.chain().any(|cause| cause.downcast_ref().is_some_and(is_denied)) {
            return error;
        }
        anyhow!("{error:#}. The server runs as the user with the id {}", rustix::process::geteuid())
    })
}

fn serve(arguments: Arguments) -> anyhow::Result<()> {
    let config = settings::read(&arguments)?;
    config.validate()?;
    let open = |path: &PathBuf| LogFile::open(path).with_context(|| path.display().to_string()).map(Arc::new);
    let log_file = config.log_file.as_ref().map(open).transpose()?;
    log(config.log_format, log_file.clone(), DEFAULT_LOG)?;
    let administrator = config.data_dir.join(ADMINISTRATOR);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let shutdown = shutdown()?;
        // From now on, this signal does not end the server.
        let hangups = signal(SignalKind::hangup())?;
        willow_server::run(config, shutdown, |server| {
            if let Some(restored) = server.restored() {
                eprintln!("restored:\n{}\n", table_of(&restored.spaces, BACKUP));
                restored.loss_warning().iter().for_each(|warning| eprintln!("{warning}\n"));
                restored.placement_notes().iter().for_each(|note| eprintln!("note: {note}\n"));
                if let Some(offline) = &restored.offline {
                    eprintln!("{offline}\n");
                }
            }
            if let Some(salvaged) = server.salvaged() {
                eprintln!(
                    "accepted a loss of data; this is left:\n{}\n\n{AFTER_LOSS}\n",
                    table_of(&salvaged.spaces, BACKUP)
                );
            }
            eprintln!("willow listens on {}", server.url());
            // systemd starts what needs this server only now. Without systemd, this does nothing.
            let _told = sd_notify::notify(&[NotifyState::Ready]);
            if administrator.exists() {
                let file = administrator.display();
                eprintln!("the token of its first administrator is in {file}; to use it: willow login < {file}");
            }
            tokio::spawn(reload(hangups, server.control(), arguments, log_file));
        })
        .await?;
        Ok(())
    })
}

/// At each SIGHUP, opens the logs again, because they may have been rotated, and takes over settings that have changed.
async fn reload(mut hangups: Signal, server: Control, arguments: Arguments, log_file: Option<Arc<LogFile>>) {
    while hangups.recv().await.is_some() {
        let _told = NotifyState::monotonic_usec_now().map(|now| sd_notify::notify(&[NotifyState::Reloading, now]));
        // Before anything is logged.
        let log = log_file.as_ref().map_or(Ok(()), |file| file.reopen());
        let audit_log = server.reopen_audit_log();
        match log.and(audit_log) {
            Ok(()) => tracing::info!("the logs were reopened"),
            Err(error) => tracing::error!(%error, "a log cannot be reopened, so the old file stays in use"),
        }
        match settings::read(&arguments).and_then(|config| Ok(server.reload(&config)?)) {
            Ok(need_restart) if need_restart.is_empty() => tracing::info!("the settings were reloaded"),
            Ok(need_restart) => tracing::warn!(?need_restart, "the settings were reloaded; some need a restart"),
            Err(error) => tracing::error!(error = %format!("{error:#}"), "the old settings stay in use"),
        }
        let _told = sd_notify::notify(&[NotifyState::Ready]);
    }
}

/// Writes logs to the file, or to stderr. `RUST_LOG` selects what is logged, or else `default`.
pub(crate) fn log(format: LogFormat, file: Option<Arc<LogFile>>, default: &str) -> anyhow::Result<()> {
    let selection = std::env::var("RUST_LOG").unwrap_or_else(|_| default.to_owned());
    let targets: Targets = selection.parse().context("RUST_LOG must look like `info` or `warn,willow_node=debug`")?;
    let has_colours = file.is_none() && io::stderr().is_terminal();
    let writer = file.map_or_else(|| BoxMakeWriter::new(io::stderr), BoxMakeWriter::new);
    let lines = tracing_subscriber::fmt::layer().with_ansi(has_colours).with_writer(writer);
    let lines = match format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    tracing_subscriber::registry().with(lines.with_filter(targets)).init();
    Ok(())
}

/// Completes at SIGINT or SIGTERM.
pub(crate) fn shutdown() -> anyhow::Result<impl Future<Output = ()>> {
    shutdown_at(&[SignalKind::interrupt(), SignalKind::terminate()])
}

/// Completes at one of these signals.
pub(crate) fn shutdown_at(signals: &[SignalKind]) -> anyhow::Result<impl Future<Output = ()> + use<>> {
    let mut signals = signals.iter().map(|kind| signal(*kind)).collect::<Result<Vec<_>, _>>()?;
    Ok(std::future::poll_fn(move |cx| {
        let is_ended = signals.iter_mut().any(|signal| signal.poll_recv(cx).is_ready());
        if is_ended { Poll::Ready(()) } else { Poll::Pending }
    }))
}
