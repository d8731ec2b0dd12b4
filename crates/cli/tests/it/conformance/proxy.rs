//! A TCP proxy between the client and a server, which causes faults.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

const DISK_FULL: &[u8] = include_bytes!("../../../../../clients/conformance/disk-full.http");

#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// Whether the connection breaks as soon as the next reply comes.
    pub(crate) loses_reply: AtomicBool,
    /// How late replies come.
    pub(crate) delay_ms: AtomicU64,
    /// Whether each reply says that the disk of the server is full.
    pub(crate) is_disk_full: AtomicBool,
    /// Whether the client has sent `POST /v1/calls`.
    pub(crate) saw_batch: AtomicBool,
    /// Whether the server has responded with 413.
    pub(crate) saw_too_large: AtomicBool,
}

#[derive(Debug)]
pub(crate) struct Proxy {
    address: SocketAddr,
    pub(crate) faults: Arc<Faults>,
}

impl Proxy {
    pub(crate) async fn start(server: &str) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let (address, faults) = (listener.local_addr().expect("an address"), Arc::<Faults>::default());
        let (server, shared) = (server.to_owned(), Arc::clone(&faults));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (server, faults) = (server.clone(), Arc::clone(&shared));
                // An error ends the connection, and the client notices.
                tokio::spawn(async move { connect(client, &server, &faults).await });
            }
        });
        Self { address, faults }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

async fn connect(client: TcpStream, server: &str, faults: &Faults) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(server).await?.into_split();
    let requests = async {
        let mut part = vec![0; 64 << 10];
        loop {
            let length = from_client.read(&mut part).await?;
            if length == 0 {
                return Ok::<(), std::io::Error>(());
            }
            if String::from_utf8_lossy(&part[..length]).contains("/v1/calls HTTP/") {
                faults.saw_batch.store(true, Ordering::Relaxed);
            }
            to_server.write_all(&part[..length]).await?;
        }
    };
    let replies = async {
        let mut part = vec![0; 64 << 10];
        loop {
            let length = from_server.read(&mut part).await?;
            if length == 0 || faults.loses_reply.swap(false, Ordering::Relaxed) {
                return Ok(());
            }
            if part[..length].starts_with(b"HTTP/1.1 413") {
                faults.saw_too_large.store(true, Ordering::Relaxed);
            }
            if faults.is_disk_full.load(Ordering::Relaxed) {
                return to_client.write_all(DISK_FULL).await;
            }
            tokio::time::sleep(Duration::from_millis(faults.delay_ms.load(Ordering::Relaxed))).await;
            to_client.write_all(&part[..length]).await?;
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = replies => ended,
    }
}
