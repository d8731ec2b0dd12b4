//! The lifecycle of a server: startup, background tasks, reloading and shutdown. It also owns the offline operations on a
//! data directory.

mod administrator;
mod control;
mod key_refresh;
pub(crate) mod offline;
pub(crate) mod peering;
mod restores;
mod start;

use std::{fs, future::Future, io, net::SocketAddr, path::Path, sync::Arc};

use tokio::{
    net::{TcpListener, TcpSocket},
    task::JoinHandle,
};
use tokio_util::task::AbortOnDropHandle;
use willow_node::{AcceptLossError, BackupContents, RestoreError, StartError};
use willow_peer::pem::PemFile;

use crate::{
    Config, ConfigError,
    app::App,
    backend::{Backend, BoxFuture},
    http::{Acceptor, Tls},
    lifecycle::peering::{PeeringError, Peers},
    metrics::Metrics,
    os,
    resources::threads::Threads,
    routes::table,
};
use start::{Started, accept_loss, start_node};

pub use administrator::recover;
pub use control::Control;
pub use restores::{RestoreFrom, restore_space};

/// Why the server did not start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A setting is out of range.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file with certificates cannot be used.
    #[error(transparent)]
    Certificate(#[from] willow_peer::pem::PemError),
    /// The node did not start.
    #[error("the node did not start")]
    Node(#[from] StartError),
    /// A backup was not restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// A loss of data was not accepted.
    #[error(transparent)]
    AcceptLoss(#[from] AcceptLossError),
    /// This node cannot work with other nodes.
    #[error(transparent)]
    Peering(#[from] PeeringError),
    /// The file with the token of the first administrator cannot be written, or contains none.
    #[error("the token of the first administrator cannot be used")]
    Token(#[source] io::Error),
    /// The data directory cannot be created.
    #[error("the data directory cannot be created")]
    Folder(#[source] io::Error),
    /// The settings or the key of the continuous backups are wrong.
    #[error("the backup storage cannot be used")]
    Backups(#[source] willow_archive::Error),
    /// The audit log cannot be opened.
    #[error("the audit log cannot be opened")]
    Audit(#[source] io::Error),
    /// The system cannot start the threads.
    #[error("the server's threads cannot be started")]
    Threads(#[source] io::Error),
    /// The address cannot be listened on.
    #[error("cannot listen on {addr}{}", hint(.source))]
    Listen {
        /// The address asked for.
        addr: SocketAddr,
        /// Why.
        source: io::Error,
    },
}

fn hint(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::AddrInUse { " (is another server running there?)" } else { "" }
}

/// How many connections the kernel keeps until we accept them.
const BACKLOG: u32 = 1024;

fn bind(addr: SocketAddr) -> Result<TcpSocket, RunError> {
    let bound = || {
        let socket = if addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        // Otherwise, the address could not be used again for a minute after a restart.
        socket.set_reuseaddr(true)?;
        socket.bind(addr)?;
        Ok(socket)
    };
    bound().map_err(|source| RunError::Listen { addr, source })
}

/// A server that listens.
#[derive(Debug)]
pub struct Server {
    app: Arc<App>,
    listener: TcpListener,
    addr: SocketAddr,
    tls: Option<Arc<Tls>>,
    peers: Option<Peers>,
    /// Completes when the node knows whether it can serve.
    readiness: Option<JoinHandle<Result<(), StartError>>>,
    restored: Option<BackupContents>,
    salvaged: Option<BackupContents>,
    /// Whether it creates the administrators whose tokens are in the data directory.
    appoints: bool,
}

impl Server {
    /// Starts a node with the data directory, and listens. A node of a cluster listens as soon as it belongs to the
    /// cluster. This can take until the other nodes have started. `/readyz` says when it serves.
    ///
    /// # Errors
    /// See [`RunError`].
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, RunError>> {
        // Boxed, so that the server's code is compiled in this crate, and not in the program.
        Box::pin(Self::start_now(config))
    }

    async fn start_now(config: Config) -> Result<Self, RunError> {
        config.validate()?;
        os::raise_open_files_limit();
        crate::backups::open_archive(&config).map_err(RunError::Backups)?;
        let tls = Tls::load(&config)?;
        if let Some(file) = &config.issuer_ca {
            PemFile::read(file)?.roots()?;
        }
        // Take the address first, so that no data directory is created if this fails. Listen only when the node can
        // respond. Until then, connections are refused, and do not have to wait.
        let socket = bind(config.listen)?;
        let listen = socket.local_addr().map_err(|source| RunError::Listen { addr: config.listen, source })?;
        let threads = Threads::start().map_err(RunError::Threads)?;
        // A server that others can reach refuses all clients until its new cluster has an administrator.
        let is_new =
            !willow_node::is_member(willow_node::Config::new(&config.data_dir).vfs.as_ref(), &config.data_dir)?;
        let is_reachable = config.is_reachable();
        create_folder(&config.data_dir).map_err(RunError::Folder)?;
        administrator::check(&config).map_err(RunError::Token)?;
        // A server that is killed at this moment must not serve anonymous clients at its next start.
        let may_found = is_reachable && is_new && (config.bootstrap || config.peer_listen.is_none());
        if may_found && config.restore.is_none() {
            administrator::prepare(&config).map_err(RunError::Token)?;
        }
        let accepting = threads.node().spawn(accept_loss(config.clone()));
        let salvaged = accepting.await.map_err(|error| StartError::Raft(error.to_string()))??;
        let starting = threads.node().spawn(start_node(config.clone(), listen));
        let Started { node, peers, restored } =
            starting.await.map_err(|error| StartError::Raft(error.to_string()))??;
        if may_found || is_reachable && salvaged.is_some() {
            match node.is_first() && !node.directory().is_on {
                true => administrator::prepare(&config).map_err(RunError::Token)?,
                false => administrator::is_not_needed(&config).map_err(RunError::Token)?,
            }
        }
        let needs_administrator = is_reachable && (is_new || administrator::is_missing(&config));
        let mut server = Self::listen(config, socket, Arc::new(node.clone()), threads, tls)?;
        let _first = server.app.needs_administrator.set(needs_administrator);
        server.appoints = true;
        (server.restored, server.salvaged) = (restored, salvaged);
        if let Some(peers) = peers {
            server.peers = Some(peers);
            server.readiness = Some(tokio::spawn(async move { node.ready().await }));
        }
        Ok(server)
    }

    /// Listens for a node that is already running.
    #[cfg(test)]
    pub(crate) fn with_backend(config: Config, backend: Arc<dyn Backend>) -> Result<Self, RunError> {
        config.validate()?;
        let tls = Tls::load(&config)?;
        let socket = bind(config.listen)?;
        Self::listen(config, socket, backend, Threads::start().map_err(RunError::Threads)?, tls)
    }

    fn listen(
        config: Config,
        socket: TcpSocket,
        backend: Arc<dyn Backend>,
        threads: Threads,
        tls: Option<Arc<Tls>>,
    ) -> Result<Self, RunError> {
        let failed = |source| RunError::Listen { addr: config.listen, source };
        // Connections are accepted on the thread of the node.
        let listener = {
            let _entered = threads.node().enter();
            socket.listen(BACKLOG).map_err(failed)?
        };
        let addr = listener.local_addr().map_err(failed)?;
        let metrics = Metrics::new(table::all().count());
        let archive = crate::backups::open_archive(&config).map_err(RunError::Backups)?;
        let app = Arc::new(App::new(config, backend, threads, metrics, archive).map_err(RunError::Audit)?);
        crate::backups::continuous::start(&app).map_err(RunError::Threads)?;
        Ok(Self {
            app,
            listener,
            addr,
            tls,
            peers: None,
            readiness: None,
            restored: None,
            salvaged: None,
            appoints: false,
        })
    }

    /// Where it listens.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// The URL of this address.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", self.app.config().scheme(), self.addr)
    }

    /// Controls the server while it runs.
    #[must_use]
    pub fn control(&self) -> Control {
        Control(Arc::downgrade(&self.app))
    }

    /// What was restored, if this server has just created its cluster from a backup.
    #[must_use]
    pub fn restored(&self) -> Option<&BackupContents> {
        self.restored.as_ref()
    }

    /// What is left, if this server has just accepted a loss of data.
    #[must_use]
    pub fn salvaged(&self) -> Option<&BackupContents> {
        self.salvaged.as_ref()
    }

    /// Serves until `shutdown` completes. Then waiting calls get a 503 that says they can be retried, and running
    /// requests may continue for a while. The node gives up its leadership and stops, and connections to other nodes
    /// are closed.
    ///
    /// # Errors If the node can never serve.
    pub fn run<'a>(self, shutdown: impl Future<Output = ()> + Send + 'a) -> BoxFuture<'a, Result<(), RunError>> {
        Box::pin(self.run_until(Box::pin(shutdown)))
    }

    async fn run_until(self, shutdown: BoxFuture<'_, ()>) -> Result<(), RunError> {
        let Self { app, listener, addr, tls, peers, readiness, restored: _, salvaged: _, appoints } = self;
        let (config, max_connections) = (app.config(), app.connections.size());
        tracing::info!(%addr, data_dir = %config.data_dir.display(), max_connections, "listening");
        if max_connections < config.max_connections {
            let limit = app.name_of_connections_limit();
            tracing::warn!(
                max_connections,
                limit,
                "the limit on open files allows fewer connections than the settings"
            );
        }
        let _reloading_for_clients =
            tls.clone().map(|tls| AbortOnDropHandle::new(tokio::spawn(tls.reload_when_changed(Arc::clone(&app)))));
        let _reloading_for_nodes = peers.as_ref().and_then(|peers| peers.tls.clone()).map(|tls| {
            let app = Arc::clone(&app);
            let report = move |ends| app.metrics.certificate_ends("nodes", Some(ends));
            AbortOnDropHandle::new(tokio::spawn(tls.reload_when_changed(report)))
        });
        let appointing = administrator::appoint(Arc::clone(&app));
        let _appointing = appoints.then(|| AbortOnDropHandle::new(app.threads.node().spawn(appointing)));
        let restoring = restores::serve(Arc::clone(&app));
        let _restoring = appoints.then(|| AbortOnDropHandle::new(app.threads.long_calls().spawn(restoring)));
        let watched = Arc::clone(&app);
        let watching = async move { watched.memory.watch(&watched.backend).await };
        let _watching = AbortOnDropHandle::new(app.threads.long_calls().spawn(watching));
        let refreshing = key_refresh::run(Arc::clone(&app));
        let _refreshing = AbortOnDropHandle::new(app.threads.long_calls().spawn(refreshing));
        let acceptor = Arc::new(Acceptor::new(&app, tls));
        let accept = Arc::clone(&acceptor).accept(listener);
        let accepting = AbortOnDropHandle::new(app.threads.node().spawn(accept));
        let ended = tokio::select! {
            () = shutdown => Ok(()),
            error = failure(readiness) => Err(error),
        };
        tracing::info!("shutting down");
        drop(accepting);
        acceptor.drain().await;
        app.backend.shutdown().await;
        if let Some(peers) = peers {
            peers.stop().await;
        }
        tracing::info!("stopped");
        ended
    }
}

/// Creates the data directory, unless it exists. Only its owner may read it, because it contains everything.
fn create_folder(folder: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(builder.recursive(true), 0o700);
    builder.create(folder)
}

/// Why a node does not become ready. Never completes if it does.
async fn failure(readiness: Option<JoinHandle<Result<(), StartError>>>) -> RunError {
    if let Some(readiness) = readiness {
        match readiness.await {
            Ok(Ok(())) => tracing::info!("ready"),
            Ok(Err(error)) => return error.into(),
            Err(error) => return StartError::Raft(error.to_string()).into(),
        }
    }
    std::future::pending().await
}

/// Starts a server, passes it to `listening`, and serves until `shutdown` completes. It can also be shut down while it waits
/// for its cluster.
///
/// # Errors
/// See [`RunError`].
pub async fn run(
    config: Config,
    shutdown: impl Future<Output = ()> + Send,
    listening: impl FnOnce(&Server),
) -> Result<(), RunError> {
    let mut shutdown = std::pin::pin!(shutdown);
    let server = tokio::select! {
        server = Server::start(config) => server?,
        () = &mut shutdown => return Ok(()),
    };
    listening(&server);
    server.run(shutdown).await
}
