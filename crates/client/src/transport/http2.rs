//! HTTP/2 connections that many calls share.
//!
//! ```text
//!  call ─┐
//!  call ─┼─ streams ─► connection ─ one task reads and writes the socket, and sends pings
//!  call ─┘
//! ```
//! Calls that start together leave in one write. A call that is dropped resets its stream, and the others go on. If the
//! server accepts no more streams on a connection, the next call opens another one. So calls never wait for each other,
//! however long some of them take.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use h2::{
    Ping, PingPong, Reason,
    client::{Builder, SendRequest},
};
use http::{HeaderValue, Request};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use willow_api::cluster::CLUSTER_HEADER;

use super::{
    connection::{REPLY_BYTES, Reply},
    connector::Connector,
    lineage::Lineage,
};
use crate::{Error, tls, transport::Failed};

/// How often the server is asked whether it is still there, and how long it may take to respond. Together, this is less
/// than the 15 s for which a cluster keeps the position of a waiting call.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// How much of a reply the server may send before the call has read it.
const REPLY_WINDOW: u32 = 4 << 20;
/// The same for all calls of a connection together. It is the maximum of HTTP/2, so that a call that does not read its
/// reply never keeps others from theirs.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;

/// Connections to one server.
pub(crate) struct Connections {
    connector: Connector,
    open: Mutex<Vec<Arc<Connection>>>,
    /// Only one call at a time opens a connection. The others wait, and then share the connection or the error.
    opening: tokio::sync::Mutex<String>,
    /// The number of errors so far.
    failures: AtomicUsize,
    lineage: Arc<Lineage>,
}

struct Connection {
    sender: SendRequest<Bytes>,
    /// Number of calls.
    calls: AtomicUsize,
}

/// The slot of one call in a connection.
struct Slot {
    connection: Arc<Connection>,
    is_new: bool,
}

impl Connections {
    pub(crate) fn new(connector: Connector) -> Self {
        Self {
            connector,
            open: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            failures: AtomicUsize::new(0),
            lineage: Arc::default(),
        }
    }

    /// Notes the clusters that respond in `lineage`.
    pub(crate) fn sharing(self, lineage: &Arc<Lineage>) -> Self {
        Self { lineage: Arc::clone(lineage), ..self }
    }

    /// Sends a request, on an open connection if possible.
    pub(crate) async fn send(&self, request: impl Fn() -> Result<Request<Bytes>, Error>) -> Result<Reply, Failed> {
        loop {
            let slot = self.slot().await.map_err(|error| Failed { is_unsent: true, ..error.into() })?;
            match slot.connection.exchange(request()?).await {
                Err(Broken::Closed(error)) => {
                    self.open.lock().retain(|open| !Arc::ptr_eq(open, &slot.connection));
                    if slot.is_new {
                        return Err(Failed { is_unsent: true, ..connection_error(&error).into() });
                    }
                }
                Err(Broken::Call(failed)) => return Err(failed),
                Ok((reply, cluster)) => {
                    self.lineage.note(cluster.as_ref());
                    return Ok(reply);
                }
            }
        }
    }

    async fn slot(&self) -> Result<Slot, Error> {
        if let Some(slot) = self.free_slot() {
            return Ok(slot);
        }
        let failures = self.failures.load(Relaxed);
        let mut last_error = self.opening.lock().await;
        if let Some(slot) = self.free_slot() {
            return Ok(slot);
        }
        if self.failures.load(Relaxed) != failures {
            return Err(Error::Connection(last_error.clone()));
        }
        match self.connect().await {
            Ok(connection) => {
                let connection = Arc::new(connection);
                let slot = Slot::new(&connection, true);
                self.open.lock().push(connection);
                Ok(slot)
            }
            Err(error) => {
                *last_error = error.clone();
                self.failures.fetch_add(1, Relaxed);
                Err(Error::Connection(error))
            }
        }
    }

    /// A slot in the first connection that has one.
    fn free_slot(&self) -> Option<Slot> {
        let open = self.open.lock();
        let has_capacity = |open: &&Arc<Connection>| open.calls.load(Relaxed) < open.sender.current_max_send_streams();
        open.iter().find(has_capacity).map(|open| Slot::new(open, false))
    }

    async fn connect(&self) -> Result<Connection, String> {
        let stream = self.connector.connect().await?;
        Connection::start(stream).await.map_err(|error| error.to_string())
    }
}

