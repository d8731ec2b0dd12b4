//! Erases a value from a space, its partitions and its isolated queues: see [`willow_core::erasure`].
//!
//! ```text
//!  pass: each space ─► find, erase, find, … ─► next pass, until one finds nothing and no value has moved meanwhile ─► scrub
//! ```
//! The caller keeps the progress, so any node can continue, and no node stores the value.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use willow_core::erasure::{Counts, Erasable, FindErasable, Findings, Kept, Position, Selection};
use willow_core::partition::{Expectation, GetPartition, PartitionError, RoutedRead};
use willow_core::space_list::{PartitionRole, SpaceRecord, SpaceState};
use willow_core::{Feature, Outcome, ReadOperation, Refusal, SpaceNumber};

use super::Node;
use crate::net::wire::SpaceRead;
use crate::write::caller::Caller;
use crate::{ProposeError, ReadError};

/// A redrive can move an item behind the position of one pass.
const PASSES_MIN: u8 = 2;
/// If so many passes have all found something, clients still use the value.
const PASSES_MAX: u8 = 4;
/// The pause before the next look at a space that is moving.
const WAIT: Duration = Duration::from_millis(100);

/// What to erase.
#[derive(Clone, Debug)]
pub struct EraseRequest {
    /// The space.
    pub space: SpaceNumber,
    /// The value.
    pub selection: Selection,
    /// Whether to count only.
    pub is_dry_run: bool,
    /// Whether the nodes scrub their disks at once.
    pub is_urgent: bool,
    /// After this time, in ms, the call returns with its progress. It takes at least one step.
    pub limit_ms: u64,
}

/// How far an erasure is. The default is its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseProgress {
    /// What all calls so far have removed or found.
    pub counts: Counts,
    /// The passes during which no value has moved.
    passes: u8,
    pass: Pass,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Pass {
    /// [`Layout::digest`] at its start.
    layout: Option<[u8; 16]>,
    /// The spaces with smaller numbers are done.
    space: u64,
    at: Position,
    has_found: bool,
}

/// The result of one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Erased {
    /// For the next call.
    pub progress: EraseProgress,
    /// What this call has seen of the things that stay.
    pub kept: BTreeSet<Kept>,
    /// Whether another call is needed.
    pub state: EraseState,
}

/// See [`Erased::state`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EraseState {
    /// It has more to do.
    Running,
    /// It waits until the space or the partition with this name has finished a move.
    Waiting(Box<str>),
    /// It is complete.
    Done {
        /// The scrub that removes the data from the disks. `None` in a dry run.
        scrub: Option<u64>,
        /// Whether the last pass has found new data.
        is_in_use: bool,
    },
}

/// Why an erasure has made no progress. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum EraseError {
    /// A command has failed, or the machine has refused something.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// A read has failed.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl From<Refusal> for EraseError {
    fn from(refusal: Refusal) -> Self {
        Self::Propose(refusal.into())
    }
}

impl EraseError {
    /// Whether the rows of the space are on their way, or this node does not know yet where they are.
    fn is_move(&self) -> bool {
        matches!(
            self,
            Self::Propose(ProposeError::Refused(
                Refusal::Partition(PartitionError::Paused) | Refusal::SpaceMoved { .. } | Refusal::NoSuchSpace
            ))
        )
    }
}

/// The spaces that may have the value.
#[derive(Debug)]
struct Layout {
    /// By number.
    spaces: Vec<SpaceRecord>,
    /// It changes whenever rows move from one of them to another.
    digest: [u8; 16],
}

