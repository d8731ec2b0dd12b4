//! Checks the certificate of the database, and says what is wrong with it.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    CertificateError, DigitallySignedStruct, Error as TlsError, OtherError, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use x509_parser::{certificate::X509Certificate, parse_x509_certificate, x509::X509Version};

/// OpenSSL before 3.2 makes version 1 by default, also with the commands in PostgreSQL's manual.
pub(super) const REISSUE: &str = "only version 3 is supported, so issue it again with an extension, such as \
                                  `openssl x509 -req … -extfile <(echo subjectAltName=DNS:NAME)`";

/// Why the certificate of the server was rejected, and what to do.
#[derive(Debug, thiserror::Error)]
#[error("the certificate of the server {0}")]
pub(super) struct Rejected(String);

/// Checks the issuer, and the host name if `checks_host`. `ca_file` is where `cas` come from, unless they are the system's.
pub(super) fn verifier_of(
    cas: Arc<dyn ServerCertVerifier>,
    ca_file: Option<PathBuf>,
    checks_host: bool,
) -> Arc<dyn ServerCertVerifier> {
    willow_input::verifier_with(cas, move |rejection| match &rejection.error {
        _ if rejection.is_for_another_host() && !checks_host => Ok(()),
        TlsError::InvalidCertificate(error) => {
            let rejected = Rejected(explain(error, rejection.certificate, rejection.host, ca_file.as_deref()));
            Err(CertificateError::Other(OtherError(Arc::new(rejected))).into())
        }
        _ => Err(rejection.error),
    })
}

fn explain(
    error: &CertificateError,
    certificate: &CertificateDer<'_>,
    host: &ServerName<'_>,
    ca_file: Option<&Path>,
) -> String {
    use CertificateError as E;
    let has_names = parse(certificate).is_ok_and(|found| matches!(found.subject_alternative_name(), Ok(Some(_))));
    let is_ca = parse(certificate).is_ok_and(|found| found.is_ca());
    let host = host.to_str();
    let untrusted = || match ca_file {
        Some(file) => format!("was not issued by a CA in {}; name its CA with sslrootcert", file.display()),
        None => "was not issued by a CA that this system trusts; name its CA with sslrootcert=FILE".to_owned(),
    };
    match error {
        _ if is_version_1(certificate) => format!("has X.509 version 1; {REISSUE}"),
        E::NotValidForName | E::NotValidForNameContext { .. } if !has_names => format!(
            "has no subjectAltName, and its common name does not count; issue it again with {host} as a subjectAltName, or \
             use sslmode=verify-ca"
        ),
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            format!("is not for {host} ({error}); connect by one of its names, or use sslmode=verify-ca")
        }
        E::UnknownIssuer | E::BadSignature => untrusted(),
        E::Other(_) if is_ca => format!("is marked as a CA, and {}", untrusted()),
        E::Expired | E::ExpiredContext { .. } => "has expired, or that of its CA has; renew it".to_owned(),
        E::NotValidYet | E::NotValidYetContext { .. } => "is not valid yet; check the clocks".to_owned(),
        error => format!("cannot be used: {error}"),
    }
}

/// Unlike the parser of rustls, this one also reads version 1.
fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    parse_x509_certificate(certificate).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding)
}

pub(super) fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.version() == X509Version::V1)
}

/// For `sslmode=require`: accepts any certificate, also of version 1, if the server has its key. Channel binding relies on that.
#[derive(Debug)]
pub(super) struct AnyCertificate {
    algorithms: WebPkiSupportedAlgorithms,
}

impl AnyCertificate {
    pub(super) fn new() -> Self {
        #[allow(
            deprecated,
            reason = "newer versions of the library prefer a provider that needs more tools to compile"
        )]
        let algorithms = ring::default_provider().signature_verification_algorithms;
        Self { algorithms }
    }
}

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        // For TLS 1.2, rustls has no function that takes a bare key.
        let parsed = parse(certificate)?;
        let key = &parsed.public_key().subject_public_key.data;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
        let is_valid = algorithms.any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok());
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let parsed = parse(certificate)?;
        verify_tls13_signature_with_raw_key(message, &parsed.public_key().raw.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
