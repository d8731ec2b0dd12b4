//! Makes certificates: for the nodes of a cluster, and for TLS between clients and servers. Each of the two has a CA of
//! its own, because a node may do everything.
//!
//! ```text
//!  certs/ca.pem      certs/ca.key         the CA of the nodes; keep its key where you make certificates
//!  certs/NODE/       ca.pem node.pem node.key            what one node is started with
//!  certs/tls-ca.pem  certs/tls-ca.key     the CA of clients and servers
//!  certs/SERVER/     tls-ca.pem server.pem server.key
//!  certs/CLIENT/     tls-ca.pem client.pem client.key
//! ```
//! Existing files are never overwritten. Private keys get mode 0600.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};

pub use crate::expiry::{end_of, first_end};
use crate::{
    expiry::last_end,
    peer_tls::{CA_FILE, KEY_FILE, NODE_FILE},
    verifier::ANY_HOST,
};

/// The private key of the nodes' CA.
const CA_KEY_FILE: &str = "ca.key";
/// The CA of clients and servers. Its files have other names than those of the nodes' CA, so that one is never taken for
/// the other.
const TLS_CA_FILE: &str = "tls-ca.pem";
/// Its private key.
const TLS_CA_KEY_FILE: &str = "tls-ca.key";

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Default validity of a CA: ten years.
pub const CA_VALIDITY: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Default validity of other certificates: two years.
pub const VALIDITY: Duration = Duration::from_secs(730 * 24 * 3600);

/// Longest validity. Keeps dates within the range of certificates.
pub const MAX_VALIDITY: Duration = Duration::from_secs(36_500 * 24 * 3600);

/// Certificates are valid from a day before they are made, for nodes whose clocks are behind.
const BEFORE: Duration = DAY;

/// Who identifies itself by a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// A node, to other nodes.
    Node,
    /// A server, to clients.
    Server,
    /// A client, to servers.
    Client,
}

impl Holder {
    /// The files of its CA: the certificate and the private key.
    fn ca_files(self) -> (&'static str, &'static str) {
        match self {
            Self::Node => (CA_FILE, CA_KEY_FILE),
            Self::Server | Self::Client => (TLS_CA_FILE, TLS_CA_KEY_FILE),
        }
    }

    /// Its own files: the certificate and the private key.
    fn files(self) -> (&'static str, &'static str) {
        match self {
            Self::Node => (NODE_FILE, KEY_FILE),
            Self::Server => ("server.pem", "server.key"),
            Self::Client => ("client.pem", "client.key"),
        }
    }

    /// What its certificate is valid for. Nodes call each other, so they are both.
    fn purposes(self) -> Vec<ExtendedKeyUsagePurpose> {
        match self {
            Self::Node => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
            Self::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
            Self::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
        }
    }
}

/// A certificate that is to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCertificate {
    /// Who will use it.
    pub holder: Holder,
    /// The name of its folder. It stands in the certificate. Servers know a client by it.
    pub name: String,
    /// Host names and IP addresses at which others connect to the holder. A node without any may have every address.
    pub hosts: Vec<String>,
    /// How long the certificate is valid.
    pub valid_for: Duration,
}

/// Why a certificate was not made.
#[derive(Debug, thiserror::Error)]
pub enum CertError {
    /// The file exists already.
    #[error("{0} exists already and is not overwritten; choose another name, or move the file away")]
    Exists(PathBuf),
    /// One of the two files of the CA is missing.
    #[error(
        "{missing} is missing, but the CA needs it; restore the file, or move the rest of the CA away to make a new CA"
    )]
    HalfCa {
        /// Which file.
        missing: PathBuf,
    },
    /// The name cannot be used for a folder.
    #[error(
        "{0:?} cannot be the name of a certificate: use 1 to 63 letters, digits, `-`, `_` and `.`, no `.` in front, and \
         not the name of a file of the CA"
    )]
    Name(String),
    /// The host cannot be in a certificate.
    #[error("{0:?} is neither a host name nor an IP address")]
    Host(String),
    /// A server without a host name.
    #[error("clients need a host name or an IP address at which they reach the server")]
    NoHost,
    /// The validity is out of bounds.
    #[error("a certificate is valid for 1 s to 36500 days")]
    Validity,
    /// The CA has expired.
    #[error("the CA in {0} has expired; move it away, make a new CA, and replace every certificate of this one")]
    Expired(PathBuf),
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The files of the CA are not valid.
    #[error("{path}: {source}")]
    Ca {
        /// The file.
        path: PathBuf,
        /// The error.
        source: rcgen::Error,
    },
    /// The certificate of the CA or its key cannot be used.
    #[error("{path}: {reason}")]
    NoCa {
        /// The file.
        path: PathBuf,
        reason: String,
    },
    /// A certificate could not be generated.
    #[error("the certificate could not be made: {0}")]
    Generate(#[from] rcgen::Error),
}