impl Node {
    /// Continues an erasure. It is idempotent, so a caller that has lost its progress starts again.
    ///
    /// # Errors
    /// If this call has made no progress. Otherwise, it returns the progress, and the next call meets the error.
    pub fn erase(&self, request: EraseRequest, progress: EraseProgress) -> BoxFuture<'_, Result<Erased, EraseError>> {
        Box::pin(async move {
            let (inner, version) = (&self.inner, Feature::Erasure.since());
            inner.wait_for_version(version).await;
            if !inner.data.has_version(version) {
                return Err(Refusal::NodeTooOld { version }.into());
            }
            let end_ms = inner.catalogue.clock.monotonic_ms().saturating_add(request.limit_ms);
            let mut layout = self.layout_of(request.space).await?;
            let mut erased = Erased { progress, kept: BTreeSet::new(), state: EraseState::Running };
            loop {
                match self.erase_step(&request, &mut layout, &mut erased).await {
                    Ok(state) => erased.state = state,
                    Err(error) if erased.progress == progress => return Err(error),
                    Err(_) => return Ok(erased),
                }
                if matches!(erased.state, EraseState::Done { .. }) || inner.catalogue.clock.monotonic_ms() >= end_ms {
                    return Ok(erased);
                }
            }
        })
    }

    async fn erase_step(
        &self,
        request: &EraseRequest,
        layout: &mut Layout,
        Erased { progress, kept, .. }: &mut Erased,
    ) -> Result<EraseState, EraseError> {
        let Some(record) = layout.spaces.iter().find(|record| record.space.0 >= progress.pass.space) else {
            *layout = self.layout_of(request.space).await?;
            return self.end_pass(request, layout, progress).await;
        };
        let (space, name) = (record.space, record.name.clone());
        let from = if space.0 == progress.pass.space { progress.pass.at } else { Position::default() };
        let found = match record.state {
            // The queue is still on its way to this space.
            SpaceState::Creating => Err(Refusal::NoSuchSpace.into()),
            _ => self.erase_in(space, request, from).await,
        };
        let findings = match found {
            Err(error) if error.is_move() => {
                self.inner.tasks.sleep(WAIT).await;
                *layout = self.layout_of(request.space).await?;
                return Ok(EraseState::Waiting(name));
            }
            found => found?,
        };
        progress.counts.add(findings.counts);
        progress.pass = Pass {
            layout: progress.pass.layout.or(Some(layout.digest)),
            space: if findings.next.is_some() { space.0 } else { space.0 + 1 },
            at: findings.next.unwrap_or_default(),
            has_found: progress.pass.has_found || !findings.counts.is_empty(),
        };
        kept.extend(findings.kept.into_iter().take(Findings::KEPT.saturating_sub(kept.len())));
        Ok(EraseState::Running)
    }

    /// Goes on to the next rows with the value, and removes some of them.
    async fn erase_in(
        &self,
        space: SpaceNumber,
        request: &EraseRequest,
        from: Position,
    ) -> Result<Findings, EraseError> {
        let find = FindErasable { selection: request.selection.clone(), from, is_dry_run: request.is_dry_run };
        let Erasable { mut findings, erase } = self.read_exactly(space, find).await?;
        let Some(erase) = erase else { return Ok(findings) };
        let outcome = self.propose_at(space, erase.into(), None, Caller::default()).await?.outcome().await?;
        let Outcome::Erased(mut erased) = outcome else { return Err(unexpected()) };
        erased.kept.append(&mut findings.kept);
        Ok(*erased)
    }

    async fn end_pass(
        &self,
        request: &EraseRequest,
        layout: &Layout,
        progress: &mut EraseProgress,
    ) -> Result<EraseState, EraseError> {
        if request.is_dry_run {
            return Ok(EraseState::Done { scrub: None, is_in_use: false });
        }
        let Pass { layout: before, has_found, .. } = progress.pass;
        let is_whole = before == Some(layout.digest);
        let passes = progress.passes.saturating_add(is_whole.into());
        if !is_whole || passes < if has_found { PASSES_MAX } else { PASSES_MIN } {
            (progress.passes, progress.pass) = (passes, Pass::default());
            return Ok(EraseState::Running);
        }
        // A scrub covers a space and its children, and the space of an isolated queue can have some of its own.
        let parents: BTreeSet<_> =
            layout.spaces.iter().filter(|it| it.space != request.space).filter_map(SpaceRecord::parent).collect();
        for space in parents.into_iter().filter(|space| *space != request.space) {
            self.request_scrub(Some(space), request.is_urgent).await?;
        }
        let scrub = self.request_scrub(Some(request.space), request.is_urgent).await?;
        self.inner.data.replica.stats.erasures.fetch_add(1, Ordering::Relaxed);
        Ok(EraseState::Done { scrub: Some(scrub), is_in_use: has_found })
    }

    async fn layout_of(&self, space: SpaceNumber) -> Result<Layout, EraseError> {
        // A new partition gets no rows before it is active.
        let has_rows = |record: &SpaceRecord| match record.state {
            SpaceState::Active => true,
            SpaceState::Creating => record.made_for.is_some(),
            SpaceState::Deleting => false,
        };
        let mut others: Vec<_> = self.spaces().await?.into_iter().filter(has_rows).collect();
        let mut spaces: Vec<_> = others.extract_if(.., |record| record.space == space).collect();
        if spaces.is_empty() {
            return Err(Refusal::NoSuchSpace.into());
        }
        let mut searched = 0;
        while let Some(parent) = spaces.get(searched).map(|record| record.space) {
            spaces.extend(others.extract_if(.., |record| record.parent() == Some(parent)));
            searched += 1;
        }
        spaces.sort_unstable_by_key(|record| record.space);
        let mut digest = blake3::Hasher::new();
        for record in &spaces {
            let is_home = record.role == Some(PartitionRole::Home);
            let state = if is_home { self.read_exactly(record.space, GetPartition).await?.partitioning } else { None };
            digest.update(&record.space.0.to_le_bytes()).update(&state.map_or(0, |it| it.map.epoch).to_le_bytes());
        }
        Ok(Layout { spaces, digest: *digest.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes") })
    }

    /// Reads this space alone, even if it is a part of a partitioned one.
    async fn read_exactly<R: ReadOperation>(&self, space: SpaceNumber, read: R) -> Result<R::Reply, EraseError> {
        let read =
            RoutedRead { expects: Expectation::Any, read: Box::new(read.into()), page: None, totals: Vec::new() };
        let reply = self.read_at(SpaceRead { space, read: read.into(), seed: 0, is_stale: false }).await??;
        RoutedRead::reply(reply).and_then(|routed| R::reply(*routed.reply)).ok_or_else(unexpected)
    }
}

fn unexpected() -> EraseError {
    ProposeError::OutcomeUnknown { reason: "a space sent an unexpected answer".to_owned() }.into()
}
