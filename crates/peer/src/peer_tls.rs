//! The certificate of a node, and the CA that it trusts. They can be renewed while the node runs.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, RwLock};
use rustls::{
    ClientConfig, Error, RootCertStore, ServerConfig,
    client::Resumption,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    version::TLS13,
};
use tokio_util::sync::CancellationToken;

use crate::{
    expiry::{first_end, last_end},
    pem::{CHECK_INTERVAL, PemError, PemFile, Renewal},
    verifier::{advice, node_verifier},
};

/// The cluster's CA certificates, in the folder of [`PeerTls::from_dir`].
pub const CA_FILE: &str = "ca.pem";
/// The node's certificate.
pub(crate) const NODE_FILE: &str = "node.pem";
/// Its private key.
pub(crate) const KEY_FILE: &str = "node.key";

/// Why connections end while both sides work.
pub(crate) const CA_HAS_GONE: &str = "a CA was removed from ca.pem, so all nodes connect again";

/// When warnings about the end of a certificate start.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 24 * 3600);

/// A node's certificate, and the CA that it trusts. Clones share them, also when they are renewed.
#[derive(Clone, Debug)]
pub struct PeerTls {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    folder: PathBuf,
    in_use: RwLock<InUse>,
    renewal: Mutex<Renewal<Files>>,
}

/// What new connections get.
#[derive(Clone, Debug)]
pub(crate) struct InUse {
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
    cas: Arc<RootCertStore>,
    /// Cancelled when a CA has gone.
    pub(crate) end: CancellationToken,
    /// When the node's certificate ends.
    ends: SystemTime,
    ca_ends: SystemTime,
}

impl PeerTls {
    /// Reads `ca.pem`, `node.pem` and `node.key`. A certificate that peers would refuse is refused here.
    ///
    /// # Errors
    /// [`PemError`], which names the file.
    pub fn from_dir(folder: impl AsRef<Path>) -> Result<Self, PemError> {
        Self::load(folder.as_ref(), true)
    }

    /// As [`Self::from_dir`], but without checking the node's own certificate. For tests of how peers check it.
    #[cfg(test)]
    pub(crate) fn unchecked(folder: &Path) -> Self {
        Self::load(folder, false).expect("readable files")
    }

    fn load(folder: &Path, check: bool) -> Result<Self, PemError> {
        let files = Files::read(folder)?;
        let in_use = files.in_use(check)?;
        files.warn(&in_use);
        let in_use = RwLock::new(in_use);
        let renewal = Mutex::new(Renewal::of(files));
        Ok(Self { shared: Arc::new(Shared { folder: folder.to_owned(), in_use, renewal }) })
    }

    pub(crate) fn in_use(&self) -> InUse {
        self.shared.in_use.read().clone()
    }

    /// The same, but it connects to other nodes in this way.
    #[cfg(test)]
    pub(crate) fn with_client(&self, client: ClientConfig) -> Self {
        let in_use = RwLock::new(InUse { client: Arc::new(client), ..self.in_use() });
        let folder = self.shared.folder.clone();
        let renewal = Mutex::new(Renewal::of(Files::read(&folder).expect("its files")));
        Self { shared: Arc::new(Shared { folder, in_use, renewal }) }
    }

    /// Loads the files again whenever they change. Tells `report` when the certificate in use or its CA ends. Never completes.
    pub async fn reload_when_changed(self, report: impl Fn(SystemTime)) {
        loop {
            let InUse { ends, ca_ends, .. } = self.in_use();
            report(ends.min(ca_ends));
            tokio::time::sleep(CHECK_INTERVAL).await;
            let tls = self.clone();
            // This only fails while the runtime shuts down.
            let _checked = tokio::task::spawn_blocking(move || tls.check()).await;
        }
    }

    /// Reads the files, and uses them if they are new and valid.
    pub(crate) fn check(&self) {
        let Shared { folder, in_use, renewal } = &*self.shared;
        let load = |files: &Files| {
            let new = files.in_use(true)?;
            let known = in_use.read();
            if !new.cas.roots.iter().any(|ca| known.cas.roots.contains(ca)) {
                // This node and the others would refuse each other.
                return Err(files.ca.fault(
                    "none of these CAs is in use now; to change the CA, put both into the ca.pem of all nodes first",
                ));
            }
            files.warn(&new);
            Ok(new)
        };
        if let Some(new) = renewal.lock().look(Files::read(folder), load) {
            in_use.write().replace(new);
            tracing::info!(folder = %folder.display(), "new connections between nodes use the new certificates");
        }
    }
}

