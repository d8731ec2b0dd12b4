//! The one verifier of servers' certificates: the usual checks, and the exceptions that its user makes.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};

/// A certificate that has failed the usual checks.
pub struct Rejection<'a> {
    /// The first check that has failed.
    pub error: Error,
    /// The server's own certificate.
    pub certificate: &'a CertificateDer<'a>,
    /// The host to which the client has connected.
    pub host: &'a ServerName<'a>,
    verify_for: &'a dyn Fn(&ServerName<'_>) -> bool,
}

impl Rejection<'_> {
    /// Whether only the host name is wrong. It is checked last.
    #[must_use]
    pub const fn is_for_another_host(&self) -> bool {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        matches!(self.error, Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }))
    }

    /// Whether the certificate passes the usual checks for this host.
    #[must_use]
    pub fn is_valid_for(&self, host: &ServerName<'_>) -> bool {
        (self.verify_for)(host)
    }
}

impl std::fmt::Debug for Rejection<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rejection").field("error", &self.error).finish_non_exhaustive()
    }
}

/// Lets `review` accept a certificate that `usual` rejects, or give a better error. The handshake's signatures are always checked.
pub fn verifier_with(
    usual: Arc<dyn ServerCertVerifier>,
    review: impl Fn(Rejection<'_>) -> Result<(), Error> + Send + Sync + 'static,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(Verifier { usual, review })
}

struct Verifier<F> {
    usual: Arc<dyn ServerCertVerifier>,
    review: F,
}

impl<F> std::fmt::Debug for Verifier<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.usual.fmt(f)
    }
}

impl<F: Fn(Rejection<'_>) -> Result<(), Error> + Send + Sync> ServerCertVerifier for Verifier<F> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify =
            |host: &ServerName<'_>| self.usual.verify_server_cert(certificate, intermediates, host, ocsp_response, now);
        verify(host).or_else(|error| {
            (self.review)(Rejection { error, certificate, host, verify_for: &|host| verify(host).is_ok() })?;
            Ok(ServerCertVerified::assertion())
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}
