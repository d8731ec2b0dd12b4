//! Moves a queue to a machine of its own, in both ways.

use willow_core::{
    Command, Envelope, Feature, Machine, Outcome, Refusal, SpaceNumber,
    detach::{
        Detached,
        queue::{DetachQueue, DetachedQueue},
    },
    machine,
    snapshot::{Restore, draft::Draft},
};
use willow_model::{Id, Kind};

use super::Logged;

/// So small that each table takes several steps.
const CHUNK_BYTES: usize = 300;

/// The command with which a queue leaves.
pub(crate) type Way = fn(DetachQueue) -> machine::Command;

/// Both must give the same to callers.
pub(crate) const WAYS: [Way; 2] = [machine::Command::DetachQueue, machine::Command::ForkQueue];

pub(crate) fn snapshot_of(machine: &mut Machine) -> Vec<Vec<u8>> {
    let mut reader = machine.snapshot_begin();
    std::iter::from_fn(|| machine.snapshot_next(&mut reader, CHUNK_BYTES)).collect()
}

pub(crate) fn restored(chunks: &[Vec<u8>]) -> Machine {
    let mut restore = Restore::default();
    chunks.iter().for_each(|chunk| restore.push(chunk).expect("it is the next chunk"));
    restore.finish().expect("it is complete")
}

pub(crate) fn detached_queue(machine: &mut Machine) -> Box<DetachedQueue> {
    let Some(Detached::Queue(detached)) = machine.take_detached().pop() else { panic!("no queue has left") };
    detached
}

impl Logged {
    /// Like [`Logged::isolate_by`]. The length of the log picks the way, so that random tests use both.
    pub(crate) fn isolate(&mut self, queue: &str) -> Machine {
        let can_fork = self.machine.version().has(Feature::PreparedMoves);
        self.isolate_by(WAYS[if can_fork { self.log.len() % 2 } else { 0 }], queue)
    }

    /// Moves the queue to a machine of its own, and goes on there. The callers who wait repeat their requests. Returns the
    /// old machine.
    pub(crate) fn isolate_by(&mut self, way: Way, queue: &str) -> Machine {
        let (from, space) = (self.space, SpaceNumber(self.space.0 + 1));
        let group = u32::try_from(space.0).expect("few spaces") + 1;
        let command = way(DetachQueue { from, queue: queue.into(), space, name: "isolated".into(), group });
        self.apply(command.clone()).expect("both are there");
        let prepared = if let machine::Command::ForkQueue(fork) = &command { Some(self.prepared(fork)) } else { None };
        let mut detached = detached_queue(&mut self.machine);
        // Meanwhile, the old machine goes on.
        while let Some(rows) = detached.read(&mut self.machine, CHUNK_BYTES).expect("nothing else leaves") {
            detached.add(rows).expect("the rows are intact");
            self.batch(Vec::new());
        }
        self.finish_jobs();
        let mut sent_on = self.take_resolved();
        // Other waits stay in the old space, and may get the capacity that the queue has freed.
        let id = Id::derive(Kind::Queue, None, queue.as_bytes());
        let is_of_queue =
            |envelope: &Envelope| matches!(envelope.command.itself(), Command::Queue(of) if of.queue() == Some(id));
        sent_on.retain(|(waiter, _)| self.waiting.get(waiter).is_some_and(is_of_queue));
        let mut machine = *detached.into_machine();
        let chunks = prepared.unwrap_or_else(|| snapshot_of(&mut machine));
        assert_eq!(restored(&chunks).digest(), machine.digest(), "a prepared replica has the same state");
        self.space = space;
        self.beginning = Some((self.log.len(), chunks));
        let old = std::mem::replace(&mut self.machine, machine);
        self.new_leader();
        for (waiter, reply) in sent_on {
            assert_eq!(reply, Err(Refusal::QueueMoved { space }), "{waiter:?}");
            let envelope = Envelope { space, ..self.waiting[&waiter].clone() };
            assert_eq!(self.batch(vec![envelope]).replies, [Ok(Outcome::Waiting(waiter))], "it keeps its place");
        }
        old
    }

    /// The first snapshot of a replica that has started to prepare the fork, which is the last entry, after a third of the log.
    fn prepared(&self, fork: &DetachQueue) -> Vec<Vec<u8>> {
        let (mut machine, log) = self.beginning();
        // Another move would cancel the reading of the mirror.
        let is_move =
            |envelope: &Envelope| matches!(&envelope.command, Command::Machine(machine::Command::DetachQueue(_)));
        let last_move = log.iter().rposition(|batch| batch.envelopes.iter().any(is_move));
        let (earlier, later) = log.split_at(last_move.map_or(log.len() / 3, |at| at + 1));
        for batch in earlier {
            machine.apply(batch.clone());
        }
        let mut mirror = machine.begin_mirror(fork.from, fork.group).expect("the space is there");
        let (mut draft, mut chunks) = (None, Vec::new());
        for batch in later {
            for _ in 0..4 {
                if let Some(rows) = mirror.read(&mut machine, CHUNK_BYTES).expect("nothing else leaves") {
                    mirror.add(rows).expect("the rows are intact");
                    continue;
                }
                let space = mirror.follow(machine.take_turns(fork.group).expect("it keeps up"), machine.version());
                if draft.is_none() && machine.version().has(Feature::PreparedMoves) {
                    let (begun, first) = Draft::begin(&machine, fork.space, &fork.name);
                    (draft, chunks) = (Some(begun), first);
                }
                chunks.extend(draft.iter_mut().flat_map(|draft| draft.step(space, CHUNK_BYTES).chunks));
            }
            machine.apply(batch.clone());
        }
        let mut detached = detached_queue(&mut machine);
        detached.use_mirror(mirror);
        while let Some(rows) = detached.read(&mut machine, CHUNK_BYTES).expect("nothing else leaves") {
            detached.add(rows).expect("the rows are intact");
        }
        let mut machine = detached.into_machine();
        let Some(draft) = draft else { return snapshot_of(&mut machine) };
        let append = |chunk: &[u8]| {
            chunks.push(chunk.to_vec());
            Ok::<_, ()>(())
        };
        draft.finish(&mut machine, CHUNK_BYTES, append).expect("appending cannot fail");
        chunks
    }
}
