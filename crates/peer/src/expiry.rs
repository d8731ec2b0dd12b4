//! Reads when certificates expire.

use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

/// The latest expiry of the certificates in a file.
pub(crate) fn last_end(file: &[u8]) -> Result<SystemTime, String> {
    let mut last = SystemTime::UNIX_EPOCH;
    for certificate in willow_input::certificates(file)? {
        let (_, certificate) = x509_parser::parse_x509_certificate(&certificate).map_err(|error| error.to_string())?;
        last = last.max(end_of(&certificate).ok_or("its expiry is too far in the future")?);
    }
    Ok(last)
}

/// When the first certificate of a chain expires. `None` if one of them cannot be read.
#[must_use]
pub fn first_end(chain: &[CertificateDer<'_>]) -> Option<SystemTime> {
    let end = |certificate: &CertificateDer<'_>| {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
        end_of(&certificate)
    };
    chain.iter().map(end).min()?
}

/// When a certificate expires. `None` if this is too far in the future.
#[must_use]
pub fn end_of(certificate: &X509Certificate<'_>) -> Option<SystemTime> {
    let end = u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0);
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(end))
}
