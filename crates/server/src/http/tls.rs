//! TLS between clients and the server. The certificates can change while the server runs.
//!
//! ```text
//!  files ─► did they change? ─► are they valid? ─ yes ─► new connections use them
//!           (every 2 s)                         └ no ──► a warning, and nothing changes
//! ```
//! A client may show a certificate, too. It comes from a CA of its own, never from that of the nodes: a node may do
//! everything.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, RwLock};
use rustls::{
    RootCertStore, ServerConfig,
    crypto::ring,
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    version::{TLS12, TLS13},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use willow_api::{ErrorCode, Problem};
use willow_peer::{
    certs::first_end,
    pem::{CHECK_INTERVAL, PemError, PemFile, Renewal},
};

use super::{
    refuse::{close_after_read, refuse},
    stream::{Socket, Stream},
};
use crate::{Config, app::App, auth::ClientCertificate};

/// The first byte of every TLS connection: the type of a handshake record (RFC 8446, 5.1).
const HANDSHAKE: u8 = 22;
/// How long a client may take to read why TLS has failed. With TLS 1.3, it sends its first request before that.
const LINGER: Duration = Duration::from_secs(2);

/// The certificates in use, and the files that they come from.
pub(crate) struct Tls {
    paths: Paths,
    in_use: RwLock<InUse>,
    renewal: Mutex<Renewal<Files>>,
}

/// What new connections get.
struct InUse {
    config: Arc<ServerConfig>,
    /// When the server's certificate ends, if this could be read.
    ends: Option<SystemTime>,
    client_ca: Option<PemFile>,
    /// Ends the connections of clients that have shown a certificate.
    end: CancellationToken,
}

/// A connection on which TLS has started.
pub(super) struct Secured {
    pub(super) stream: Stream,
    /// The certificate that the client has shown. One of the CAs for clients vouches for it.
    pub(super) certificate: Option<ClientCertificate>,
    /// Cancelled when other CAs vouch for clients, or the server stops.
    pub(super) end: CancellationToken,
}

impl Tls {
    /// Reads the files that the settings name. `None` if the server works without TLS.
    pub(crate) fn load(config: &Config) -> Result<Option<Arc<Self>>, PemError> {
        let Some(paths) = Paths::of(config) else { return Ok(None) };
        let files = paths.read()?;
        let in_use = RwLock::new(files.in_use()?);
        let renewal = Mutex::new(Renewal::of(files));
        Ok(Some(Arc::new(Self { paths, in_use, renewal })))
    }

    /// Loads the certificates again whenever the files change, and keeps the metric of their end. Never completes.
    pub(crate) async fn reload_when_changed(self: Arc<Self>, app: Arc<App>) {
        loop {
            let ends = self.in_use.read().ends;
            app.metrics.certificate_ends("clients", ends);
            tokio::time::sleep(CHECK_INTERVAL).await;
            let tls = Arc::clone(&self);
            // This only fails while the runtime shuts down.
            let _checked = tokio::task::spawn_blocking(move || tls.check()).await;
        }
    }

    /// Reads the files, and uses them if they are new and valid.
    fn check(&self) {
        if let Some(new) = self.renewal.lock().look(self.paths.read(), Files::in_use) {
            self.replace(new);
            tracing::info!(certificate = %self.paths.certificate.display(), "new connections use the new certificates");
        }
    }

    /// Open connections continue. But if other CAs vouch for clients now, those with a certificate must show it again,
    /// on a new connection.
    fn replace(&self, new: InUse) {
        let mut in_use = self.in_use.write();
        let old = std::mem::replace(&mut *in_use, new);
        if old.client_ca == in_use.client_ca {
            in_use.end = old.end;
        } else {
            old.end.cancel();
        }
    }

    /// Ends the connections of clients that have shown a certificate, as soon as their requests have their responses.
    pub(super) fn end_connections(&self) {
        self.in_use.read().end.cancel();
    }

    /// Starts TLS on a connection.
    pub(super) async fn accept(&self, socket: Socket) -> io::Result<Secured> {
        if socket.first_byte().await?.is_some_and(|byte| byte != HANDSHAKE && byte.is_ascii_uppercase()) {
            let detail = "this server accepts only HTTPS; write the URL with https://";
            refuse(socket, &Problem::new(ErrorCode::HttpsRequired, detail)).await?;
            return Err(io::Error::other("the client does not use TLS"));
        }
        let (config, end) = {
            let in_use = self.in_use.read();
            (Arc::clone(&in_use.config), in_use.end.clone())
        };
        let stream = match TlsAcceptor::from(config).accept(socket).into_fallible().await {
            Ok(stream) => stream,
            Err((error, socket)) => {
                let _given_up = tokio::time::timeout(LINGER, close_after_read(socket)).await;
                return Err(error);
            }
        };
        let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let certificate = shown.map(ClientCertificate::read).transpose()?;
        if let Some(ClientCertificate { names, .. }) = &certificate {
            tracing::debug!(?names, "a client has presented its certificate");
        }
        Ok(Secured { stream: Stream::Right(Box::new(stream)), certificate, end })
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Everything else contains private keys.
        f.debug_struct("Tls").field("paths", &self.paths).finish_non_exhaustive()
    }
}

/// The files that the settings name.
#[derive(Debug)]
struct Paths {
    certificate: PathBuf,
    key: PathBuf,
    client_ca: Option<PathBuf>,
    /// The CA of the nodes.
    node_ca: Option<PathBuf>,
}

impl Paths {
    fn of(config: &Config) -> Option<Self> {
        let (certificate, key) = (config.tls_cert.clone()?, config.tls_key.clone()?);
        let node_ca = config.peer_certs.as_ref().map(|folder| folder.join(willow_peer::CA_FILE));
        Some(Self { certificate, key, client_ca: config.client_ca.clone(), node_ca })
    }

    fn read(&self) -> Result<Files, PemError> {
        let optional = |path: &Option<PathBuf>| path.as_deref().map(PemFile::read).transpose();
        Ok(Files {
            certificate: PemFile::read(&self.certificate)?,
            key: PemFile::read(&self.key)?,
            client_ca: optional(&self.client_ca)?,
            node_ca: optional(&self.node_ca)?,
        })
    }
}

/// The content of these files.
#[derive(Clone, PartialEq, Eq)]
struct Files {
    certificate: PemFile,
    key: PemFile,
    client_ca: Option<PemFile>,
    node_ca: Option<PemFile>,
}

impl Files {
    fn in_use(&self) -> Result<InUse, PemError> {
        let (config, client_ca) = (Arc::new(self.server_config()?), self.client_ca.clone());
        let ends = first_end(&self.certificate.certificates()?);
        Ok(InUse { config, ends, client_ca, end: CancellationToken::new() })
    }

    fn server_config(&self) -> Result<ServerConfig, PemError> {
        let provider = Arc::new(ring::default_provider());
        let clients = match self.client_roots()? {
            None => WebPkiClientVerifier::no_client_auth(),
            Some((file, roots)) => {
                let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
                verifier.allow_unauthenticated().build().map_err(|error| file.fault(error))?
            }
        };
        let (chain, key) = (self.certificate.certificates()?, self.key.private_key()?);
        let fault = |error| self.key.fault(format!("{error}; check that it is the key of the certificate"));
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(fault)?
            .with_client_cert_verifier(clients)
            .with_single_cert(chain, key)
            .map_err(fault)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // A client that resumes a session does not show a certificate again, even if it has expired in the meantime.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// The CAs that vouch for clients.
    fn client_roots(&self) -> Result<Option<(&PemFile, RootCertStore)>, PemError> {
        let Some(file) = &self.client_ca else { return Ok(None) };
        let of_nodes = self.node_ca.as_ref().map_or(Ok(Vec::new()), PemFile::certificates)?;
        if file.certificates()?.iter().any(|certificate| of_nodes.contains(certificate)) {
            return Err(file.fault(
                "it contains the CA of the nodes, but any certificate from that CA gives full access; make another \
                 CA with `willow tls`",
            ));
        }
        Ok(Some((file, file.roots()?)))
    }
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConfig, pki_types::ServerName};
    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::TlsConnector;
    use willow_peer::certs::{Files, Holder};

    use super::*;
    use crate::{admission::activity::Activity, tests::certificate};

    fn config(server: &Files) -> Config {
        let (tls_cert, tls_key) = (Some(server.certificate.clone()), Some(server.key.clone()));
        Config { tls_cert, tls_key, client_ca: Some(server.ca.clone()), ..Config::default() }
    }

    #[test]
    fn files_that_cannot_be_used_change_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let server = certificate(folder.path(), Holder::Server, "server");
        let next = certificate(folder.path(), Holder::Server, "next");
        let tls = Tls::load(&config(&server)).unwrap().unwrap();
        let changes = || {
            let before = Arc::clone(&tls.in_use.read().config);
            tls.check();
            assert!(Arc::ptr_eq(&before, &tls.in_use.read().config), "somebody may still be writing");
            tls.check();
            !Arc::ptr_eq(&before, &tls.in_use.read().config)
        };
        assert!(!changes());
        std::fs::copy(&next.key, &server.key).unwrap();
        assert!(!changes(), "the key of another certificate");
        std::fs::copy(&next.certificate, &server.certificate).unwrap();
        assert!(changes());
        std::fs::write(&server.ca, "nonsense").unwrap();
        assert!(!changes());
        std::fs::remove_file(&server.ca).unwrap();
        assert!(!changes());
        std::fs::copy(&next.ca, &server.ca).unwrap();
        assert!(!changes(), "it is still in use");
    }

    #[test]
    fn the_ca_of_the_nodes_cannot_vouch_for_clients() {
        let folder = tempfile::tempdir().unwrap();
        let server = certificate(folder.path(), Holder::Server, "server");
        let node = certificate(folder.path(), Holder::Node, "n1");
        let config = Config { client_ca: Some(node.ca), peer_certs: Some(node.folder), ..config(&server) };
        let error = Tls::load(&config).unwrap_err();
        assert!(error.reason.contains("it contains the CA of the nodes"), "{error}");
    }

    #[tokio::test]
    async fn the_names_of_a_client_are_known() {
        let folder = tempfile::tempdir().unwrap();
        let server = certificate(folder.path(), Holder::Server, "server");
        let tls = Tls::load(&config(&server)).unwrap().unwrap();
        let ann = certificate(folder.path(), Holder::Client, "ann");
        let file = |path: &PathBuf| PemFile::read(path).unwrap();
        let client = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_root_certificates(file(&ann.ca).roots().unwrap())
            .with_client_auth_cert(
                file(&ann.certificate).certificates().unwrap(),
                file(&ann.key).private_key().unwrap(),
            )
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let connecting = TlsConnector::from(Arc::new(client)).connect(name, stream);
        let socket = Socket::new(listener.accept().await.unwrap().0, Arc::new(Activity::new()));
        let (connected, accepted) = tokio::join!(connecting, tls.accept(socket));
        let _connected = connected.unwrap();
        assert_eq!(*accepted.unwrap().certificate.unwrap().names, ["ann".to_owned()]);
    }
}