impl std::fmt::Debug for Connections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connections").field("address", &format_args!("{}", self.connector)).finish_non_exhaustive()
    }
}

impl Slot {
    fn new(connection: &Arc<Connection>, is_new: bool) -> Self {
        connection.calls.fetch_add(1, Relaxed);
        Self { connection: Arc::clone(connection), is_new }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.connection.calls.fetch_sub(1, Relaxed);
    }
}

/// Why a call has no reply.
enum Broken {
    /// The connection accepts no more calls, and the server did not process this one.
    Closed(h2::Error),
    /// Only this call failed, or it may have taken effect.
    Call(Failed),
}

impl From<h2::Error> for Broken {
    fn from(error: h2::Error) -> Self {
        // A GOAWAY ends the calls that the server has not processed. The others go on.
        if error.is_go_away() && error.is_remote() {
            return Self::Closed(error);
        }
        let is_unsent = error.is_remote() && error.reason() == Some(Reason::REFUSED_STREAM);
        Self::Call(Failed { is_unsent, ..connection_error(&error).into() })
    }
}

impl Connection {
    /// Starts the task that reads and writes the socket. It ends when the connection is no longer used.
    async fn start<T: AsyncRead + AsyncWrite + Unpin + Send + 'static>(socket: T) -> Result<Self, h2::Error> {
        let mut builder = Builder::new();
        builder.enable_push(false);
        builder.initial_window_size(REPLY_WINDOW).initial_connection_window_size(CONNECTION_WINDOW);
        let (sender, mut connection) = builder.handshake(Socket(socket)).await?;
        let pings = connection.ping_pong();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                ended = connection => tracing::debug!(?ended, "a connection has ended"),
                () = silence(pings) => tracing::debug!("the server does not answer pings: closing the connection"),
            }
        });
        Ok(Self { sender, calls: AtomicUsize::new(0) })
    }

    /// Returns the reply, and its header `Willow-Cluster`.
    async fn exchange(&self, request: Request<Bytes>) -> Result<(Reply, Option<HeaderValue>), Broken> {
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, ());
        let (response, mut stream) =
            self.sender.clone().send_request(request, body.is_empty()).map_err(Broken::Closed)?;
        if !body.is_empty() {
            // If this fails, the response says why.
            let _queued = stream.send_data(body, true);
        }
        let (mut head, mut rest) = response.await?.into_parts();
        let mut body = BytesMut::new();
        while let Some(piece) = rest.data().await {
            let piece = match piece {
                Ok(piece) => piece,
                // The reply is complete, and the server did not need the rest of the request.
                Err(error) if error.is_remote() && error.reason() == Some(Reason::NO_ERROR) => break,
                Err(error) => return Err(Broken::Call(connection_error(&error).into())),
            };
            if body.len() + piece.len() > REPLY_BYTES {
                return Err(Broken::Call(Error::Connection("the reply is too large".to_owned()).into()));
            }
            body.extend_from_slice(&piece);
            rest.flow_control().release_capacity(piece.len())?;
        }
        Ok(((head.status, body.freeze()), head.headers.remove(CLUSTER_HEADER)))
    }
}

fn connection_error(error: &h2::Error) -> Error {
    // This is how HTTP/1.1 looks to HTTP/2: the letters `HTT` are the length of a frame.
    if error.is_library() && error.reason() == Some(Reason::FRAME_SIZE_ERROR) {
        let text = "the server does not speak HTTP/2, has too many connections, or accepts only https URLs";
        return Error::Connection(text.to_owned());
    }
    Error::Connection(error.get_io().map_or_else(|| error.to_string(), tls::io_advice))
}

/// Completes when the server no longer answers pings.
async fn silence(pings: Option<PingPong>) {
    let Some(mut pings) = pings else { return std::future::pending().await };
    loop {
        tokio::time::sleep(PING_INTERVAL).await;
        if !matches!(tokio::time::timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// A socket that does not offer vectored writes. Then `h2` copies small bodies next to their headers. Otherwise, it
/// makes a write for each body of 256 bytes and more.
///
/// It also describes the errors of TLS, because `h2` keeps only their text.
struct Socket<T>(T);

impl<T: AsyncRead + Unpin> AsyncRead for Socket<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.0).poll_read(cx, buf);
        read.map_err(|error| io::Error::new(error.kind(), tls::io_advice(&error)))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Socket<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