impl InUse {
    /// Open connections go on, unless a CA has gone that vouched for nodes. Then every node must show its certificate again.
    fn replace(&mut self, new: Self) {
        let old = std::mem::replace(self, new);
        if old.cas.roots.iter().all(|ca| self.cas.roots.contains(ca)) {
            self.end = old.end;
        } else {
            old.end.cancel();
        }
    }
}

/// What a node reads.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Files {
    ca: PemFile,
    node: PemFile,
    key: PemFile,
}

impl Files {
    fn read(folder: &Path) -> Result<Self, PemError> {
        let read = |name: &str| {
            PemFile::read(&folder.join(name)).map_err(|PemError { path, reason }| PemError {
                path,
                reason: format!("{reason}; `willow cluster certs` makes {CA_FILE}, {NODE_FILE} and {KEY_FILE}"),
            })
        };
        Ok(Self { ca: read(CA_FILE)?, node: read(NODE_FILE)?, key: read(KEY_FILE)? })
    }

    fn in_use(&self, check: bool) -> Result<InUse, PemError> {
        let Self { ca, node, key } = self;
        let (roots, chain, private) = (Arc::new(ca.roots()?), node.certificates()?, key.private_key()?);
        let provider = Arc::new(ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .build()
            .map_err(|error| ca.fault(error))?;
        let ca_ends = last_end(ca.content()).map_err(|reason| ca.fault(reason))?;
        if check {
            // Checks of certificates ignore the end of the CA. If there are several, the last end counts, because the cluster
            // is changing to that CA.
            if ca_ends < SystemTime::now() {
                return Err(ca.fault("the CA has expired; make a new CA, and a new certificate for every node"));
            }
            check_own(&chain, &*clients, node)?;
        }
        let ends = first_end(&chain).unwrap_or(ca_ends);
        let client = client_config(&provider, Arc::clone(&roots), chain.clone(), private.clone_key());
        let server = server_config(&provider, clients, chain, private);
        let fault = |error: Error| key.fault(format!("{error}; check that it is the key of {NODE_FILE}"));
        let (client, server) = (Arc::new(client.map_err(fault)?), Arc::new(server.map_err(fault)?));
        Ok(InUse { client, server, cas: roots, end: CancellationToken::new(), ends, ca_ends })
    }

    /// Says what the operator should do soon.
    fn warn(&self, &InUse { ends, ca_ends, .. }: &InUse) {
        let (soon, file) = (SystemTime::now() + WARN_BEFORE, |file: &PemFile| file.path().display().to_string());
        if ends < soon {
            tracing::warn!(
                file = file(&self.node),
                "this node's certificate expires within 30 days; make a new one with `willow cluster certs`"
            );
        }
        if ca_ends < soon {
            tracing::warn!(
                file = file(&self.ca),
                "the cluster's CA expires within 30 days; make a new CA, and new certificates for all nodes"
            );
        }
        // This is not an error, because some mounts set their own file modes.
        #[cfg(unix)]
        if let Ok(data) = std::fs::metadata(self.key.path())
            && std::os::unix::fs::MetadataExt::mode(&data) & 0o077 != 0
        {
            tracing::warn!(
                file = file(&self.key),
                "other users of this machine can read this node's private key; run `chmod 600` on it"
            );
        }
    }
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(node_verifier(roots, provider)?)
        .with_client_auth_cert(chain, key)?;
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn server_config(
    provider: &Arc<CryptoProvider>,
    clients: Arc<dyn ClientCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, key)?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Checks the node's own certificate as its peers would.
fn check_own(chain: &[CertificateDer<'_>], verifier: &dyn ClientCertVerifier, file: &PemFile) -> Result<(), PemError> {
    let Some((leaf, between)) = chain.split_first() else { return Ok(()) };
    let checked = verifier.verify_client_cert(leaf, between, UnixTime::now());
    checked.map(drop).map_err(|error| file.fault(advice(&error)))
}
