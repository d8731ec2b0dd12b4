//! State that all services share.

pub(crate) mod callers;
pub(crate) mod changes;
pub(crate) mod jobs;
pub(crate) mod links;
pub(crate) mod timer;
pub(crate) mod work;

use willow_model::{
    Revision,
    bugs::{self, Bug},
};

use crate::partition_map::ValueHash;
use crate::{
    Effect, Feature, LogVersion, Outcome, Reply, WaiterId,
    access::identity::IdentityNumber,
    context::{callers::Callers, jobs::Jobs, timer::Timers, work::Work},
    types::{
        item::Data,
        limit, lock,
        payload::{Blob, PayloadRef, is_payload},
        queue_outcome,
    },
};
use links::Links;

/// What the spaces of a machine share. A space has it only while it works.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// The version of the log. Replicated.
    pub(crate) version: LogVersion,
    /// The work that this entry may still do.
    pub(crate) work: Work,
    /// The newest id of a wait. Replicated. So waits of different spaces never have the same id.
    pub(crate) last_waiter: u64,
    /// The effects of this entry so far.
    pub(crate) effects: Vec<Effect>,
    /// Bytes of the recorded requests of all spaces. Derived.
    pub(crate) request_bytes: usize,
    /// Bytes of the histories of all queues. Derived.
    pub(crate) history_bytes: usize,
}

/// Shared state for commands: time, revisions, timers and effects.
#[derive(Debug, Default)]
pub(crate) struct Context {
    /// The machine's time, in ms since the Unix epoch. It never goes back. It may be behind the batch while deadlines
    /// are due.
    pub(crate) now_ms: u64,
    /// The latest time of a batch, in ms since the Unix epoch. It is ahead of `now_ms` while more deadlines are due
    /// than one batch can handle. Leases start at this time, so that they are not shortened by the delay.
    pub(crate) clock_ms: u64,
    /// The random bits of the current envelope.
    pub(crate) entropy: u128,
    /// The identity that sent the current command. `None` if access control is off.
    pub(crate) identity: Option<IdentityNumber>,
    /// Its name, if the command is for the journal.
    pub(crate) identity_name: Option<Box<str>>,
    /// In a partition: the value that the current command is about. New ids contain it.
    pub(crate) value_hash: Option<ValueHash>,
    /// What the ids of the current command's new items contain of the space's secret.
    pub(crate) id_salt: u64,
    /// Whether the current command also waits in another partition, which counts it.
    pub(crate) is_copy: bool,
    /// Deadlines.
    pub(crate) timers: Timers,
    /// What all spaces share, while this one works: see [`Shared`].
    pub(crate) version: LogVersion,
    pub(crate) work: Work,
    pub(crate) last_waiter: u64,
    pub(crate) effects: Vec<Effect>,
    /// Work that continues in later entries.
    pub(crate) jobs: Jobs,
    /// All waits, and whether their callers are there.
    pub(crate) callers: Callers,
    /// What the waits run within.
    pub(crate) links: Links,
    pub(crate) revision: u64,
    /// Waits that ended while this entry was applied. They are recorded with their request ids.
    pub(crate) resolved: Vec<(WaiterId, Reply)>,
}

impl Context {
    /// Whether the log has this feature at the current entry.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.version.has(feature)
    }

    /// Takes what all spaces share, or gives it back.
    pub(crate) fn exchange(&mut self, shared: &mut Shared) {
        std::mem::swap(&mut self.version, &mut shared.version);
        std::mem::swap(&mut self.work, &mut shared.work);
        std::mem::swap(&mut self.last_waiter, &mut shared.last_waiter);
        std::mem::swap(&mut self.effects, &mut shared.effects);
    }

    /// Returns a new revision. It is also the fencing token of whatever is created or granted now.
    pub(crate) fn next_revision(&mut self) -> Revision {
        self.revision += 1;
        Revision(self.revision)
    }

    /// The latest revision.
    #[must_use]
    pub(crate) fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    /// An id for a new waiting command. `None` if [`crate::limits::WAITERS`] are already waiting.
    pub(crate) fn new_waiter(&mut self) -> Option<WaiterId> {
        if self.callers.is_full() {
            return None;
        }
        self.last_waiter += 1;
        let waiter = WaiterId(self.last_waiter);
        self.callers.add(waiter);
        Some(waiter)
    }

    /// An id for a claim of the queue that waits. It has no caller, and does not count as a waiting command.
    pub(crate) fn new_waiter_without_caller(&mut self) -> WaiterId {
        self.last_waiter += 1;
        WaiterId(self.last_waiter)
    }

    /// False if its caller is away. Nobody would get the answer, and so nobody would give the grant back.
    pub(crate) fn may_grant_to(&self, waiter: WaiterId) -> bool {
        self.callers.is_here(waiter)
            || !self.has(Feature::NoGrantsToAbsentCallers)
            || bugs::is_on(Bug::RecheckServesAbsentCaller)
    }

    /// Ends a wait with its final answer.
    pub(crate) fn resolve(&mut self, waiter: WaiterId, reply: Reply) {
        // Every random test checks this.
        debug_assert!(
            self.may_grant_to(waiter) || !reply.as_ref().is_ok_and(is_grant),
            "a caller that is away was granted something"
        );
        self.callers.remove(waiter, &mut self.timers);
        self.links.remove(waiter);
        self.resolved.push((waiter, reply));
    }

    /// Adds an effect, which the server then carries out.
    pub(crate) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// What a row keeps of this data: the data itself, or else a reference.
    pub(crate) fn store(&mut self, data: Data) -> (Data, Option<Box<PayloadRef>>) {
        if !is_payload(&data) || !self.has(Feature::StoredPayloads) {
            return (data, None);
        }
        let payload = PayloadRef::of(&data);
        self.effect(Effect::StorePayload(payload, data));
        (Data::default(), Some(Box::new(payload)))
    }

    /// The same as one value.
    pub(crate) fn store_blob(&mut self, data: Data) -> Blob {
        let (inline, payload) = self.store(data);
        payload.map_or(Blob::Inline(inline), |payload| Blob::Stored(*payload))
    }

    /// The deadline in `ms` from now. If it is beyond the largest time, it never comes.
    #[must_use]
    pub(crate) fn after(&self, ms: u64) -> u64 {
        self.now_ms.max(self.clock_ms).saturating_add(ms)
    }
}

fn is_grant(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Queue(queue_outcome::Outcome::Dequeued(items)) => !items.is_empty(),
        _ => matches!(
            outcome,
            Outcome::Lock(lock::Outcome::Acquired(_)) | Outcome::Limit(limit::Outcome::Incremented(_))
        ),
    }
}
