//! Accepts connections, gives each one a thread, and drains them at shutdown.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Handle,
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{connection, poll_on_wake, refuse, tls::Tls};
use crate::{
    admission::overflow,
    app::App,
    resources::capacity::{Capacity, Tenant},
    router,
};

/// How long to wait if a connection could not be accepted for lack of resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How often the log says so.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// What all connections share.
pub(crate) struct Acceptor {
    app: Arc<App>,
    pages: axum::Router,
    tls: Option<Arc<Tls>>,
    connections: TaskTracker,
    /// For connections beyond the limit. See [`overflow`].
    overflow_slots: Arc<Capacity>,
    /// Ends the connections that are left after the shutdown time.
    abort: CancellationToken,
}

impl Acceptor {
    pub(crate) fn new(app: &Arc<App>, tls: Option<Arc<Tls>>) -> Self {
        Self {
            app: Arc::clone(app),
            pages: router::pages(),
            tls,
            connections: TaskTracker::new(),
            overflow_slots: Capacity::new(overflow::MAX_CONCURRENT),
            abort: CancellationToken::new(),
        }
    }

    pub(crate) async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut warned: Option<Instant> = None;
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    if let Err(error) = self.serve(stream, Tenant::at(from.ip())) {
                        tracing::warn!(%error, "a connection could not be passed to its thread");
                    }
                }
                Err(error) => {
                    // For example, the whole system has too many open files. Some will be closed.
                    if warned.is_none_or(|warned| warned.elapsed() > WARN_EVERY) {
                        tracing::warn!(%error, "connections cannot be accepted");
                        warned = Some(Instant::now());
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn serve(&self, stream: TcpStream, at: Tenant) -> io::Result<()> {
        let (slot, is_overflow) = match self.app.connections.take(at, 1) {
            Some(slot) => (slot, false),
            None => match self.overflow_slots.take(at, 1) {
                Some(slot) => (slot, true),
                None => {
                    self.close(&stream);
                    return Ok(());
                }
            },
        };
        // Replies are written in one piece, so waiting for more data would only delay them.
        let _set = stream.set_nodelay(true);
        let thread = self.app.threads.for_connection();
        let stream = moved(stream, &thread.handle)?;
        let (app, pages, tls) = (Arc::clone(&self.app), self.pages.clone(), self.tls.clone());
        let serving = connection::serve(stream, (at, is_overflow), app, pages, tls);
        let abort = self.abort.clone();
        let open = self.app.metrics.connection();
        let handle = thread.handle.clone();
        let served = async move {
            let _open = (open, thread, slot);
            tokio::select! {
                () = serving => {}
                () = poll_on_wake::PollOnWake::new(abort.cancelled()) => {}
            }
        };
        if is_overflow {
            self.connections.spawn_on(async { drop(timeout(overflow::TIMEOUT, served).await) }, &handle);
        } else {
            self.connections.spawn_on(served, &handle);
        }
        Ok(())
    }

    /// Closes a connection for which there is not even a short response.
    fn close(&self, stream: &TcpStream) {
        self.app.metrics.connections_refused.inc();
        if self.tls.is_none() {
            // The buffer of the socket is empty, so the response fits. But if a request has arrived, its client sees
            // only a reset.
            let _sent = stream.try_write(refuse::response_text(&self.app.too_many_connections()).as_bytes());
        }
    }

    /// Ends waiting calls, lets running requests continue for a while, and then ends the rest.
    pub(crate) async fn drain(&self) {
        self.app.stopping.cancel();
        if let Some(tls) = &self.tls {
            tls.end_connections();
        }
        self.connections.close();
        if timeout(self.app.config().shutdown_grace(), self.connections.wait()).await.is_err() {
            tracing::warn!(connections = self.connections.len(), "closing the connections that are still open");
            self.abort.cancel();
            self.connections.wait().await;
        }
    }
}

/// Moves a connection to the threads of another runtime.
fn moved(stream: TcpStream, to: &Handle) -> io::Result<TcpStream> {
    let stream = stream.into_std()?;
    let _entered = to.enter();
    TcpStream::from_std(stream)
}
