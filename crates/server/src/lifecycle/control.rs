//! What a server takes over while it runs.

use std::{io, sync::Weak};

use crate::{Config, ConfigError, app::App};

/// Controls a running server. It does nothing when the server has ended.
#[derive(Clone, Debug)]
pub struct Control(pub(super) Weak<App>);

impl Control {
    /// Uses other settings for new connections and calls. Returns the names of those that differ, but need a restart.
    ///
    /// # Errors
    /// If a setting cannot be used. Then nothing changes.
    pub fn reload(&self, new: &Config) -> Result<Vec<String>, ConfigError> {
        new.validate()?;
        Ok(self.0.upgrade().map(|app| app.reload(new)).unwrap_or_default())
    }

    /// Opens the audit log again, because another process has renamed it.
    ///
    /// # Errors
    /// If this is not possible. Then the old file stays in use.
    pub fn reopen_audit_log(&self) -> io::Result<()> {
        match self.0.upgrade() {
            Some(app) => app.audit.as_ref().map_or(Ok(()), |audit| audit.reopen()),
            None => Ok(()),
        }
    }
}
