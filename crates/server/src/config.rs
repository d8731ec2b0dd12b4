//! The settings of the server.

mod values;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use serde::{Deserialize, Serialize};

pub use values::resolve;

/// How the server runs. Every setting has a default; durations are in ms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Where clients connect. With port 0, a free port is chosen. Addresses other than loopback need `tls_cert` or
    /// `tls_at_proxy`.
    #[serde(deserialize_with = "values::address")]
    pub listen: SocketAddr,
    /// The server's certificate as a PEM or DER file, with the certificates between it and its CA. With it, the server accepts
    /// only HTTPS. The server reads this file, the key and `client_ca` again when they change.
    pub tls_cert: Option<PathBuf>,
    /// The private key of `tls_cert`.
    pub tls_key: Option<PathBuf>,
    /// The CAs of the certificates by which clients may identify themselves. This is never the CA of the nodes.
    pub client_ca: Option<PathBuf>,
    /// Clients connect to a proxy by HTTPS, and only the proxy connects to this server.
    #[serde(deserialize_with = "values::switch")]
    pub tls_at_proxy: bool,
    /// CAs, as a PEM file, of servers at which issuers of signed tokens publish their keys. They count in addition to those that
    /// this machine trusts.
    pub issuer_ca: Option<PathBuf>,
    /// The file for the audit log: a line of JSON for each call that manages something, and for each refused caller.
    pub audit_log: Option<PathBuf>,
    /// The token of the first administrator. By default, the server makes one, and writes it to `admin-token` in the data
    /// directory. The nodes of a cluster have the same file.
    pub admin_token_file: Option<PathBuf>,
    /// Names of this server, in addition to loopback names and the name in `client_url`. A server on loopback refuses
    /// requests to other names. Elsewhere, it does so only if this is set. Otherwise, a web page could point its own
    /// name at this server.
    #[serde(deserialize_with = "values::list")]
    pub allow_host: Vec<String>,
    /// Other origins whose web pages may call the server, such as `https://console.example`.
    #[serde(deserialize_with = "values::list")]
    pub allow_origin: Vec<String>,
    /// The folder for the log and the snapshots. It is created if it does not exist.
    pub data_dir: PathBuf,
    /// The time from the first byte of a request, or from the start of a connection, to the end of the headers.
    pub header_timeout_ms: u64,
    /// The time in which the whole body of a request must arrive.
    pub body_timeout_ms: u64,
    /// How long a connection may be idle between two requests.
    pub idle_timeout_ms: u64,
    /// How long a client may stop reading a reply.
    pub write_timeout_ms: u64,
    /// The most connections at the same time. Further ones get a 503 and are closed, or only closed with TLS. Each
    /// costs an open file and about 20 KiB. The last fifth is for addresses with few connections. If the system allows only
    /// few open files, there are fewer connections.
    pub max_connections: usize,
    /// The most requests at the same time, including those that wait. Further ones get a 503. The last
    /// fifth is for callers with few requests.
    pub max_requests: usize,
    /// The most requests at the same time on one HTTP/2 connection.
    pub max_streams_per_connection: u32,
    /// The most bytes in the headers of a request.
    pub max_header_bytes: usize,
    /// The most bytes in the body of a request. If you enqueue, a body may have 2 MiB for one item, and 16 MiB for a
    /// batch. A settlement may have 1.25 MiB more than this, for its result.
    pub max_body_bytes: usize,
    /// The most bytes of all bodies that are being read at the same time. Further requests get a 503, before the
    /// memory is full. The last fifth is for callers that use little.
    pub max_bodies_bytes: usize,
    /// The most bytes of large replies that clients have not read yet. Further lookups get a 503, before the
    /// memory is full. The last fifth is for callers that use little.
    pub max_replies_bytes: usize,
    /// The most bytes of memory that the server may need. Beyond that, it stores nothing more. With 0, this is 80% of the
    /// machine's memory, or of the container's.
    pub max_memory_bytes: u64,
    /// The most bytes in the rate limit windows of one space. Beyond that, checks create no more buckets. With 0, this is
    /// 512 MiB, or a quarter of the memory limit if that is less.
    pub max_window_bytes: u64,
    /// What happens to a check that needs a new bucket beyond `max_window_bytes`.
    pub window_overflow: WindowOverflow,
    /// How long running requests may continue at shutdown.
    pub shutdown_grace_ms: u64,
    /// Where the other nodes of the cluster connect. Without this, the server is a cluster of one node.
    #[serde(deserialize_with = "values::some_address")]
    pub peer_listen: Option<SocketAddr>,
    /// The address `host:port` at which the other nodes reach this one. The default is `peer_listen`, unless that means
    /// all addresses.
    pub peer_addr: Option<String>,
    /// The URL at which clients reach this node. The default is the URL of `listen`, unless that means all
    /// addresses.
    pub client_url: Option<String>,
    /// If the data directory is empty, create a cluster, unless a node of `join` already has one.
    #[serde(deserialize_with = "values::switch")]
    pub bootstrap: bool,
    /// Peer addresses of the other nodes. If the data directory is empty, join their cluster.
    #[serde(deserialize_with = "values::list")]
    pub join: Vec<String>,
    /// If this cluster was restored: peer addresses of nodes of the cluster that it replaces. They stop serving.
    #[serde(deserialize_with = "values::list")]
    pub fence: Vec<String>,
    /// The id of a restored cluster that is given up, so that it no longer fences this one. A restore replaces it.
    pub unfence: Option<String>,
    /// The folder with `ca.pem`, `node.pem` and `node.key`, by which nodes identify each other.
    pub peer_certs: Option<PathBuf>,
    /// If the data directory is empty, create a new cluster from this backup.
    pub restore: Option<PathBuf>,
    /// If `restore` is a backup storage: the id of a backup, a time, or `latest`, which is the default.
    pub restore_backup: Option<String>,
    /// More backups of the same cluster. The newest copy of each space and partition is restored.
    #[serde(deserialize_with = "values::paths")]
    pub restore_also: Vec<PathBuf>,
    /// Let the values of a partition start empty if no restored backup has them.
    #[serde(deserialize_with = "values::switch")]
    pub empty_missing_partitions: bool,
    /// The spaces to restore from this backup. The default is all of them.
    #[serde(deserialize_with = "values::list")]
    pub restore_space: Vec<String>,
    /// If this is a single node that has lost acknowledged data, continue with what is left.
    #[serde(deserialize_with = "values::switch")]
    pub accept_data_loss: bool,
    /// The directory or `s3://bucket/prefix` for continuous backups. All nodes must reach the same storage.
    pub backup_to: Option<willow_archive::Location>,
    /// The time between the starts of two continuous backups.
    pub backup_interval_ms: u64,
    /// The age at which continuous backups are deleted. The newest complete one always stays.
    pub backup_retention_ms: u64,
    /// An age identity, with which continuous backups are encrypted and decrypted.
    pub backup_key_file: Option<PathBuf>,
    /// How often the leader of each Raft group compares the digests of its replicas.
    pub digest_interval_ms: u64,
    /// Nodes work without encryption, and accept any peer. This is possible only on loopback addresses.
    #[serde(deserialize_with = "values::switch")]
    pub peer_insecure: bool,
    /// The failure domain of this node, such as an availability zone or a region.
    #[serde(deserialize_with = "values::some_name")]
    pub zone: Option<String>,
    /// The zone in which the leaders of all Raft groups should be.
    #[serde(deserialize_with = "values::some_name")]
    pub leader_zone: Option<String>,
    /// When a node has not answered for this time, its replicas are rebuilt on other nodes.
    pub rebuild_after_ms: u64,
    /// How long a follower waits for a silent leader at least. A multiple of the measured round-trip time is added.
    pub election_timeout_ms: u64,
    /// How the program `willow` writes its log.
    pub log_format: LogFormat,
    /// The file for this log. By default, it goes to standard error.
    pub log_file: Option<PathBuf>,
}

