//! Finds what an erasure has to remove: see [`crate::erasure`].

use serde::{Deserialize, Serialize};
use willow_model::visits;

use super::{Answer, Answered, Lookup, Step};
use crate::{
    Space,
    command::erase::Erase,
    queue::erase::segments,
    types::{
        erasure::{Findings, Parts, Position, Scan, Selection, Stage},
        partition::PartitionError,
        payload::PayloadRef,
    },
};

/// A read ends after so many rows, so that its caller can report progress.
fn most_rows() -> usize {
    visits::bound(500, 200_000)
}

/// Looks for the next row with a value, in exactly one space. It is refused while a transfer pauses the space.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FindErasable {
    /// The value.
    pub selection: Selection,
    /// Where to start.
    pub from: Position,
    /// Whether to count the rows, instead of stopping at the first.
    pub is_dry_run: bool,
}

declare_read! {
    FindErasable as it;
    since: Feature::Erasure.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`FindErasable`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Erasable {
    /// It has counts only in a dry run.
    pub findings: Findings,
    /// The command that removes the row at which the read has stopped, and some of the following ones.
    pub erase: Option<Erase>,
}

/// The progress of [`FindErasable`].
#[derive(Debug, Default)]
pub struct Finding {
    findings: Findings,
    rows: usize,
    /// The parts that the last step has asked for.
    loading: Vec<PayloadRef>,
}

impl Answer for FindErasable {
    type Input<'a> = &'a Space;
    type Reply = Erasable;
    type Progress = Finding;

    fn answer(&self, progress: &mut Finding, space: &Space, lookup: Lookup<'_>) -> Answered<Erasable> {
        if space.is_paused() {
            return Err(PartitionError::Paused.into());
        }
        let Finding { findings, rows, loading } = progress;
        let loaded: Parts = std::mem::take(loading).into_iter().zip(lookup.loaded.iter().cloned()).collect();
        let (selection, mut erase) = (&self.selection, None);
        let mut scan = Scan { selection, kept: &mut findings.kept, now_ms: lookup.now_ms, rows: 0 };
        findings.next = space.erasable_from(findings.next.unwrap_or(self.from));
        while let Some(at) = findings.next.filter(|_| *rows + scan.rows < most_rows()) {
            if scan.rows >= lookup.rows {
                *rows += scan.rows;
                return Ok(Step::Continue);
            }
            let mut found = space.test_erasable(at, &mut scan);
            if found.is_some() && at.stage == Stage::SEGMENTS {
                let wanted = segments::stored_parts(&space.queues, at, !self.is_dry_run);
                if !wanted.iter().all(|part| loaded.iter().any(|(other, _)| other == part)) {
                    // This alone must not end the read, or it would never get past the segment.
                    *rows = (*rows + scan.rows).min(most_rows() - 1);
                    loading.clone_from(&wanted);
                    return Ok(Step::Load(wanted));
                }
                found = segments::count(&space.queues, at, &loaded, &mut scan).filter(|counts| !counts.is_empty());
            }
            match found {
                Some(counts) if self.is_dry_run => findings.counts.add(counts),
                Some(_) => {
                    let parts = if at.stage == Stage::SEGMENTS { loaded } else { Parts::new() };
                    erase = Some(Erase { selection: selection.clone(), from: at, parts });
                    break;
                }
                None => {}
            }
            findings.next = space.erasable_from(at.next());
        }
        Ok(Step::Done(Erasable { findings: std::mem::take(findings), erase }))
    }
}
