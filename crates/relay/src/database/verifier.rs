//! Checks the certificate of the database, and says what is wrong with it.

use std::{path::PathBuf, sync::Arc};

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

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` accepts any issuer.
    cas: Option<Arc<dyn ServerCertVerifier>>,
    /// `None` stands for the CAs of the system.
    ca_file: Option<PathBuf>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(cas: Arc<dyn ServerCertVerifier>, ca_file: Option<PathBuf>, checks_name: bool) -> Self {
        Self { cas: Some(cas), ca_file, checks_name, ..Self::trusting_all() }
    }

    /// Accepts any certificate, if the server has its key. Channel binding relies on that.
    pub(super) fn trusting_all() -> Self {
        #[allow(
            deprecated,
            reason = "newer versions of the library prefer a provider that needs more tools to compile"
        )]
        let algorithms = ring::default_provider().signature_verification_algorithms;
        Self { cas: None, ca_file: None, checks_name: false, algorithms }
    }

    fn explain(&self, error: &CertificateError, certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> String {
        use CertificateError as E;
        let has_names = parse(certificate).is_ok_and(|found| matches!(found.subject_alternative_name(), Ok(Some(_))));
        let is_ca = parse(certificate).is_ok_and(|found| found.is_ca());
        let host = host.to_str();
        let untrusted = || match &self.ca_file {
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
}

/// Unlike the parser of rustls, this one also reads version 1.
fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    parse_x509_certificate(certificate).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding)
}

pub(super) fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.version() == X509Version::V1)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let Some(cas) = &self.cas else { return Ok(ServerCertVerified::assertion()) };
        match cas.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now) {
            // The name is checked last.
            Err(TlsError::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => Ok(ServerCertVerified::assertion()),
            Err(TlsError::InvalidCertificate(error)) => {
                let rejected = Rejected(self.explain(&error, end_entity, server_name));
                Err(CertificateError::Other(OtherError(Arc::new(rejected))).into())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        if let Some(cas) = &self.cas {
            return cas.verify_tls12_signature(message, certificate, signed);
        }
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