/// The policy for checks that need a new bucket when the windows of their space are full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WindowOverflow {
    /// Fail closed.
    Refuse,
    /// Fail open: the check counts only in the buckets that exist.
    Allow,
}

/// How the entries of a log look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// For programs: one JSON object on each line.
    Json,
}

/// The most bytes in the body of an enqueue: 1 MiB of data in base64, and the options.
pub(crate) const ENQUEUE_BYTES: usize = 2 * 1024 * 1024;
/// What the body of a settlement may have beyond `max_body_bytes`: the largest result, checkpoint, traceback and logs.
pub(crate) const SETTLE_EXTRA_BYTES: usize = 1664 * 1024;
/// Largest body of a dequeue. Thousands of them may wait, and the machine keeps the query of each.
pub(crate) const DEQUEUE_BYTES: usize = 64 * 1024;
/// The most bytes in the body of a batch: what fits into one log entry.
pub(crate) const BATCH_BYTES: usize = willow_node::COMMAND_BYTES;
/// The most bytes in the name of a zone.
const ZONE_BYTES: usize = 128;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The most levels in the JSON of a body. No request needs more. They are counted before any recursive function runs.
pub(crate) const JSON_DEPTH: usize = 64;

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7070),
            tls_cert: None,
            tls_key: None,
            client_ca: None,
            issuer_ca: None,
            tls_at_proxy: false,
            audit_log: None,
            admin_token_file: None,
            allow_host: Vec::new(),
            allow_origin: Vec::new(),
            data_dir: PathBuf::from("willow-data"),
            header_timeout_ms: 10_000,
            body_timeout_ms: 30_000,
            idle_timeout_ms: 75_000,
            write_timeout_ms: 30_000,
            max_connections: 10_000,
            max_requests: 20_000,
            max_streams_per_connection: 256,
            max_header_bytes: 32 * 1024,
            max_body_bytes: 1024 * 1024,
            max_bodies_bytes: 256 * 1024 * 1024,
            max_replies_bytes: 256 * 1024 * 1024,
            max_memory_bytes: 0,
            max_window_bytes: 0,
            window_overflow: WindowOverflow::Refuse,
            shutdown_grace_ms: 10_000,
            peer_listen: None,
            peer_addr: None,
            client_url: None,
            bootstrap: false,
            join: Vec::new(),
            fence: Vec::new(),
            unfence: None,
            peer_certs: None,
            restore: None,
            restore_also: Vec::new(),
            empty_missing_partitions: false,
            restore_backup: None,
            restore_space: Vec::new(),
            accept_data_loss: false,
            backup_to: None,
            backup_interval_ms: 30_000,
            backup_retention_ms: 7 * DAY_MS,
            backup_key_file: None,
            digest_interval_ms: 60_000,
            peer_insecure: false,
            zone: None,
            leader_zone: None,
            rebuild_after_ms: willow_node::REBUILD_AFTER_MS,
            election_timeout_ms: willow_node::ELECTION_TIMEOUT_MS,
            log_format: LogFormat::Text,
            log_file: None,
        }
    }
}

