//! The backups that the servers write by themselves.

#[cfg(test)]
use willow_api::backup::StoredBackups;

use crate::{access::ClusterBackup, backups::routes};

#[cfg(test)]
use crate::routes::cluster::BackupFile;

endpoints! { "operations"
    /// List stored backups
    ///
    /// Lists the backups at the location that the server has as `--backup-to`, including those of other clusters.
    get "/v1/cluster/backups" routes::list_backups {
        allowed: ClusterBackup, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The backups" StoredBackups],
        errors: [BackupNotFound, BackupUnreadable, BackupStorageFailed],
    }

    /// Download a stored backup
    ///
    /// Sends it decrypted, as the file of `POST /v1/cluster/backup`. If the stream ends without the checksum, the file is
    /// not complete, and the server's log says why.
    post "/v1/cluster/backups/{backup}/download" routes::download_backup {
        allowed: ClusterBackup, effect: Reads, time: Long, reply: File, batched: false,
        parameters: [], body: [],
        answers: [200 "The file" BackupFile, content_type = "application/octet-stream"],
        errors: [BackupNotFound, BackupUnreadable, BackupStorageFailed],
    }

    /// Verify a stored backup
    ///
    /// The server reads the whole backup, compares it with its checksums, and decodes each row. The response has a line of
    /// JSON for each step, with `backup`, `checked_bytes` and `size_bytes`. The last line has `"verified": true`, or else
    /// a `problem`. Its `missing` lists spaces that the backup lacks, and `lost_payloads` counts items without their data.
    post "/v1/cluster/backups/{backup}/verify" routes::verify_backup {
        allowed: ClusterBackup, effect: Reads, time: Long, reply: File, batched: false,
        parameters: [], body: [],
        answers: [200 "The progress and the result" String, content_type = "application/x-ndjson"],
        errors: [BackupNotFound, BackupUnreadable, BackupStorageFailed],
    }
}
