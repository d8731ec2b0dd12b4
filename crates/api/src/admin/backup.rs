//! The backups that the servers write by themselves.

use serde::{Deserialize, Serialize};

/// The backups in the storage of the servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "location": "s3://backups/willow",
    "backups": [{"id": "20260301T120000.000Z-5f3a9c", "cluster": "7b0f5a9e6a534c1e8d0a2f9f7f1f5c3e",
                 "time_ms": 1772366400000_u64, "complete": true, "size_bytes": 52428800, "stored_bytes": 20971520,
                 "encrypted": true, "missing": []}]
})))]
pub struct StoredBackups {
    /// The directory, or the URL of the bucket.
    pub location: String,
    /// Those of all clusters that use the location, oldest first.
    pub backups: Vec<StoredBackup>,
}

/// A backup in the storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct StoredBackup {
    /// Its id.
    pub id: String,
    /// The id of the cluster that wrote it, in hexadecimal.
    pub cluster: String,
    /// When it began. It has everything that was acknowledged before.
    pub time_ms: u64,
    /// False if it lacks spaces or partitions that were unavailable.
    pub complete: bool,
    /// About the size of the backup as a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// The size of the objects that it uses. Other backups share most of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// Whether a key is needed to read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
    /// The names of the spaces and partitions that it lacks.
    #[serde(default)]
    pub missing: Vec<String>,
    /// Why its description cannot be read. Then the sizes are absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// One line of the response to a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// The id of the backup.
    pub backup: String,
    /// How much of it was checked.
    pub checked_bytes: u64,
    /// About how much there is to check.
    pub size_bytes: u64,
    /// True in the last line, if all was read and checked.
    pub verified: bool,
    /// The names of the spaces and partitions that it lacks.
    pub missing: Vec<String>,
    /// The number of items and results whose data it lacks, because that was damaged on all nodes.
    pub lost_payloads: u64,
    /// In the last line, why the verification has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