impl Config {
    pub(crate) fn body_timeout(&self) -> Duration {
        Duration::from_millis(self.body_timeout_ms)
    }

    pub(crate) fn shutdown_grace(&self) -> Duration {
        Duration::from_millis(self.shutdown_grace_ms)
    }

    /// What a running server takes over from new settings, and the names of others that differ. They need a restart.
    pub(crate) fn reloaded(&self, new: &Self) -> (Self, Vec<String>) {
        let reloaded = Self {
            issuer_ca: new.issuer_ca.clone(),
            allow_host: new.allow_host.clone(),
            allow_origin: new.allow_origin.clone(),
            header_timeout_ms: new.header_timeout_ms,
            body_timeout_ms: new.body_timeout_ms,
            idle_timeout_ms: new.idle_timeout_ms,
            write_timeout_ms: new.write_timeout_ms,
            max_connections: new.max_connections,
            max_requests: new.max_requests,
            max_streams_per_connection: new.max_streams_per_connection,
            max_header_bytes: new.max_header_bytes,
            max_body_bytes: new.max_body_bytes,
            max_bodies_bytes: new.max_bodies_bytes,
            max_replies_bytes: new.max_replies_bytes,
            max_memory_bytes: new.max_memory_bytes,
            max_window_bytes: new.max_window_bytes,
            window_overflow: new.window_overflow,
            shutdown_grace_ms: new.shutdown_grace_ms,
            ..self.clone()
        };
        let [kept, wanted] = [&reloaded, new].map(|config| serde_json::to_value(config).unwrap_or_default());
        let names = wanted.as_object().into_iter().flatten().filter(|(name, value)| kept.get(name) != Some(value));
        let names = names.map(|(name, _)| name.clone()).collect();
        (reloaded, names)
    }

