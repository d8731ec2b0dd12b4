//! A connection, and the pool of idle connections.
//!
//! Each call drives its own connection: there are no extra tasks for connections, so a request needs no extra switch
//! between tasks or threads. Dropping a call closes its connection. This tells the server that the caller is gone.

mod upload;

use std::{
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use willow_api::cluster::CLUSTER_HEADER;

use super::{
    connector::{Connector, Stream},
    lineage::Lineage,
};
use crate::{BackupError, Error, tls, transport::Failed};

/// Largest reply in bytes. Enough for a dequeue of many large items.
pub(crate) const REPLY_BYTES: usize = 256 << 20;
/// Idle connections are not reused after this time, because proxies drop them.
const IDLE: Duration = Duration::from_secs(60);

/// Status and complete body.
pub(crate) type Reply = (StatusCode, Bytes);

type Driver = http1::Connection<TokioIo<Stream>, Full<Bytes>>;

/// An open connection that no request is using.
struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    /// Reads and writes the socket. `None` after the connection has ended.
    driver: Option<Pin<Box<Driver>>>,
    wakes: Arc<Wakes>,
    idle_since: Instant,
}

/// Idle connections to one server.
pub(crate) struct Pool {
    connector: Connector,
    /// Most idle connections that are kept.
    most: usize,
    idle: Mutex<Vec<Connection>>,
    lineage: Arc<Lineage>,
}

/// Result of sending a request on one connection.
enum Sent {
    /// With the header `Willow-Cluster`.
    Replied(Reply, Option<HeaderValue>),
    /// The connection had already ended, for this reason, so nothing was sent.
    NotSent(Box<Request<Full<Bytes>>>, Error),
}

impl Pool {
    pub(crate) fn new(connector: Connector, most: usize) -> Self {
        Self { connector, most, idle: Mutex::default(), lineage: Arc::default() }
    }

    /// Notes the clusters that respond in `lineage`.
    pub(crate) fn sharing(self, lineage: &Arc<Lineage>) -> Self {
        Self { lineage: Arc::clone(lineage), ..self }
    }

    /// Sends a request, on an idle connection if possible.
    pub(crate) async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<Reply, Failed> {
        let unsent = |error| Failed { is_unsent: true, ..Failed::from(error) };
        loop {
            let (mut connection, is_new) = match self.take() {
                Some(idle) => (idle, false),
                None => (self.connect().await.map_err(unsent)?, true),
            };
            match connection.send(request).await? {
                Sent::Replied(reply, cluster) => {
                    self.lineage.note(cluster.as_ref());
                    self.put_back(connection);
                    return Ok(reply);
                }
                Sent::NotSent(_, error) if is_new => return Err(unsent(error)),
                Sent::NotSent(unsent, _) => request = *unsent,
            }
        }
    }

    /// Sends a request on a new connection, and passes the body of a successful reply to `sink` as it arrives. The body
    /// of an error reply is returned instead.
    pub(crate) async fn download(
        &self,
        request: Request<Full<Bytes>>,
        mut sink: impl FnMut(&[u8]) -> std::io::Result<()> + Send,
    ) -> Result<Reply, BackupError> {
        let mut download = match self.open(request).await? {
            Ok(download) => download,
            Err(reply) => return Ok(reply),
        };
        while let Some(data) = download.next().await? {
            sink(&data).map_err(BackupError::Write)?;
        }
        Ok((StatusCode::OK, Bytes::new()))
    }

    /// Sends a request on a new connection, and hands out a successful reply before its body has arrived. The inner error is an
    /// error reply with its body.
    pub(crate) async fn open(&self, request: Request<Full<Bytes>>) -> Result<Result<Download, Reply>, Error> {
        let Connection { mut sender, driver, .. } = self.connect().await?;
        // Before the driver runs, so that the request is told why the connection ends.
        let response = sender.send_request(request);
        let driver = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Some(driver) = driver {
                drop(driver.await);
            }
        }));
        let response = response.await.map_err(|error| broken(&error))?;
        self.lineage.note(response.headers().get(CLUSTER_HEADER));
        if !response.status().is_success() {
            return Ok(Err(read(response).await?));
        }
        Ok(Ok(Download { body: response.into_body(), _driver: driver }))
    }

    /// The open connection that was used last. Drops those that are closed.
    fn take(&self) -> Option<Connection> {
        loop {
            // A separate statement, so that the lock is released before the connection is checked.
            let mut idle = self.idle.lock().pop()?;
            if idle.idle_since.elapsed() < IDLE && idle.is_usable() {
                return Some(idle);
            }
        }
    }

    fn put_back(&self, mut connection: Connection) {
        if !connection.is_usable() {
            return;
        }
        connection.idle_since = Instant::now();
        let mut idle = self.idle.lock();
        if idle.len() < self.most {
            idle.push(connection);
        }
    }

    async fn connect(&self) -> Result<Connection, Error> {
        Connection::start(self.connector.connect().await.map_err(Error::Connection)?).await
    }
}

