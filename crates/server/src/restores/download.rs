//! Gets a backup onto the disk of this node: for the restore of a space, or for a new cluster.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use tokio::{fs::File, io::AsyncWriteExt as _, task::spawn_blocking};
use willow_api::{ErrorCode, Id, Problem};
use willow_archive::{Archive, Entry, Location, Selector};
use willow_node::RestoreError;

use super::{ACCEPTED, BACKUP, Folder};
use crate::{
    Config,
    app::App,
    backups::{
        read::{StoredBackup, contents_of, fetch, is_location},
        routes::{archive, failure},
    },
    reply::Failure,
    resources::threads::ended_early,
};

/// The free space is checked after so many bytes.
const CHECK_BYTES: u64 = 16 << 20;
/// A backup must leave so much of the disk to the log of the running node.
const RESERVE_BYTES: u64 = 512 << 20;

/// A file that is written while the node runs, and never fills its disk.
#[derive(Debug)]
pub(super) struct Spool {
    file: File,
    path: PathBuf,
    bytes: u64,
}

impl Spool {
    pub(super) async fn create(path: &Path) -> Result<Self, Failure> {
        Ok(Self { file: File::create(path).await.map_err(write_failure)?, path: path.to_owned(), bytes: 0 })
    }

    pub(super) async fn write(&mut self, piece: &[u8]) -> Result<(), Failure> {
        let checks = self.bytes / CHECK_BYTES;
        self.bytes += piece.len() as u64;
        if self.bytes / CHECK_BYTES > checks {
            let disk = rustix::fs::statvfs(&self.path).map_err(|error| write_failure(error.into()))?;
            if disk.f_bavail.saturating_mul(disk.f_frsize) < RESERVE_BYTES {
                return Err(write_failure(io::ErrorKind::StorageFull.into()));
            }
        }
        self.file.write_all(piece).await.map_err(write_failure)
    }

    pub(super) async fn finish(mut self) -> Result<(), Failure> {
        self.file.flush().await.map_err(write_failure)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
pub(super) fn write_failure(error: io::Error) -> Failure {
    if error.kind() == io::ErrorKind::StorageFull {
        let detail = "the disk of this node has no room for a copy of the backup; free disk space, use another node, or use a \
                      backup of only this space";
        return Problem::new(ErrorCode::DiskFull, detail).into();
    }
    let detail = format!("the backup cannot be written to the data directory of this node: {error}; use another node");
    Problem::new(ErrorCode::StorageFailed, detail).into()
}

/// A backup in the storage of the server.
#[derive(Debug)]
pub(crate) struct Stored {
    archive: Archive,
    entry: Entry,
}

impl Stored {
    /// `backup` is an id, a time, or `latest`.
    pub(crate) async fn find(app: &App, backup: &str) -> Result<Self, Failure> {
        let not_one = |error: willow_archive::Error| Problem::new(ErrorCode::InvalidParameter, error.to_string());
        let selector: Selector = backup.parse().map_err(|error| not_one(error).at("backup"))?;
        let (archive, cluster) = (archive(app)?, app.backend.cluster_in_backups());
        let finding = spawn_blocking(move || Ok(Self { entry: archive.find(&selector, Some(&cluster))?, archive }));
        finding.await.map_err(|error| ended_early(&error))?.map_err(failure)
    }

    pub(super) fn id(&self) -> &str {
        &self.entry.id
    }

    pub(super) async fn save(self, to: &Path, says: &(impl Fn(&str) + Sync)) -> Result<(), Failure> {
        let (id, mut file) = (self.id().to_owned(), Spool::create(to).await?);
        let opening = spawn_blocking(move || StoredBackup::open(&self.archive, &self.entry));
        let mut backup = opening.await.map_err(|error| ended_early(&error))?.map_err(failure)?;
        loop {
            says(&format!("downloading the backup {id}: {} MiB", file.bytes / CHECK_BYTES * (CHECK_BYTES >> 20)));
            let reading = spawn_blocking(move || (backup.next_bytes(), backup));
            let piece;
            (piece, backup) = reading.await.map_err(|error| ended_early(&error))?;
            match piece.map_err(failure)? {
                Some(piece) => file.write(&piece).await?,
                None => return file.finish().await,
            }
        }
    }
}

/// The backups from which a server creates its cluster, as files. Those of a storage are downloaded into the data directory, and are
/// removed with the folders. `restore_backup` chooses that of the first storage. Blocks the thread.
pub(crate) fn files_of(config: &Config, sources: &[PathBuf]) -> Result<(Vec<PathBuf>, Vec<Folder>), RestoreError> {
    let bad = |error: willow_archive::Error| RestoreError::Backup(error.to_string());
    // An interrupted start may have left some.
    Folder::all(&config.data_dir).into_iter().filter(|path| path.join(ACCEPTED).exists()).map(Folder).for_each(drop);
    let (mut files, mut folders) = (Vec::new(), Vec::new());
    let mut chosen = config.restore_backup.as_deref();
    if let Some(file) = sources.first().filter(|_| chosen.is_some() && !sources.iter().any(|it| is_location(it))) {
        let why = "is not a backup storage, so --backup cannot choose from it";
        return Err(RestoreError::Backup(format!("{} {why}", file.display())));
    }
    for source in sources {
        if !is_location(source) {
            files.push(source.clone());
            continue;
        }
        let location: Location = source.to_string_lossy().parse().map_err(bad)?;
        let selector: Selector = chosen.take().map(str::parse).transpose().map_err(bad)?.unwrap_or_default();
        let archive = Archive::open(&location, config.backup_key_file.as_deref()).map_err(bad)?;
        let entry = archive.find(&selector, None).map_err(bad)?;
        tracing::info!(%location, backup = entry.id, "downloading the backup");
        let folder = Folder::of_server(&config.data_dir).map_err(|error| RestoreError::Write(error.to_string()))?;
        let file = folder.0.join(BACKUP);
        fetch(&archive, &entry, &file).map_err(bad)?;
        files.push(file);
        folders.push(folder);
    }
    Ok((files, folders))
}

/// The clusters that have written to the storages among `sources`, or to that of this server, each with the highest revision of its
/// backups. Blocks the thread.
pub(crate) fn earlier_clusters(config: &Config, sources: &[PathBuf]) -> BTreeMap<Id, u64> {
    let storages = sources.iter().filter(|it| is_location(it)).filter_map(|it| it.to_string_lossy().parse().ok());
    let mut storages: Vec<Location> = storages.chain(config.backup_to.clone()).collect();
    storages.dedup();
    let mut clusters = BTreeMap::new();
    for location in storages {
        let archive = Archive::open(&location, config.backup_key_file.as_deref());
        // A storage that is lost, too, must not prevent a restore from a file.
        if let Err(error) = archive.and_then(|archive| add_clusters(&archive, &mut clusters)) {
            tracing::warn!(%location, %error, "cannot look for earlier restores, so only the clock orders this one");
        }
    }
    clusters
}

fn add_clusters(archive: &Archive, clusters: &mut BTreeMap<Id, u64>) -> Result<(), willow_archive::Error> {
    for name in archive.clusters()? {
        let Ok(id) = u128::from_str_radix(&name, 16) else { continue };
        let highest = clusters.entry(Id::from_u128(id)).or_default();
        // If a clock was wrong, the last name need not be that of the newest backup.
        let manifests = archive.manifests(&archive.list(Some(&name))?)?;
        let contents = manifests.iter().flatten().filter_map(|manifest| contents_of(&name, manifest).ok());
        *highest = contents.map(|contents| contents.revision).fold(*highest, u64::max);
    }
    Ok(())
}
