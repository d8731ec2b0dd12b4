//! Describes errors of the database, and tells those that may pass from those that need an operator.

use rustls::{CertificateError, Error as TlsError, OtherError};
use tokio_postgres::error::SqlState;

use super::verifier::Rejected;

/// Why a connection was not opened.
#[derive(Debug)]
pub(super) enum Failure {
    /// The server is down, starting or busy.
    Unavailable(String),
    /// The server has rejected the login or the handshake.
    Refused(String),
    /// The relay has rejected the certificate of the server. Unlike libpq, it does not try again without encryption.
    Untrusted(String),
    /// The server asks for a password, and there is none.
    NoPassword,
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        const TRANSIENT: [SqlState; 4] = [
            SqlState::CANNOT_CONNECT_NOW,
            SqlState::ADMIN_SHUTDOWN,
            SqlState::CRASH_SHUTDOWN,
            SqlState::TOO_MANY_CONNECTIONS,
        ];
        // The library keeps the kinds of its errors private.
        const PERMANENT: [&str; 3] = ["server does not support TLS", "authentication error", "invalid configuration"];
        let text = reason(&error);
        match (error.code(), tls_error(&error)) {
            (Some(code), _) if TRANSIENT.contains(code) => Self::Unavailable(text),
            (Some(_), _) => Self::Refused(text),
            (None, Some(TlsError::InvalidCertificate(CertificateError::Other(OtherError(why)))))
                if why.is::<Rejected>() =>
            {
                Self::Untrusted(why.to_string())
            }
            (None, Some(TlsError::AlertReceived(alert))) => Self::Refused(format!(
                "the server has aborted the TLS handshake ({alert:?}); check that it trusts the CA of sslcert, and the TLS versions"
            )),
            (None, Some(TlsError::InvalidCertificate(_))) => Self::Untrusted(text),
            (None, Some(TlsError::PeerIncompatible(_))) => Self::Refused(text),
            _ if text.contains("password missing") => Self::NoPassword,
            _ if PERMANENT.iter().any(|part| text.contains(part)) => Self::Refused(text),
            _ => Self::Unavailable(text),
        }
    }
}

/// What has failed. The error of the library alone is only `db error`.
pub(crate) fn reason(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), std::error::Error::source(error)) {
        (Some(error), _) => error.message().to_owned(),
        (None, Some(source)) => {
            format!("{error}: {source}").replace(&format!("{source}: {source}"), &source.to_string())
        }
        (None, None) => error.to_string(),
    }
}

fn tls_error(error: &tokio_postgres::Error) -> Option<&TlsError> {
    let mut causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref::<std::io::Error>()?.get_ref()?.downcast_ref())
}
