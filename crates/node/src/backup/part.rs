//! The part of a backup that comes from one group, on this node or on another.

use crate::group::backup_part::SnapshotPart;
use crate::group::remote_backup::RemotePart;
use crate::net::wire::PartChunks;

/// The chosen spaces of a group.
#[derive(Debug)]
pub(crate) enum Part {
    /// From a snapshot on this node.
    Here(SnapshotPart),
    /// From another member.
    Elsewhere(RemotePart),
}

impl Part {
    pub(crate) async fn next(self) -> Result<(Self, PartChunks), String> {
        match self {
            Self::Here(part) => part.next().await.map(|(part, chunks)| (Self::Here(part), chunks)),
            Self::Elsewhere(part) => part.next().await.map(|(part, chunks)| (Self::Elsewhere(part), chunks)),
        }
    }
}
