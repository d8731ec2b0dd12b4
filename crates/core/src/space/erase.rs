//! Finds and removes the rows of a space that have a value: see [`crate::erasure`]. The read and the command use the same tests, so a
//! dry run counts what an erasure would remove.

use crate::{
    Outcome, Reply, Space,
    command::erase::Erase,
    queue::erase::{self as queue, segments},
    table::Slot,
    types::{
        erasure::{Counts, Findings, KeptKind, Position, Scan, Stage},
        transfer::{LockRows, RowOwner},
    },
};

/// The costs of testing a row and of removing it, in rows of the work budget.
const TESTED: usize = 2;
const REMOVED: usize = 16;
/// Searching so many bytes of a recorded response costs one row.
const SEARCHED_BYTES_PER_ROW: usize = 64;

impl Space {
    /// The first stored row from this position on.
    pub(crate) fn erasable_from(&self, from: Position) -> Option<Position> {
        let later = Stage::ALL.into_iter().skip_while(|stage| *stage != from.stage).skip(1).map(Position::start_of);
        std::iter::once(from).chain(later).find_map(|at| {
            let row = match at.stage {
                Stage::Queue(stage) => return queue::next_row(&self.queues, stage, at),
                Stage::Limit(kind) => self.limiter.next_row(kind, at.row),
                Stage::Locks => self.locker.next_row(LockRows::Locks, at.row),
                Stage::LockHistories => self.locker.next_row(LockRows::Histories, at.row),
                Stage::IsolatedValues => self.home.state.next_used(at.row),
                Stage::Requests => self.dedup.records.next_used(at.row),
                Stage::Journal => self.journal.entries.next_used(at.row),
            };
            row.map(|row| Position { row, ..at })
        })
    }

    /// What a stored row counts as, if it must go. For a segment, this only says that it may have the value.
    pub(crate) fn test_erasable(&self, at: Position, scan: &mut Scan<'_>) -> Option<Counts> {
        let (selection, row) = (scan.selection, at.row);
        scan.rows += TESTED;
        let has_lock =
            |kind| matches!(self.locker.owner_of_row(kind, row), RowOwner::Resource(it) if selection.is_in(it));
        let is_erasable = match at.stage {
            Stage::Queue(stage) => return queue::test_row(&self.queues, stage, at, scan),
            Stage::Limit(kind) => {
                return self.limiter.is_erasable(kind, row, scan).then(|| Counts::one(|it| &mut it.limit_usage));
            }
            Stage::Locks => {
                if let RowOwner::Resource(key_values) = self.locker.owner_of_row(LockRows::Locks, row)
                    && selection.is_in(key_values)
                {
                    scan.keep(KeptKind::Lock, crate::locker::id(key_values).to_string());
                }
                false
            }
            Stage::LockHistories => has_lock(LockRows::Histories),
            Stage::IsolatedValues => {
                let state = self.home.state.at(row);
                scan.rows += state.isolated.len();
                for isolated in state.isolated.iter().filter(|it| selection.is(&state.map.key, it.value.as_ref())) {
                    scan.keep(KeptKind::IsolatedValue, isolated.index.to_string());
                }
                false
            }
            Stage::Requests => {
                let record = self.dedup.records.at(row);
                scan.rows += record.bytes() / SEARCHED_BYTES_PER_ROW;
                record.known_answer().is_some_and(|answer| selection.is_encoded_in(answer))
            }
            Stage::Journal => self.journal.entries.at(row).names(selection),
        };
        is_erasable.then(|| Counts::one(|it| &mut it.other))
    }

    pub(super) fn erase(&mut self, erase: &Erase) -> Reply {
        let aside = self.cx.work.set_aside_but(Erase::ROWS);
        let mut findings = Findings { next: self.erasable_from(erase.from), ..Findings::default() };
        while let Some(at) = findings.next {
            let mut scan =
                Scan { selection: &erase.selection, kept: &mut findings.kept, now_ms: self.cx.now_ms, rows: 0 };
            let found = self.test_erasable(at, &mut scan);
            let cost = scan.rows;
            if let Some(counts) = found {
                let Some(erased) = self.erase_row(at, counts, erase) else { break };
                self.cx.work.spend(REMOVED);
                findings.counts.add(erased);
            }
            self.cx.work.spend(cost);
            findings.next = self.erasable_from(at.next());
            if self.cx.work.is_spent() {
                break;
            }
        }
        self.cx.work.give_back(aside);
        Ok(Outcome::Erased(Box::new(findings)))
    }

    /// Returns what it has removed. `None` if the row needs another step.
    fn erase_row(&mut self, at: Position, counts: Counts, Erase { selection, parts, .. }: &Erase) -> Option<Counts> {
        let Self { queues, limiter, cx, .. } = self;
        match at.stage {
            Stage::SEGMENTS => {
                let key = self.partition.only().map(|partition| &partition.key);
                return segments::rewrite(queues, at, selection, parts, key, cx);
            }
            Stage::Queue(stage) => {
                return queue::erase_row(queues, (stage, at.row), selection, limiter, cx).then_some(counts);
            }
            Stage::Limit(kind) => limiter.erase_row(kind, at.row, cx),
            Stage::LockHistories => self.locker.remove_row(LockRows::Histories, at.row, &selection.key, cx),
            Stage::Requests => self.dedup.erase_answer(Slot::at(at.row as usize), cx.version),
            Stage::Journal => self.journal.redact(Slot::at(at.row as usize)),
            Stage::Locks | Stage::IsolatedValues => {}
        }
        Some(counts)
    }
}
