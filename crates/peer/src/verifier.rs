//! Verifies the certificate of a peer, and explains why TLS failed.

use std::{io, sync::Arc};

use rustls::{
    AlertDescription, CertificateError, Error, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::CryptoProvider,
    pki_types::ServerName,
};

/// Certificates with this name are valid at any address. `invalid` is a reserved domain (RFC 2606), so no real host has
/// this name.
pub(crate) const ANY_HOST: &str = "any-host.willow.invalid";

/// The usual checks, except that [`ANY_HOST`] matches every host.
pub(crate) fn node_verifier(
    roots: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let usual = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider))
        .build()
        .map_err(|error| Error::General(error.to_string()))?;
    let any_host = ServerName::try_from(ANY_HOST).map_err(|error| Error::General(error.to_string()))?;
    Ok(willow_input::verifier_with(usual, move |rejection| {
        if rejection.is_for_another_host() && rejection.is_valid_for(&any_host) { Ok(()) } else { Err(rejection.error) }
    }))
}

/// Describes an error between two nodes, and how to fix it.
pub(crate) fn io_advice(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    inner.map_or_else(|| error.to_string(), advice)
}

pub(crate) fn advice(error: &Error) -> String {
    const RENEW: &str = "make one with `willow cluster certs` from this cluster's CA, and start the node with it";
    match error {
        Error::NoCertificatesPresented => format!("there is no certificate; {RENEW}"),
        Error::InvalidCertificate(fault) => match fault {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                format!("the certificate does not come from the CA in ca.pem; {RENEW}")
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                format!("the certificate has expired; {RENEW}")
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the certificate is not valid yet; check the clocks of both machines".to_owned()
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                format!("the certificate does not contain the host name that was used: {fault}; {RENEW} (--host)")
            }
            fault => format!("the certificate is not accepted: {fault}; {RENEW}"),
        },
        Error::AlertReceived(alert) => alert_advice(*alert),
        Error::InvalidMessage(_) => {
            "it does not use TLS; check that it is a Willow node and that it was started with certificates".to_owned()
        }
        error => format!("TLS failed: {error}"),
    }
}

fn alert_advice(alert: AlertDescription) -> String {
    use AlertDescription::{
        AccessDenied, BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown, DecryptError,
        UnknownCA, UnsupportedCertificate,
    };
    match alert {
        UnknownCA
        | BadCertificate
        | CertificateExpired
        | CertificateRequired
        | CertificateUnknown
        | DecryptError
        | AccessDenied
        | UnsupportedCertificate => format!(
            "the peer does not accept this node's certificate ({alert:?}): both nodes need a valid one from the same \
             CA, made for the host name by which the node is reached (--host); the peer's log has the reason"
        ),
        alert => format!("the peer ended the TLS connection: {alert:?}"),
    }
}
