//! [`PeerListener`]: accepts calls from other nodes.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use willow_node::Service;

use crate::{
    connection::Connection,
    dial::{Stream, hello_reason},
    hello,
    peer_tls::{CA_HAS_GONE, InUse},
    security::Security,
    settings::{MAX_CONNECTIONS, MAX_HANDSHAKES, MAX_REQUEST_BYTES, Settings},
    throttle::Throttle,
    verifier::io_advice,
};

/// Pause after a failed accept. The usual cause is that there are no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a refused peer may take to read the reason.
const LINGER: Duration = Duration::from_millis(500);

/// Most bytes that a refused peer may still send.
const LINGER_BYTES: u64 = 64 << 10;

/// Why a listener cannot start.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The address is not on loopback, and there is no TLS to protect it.
    #[error(
        "without TLS, nodes listen only on loopback addresses, and {0} is not one; make certificates with \
         `willow cluster certs`"
    )]
    Insecure(SocketAddr),
    /// The address is in use, or does not belong to this machine.
    #[error("cannot listen for other nodes on {addr}: {source}")]
    Io {
        /// The address.
        addr: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
}

/// Listens for peers, and lets a service answer them.
#[derive(Debug)]
pub struct PeerListener {
    tcp: TcpListener,
    addr: SocketAddr,
    security: Security,
    settings: Settings,
}

/// State that all connections of a listener share.
#[derive(Debug)]
struct Shared {
    service: Arc<dyn Service>,
    security: Security,
    settings: Settings,
    connections: Arc<Semaphore>,
    handshakes: Arc<Semaphore>,
    budget: Arc<Semaphore>,
    log: Throttle,
}

impl PeerListener {
    /// Listens at `addr`. Port 0 picks a free port.
    ///
    /// # Errors
    /// [`BindError`] if the address is not allowed without TLS, or cannot be used.
    pub async fn bind(addr: SocketAddr, security: Security) -> Result<Self, BindError> {
        Self::bind_with(addr, security, Settings::default()).await
    }

    /// As [`Self::bind`], with other settings.
    ///
    /// # Errors
    /// As [`Self::bind`].
    pub async fn bind_with(addr: SocketAddr, security: Security, settings: Settings) -> Result<Self, BindError> {
        if matches!(security, Security::Insecure) && !addr.ip().is_loopback() {
            return Err(BindError::Insecure(addr));
        }
        let fault = |source| BindError::Io { addr, source };
        let tcp = TcpListener::bind(addr).await.map_err(fault)?;
        let addr = tcp.local_addr().map_err(fault)?;
        Ok(Self { tcp, addr, security, settings })
    }

    /// The address at which it listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// Answers requests until `shutdown` ends. Then drops all connections and running requests.
    pub async fn serve(self, service: Arc<dyn Service>, shutdown: impl Future<Output = ()> + Send) {
        let shared = Arc::new(Shared {
            service,
            security: self.security,
            settings: self.settings,
            connections: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            handshakes: Arc::new(Semaphore::new(MAX_HANDSHAKES)),
            budget: Arc::new(Semaphore::new(MAX_REQUEST_BYTES)),
            log: Throttle::default(),
        });
        let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
        let mut shutdown = std::pin::pin!(shutdown);
        loop {
            let accepted = tokio::select! {
                () = &mut shutdown => break,
                accepted = self.tcp.accept() => accepted,
            };
            match accepted {
                Ok((tcp, from)) => shared.open(tcp, from, &tasks, &stop),
                Err(error) => {
                    shared.warn("accept", unknown_sender(), &format!("a connection was not accepted: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        stop.cancel();
        tasks.close();
        tasks.wait().await;
    }
}

fn unknown_sender() -> SocketAddr {
    SocketAddr::from(([0, 0, 0, 0], 0))
}

/// Closes a connection after the peer had time to read the last message, which says why TLS failed. Closing a socket
/// with unread bytes would reset the connection, and the peer would lose this message.
async fn close_after_read(mut tcp: TcpStream) {
    if tcp.shutdown().await.is_ok() {
        let _rest = tokio::io::copy(&mut tcp.take(LINGER_BYTES), &mut tokio::io::sink()).await;
    }
}

impl Shared {
    /// Starts to serve a connection, if the limits allow it.
    fn open(self: &Arc<Self>, tcp: TcpStream, from: SocketAddr, tasks: &TaskTracker, stop: &CancellationToken) {
        let slot = Arc::clone(&self.connections).try_acquire_owned();
        let handshake = Arc::clone(&self.handshakes).try_acquire_owned();
        let (Ok(slot), Ok(handshake)) = (slot, handshake) else {
            self.warn("full", from, "there are too many connections");
            return;
        };
        let (shared, stop) = (Arc::clone(self), stop.clone());
        tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = shared.keep(tcp, from, handshake) => {}
            }
            drop(slot);
        });
    }

    async fn keep(&self, tcp: TcpStream, from: SocketAddr, handshake: OwnedSemaphorePermit) {
        let admitted = timeout(self.settings.handshake_timeout, self.admit(tcp)).await;
        drop(handshake);
        let too_late = || Err(format!("no handshake within {} ms", self.settings.handshake_timeout.as_millis()));
        let (stream, end) = match admitted.unwrap_or_else(|_| too_late()) {
            Ok(Some(admitted)) => admitted,
            Ok(None) => return,
            Err(reason) => return self.warn(&from.ip().to_string(), from, &reason),
        };
        let connection = Connection::new(Arc::clone(&self.service), Arc::clone(&self.budget));
        let reason = tokio::select! {
            reason = connection.run(stream, &self.settings) => reason,
            () = end.cancelled() => io::Error::other(CA_HAS_GONE),
        };
        match reason.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::TimedOut => {
                self.warn(&from.ip().to_string(), from, &io_advice(&reason));
            }
            _ => tracing::debug!(%from, %reason, "a peer's connection ended"),
        }
    }

    /// Accepts a peer, or returns the reason for refusing it. The connection has to end when the token is cancelled. Returns
    /// `None` if the other side says nothing, as port scanners do.
    async fn admit(&self, tcp: TcpStream) -> Result<Option<(Stream, CancellationToken)>, String> {
        tcp.set_nodelay(true).map_err(|error| error.to_string())?;
        if tcp.peek(&mut [0]).await.map_err(|error| error.to_string())? == 0 {
            return Ok(None);
        }
        let (mut stream, end): (Stream, _) = match &self.security {
            Security::Insecure => (Box::new(tcp), CancellationToken::new()),
            Security::Tls(tls) => {
                let InUse { server, end, .. } = tls.in_use();
                match TlsAcceptor::from(server).accept(tcp).into_fallible().await {
                    Ok(stream) => (Box::new(stream), end),
                    Err((error, tcp)) => {
                        let _given_up = timeout(LINGER, close_after_read(tcp)).await;
                        return Err(io_advice(&error));
                    }
                }
            }
        };
        let version = hello::welcome(&mut stream, &self.settings.versions).await.map_err(hello_reason)?;
        tracing::debug!(version, "a peer has connected");
        Ok(Some((stream, end)))
    }

    /// Writes a warning, unless there were too many lately.
    fn warn(&self, subject: &str, from: SocketAddr, reason: &str) {
        if let Some(left_out) = self.log.line(subject) {
            tracing::warn!(%from, reason, left_out, "a connection of a peer was dropped");
        }
    }
}
