//! etcd: lock and unlock with its lock service. Each client has a lease. etcd always syncs its log.

use std::net::SocketAddr;

use anyhow::Context;
use etcd_client::{Client as Etcd, LockOptions};
use willow_harness::{Server, free_address};

use willow_load::Client;

use super::grpc::GrpcCall;
use crate::jobs::socket::Connection;

pub(crate) fn start() -> anyhow::Result<Server> {
    let peer = free_address()?;
    Server::start("etcd", |dir, address| {
        Ok(arguments(
            "default",
            &dir.display().to_string(),
            address,
            &format!("http://{peer}"),
            &format!("default=http://{peer}"),
        ))
    })
}

/// Starts the members of a cluster. With `tls`, they use TLS with certificates that each creates itself.
pub(crate) fn start_cluster(members: usize, tls: bool) -> anyhow::Result<Vec<Server>> {
    let scheme = if tls { "https" } else { "http" };
    let mut peers = Vec::with_capacity(members);
    for _ in 0..members {
        peers.push(format!("{scheme}://{}", free_address()?));
    }
    let names: Vec<String> = (0..members).map(|index| format!("m{index}={}", peers[index])).collect();
    let cluster = names.join(",");
    let mut servers = Vec::with_capacity(members);
    for (index, peer) in peers.iter().enumerate() {
        servers.push(Server::launch("etcd", |dir, address| {
            let mut arguments = arguments(&format!("m{index}"), &dir.display().to_string(), address, peer, &cluster);
            if tls {
                arguments.push("--peer-auto-tls".into());
            }
            Ok(arguments)
        })?);
    }
    // A member listens only after a majority is running.
    servers.iter_mut().try_for_each(Server::wait_until_it_listens)?;
    Ok(servers)
}

fn arguments(name: &str, dir: &str, address: SocketAddr, peer: &str, cluster: &str) -> Vec<String> {
    let client = format!("http://{address}");
    [
        ["--name", name],
        ["--data-dir", &format!("{dir}/data")],
        ["--listen-client-urls", &client],
        ["--advertise-client-urls", &client],
        ["--listen-peer-urls", peer],
        ["--initial-advertise-peer-urls", peer],
        ["--initial-cluster", cluster],
    ]
    .concat()
    .into_iter()
    .map(str::to_owned)
    .collect()
}

/// The index of the leader.
pub(crate) async fn leader(members: &[Server]) -> anyhow::Result<usize> {
    for (index, member) in members.iter().enumerate() {
        let mut connection = Etcd::connect([member.address().to_string()], None).await?;
        let status = connection.status().await?;
        if status.header().is_some_and(|header| header.member_id() == status.leader()) {
            return Ok(index);
        }
    }
    None.context("no member of etcd leads")
}

/// One lock per client, so that no client waits.
pub(crate) struct Locks {
    connection: Connection,
    /// The id of the next stream of HTTP/2.
    stream: u32,
    acquire: GrpcCall,
    release: GrpcCall,
}

impl Locks {
    pub(crate) async fn connect(address: SocketAddr, index: usize) -> anyhow::Result<Self> {
        let mut client = Etcd::connect([address.to_string()], None).await?;
        let lease = client.lease_grant(600, None).await?.id();
        let name = format!("bench/{index}");
        // The key of a held lock depends only on its name and lease, so it stays the same in all cycles.
        let held = client.lock(name.as_str(), Some(LockOptions::new().with_lease(lease))).await?;
        client.unlock(held.key()).await?;
        let mut connection = Connection::open(address).await?;
        connection.start_http2().await?;
        let acquire = [text_field(1, name.as_bytes())?, vec![2 << 3], varint(u64::try_from(lease)?)].concat();
        let acquire = GrpcCall::new("/v3lockpb.Lock/Lock", &acquire)?;
        let release = GrpcCall::new("/v3lockpb.Lock/Unlock", &text_field(1, held.key())?)?;
        Ok(Self { connection, stream: 1, acquire, release })
    }
}

impl Client for Locks {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.connection.grpc(&mut self.acquire, self.stream).await?;
        self.connection.grpc(&mut self.release, self.stream + 2).await?;
        self.stream += 4;
        Ok(())
    }
}

/// A field with bytes, as protobuf encodes it.
fn text_field(number: u8, value: &[u8]) -> anyhow::Result<Vec<u8>> {
    let head = [number << 3 | 2, u8::try_from(value.len())?];
    Ok([&head[..], value].concat())
}

/// A number, as protobuf encodes it.
fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}
