//! The certificate of a client.

use std::{io, sync::Arc, time::SystemTime};

use rustls::pki_types::CertificateDer;
use willow_peer::certs::end_of;
use x509_parser::extensions::GeneralName;

/// The alternative names in the certificate of a client: host names, URIs and email addresses.
#[derive(Clone, Debug)]
pub(crate) struct ClientCertificate {
    pub(crate) names: Arc<[String]>,
    ends: SystemTime,
}

impl ClientCertificate {
    pub(crate) fn read(certificate: &CertificateDer<'_>) -> io::Result<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).map_err(io::Error::other)?;
        let names = certificate.subject_alternative_name().map_err(io::Error::other)?;
        let names = names.into_iter().flat_map(|names| &names.value.general_names);
        let text = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) | GeneralName::URI(name) | GeneralName::RFC822Name(name) => {
                Some((*name).to_owned())
            }
            _ => None,
        };
        let ends = end_of(&certificate).ok_or_else(|| io::Error::other("its expiry is too far in the future"))?;
        Ok(Self { names: names.filter_map(text).collect(), ends })
    }

    /// A connection can last longer than the certificate that was presented at its start.
    pub(crate) fn has_ended(&self) -> bool {
        SystemTime::now() > self.ends
    }
}
