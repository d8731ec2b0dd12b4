//! Willow's storage: a segmented log that the Raft groups of a node share, snapshot files, and a store for large payloads.
//!
//! It stores bytes. It knows neither Raft nor the machine nor the network protocol.
//!
//! ```text
//!  submit(records, on_durable)                        read(group, range)
//!        │ index changes at once (with an undo)             ▲
//!        ▼                                                  │ memory, else disk
//!     queue ──► writer: all that waits = one batch ──► one write ──► one sync ──► on_durable
//!                                                       │
//!  log directory                                        ▼
//!  ├─ LOCK                       held while open
//!  ├─ END                        magic 8 │ nonce 8 │ number of the last durable batch 8 │ crc32 4
//!  ├─ 0000000000000007.seg       oldest with live entries
//!  ├─ 0000000000000008.seg       written to
//!  ├─ 0000000000000009.seg       prepared: header, zeros or a recycled file's old bytes
//!  └─ 0000000000000005.spare     to be recycled
//!
//!  segment (64 MiB, written in place)
//!  ┌────────────────────────────────────────────────┐ 0
//!  │ magic 8 │ version 2 │ 0 2 │ nonce 8 │ number 8 │ header, a page of its own
//!  │ length 8 │ crc32 4 │ zeros                     │
//!  ├────────────────────────────────────────────────┤ 4096
//!  │ batch: checkpoint (marks and state of every    │ the first batch of a segment makes it
//!  │        group), then records                    │ independent of all earlier ones
//!  ├────────────────────────────────────────────────┤ next multiple of 512
//!  │ batch: records                                 │
//!  ├────────────────────────────────────────────────┤
//!  │ …                                              │
//!  └────────────────────────────────────────────────┘
//!
//!  batch = one write, one sync
//!  ┌────────────────────────────────────────────────────────────────────────────────┐
//!  │ magic 4 │ version 2 │ flags 2 │ nonce 8 │ segment 8 │ sequence 8 │ length 4     │
//!  │ records 4 │ crc32 of the records 4 │ crc32 of this header 4                     │
//!  ├────────────────────────────────────────────────────────────────────────────────┤
//!  │ record │ record │ … │ pad to 512                                                │
//!  └────────────────────────────────────────────────────────────────────────────────┘
//!
//!  record
//!  ┌────────────────────────────────────────────────────────────────────────────────┐
//!  │ version 1 │ kind 1 │ aux 2 │ group 4 │ index 8 │ term 8 │ length 4 │ crc32 4     │
//!  │ payload                                                                        │
//!  └────────────────────────────────────────────────────────────────────────────────┘
//!  kinds: entry, truncate, purge, state, forget; mark and mark-state in checkpoints; moved
//! ```
//!
//! Invariants:
//! - A batch is written only after the previous one was synced. So an intact batch proves that all earlier ones were
//!   durable, and recovery can tell a torn write at the end from damage.
//! - `END` is never ahead of the durable batches. So a log that ends before it has lost its tail.
//! - After a failed write or sync, nothing is written until the log is opened again.
//! - A segment is removed only after the removal of all its entries is durable. Segments are removed oldest first.
//! - Only synced data is acknowledged, and only synced data is visible after recovery.
//! - All IO goes through [`vfs::Vfs`], so tests can inject any fault with [`vfs::FaultVfs`].
//!
//! `docs/internals/storage.md` lists the faults, what happens after each, and the tests that show it.

pub mod bugs;
mod error;
mod ids;
pub mod log;
mod os;
pub mod payloads;
pub mod snapshot;
pub mod vfs;
mod zeros;

pub use error::{IoError, OpenError, PayloadError, ReadError, ScrubError, SnapshotError, WriteError};
