//! Snapshots: files that are written chunk by chunk, and exist only when they are complete.
//!
//! ```text
//! 000000000000002a.snap
//! ┌──────────────────────────────────────────────────────────────────────┐
//! │ magic 8 │ version 2 │ 0 2 │ id 8 │ meta length 4 │ crc32 4 │ meta     │
//! ├──────────────────────────────────────────────────────────────────────┤
//! │ length 4 (> 0) │ crc32 of length, chunk number and bytes 4 │ bytes    │ × chunks
//! ├──────────────────────────────────────────────────────────────────────┤
//! │ length 4 (= 0) │ crc32 4 │ chunks 8 │ bytes 8 │ BLAKE3 of all above 32│
//! └──────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A snapshot is written under another name and synced. Then it is renamed, and its directory is synced. So a file with
//! the suffix `.snap` was complete once. Before use, it is read and checked completely. If it is damaged, the previous
//! snapshot is used. Readers and writers need memory for one chunk only.

mod directory;
mod format;
mod reader;
mod store;
mod writer;

pub use directory::SnapshotOptions;
pub use format::{MAX_CHUNK_BYTES, MAX_META_BYTES};
pub use reader::SnapshotReader;
pub use store::{Latest, SnapshotStore};
pub use writer::{CompleteSnapshot, SnapshotInfo, SnapshotWriter};
