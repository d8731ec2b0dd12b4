//! What `sslmode` and the other TLS parameters mean, as in "SSL Support" of PostgreSQL's manual.

use std::{path::PathBuf, sync::Arc};

use rustls::{
    ClientConfig,
    client::danger::ServerCertVerifier,
    pki_types::{CertificateDer, pem::PemObject as _},
    version::{TLS12, TLS13},
};
use tokio_postgres::config::{SslMode, SslNegotiation};
use tokio_postgres_rustls::MakeRustlsConnect;
use willow_client::{ClientCertificate, Pem, tls_config, tls_verifier};

use super::{
    parameters::Parameters,
    verifier::{AnyCertificate, REISSUE, is_version_1, verifier_of},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const MODES: [(&str, Mode); 6] = [
    ("disable", Mode::Disable),
    ("allow", Mode::Allow),
    ("prefer", Mode::Prefer),
    ("require", Mode::Require),
    ("verify-ca", Mode::VerifyCa),
    ("verify-full", Mode::VerifyFull),
];
const SWITCH: [(&str, bool); 2] = [("0", false), ("1", true)];
/// With their minor numbers.
const VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

/// How connections over TCP are secured.
#[derive(Clone)]
pub(super) struct Tls {
    /// What to try, in this order.
    pub(super) attempts: &'static [SslMode],
    pub(super) negotiation: SslNegotiation,
    pub(super) connector: MakeRustlsConnect,
}

impl Tls {
    pub(super) fn new(parameters: &Parameters) -> Result<Self, String> {
        let uses_system = parameters.text("sslrootcert") == Some("system");
        let mode = match parameters.choice("sslmode", &MODES)? {
            Some(mode) => mode,
            None if uses_system => Mode::VerifyFull,
            None if parameters.choice("requiressl", &SWITCH)? == Some(true) => Mode::Require,
            None => Mode::Prefer,
        };
        let negotiations = [("postgres", SslNegotiation::Postgres), ("direct", SslNegotiation::Direct)];
        let negotiation = parameters.choice("sslnegotiation", &negotiations)?.unwrap_or(SslNegotiation::Postgres);
        if negotiation == SslNegotiation::Direct && mode < Mode::Require {
            return Err("sslnegotiation=direct needs sslmode=require, verify-ca or verify-full".to_owned());
        }
        let verifier = verifier(parameters, mode, uses_system)?;
        let certificate = if mode == Mode::Disable { None } else { client_certificate(parameters)? };
        let usual = tls_config(verifier.clone(), certificate.as_ref()).map_err(|error| error.to_string())?;

        let oldest = parameters.choice("ssl_min_protocol_version", &VERSIONS)?.unwrap_or(2);
        let newest = parameters.choice("ssl_max_protocol_version", &VERSIONS)?.unwrap_or(3);
        let versions = [(3, &TLS13), (2, &TLS12)].into_iter().filter(|(minor, _)| (oldest..=newest).contains(minor));
        let mut config = ClientConfig::builder_with_provider(Arc::clone(usual.crypto_provider()))
            .with_protocol_versions(&versions.map(|(_, version)| version).collect::<Vec<_>>())
            .map_err(|_| parameters.invalid("ssl_max_protocol_version", "at least TLSv1.2, and not below the minimum"))?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(usual.client_auth_cert_resolver);
        config.enable_sni = parameters.choice("sslsni", &SWITCH)?.unwrap_or(true);
        if negotiation == SslNegotiation::Direct {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        let attempts: &[_] = match mode {
            Mode::Disable => &[SslMode::Disable],
            Mode::Allow => &[SslMode::Disable, SslMode::Prefer],
            Mode::Prefer => &[SslMode::Prefer, SslMode::Disable],
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => &[SslMode::Require],
        };
        Ok(Self { attempts, negotiation, connector: MakeRustlsConnect::new(config) })
    }
}

/// The file that a parameter names, or else the default one if it exists.
fn file(parameters: &Parameters, name: &str, default: &str) -> Option<PathBuf> {
    parameters.text(name).map(PathBuf::from).or_else(|| parameters.in_home(default).filter(|path| path.exists()))
}

/// As in libpq, every mode verifies the issuer if there is a CA. Unlike there, `verify-ca` and `verify-full` trust the CAs of the
/// system if there is none, and `allow` and `prefer` do not look for the default file.
fn verifier(parameters: &Parameters, mode: Mode, uses_system: bool) -> Result<Arc<dyn ServerCertVerifier>, String> {
    let ca = file(parameters, "sslrootcert", ".postgresql/root.crt").filter(|_| !uses_system);
    let verifies = match mode {
        Mode::Disable => false,
        Mode::Allow | Mode::Prefer => parameters.text("sslrootcert").is_some(),
        Mode::Require => ca.is_some() || uses_system,
        Mode::VerifyCa | Mode::VerifyFull => true,
    };
    if !verifies {
        return Ok(Arc::new(AnyCertificate::new()));
    }
    if let Some(list) = parameters.in_home(".postgresql/root.crl").filter(|list| list.exists()) {
        return Err(format!("the relay does not support the certificate revocation list {}", list.display()));
    }
    let cas = tls_verifier(ca.clone().map(Pem::File).as_ref()).map_err(|error| match ca {
        Some(_) => error.to_string(),
        None => "this system has no CA certificates; name the CA of the database with sslrootcert=FILE".to_owned(),
    })?;
    Ok(verifier_of(cas, ca, mode == Mode::VerifyFull))
}

fn client_certificate(parameters: &Parameters) -> Result<Option<ClientCertificate>, String> {
    if parameters.text("sslcertmode") == Some("disable") {
        return Ok(None);
    }
    let certificate = file(parameters, "sslcert", ".postgresql/postgresql.crt");
    let (certificate, key) = match (certificate, file(parameters, "sslkey", ".postgresql/postgresql.key")) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, _) if parameters.text("sslkey").is_none() => return Ok(None),
        _ => return Err("sslcert and sslkey belong together; give both".to_owned()),
    };
    if CertificateDer::from_pem_file(&certificate).is_ok_and(|found| is_version_1(&found)) {
        return Err(format!("{} is an X.509 version 1 certificate; {REISSUE}", certificate.display()));
    }
    Ok(Some(ClientCertificate { certificate: Pem::File(certificate), key: Pem::File(key) }))
}
