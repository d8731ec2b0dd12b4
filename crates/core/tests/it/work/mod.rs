//! No legal call blocks the others. The tests make expensive calls on a large state, alone and several in one entry.
//! They count the rows that an entry reads, so the result is the same on any machine.
//!
//! A call that needs more than an entry may use must continue in later entries, and these must end.

mod groups_world;
mod limits_world;
mod locks_world;
mod queue_world;
mod records_world;

use std::collections::BTreeMap;

use willow_core::{
    Applied, Batch, Command, Effect, Envelope, LogVersion, Machine, Reply, SpaceNumber, limits,
    payload::PayloadRef,
    queue::{Data, SupplySegment},
};
use willow_model::visits;

use crate::support::EPOCH_MS;

/// Rows that any entry may read. Each takes about 0.1 µs, so this is 5 ms.
const ROWS_PER_ENTRY: u64 = 50_000;
/// Number of entries after which the jobs of a call must be done.
const ENTRIES_MAX: usize = 20_000;

/// Known calls that still read more rows in one entry, with their numbers. When you fix one, the test asks you to
/// remove it here.
const STILL_OVER: &[(&str, u64)] = &[];

/// A machine that is first filled and then called.
pub(crate) struct World {
    pub(crate) machine: Machine,
    now_ms: u64,
    entropy: u128,
    payloads: BTreeMap<PayloadRef, Data>,
    /// Most rows that one entry has read, for each call.
    rows: BTreeMap<&'static str, u64>,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            machine: Machine::new(LogVersion::NEWEST),
            now_ms: EPOCH_MS,
            entropy: 0x5eed,
            payloads: BTreeMap::new(),
            rows: BTreeMap::new(),
        }
    }

    fn entry(&mut self, commands: Vec<Command>) -> Applied {
        let envelopes = commands.into_iter().map(|command| {
            // A Weyl sequence. It is good enough for ids, and the same in every run.
            self.entropy = self.entropy.wrapping_add(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
            Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: self.entropy, command }
        });
        let envelopes = envelopes.collect();
        let applied = self.machine.apply(Batch { time_ms: self.now_ms, envelopes });
        for effect in &applied.effects {
            if let Effect::StorePayload(payload, data) = effect {
                self.payloads.insert(*payload, data.clone());
            }
        }
        applied
    }

    /// The next entry of a leader without callers. It has the segments that the machine waits for.
    fn own_entry(&mut self) -> Applied {
        self.now_ms += limits::JOB_EVERY_MS;
        let supplies = self.machine.wanted_segments().into_iter().map(|(_, (supply, payloads))| {
            SupplySegment { parts: payloads.iter().map(|it| self.payloads.get(it).cloned()).collect(), ..supply }.into()
        });
        self.entry(supplies.collect())
    }

    /// Applies commands that prepare the state. Uses several entries, and completes all jobs in between.
    pub(crate) fn fill(&mut self, commands: impl IntoIterator<Item = Command>) -> Vec<Reply> {
        let mut commands = commands.into_iter().peekable();
        let mut replies = Vec::new();
        while commands.peek().is_some() {
            replies.extend(self.entry(commands.by_ref().take(200).collect()).replies);
            self.finish();
        }
        assert!(replies.iter().all(Reply::is_ok), "{:?}", replies.iter().find(|reply| reply.is_err()));
        replies
    }

    /// Applies calls in one entry, then further entries until everything is done. Returns all answers, including those
    /// of waits.
    pub(crate) fn call(&mut self, name: &'static str, commands: Vec<Command>) -> Vec<Reply> {
        let _before = visits::take();
        let Applied { mut replies, effects } = self.entry(commands);
        self.note(name);
        replies.extend(resolved(effects));
        for _ in 0..ENTRIES_MAX {
            if !self.has_work() {
                return replies;
            }
            replies.extend(resolved(self.own_entry().effects));
            self.note(name);
        }
        panic!("{name}: its jobs do not end");
    }

    /// Lets time pass. Everything that ends then is measured like a call.
    pub(crate) fn pass(&mut self, name: &'static str, ms: u64) -> Vec<Reply> {
        self.now_ms += ms;
        self.call(name, Vec::new())
    }

    /// Applies entries with 64 calls from `calls`, each with its own number, as 64 connections could send them.
    pub(crate) fn mix(&mut self, name: &'static str, entries: usize, calls: &[&dyn Fn(u64) -> Command]) {
        let mut random = 0x5eed_u64;
        let mut draw = || {
            // Knuth's generator. Its high bits are good.
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            random >> 33
        };
        for _ in 0..entries {
            let commands = (0..64).map(|_| calls[draw() as usize % calls.len()](draw())).collect();
            self.call(name, commands);
        }
    }

    fn finish(&mut self) {
        while self.has_work() {
            self.own_entry();
        }
    }

    fn has_work(&self) -> bool {
        self.machine.has_jobs() || self.machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= self.now_ms)
    }

    fn note(&mut self, name: &'static str) {
        let most = self.rows.entry(name).or_default();
        *most = (*most).max(visits::take());
    }

    /// Fails if an entry read too many rows, or if a known case no longer does.
    pub(crate) fn check(self) {
        let mut faults = Vec::new();
        for (name, rows) in &self.rows {
            let rows = *rows;
            let known = STILL_OVER.iter().find(|(other, _)| other == name).map(|(_, rows)| *rows);
            match known {
                None if rows > ROWS_PER_ENTRY => faults.push(format!("{name}: {rows} rows in one entry")),
                Some(_) if rows <= ROWS_PER_ENTRY => faults.push(format!("{name}: mended; remove it from STILL_OVER")),
                Some(known) if rows > known + known / 10 => faults.push(format!("{name}: {rows} rows, {known} before")),
                _ => {}
            }
        }
        let (faults, all) = (faults.join("\n"), self.rows);
        assert!(faults.is_empty(), "an entry may look at {ROWS_PER_ENTRY} rows:\n{faults}\nall calls: {all:#?}");
    }
}

fn resolved(effects: Vec<Effect>) -> impl Iterator<Item = Reply> {
    effects.into_iter().filter_map(|effect| match effect {
        Effect::Resolve { reply, .. } => Some(reply),
        Effect::Audit(_) | Effect::StorePayload(..) | Effect::DeadLettersDiscarded { .. } => None,
    })
}