/// The body of a reply that is still arriving. Dropping it closes the connection.
#[derive(Debug)]
pub(crate) struct Download {
    body: Incoming,
    _driver: AbortOnDropHandle<()>,
}

impl Download {
    /// The next part. `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(frame) = self.body.frame().await {
            if let Ok(data) = frame.map_err(|error| broken(&error))?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pool").field("address", &format_args!("{}", self.connector)).finish_non_exhaustive()
    }
}

impl Connection {
    async fn start(stream: Stream) -> Result<Self, Error> {
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error))?;
        Ok(Self { sender, driver: Some(Box::pin(driver)), wakes: Arc::default(), idle_since: Instant::now() })
    }

    /// Whether the connection can take another request. First lets hyper process pending events.
    fn is_usable(&mut self) -> bool {
        drive(&mut self.driver, &mut Context::from_waker(Waker::noop()));
        self.driver.is_some() && self.sender.is_ready()
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Sent, Error> {
        let Self { sender, driver, wakes, .. } = self;
        let mut exchange = pin!(async {
            match sender.try_send_request(request).await {
                Ok(mut response) => {
                    let cluster = response.headers_mut().remove(CLUSTER_HEADER);
                    read(response).await.map(|reply| Sent::Replied(reply, cluster))
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) => Ok(Sent::NotSent(Box::new(unsent), ended_early(error.error()))),
                    None => Err(broken(error.error())),
                },
            }
        });
        let waker = Waker::from(Arc::clone(wakes));
        std::future::poll_fn(|cx| {
            let mut inner = Context::from_waker(&waker);
            wakes.begin(cx.waker());
            loop {
                if let Poll::Ready(sent) = exchange.as_mut().poll(&mut inner) {
                    return Poll::Ready(sent);
                }
                drive(driver, &mut inner);
                if wakes.may_rest() {
                    return Poll::Pending;
                }
            }
        })
        .await
    }
}

/// Polls a driver, and drops it as soon as it ends. A request that it has not sent then gets an error.
fn drive(driver: &mut Option<Pin<Box<Driver>>>, cx: &mut Context<'_>) {
    if driver.as_mut().is_some_and(|driver| driver.as_mut().poll(cx).is_ready()) {
        *driver = None;
    }
}

async fn read(response: Response<Incoming>) -> Result<Reply, Error> {
    let status = response.status();
    let body = Limited::new(response.into_body(), REPLY_BYTES).collect().await;
    let body = body.map_err(|error| Error::Connection(error.to_string()))?;
    Ok((status, body.to_bytes()))
}

fn broken(error: &hyper::Error) -> Error {
    Error::Connection(tls::cause(error))
}

/// Why a request could not be sent. With TLS 1.3, a server refuses the certificate of a client only after the client has
/// finished its handshake. So the reason may come before the request is sent, or after it.
fn ended_early(error: &hyper::Error) -> Error {
    if std::error::Error::source(error).is_some_and(<dyn std::error::Error>::is::<hyper::Error>) {
        return broken(error);
    }
    Error::Connection("closed by the server before the first request".to_owned())
}

/// Handles wake-ups between the two halves of a call: the request and the connection. They are polled in turn until
/// neither has woken the other. Only later wake-ups go to the task.
#[derive(Default)]
struct Wakes(Mutex<WakeState>);

#[derive(Default)]
struct WakeState {
    is_polling: bool,
    is_woken: bool,
    task: Option<Waker>,
}

impl Wakes {
    fn begin(&self, task: &Waker) {
        let mut state = self.0.lock();
        state.is_polling = true;
        state.is_woken = false;
        match &mut state.task {
            Some(known) => known.clone_from(task),
            unknown => *unknown = Some(task.clone()),
        }
    }

    /// Whether neither half was woken since the last turn. If so, the next wake-up goes to the task.
    fn may_rest(&self) -> bool {
        let mut state = self.0.lock();
        state.is_polling = std::mem::take(&mut state.is_woken);
        !state.is_polling
    }
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let task = {
            let mut state = self.0.lock();
            state.is_woken = true;
            if state.is_polling { None } else { state.task.clone() }
        };
        if let Some(task) = task {
            task.wake();
        }
    }
}

#[cfg(test)]
mod tests;
