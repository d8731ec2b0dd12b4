//! TLS to the servers: which CAs the client trusts, and the certificate that it shows.

use std::{fmt, io, path::PathBuf, sync::Arc};

use rustls::{
    AlertDescription, CertificateError, ClientConfig, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier, verify_server_name},
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer},
    server::ParsedCertificate,
    version::{TLS12, TLS13},
};

use crate::{Error, Options};

/// Certificates or a private key, in PEM or DER format.
#[derive(Clone, PartialEq, Eq)]
pub enum Pem {
    /// A file. The client reads it once, when it is created.
    File(PathBuf),
    /// The text itself.
    Text(Vec<u8>),
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
            // It may be a private key.
            Self::Text(_) => f.write_str("Text(..)"),
        }
    }
}

/// The certificate by which a client identifies itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate, with those between it and its CA.
    pub certificate: Pem,
    /// Its private key.
    pub key: Pem,
}

impl Pem {
    fn read(&self) -> Result<Vec<u8>, Error> {
        match self {
            Self::File(path) => std::fs::read(path).map_err(|error| self.fault(error)),
            Self::Text(text) => Ok(text.clone()),
        }
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        willow_input::certificates(&self.read()?).map_err(|reason| self.fault(reason))
    }

    fn private_key(&self) -> Result<PrivateKeyDer<'static>, Error> {
        willow_input::private_key(&self.read()?).map_err(|reason| self.fault(reason))
    }

    fn fault(&self, reason: impl fmt::Display) -> Error {
        Error::BadOption(match self {
            Self::File(path) => format!("{}: {reason}", path.display()),
            Self::Text(_) => format!("a certificate or key in PEM format: {reason}"),
        })
    }
}

/// The settings of TLS for all servers of a client.
///
/// # Errors
/// [`Error::BadOption`], if a file cannot be used.
pub(crate) fn config(options: &Options) -> Result<ClientConfig, Error> {
    config_with(verifier(options.ca.as_ref())?, options.certificate.as_ref())
}

/// The same with anything that checks the certificates of servers.
///
/// # Errors
/// [`Error::BadOption`], if a file cannot be used.
pub fn config_with(
    verifier: Arc<dyn ServerCertVerifier>,
    certificate: Option<&ClientCertificate>,
) -> Result<ClientConfig, Error> {
    let general = |error: rustls::Error| Error::BadOption(error.to_string());
    let builder =
        ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13, &TLS12]).map_err(general)?;
    let trusting = builder.dangerous().with_custom_certificate_verifier(verifier);
    let Some(ClientCertificate { certificate, key }) = certificate else {
        return Ok(trusting.with_no_client_auth());
    };
    trusting
        .with_client_auth_cert(certificate.certificates()?, key.private_key()?)
        .map_err(|error| key.fault(format!("{error}; check that it is the key of the certificate")))
}

fn provider() -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "newer versions of the library prefer a provider that needs more tools to compile")]
    Arc::new(ring::default_provider())
}

/// What checks the certificates of servers: whether they come from one of these CAs, or else from one that the system trusts.
///
/// # Errors
/// [`Error::BadOption`], if there is no such CA.
pub fn verifier(ca: Option<&Pem>) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let Some(ca) = ca else {
        let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(cas_of_system()?), provider()).build();
        return Ok(usual.map_err(|error| Error::BadOption(error.to_string()))?);
    };
    named_cas(ca)
}

/// The usual checks with the CAs in a file. In addition, the server itself may have one of these certificates. `openssl req -x509`
/// makes such a certificate and marks it as a CA, and `curl` accepts it, too.
fn named_cas(ca: &Pem) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let (named, mut roots) = (ca.certificates()?, RootCertStore::empty());
    for certificate in &named {
        roots.add(certificate.clone()).map_err(|error| ca.fault(error))?;
    }
    let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
    Ok(willow_input::verifier_with(usual.map_err(|error| ca.fault(error))?, move |rejection| {
        if !is_marked_as_ca(&rejection.error) || !named.contains(rejection.certificate) {
            return Err(rejection.error);
        }
        // The usual checks have found before that the certificate has not expired. Only its name is left.
        verify_server_name(&ParsedCertificate::try_from(rejection.certificate)?, rejection.host)
    }))
}

/// Whether a server was refused because its own certificate is that of a CA. The library has no type for this reason.
fn is_marked_as_ca(error: &rustls::Error) -> bool {
    matches!(error, rustls::Error::InvalidCertificate(CertificateError::Other(reason))
        if format!("{reason:?}").contains("CaUsedAsEndEntity"))
}

fn cas_of_system() -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    // Some systems have old certificates that cannot be used. The others still count.
    let (added, _ignored) = roots.add_parsable_certificates(found.certs);
    if added == 0 {
        let reason = found.errors.first().map_or_else(String::new, |error| format!(" ({error})"));
        return Err(Error::BadOption(format!("this system has no CA certificates{reason}; {TRUST}")));
    }
    Ok(roots)
}

const TRUST: &str = "name the server's CA with --ca-file or `Options::ca`";

/// Describes an error of a connection, and how to fix it.
pub(crate) fn io_advice(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(error) => advice(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "the server has closed the connection".to_owned(),
        None => error.to_string(),
    }
}

fn advice(error: &rustls::Error) -> String {
    use AlertDescription::{
        AccessDenied, BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown, DecryptError,
        NoApplicationProtocol, UnknownCA, UnsupportedCertificate,
    };
    match error {
        error if is_marked_as_ca(error) => {
            format!(
                "the certificate of the server is not from a CA, but one that was made by `openssl req -x509`; {TRUST}"
            )
        }
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            format!("the certificate of the server does not come from a trusted CA; {TRUST}")
        }
        rustls::Error::InvalidMessage(_) => "the server does not use TLS; write its URL with http://".to_owned(),
        rustls::Error::AlertReceived(NoApplicationProtocol) => "the server does not speak HTTP/2".to_owned(),
        rustls::Error::AlertReceived(
            alert @ (UnknownCA
            | BadCertificate
            | CertificateExpired
            | CertificateRequired
            | CertificateUnknown
            | DecryptError
            | AccessDenied
            | UnsupportedCertificate),
        ) => format!(
            "the server does not accept this client's certificate ({alert:?}); it must be valid, and come from a CA that \
             the server was started with (--client-ca)"
        ),
        error => format!("TLS failed: {error}"),
    }
}

/// The innermost cause of an error. The outer ones only say where it happened.
pub(crate) fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    loop {
        if let Some(error) = cause.downcast_ref::<io::Error>() {
            return io_advice(error);
        }
        match cause.source() {
            Some(inner) => cause = inner,
            None => return cause.to_string(),
        }
    }
}
