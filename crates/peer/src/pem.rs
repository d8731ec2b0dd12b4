//! Files with certificates and keys. An operator may replace them while they are in use.

use std::{
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer},
};

/// How often to look whether such files have changed.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Why a file with certificates or a key cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct PemError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong.
    pub reason: String,
}

/// A file in PEM or DER format.
#[derive(Clone, PartialEq, Eq)]
pub struct PemFile {
    path: PathBuf,
    content: Vec<u8>,
}

impl PemFile {
    /// Reads the file.
    ///
    /// # Errors
    /// If this is not possible.
    pub fn read(path: &Path) -> Result<Self, PemError> {
        let fault = |error: std::io::Error| PemError { path: path.to_owned(), reason: error.to_string() };
        Ok(Self { path: path.to_owned(), content: std::fs::read(path).map_err(fault)? })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn content(&self) -> &[u8] {
        &self.content
    }

    /// The certificates in it.
    ///
    /// # Errors
    /// If there is none, or one cannot be read.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, PemError> {
        willow_input::certificates(&self.content).map_err(|reason| self.fault(reason))
    }

    /// The certificates in it, as CAs.
    ///
    /// # Errors
    /// As [`Self::certificates`].
    pub fn roots(&self) -> Result<RootCertStore, PemError> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| self.fault(error))?;
        }
        Ok(roots)
    }

    /// The private key in it.
    ///
    /// # Errors
    /// If there is none.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, PemError> {
        willow_input::private_key(&self.content).map_err(|reason| self.fault(reason))
    }

    /// An error that names this file.
    pub fn fault(&self, reason: impl ToString) -> PemError {
        PemError { path: self.path.clone(), reason: reason.to_string() }
    }
}

impl fmt::Debug for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The content may be a private key.
        self.path.fmt(f)
    }
}

/// Loads files again when they have new content.
#[derive(Debug)]
pub struct Renewal<F> {
    /// At the last look.
    last: Result<F, PemError>,
    in_use: F,
    /// Why newer content cannot be used.
    fault: Option<PemError>,
}

impl<F: Clone + PartialEq> Renewal<F> {
    /// Begins with the files that are in use.
    pub fn of(in_use: F) -> Self {
        Self { last: Ok(in_use.clone()), in_use, fault: None }
    }

    /// Returns what `load` makes of the files that were found now, if they are new. An operator may just be replacing them one by
    /// one, so they count only if they were the same at the last look. If they cannot be used, the log says so once. They may
    /// be valid later, so the next look tries them again.
    pub fn look<T>(&mut self, found: Result<F, PemError>, load: impl FnOnce(&F) -> Result<T, PemError>) -> Option<T> {
        if found != self.last {
            self.last = found;
            return None;
        }
        if found.as_ref() == Ok(&self.in_use) {
            self.fault = None;
            return None;
        }
        match found.and_then(|files| load(&files).map(|loaded| (files, loaded))) {
            Ok((files, loaded)) => {
                (self.in_use, self.fault) = (files, None);
                Some(loaded)
            }
            Err(error) => {
                if self.fault.as_ref() != Some(&error) {
                    tracing::warn!(
                        %error,
                        "the new certificates cannot be used, so the old ones stay in use; correct this file, and \
                         the server retries"
                    );
                }
                self.fault = Some(error);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_files_count_when_they_are_complete_and_valid() {
        let mut renewal = Renewal::of("old");
        let mut look = |found, is_valid| {
            let not_yet = PemError { path: "node.pem".into(), reason: "it is not valid yet".into() };
            renewal.look(Ok(found), |files| if is_valid { Ok(files.len()) } else { Err(not_yet) })
        };
        assert_eq!(look("old", true), None);
        assert_eq!(look("newer", true), None, "somebody may still be writing");
        assert_eq!(look("newer", false), None);
        assert_eq!(look("newer", true), Some("newer".len()), "the time has come");
        assert_eq!(look("newer", true), None);
    }
}
