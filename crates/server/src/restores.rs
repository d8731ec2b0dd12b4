//! Restores a space into the running cluster. The request comes by the API ([`route`]), or through the data directory.
//!
//! ```text
//!  upload, or a backup of the storage ─► restore-N/backup in the data directory ─► the node checks and restores it
//! ```
//! The node reads the file twice, and trusts nothing in it before the checksum at its end. So it cannot restore from a stream.

pub(crate) mod download;
pub(crate) mod route;

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use willow_api::{ErrorCode, Problem, restore::RestoredSpace};
use willow_node::{RESTORE_PREFIX, RestoreError, RestoreSpaceError};

use crate::{app::App, audit, convert::refusal, reply::Failure};

/// The backup in a [`Folder`].
pub(crate) const BACKUP: &str = "backup";
/// Marks a [`Folder`] that belongs to the server, and not to a command. The next start removes it.
pub(crate) const ACCEPTED: &str = "accepted.json";
/// How often a restore says what it does.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// The folder of a restore in the data directory. It is removed with this.
#[derive(Debug)]
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    /// Creates an empty one.
    pub(crate) fn create(data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join(format!("{RESTORE_PREFIX}{:016x}", rand::random::<u64>()));
        fs::create_dir(&path).map(|()| Self(path))
    }

    /// Creates one that belongs to the server.
    fn of_server(data_dir: &Path) -> io::Result<Self> {
        let folder = Self::create(data_dir)?;
        fs::write(folder.0.join(ACCEPTED), "").map(|()| folder)
    }

    /// All that are in a data directory.
    pub(crate) fn all(data_dir: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(data_dir).into_iter().flatten().flatten();
        let ours = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(RESTORE_PREFIX));
        ours.map(|entry| entry.path()).collect()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // The next start of the server removes what is left.
        let _removed = fs::remove_dir_all(&self.0);
    }
}

/// One restore.
#[derive(Debug)]
pub(crate) struct Restore {
    /// The name of the space in the backup.
    pub(crate) space: String,
    /// The name that it gets.
    pub(crate) name: String,
    /// The backup, if it comes from the storage. Otherwise, it is in the folder already.
    pub(crate) stored: Option<download::Stored>,
    /// The caller, for the audit log.
    pub(crate) by: String,
}

impl Restore {
    /// Restores the space, and says what it does meanwhile. If the future is dropped, the node removes what is there of the space.
    pub(crate) async fn run(
        self,
        app: &App,
        folder: &Path,
        says: impl Fn(&str) + Send + Sync,
    ) -> Result<RestoredSpace, Failure> {
        let Self { space, name, stored, by } = self;
        let backup = stored.as_ref().map(|stored| stored.id().to_owned());
        tracing::info!(space, name, backup, by, "restoring a space of a backup");
        let file = folder.join(BACKUP);
        let restoring = async {
            app.backend.check_free_name(&name).await.map_err(failure)?;
            if let Some(stored) = stored {
                stored.save(&file, &says).await?;
            }
            tokio::select! {
                restored = app.backend.restore_space(file, space.clone(), name.clone()) => restored.map_err(failure),
                never = follow(app, &name, &says) => match never {},
            }
        };
        let restored = restoring.await;
        let from = backup.as_ref().map_or_else(|| "a file".to_owned(), |id| format!("the backup {id}"));
        let (status, detail) = match &restored {
            Ok(_) => (201, format!("restored from the space {space} of {from}")),
            Err(Failure(problem)) => (problem.status, format!("not restored from {from}: {}", problem.detail)),
        };
        if let Some(log) = &app.audit {
            let (path, detail) = (audit::shortened(&format!("/v1/spaces/{name}")), Some(audit::shortened(&detail)));
            log.add(audit::Entry { time: audit::now(), by, method: "POST", path, space: None, status, detail });
        }
        let restored = restored.inspect_err(|_| tracing::warn!(name, "the space was {detail}"))?;
        tracing::info!(name, notes = ?restored.notes, "the space was {detail}");
        Ok(RestoredSpace {
            name,
            number: restored.record.space.0,
            group: restored.record.group,
            revision: restored.revision.0,
            age_ms: app.backend.log_time_ms().saturating_sub(restored.time_ms),
            backup,
            notes: restored.notes,
        })
    }
}

/// Says what the node does or waits for.
async fn follow(app: &App, name: &str, says: &(impl Fn(&str) + Sync)) -> std::convert::Infallible {
    let mut said = None;
    loop {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let waits = app.backend.restore_waits_for(name);
        if let Some(waits) = waits.as_ref().filter(|_| waits != said) {
            tracing::info!(name, waits, "the restore of a space waits");
        }
        says(waits.as_deref().unwrap_or("reading the backup"));
        said = waits;
    }
}

fn failure(error: RestoreSpaceError) -> Failure {
    use RestoreSpaceError as E;
    let code = match error {
        E::Propose(error) => return refusal::propose_error(error, false).into(),
        E::Read(error) => return refusal::read_error(error),
        E::Backup(RestoreError::NoSuchSpace { .. } | RestoreError::WasUnavailable(_)) | E::Deleted => {
            ErrorCode::SpaceNotFound
        }
        E::Backup(RestoreError::Write(_)) => ErrorCode::StorageFailed,
        E::Backup(_) | E::MissingPartitions(_) | E::NotCombined(_) | E::OtherCluster(_) => ErrorCode::InvalidParameter,
        E::Slow => ErrorCode::Overloaded,
    };
    Problem::new(code, error.to_string()).into()
}