    /// Whether untrusted clients may reach this server. With a proxy, they can reach even a loopback address.
    pub(crate) fn is_reachable(&self) -> bool {
        !self.listen.ip().is_loopback() || self.tls_at_proxy
    }

    /// How URLs of this server start.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls_cert.is_some() { "https" } else { "http" }
    }

    /// Refuses settings with which the server could not work.
    ///
    /// # Errors The error names the setting.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.validate_paths()?;
        let positive = [
            ("header_timeout_ms", self.header_timeout_ms),
            ("body_timeout_ms", self.body_timeout_ms),
            ("idle_timeout_ms", self.idle_timeout_ms),
            ("write_timeout_ms", self.write_timeout_ms),
            ("digest_interval_ms", self.digest_interval_ms),
            ("max_connections", self.max_connections as u64),
            ("max_requests", self.max_requests as u64),
            ("max_streams_per_connection", self.max_streams_per_connection.into()),
            ("max_replies_bytes", self.max_replies_bytes as u64),
        ];
        if let Some((name, _)) = positive.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConfigError { name, reason: "it must be at least 1" });
        }
        if !(8 * 1024..=1024 * 1024).contains(&self.max_header_bytes) {
            return Err(ConfigError { name: "max_header_bytes", reason: "it must be 8 KiB to 1 MiB" });
        }
        if self.max_body_bytes < 64 * 1024 {
            return Err(ConfigError { name: "max_body_bytes", reason: "it must be at least 64 KiB" });
        }
        if self.max_bodies_bytes < BATCH_BYTES {
            return Err(ConfigError { name: "max_bodies_bytes", reason: "it must be at least 16 MiB, one batch" });
        }
        if !self.allow_host.iter().all(|host| is_host(host)) {
            return Err(ConfigError {
                name: "allow_host",
                reason: "write only the name of the host, without scheme and port",
            });
        }
        if !self.allow_origin.iter().all(|origin| is_origin(origin)) {
            return Err(ConfigError { name: "allow_origin", reason: "write it as https://host or https://host:port" });
        }
        self.validate_tls()?;
        self.validate_placement()?;
        self.validate_backups()?;
        self.validate_restore()?;
        self.validate_peering()
    }

    /// Refuses paths and names that cannot be intended. With the wrong data directory, a server would start empty.
    fn validate_paths(&self) -> Result<(), ConfigError> {
        let backup_to = match &self.backup_to {
            Some(willow_archive::Location::Directory(directory)) => Some(directory),
            _ => None,
        };
        let paths = [
            ("backup_to", backup_to),
            ("data_dir", Some(&self.data_dir)),
            ("tls_cert", self.tls_cert.as_ref()),
            ("tls_key", self.tls_key.as_ref()),
            ("client_ca", self.client_ca.as_ref()),
            ("issuer_ca", self.issuer_ca.as_ref()),
            ("audit_log", self.audit_log.as_ref()),
            ("admin_token_file", self.admin_token_file.as_ref()),
            ("peer_certs", self.peer_certs.as_ref()),
            ("restore", self.restore.as_ref()),
            ("log_file", self.log_file.as_ref()),
            ("backup_key_file", self.backup_key_file.as_ref()),
        ];
        for (name, path) in paths {
            if let Some(reason) = path.and_then(|path| willow_input::mistake_in_path(path)) {
                return Err(ConfigError { name, reason });
            }
        }
        for (name, text) in [("peer_addr", &self.peer_addr), ("client_url", &self.client_url)] {
            if let Some(reason) = text.as_deref().and_then(willow_input::mistake) {
                return Err(ConfigError { name, reason });
            }
        }
        Ok(())
    }

    fn validate_tls(&self) -> Result<(), ConfigError> {
        let refuse = |name, reason| Err(ConfigError { name, reason });
        match (&self.tls_cert, &self.tls_key) {
            (Some(_), None) => return refuse("tls_key", "tls_cert needs it: set the file with its private key"),
            (None, Some(_)) => return refuse("tls_cert", "tls_key needs it: set the file with its certificate"),
            (Some(_), Some(_)) if self.tls_at_proxy => {
                return refuse("tls_at_proxy", "it is for servers without a certificate, and tls_cert is set");
            }
            (None, None) if self.client_ca.is_some() => {
                return refuse(
                    "client_ca",
                    "clients present certificates only with TLS: set tls_cert and tls_key, too",
                );
            }
            _ => {}
        }
        let is_protected = self.tls_cert.is_some() || self.tls_at_proxy;
        if !is_protected && !self.listen.ip().to_canonical().is_loopback() {
            return refuse(
                "listen",
                "others could read everything that clients send to this address: set tls_cert and tls_key (`willow tls` \
                 makes both), or set tls_at_proxy if clients reach this server only through a proxy with TLS",
            );
        }
        Ok(())
    }

    fn validate_backups(&self) -> Result<(), ConfigError> {
        let refuse = |name, reason| Err(ConfigError { name, reason });
        if !(100..=7 * DAY_MS).contains(&self.backup_interval_ms) {
            return refuse("backup_interval_ms", "it must be 100 ms to 7 days");
        }
        if self.backup_retention_ms < self.backup_interval_ms {
            return refuse("backup_retention_ms", "it must be at least backup_interval_ms");
        }
        if self.backup_key_file.is_some() && self.backup_to.is_none() && self.restore.is_none() {
            return refuse("backup_key_file", "it is the key of continuous backups: set backup_to, too");
        }
        Ok(())
    }

    fn validate_placement(&self) -> Result<(), ConfigError> {
        let refuse = |name, reason| Err(ConfigError { name, reason });
        for (name, zone) in [("zone", &self.zone), ("leader_zone", &self.leader_zone)] {
            let Some(zone) = zone else { continue };
            if let Some(reason) = willow_input::mistake(zone) {
                return refuse(name, reason);
            }
            if zone.len() > ZONE_BYTES || zone.contains(|c: char| c.is_control() || c == ',') {
                return refuse(name, "write the name of one zone, such as eu-west-1a, in at most 128 bytes");
            }
        }
        if self.leader_zone.is_some() && self.zone.is_none() {
            return refuse("leader_zone", "each node must know its own zone for this: set zone, too");
        }
        if !willow_node::ELECTION_TIMEOUTS_MS.contains(&self.election_timeout_ms) {
            return refuse(
                "election_timeout_ms",
                "it must be 300 ms to 5 s; the round-trip time is added automatically",
            );
        }
        if self.rebuild_after_ms < 1_000 {
            return refuse(
                "rebuild_after_ms",
                "it must be at least 1 s; for no rebuilds, set a long time, such as a year",
            );
        }
        Ok(())
    }

    fn validate_restore(&self) -> Result<(), ConfigError> {
        let refuse = |name, reason| Err(ConfigError { name, reason });
        if self.restore.is_none() && !self.restore_also.is_empty() {
            return refuse("restore_also", "it adds backups to the first one: set restore, too");
        }
        if self.restore.is_none() && self.restore_backup.is_some() {
            return refuse("restore_backup", "it chooses a backup in a storage: set restore, too");
        }
        if self.restore.is_none() && !self.restore_space.is_empty() {
            return refuse("restore_space", "it chooses spaces of a backup: set restore, too");
        }
        if self.unfence.as_ref().is_some_and(|id| id.parse().ok().and_then(willow_node::restore_time_ms).is_none()) {
            return refuse(
                "unfence",
                "it is not the id of a restored cluster; copy the id from the error CLUSTER_REPLACED",
            );
        }
        if !self.fence.iter().all(|addr| is_host_and_port(addr)) {
            return refuse("fence", "write it as host:port");
        }
        Ok(())
    }

    fn validate_peering(&self) -> Result<(), ConfigError> {
        let refuse = |name, reason| Err(ConfigError { name, reason });
        let Some(listen) = self.peer_listen else {
            let set = [
                ("peer_addr", self.peer_addr.is_some()),
                ("client_url", self.client_url.is_some()),
                ("bootstrap", self.bootstrap),
                ("join", !self.join.is_empty()),
                ("fence", !self.fence.is_empty()),
                ("peer_certs", self.peer_certs.is_some()),
                ("peer_insecure", self.peer_insecure),
            ];
            return match set.into_iter().find(|(_, is_set)| *is_set) {
                Some((name, _)) => refuse(name, "it is only for nodes of a cluster: set peer_listen, too"),
                None => Ok(()),
            };
        };
        match (&self.peer_certs, self.peer_insecure) {
            (None, false) => {
                return refuse(
                    "peer_certs",
                    "nodes need certificates: create them with `willow cluster certs`, or set peer_insecure on loopback",
                );
            }
            (Some(_), true) => return refuse("peer_insecure", "it cannot be used with peer_certs"),
            (None, true) if !listen.ip().is_loopback() => {
                return refuse("peer_insecure", "it is only for loopback addresses, and peer_listen is not one");
            }
            _ => {}
        }
        if self.peer_addr.is_none() && listen.ip().is_unspecified() {
            return refuse(
                "peer_addr",
                "peer_listen means all addresses: set the one at which the other nodes reach this node",
            );
        }
        if self.peer_addr.iter().chain(&self.join).any(|addr| !is_host_and_port(addr)) {
            let name = if self.peer_addr.as_deref().is_some_and(is_host_and_port) { "join" } else { "peer_addr" };
            let name = if self.peer_addr.is_none() { "join" } else { name };
            return refuse(name, "write it as host:port");
        }
        let own = self.peer_addr.clone().unwrap_or_else(|| listen.to_string());
        if !self.bootstrap && !self.join.is_empty() && self.join.iter().all(|addr| *addr == own) {
            return refuse("join", "it names only this node: name others, or set bootstrap to create a cluster");
        }
        match &self.client_url {
            None if self.listen.ip().is_unspecified() => {
                refuse("client_url", "listen means all addresses: set the one at which clients reach this node")
            }
            Some(url) if self.tls_cert.is_some() && !url.starts_with("https://") => {
                refuse("client_url", "this server accepts only HTTPS: write it as https://host:port")
            }
            Some(url) if !is_url(url) => refuse("client_url", "write it as http://host:port or https://host:port"),
            _ => Ok(()),
        }
    }
}

fn is_host(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            let is_fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
            !host.is_empty() && host.bytes().all(is_fine)
        }
    }
}

fn is_origin(origin: &str) -> bool {
    let rest = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"));
    rest.is_some_and(|rest| is_host(rest) || is_host_and_port(rest))
}

/// An origin, and perhaps a path.
fn is_url(url: &str) -> bool {
    let end_of_origin = url.match_indices('/').nth(2).map_or(url.len(), |(at, _)| at);
    is_origin(&url[..end_of_origin])
}

fn is_host_and_port(addr: &str) -> bool {
    addr.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok_and(|port| port > 0))
}

/// A setting is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("bad setting {name}: {reason}")]
pub struct ConfigError {
    /// Which setting.
    pub name: &'static str,
    /// What is wrong.
    pub reason: &'static str,
}

#[cfg(test)]
mod tests;