/// Whether `folder` contains the CA for such certificates.
///
/// # Errors
/// [`CertError::HalfCa`].
pub fn has_ca(folder: &Path, holder: Holder) -> Result<bool, CertError> {
    let (certificate, key) = holder.ca_files();
    let (certificate, key) = (folder.join(certificate), folder.join(key));
    match (certificate.exists(), key.exists()) {
        (true, true) => Ok(true),
        (false, false) => Ok(false),
        (true, false) => Err(CertError::HalfCa { missing: key }),
        (false, true) => Err(CertError::HalfCa { missing: certificate }),
    }
}

/// Makes the CA for such certificates in `folder`.
///
/// # Errors
/// See [`CertError`]. Existing files are never changed.
pub fn create_ca(folder: &Path, holder: Holder, valid_for: Duration) -> Result<(), CertError> {
    create_ca_at(folder, holder, valid_for, SystemTime::now())
}

pub(crate) fn create_ca_at(
    folder: &Path,
    holder: Holder,
    valid_for: Duration,
    now: SystemTime,
) -> Result<(), CertError> {
    let (ca_file, ca_key_file) = holder.ca_files();
    if has_ca(folder, holder)? {
        return Err(CertError::Exists(folder.join(ca_file)));
    }
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::default();
    // Part of the key in the name keeps CAs apart that would otherwise have the same name.
    let tag: String = key.public_key_raw().iter().rev().take(4).map(|byte| format!("{byte:02x}")).collect();
    let purpose = if holder == Holder::Node { "cluster" } else { "TLS" };
    params.distinguished_name.push(DnType::CommonName, format!("Willow {purpose} CA {tag}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, valid_for, now)?;
    let certificate = params.self_signed(&key)?;
    create_folder(folder)?;
    write(&folder.join(ca_key_file), &key.serialize_pem(), true)?;
    write(&folder.join(ca_file), &certificate.pem(), false)
}

/// The files that were made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// Their folder. For a node, this is what [`crate::PeerTls::from_dir`] reads.
    pub folder: PathBuf,
    /// The certificate of the CA.
    pub ca: PathBuf,
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Makes a certificate with the CA in `folder`.
///
/// # Errors
/// See [`CertError`]. Existing files are never changed.
pub fn create(folder: &Path, new: &NewCertificate) -> Result<Files, CertError> {
    create_at(folder, new, SystemTime::now())
}

pub(crate) fn create_at(folder: &Path, new: &NewCertificate, now: SystemTime) -> Result<Files, CertError> {
    check_name(&new.name)?;
    let (ca_name, ca_key_name) = new.holder.ca_files();
    let (ca_file, ca_key_file) = (folder.join(ca_name), folder.join(ca_key_name));
    let ca_pem = read(&ca_file)?;
    let ca_key = read(&ca_key_file)?;
    willow_input::private_key(ca_key.as_bytes())
        .map_err(|reason| CertError::NoCa { path: ca_key_file.clone(), reason })?;
    let ca_key = KeyPair::from_pem(&ca_key).map_err(|source| CertError::Ca { path: ca_key_file.clone(), source })?;
    let issuer =
        Issuer::from_ca_cert_pem(&ca_pem, ca_key).map_err(|source| CertError::Ca { path: ca_file.clone(), source })?;
    let mut params = params_for(new)?;
    params.distinguished_name.push(DnType::CommonName, new.name.as_str());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = new.holder.purposes();
    params.use_authority_key_identifier_extension = true;
    // A check of a certificate does not look at the CA's end, so the certificate must end first.
    let ca_end = last_end(ca_pem.as_bytes()).map_err(|reason| CertError::NoCa { path: ca_file.clone(), reason })?;
    let left = ca_end.duration_since(now).unwrap_or_default();
    if left < Duration::from_secs(1) {
        return Err(CertError::Expired(ca_file));
    }
    set_validity(&mut params, new.valid_for, now)?;
    params.not_after = params.not_after.min(ca_end.into());
    let key = KeyPair::generate()?;
    let certificate = params.signed_by(&key, &issuer)?;

    let own = folder.join(&new.name);
    let (file, key_file) = new.holder.files();
    let files = Files { ca: own.join(ca_name), certificate: own.join(file), key: own.join(key_file), folder: own };
    if let Some(file) = [&files.ca, &files.certificate, &files.key].into_iter().find(|file| file.exists()) {
        return Err(CertError::Exists(file.clone()));
    }
    create_folder(&files.folder)?;
    write(&files.key, &key.serialize_pem(), true)?;
    write(&files.certificate, &certificate.pem(), false)?;
    write(&files.ca, &ca_pem, false)?;
    Ok(files)
}

fn params_for(new: &NewCertificate) -> Result<CertificateParams, CertError> {
    for host in &new.hosts {
        // Certificates would accept more names (`a b`, the empty name), but no host could be reached at them.
        let name = host.strip_prefix("*.").unwrap_or(host);
        if rustls::pki_types::ServerName::try_from(name).is_err() {
            return Err(CertError::Host(host.clone()));
        }
    }
    let mut params = CertificateParams::new(new.hosts.clone())?;
    match new.holder {
        Holder::Node if new.hosts.is_empty() => params.subject_alt_names.push(SanType::DnsName(ANY_HOST.try_into()?)),
        Holder::Server if new.hosts.is_empty() => return Err(CertError::NoHost),
        Holder::Node | Holder::Server => {}
        Holder::Client => params.subject_alt_names.push(SanType::DnsName(new.name.as_str().try_into()?)),
    }
    Ok(params)
}

fn set_validity(params: &mut CertificateParams, valid_for: Duration, now: SystemTime) -> Result<(), CertError> {
    if valid_for < Duration::from_secs(1) || valid_for > MAX_VALIDITY {
        return Err(CertError::Validity);
    }
    let start = now.checked_sub(BEFORE).ok_or(CertError::Validity)?;
    let end = now.checked_add(valid_for).ok_or(CertError::Validity)?;
    params.not_before = start.into();
    params.not_after = end.into();
    Ok(())
}

fn check_name(name: &str) -> Result<(), CertError> {
    let is_fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if name.is_empty()
        || name.len() > 63
        || name.starts_with('.')
        || !name.bytes().all(is_fine)
        || [CA_FILE, CA_KEY_FILE, TLS_CA_FILE, TLS_CA_KEY_FILE].contains(&name)
    {
        return Err(CertError::Name(name.to_owned()));
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, CertError> {
    willow_input::text::read(path).map_err(|source| CertError::Io { path: path.to_owned(), source })
}

fn create_folder(path: &Path) -> Result<(), CertError> {
    fs::create_dir_all(path).map_err(|source| CertError::Io { path: path.to_owned(), source })
}

/// Writes a new file. If `private`, only the owner can read it.
fn write(path: &Path, text: &str, private: bool) -> Result<(), CertError> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    if private {
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    }
    let fault = |source: io::Error| match source.kind() {
        io::ErrorKind::AlreadyExists => CertError::Exists(path.to_owned()),
        _ => CertError::Io { path: path.to_owned(), source },
    };
    let mut file = options.open(path).map_err(fault)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(fault)
}
