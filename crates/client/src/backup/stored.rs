//! The backups that the servers write by themselves. `backup` is an id, `latest`, or a timestamp of RFC 3339.

use std::io::Write;

use http::Method;
use willow_api::{
    backup::{StoredBackups, Verification},
    path::segment,
};

use super::{Backup, BackupGaps};
use crate::{BackupError, Client, Error, transport::Call};

impl Client {
    /// The backups in the storage of the servers.
    ///
    /// # Errors
    /// `BACKUP_NOT_FOUND` if the servers store none, `BACKUP_STORAGE_FAILED`. For others, see [`Error`].
    pub async fn stored_backups(&self) -> Result<StoredBackups, Error> {
        self.read(Call::new(Method::GET, "/v1/cluster/backups".into())).await
    }

    /// Writes a stored backup to `out`, as a backup file. It is whole only if this returns `Ok`.
    ///
    /// # Errors
    /// `BACKUP_NOT_FOUND`, `BACKUP_UNREADABLE`. For others, see [`Client::backup`].
    pub async fn download_backup(
        &self,
        backup: &str,
        out: impl Write + Send,
    ) -> Result<(Backup, BackupGaps), BackupError> {
        let path = format!("/v1/cluster/backups/{}/download", segment(backup));
        self.receive_backup(Call::new(Method::POST, path), out).await
    }

    /// Lets a server read and check a stored backup. The result has a `problem` unless the backup was verified.
    ///
    /// # Errors
    /// See [`Client::download_backup`].
    pub async fn verify_backup(
        &self,
        backup: &str,
        mut progress: impl FnMut(&Verification) + Send,
    ) -> Result<Verification, BackupError> {
        let call = Call::new(Method::POST, format!("/v1/cluster/backups/{}/verify", segment(backup)));
        let transport = &self.inner.transport;
        let mut other_servers = 1..transport.servers();
        loop {
            let (mut line, mut last) = (Vec::new(), None::<Verification>);
            let sink = |data: &[u8]| {
                for piece in data.split_inclusive(|byte| *byte == b'\n') {
                    line.extend_from_slice(piece);
                    if line.ends_with(b"\n") {
                        last = serde_json::from_slice(&line).ok().inspect(&mut progress);
                        line.clear();
                    }
                }
                Ok(())
            };
            match transport.download(&call, sink).await {
                Ok(()) => {
                    let result = last.filter(|last| last.verified || last.problem.is_some());
                    return result.ok_or_else(|| Error::Protocol("the verification has no result".into()).into());
                }
                Err(error) if last.is_some() || other_servers.next().is_none() => return Err(error),
                Err(_) => {}
            }
        }
    }
}
