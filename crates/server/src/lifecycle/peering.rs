//! Listens for other nodes. This starts before our node exists, and ends after it has stopped.

use std::sync::Arc;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use willow_node::{Peering, ServiceHandle, Start};
use willow_peer::{BindError, PeerListener, PeerTls, PeerTransport, Security, pem::PemError};

use crate::Config;

/// Why this node cannot work with other nodes.
#[derive(Debug, thiserror::Error)]
pub enum PeeringError {
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] PemError),
    /// The address cannot be listened on.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The data directory is empty, and no setting says which cluster to create or join.
    #[error(
        "the data directory {0} is empty: start the first node with --bootstrap, and every other with --join and the \
         peer address of one that runs"
    )]
    NoStart(std::path::PathBuf),
}

/// The listener for peers, running.
#[derive(Debug)]
pub(crate) struct Peers {
    stop: CancellationToken,
    serving: JoinHandle<()>,
    /// The certificate of this node, if it has one.
    pub(crate) tls: Option<PeerTls>,
}

impl Peers {
    /// Starts to listen. Until the node is open, others get the response that it does not belong to a cluster yet.
    pub(crate) async fn listen(
        config: &Config,
        addr: std::net::SocketAddr,
        client_url: String,
    ) -> Result<(Self, Peering), PeeringError> {
        let tls = config.peer_certs.as_ref().map(PeerTls::from_dir).transpose()?;
        let security = tls.clone().map_or(Security::Insecure, Security::Tls);
        let listener = PeerListener::bind(addr, security.clone()).await?;
        let peer_addr = config.peer_addr.clone().unwrap_or_else(|| listener.local_addr().to_string());
        tracing::info!(addr = %listener.local_addr(), %peer_addr, tls = config.peer_certs.is_some(), "listening for peers");
        let service = ServiceHandle::default();
        let stop = CancellationToken::new();
        let serving = listener.serve(Arc::new(service.clone()), stop.clone().cancelled_owned());
        let peers = Self { stop, serving: tokio::spawn(serving), tls };
        let transport = Arc::new(PeerTransport::new(security));
        let start = match config.bootstrap {
            true => Start::Bootstrap { others: config.join.clone() },
            false => Start::Join { members: config.join.clone() },
        };
        Ok((peers, Peering { transport, service, peer_addr, client_url, start }))
    }

    /// Closes all connections.
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        if let Err(error) = self.serving.await {
            tracing::error!(%error, "the listener for peers has failed");
        }
    }
}
