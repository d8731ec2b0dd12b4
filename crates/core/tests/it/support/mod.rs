//! Shared code for tests of the machine: a machine that keeps its log, and a check that a replay and a restore give the
//! same state and the same later answers.

pub(crate) mod isolation;
pub(crate) mod queue;
pub(crate) mod recording;

use std::collections::BTreeMap;

use willow_core::{
    Applied, Batch, CallId, Command, Effect, Envelope, LogVersion, Machine, Operation, Outcome, ReadOperation, Reading,
    Refusal, Reply, Request, RequestId, SpaceNumber, WaiterId,
    catalogue::NodeFacts,
    command::CancelRequest,
    machine,
    payload::PayloadRef,
    queue::{Data, SupplySegment},
    read::Step,
    snapshot::Restore,
};
use willow_model::{KeyValues, Origin, Revision};

/// The time at which every test starts, in ms since the Unix epoch.
pub(crate) const EPOCH_MS: u64 = 1_700_000_000_000;

/// A machine with its log.
#[derive(Debug)]
pub(crate) struct Logged {
    pub(crate) machine: Machine,
    pub(crate) log: Vec<Batch>,
    pub(crate) now_ms: u64,
    entropy: u128,
    /// Waits that have ended since the last [`Logged::take_resolved`].
    pub(crate) resolved: Vec<(WaiterId, Reply)>,
    /// The effects that are meant for operators.
    pub(crate) effects: Vec<Effect>,
    /// The payload store. Nothing is deleted from it.
    pub(crate) payloads: BTreeMap<PayloadRef, Data>,
    /// Requests that had to wait.
    pub(crate) waits: BTreeMap<WaiterId, RequestId>,
    /// Their envelopes.
    waiting: BTreeMap<WaiterId, Envelope>,
    /// The last request that has an id.
    pub(crate) last_request: Option<RequestId>,
    /// The space of all commands and reads.
    pub(crate) space: SpaceNumber,
    /// The first snapshot of the machine, and its place in the log. `None` if it began without data.
    beginning: Option<(usize, Vec<Vec<u8>>)>,
}

impl Default for Logged {
    fn default() -> Self {
        Self::with_version(LogVersion::NEWEST)
    }
}

impl Logged {
    /// A machine before the first entry of its log.
    fn empty() -> Self {
        Self {
            machine: Machine::new(LogVersion::FIRST),
            log: Vec::new(),
            now_ms: EPOCH_MS,
            entropy: 0x1234_5678_9abc_def0_1234_5678_9abc_def0,
            resolved: Vec::new(),
            effects: Vec::new(),
            payloads: BTreeMap::new(),
            waits: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_request: None,
            space: SpaceNumber::DEFAULT,
            beginning: None,
        }
    }

    /// A machine whose log has this version. Only tests of an old version or of an upgrade need this.
    pub(crate) fn with_version(version: LogVersion) -> Self {
        let mut logged = Self::empty();
        if version > LogVersion::FIRST {
            logged.apply(machine::Command::RaiseVersion { to: version }).expect("there are no older nodes");
        }
        logged
    }

    /// Continues with this machine. Its earlier log is not known.
    pub(crate) fn of(mut machine: Machine) -> Self {
        let (now_ms, beginning) = (machine.now_ms(), Some((0, isolation::snapshot_of(&mut machine))));
        Self { machine, now_ms, beginning, ..Self::empty() }
    }

    /// Applies one command.
    pub(crate) fn apply(&mut self, command: impl Into<Command>) -> Reply {
        self.apply_with(None, command.into())
    }

    /// Applies an operation that must succeed at once.
    pub(crate) fn call<O: Operation>(&mut self, operation: O) -> O::Reply {
        O::reply(self.apply(operation).expect("it is not refused")).expect("it is answered at once")
    }

    /// Applies one command with a request id.
    pub(crate) fn apply_with(&mut self, request_id: Option<&str>, command: Command) -> Reply {
        let command = self.admit(command)?;
        // A Weyl sequence. It is good enough for ids, and the same in every run.
        self.entropy = self.entropy.wrapping_add(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        // Like a node, gives every command that may grant something an id.
        let unnamed = command.may_grant().then(|| Request::unnamed(self.entropy, self.last_call(), None));
        let request_id = request_id.map(|id| Request::new(request(id), &command, self.last_call())).or(unnamed);
        let envelope = Envelope { space: self.space, request_id, entropy: self.entropy, command };
        let mut applied = self.batch(vec![envelope.clone()]);
        let reply = applied.replies.pop().expect("one reply per envelope");
        if let Some(request) = request_id {
            self.last_request = Some(request.id);
            if let Ok(Outcome::Waiting(waiter)) = &reply {
                self.waits.insert(*waiter, request.id);
                self.waiting.insert(*waiter, envelope);
            }
        }
        reply
    }

    /// Cancels a request: ends its wait, or undoes its grant. Returns false if there was neither.
    pub(crate) fn cancel(&mut self, request: RequestId) -> bool {
        self.call(CancelRequest::of(request))
    }

    /// The call of the last command.
    pub(crate) fn last_call(&self) -> CallId {
        CallId::first(self.entropy)
    }

    /// Starts a new leader.
    pub(crate) fn new_leader(&mut self) {
        self.apply(Command::NewLeader).expect("always");
        while self.machine.is_changing_leader() {
            self.apply(Command::NewLeader).expect("always");
        }
    }

    /// Answers a read in steps like the server. A command moves the cursor of a round robin.
    pub(crate) fn read<R: ReadOperation>(&mut self, read: R) -> R::Reply {
        let mut reading = Reading::new(read.into(), 0).of_space(self.space);
        loop {
            match reading.step(&self.machine, 0).expect("it is not refused") {
                Step::Continue => {}
                Step::MoveCursor(command) => {
                    let advanced = self.call(command);
                    reading.cursor_moved(advanced);
                }
                Step::Load(payloads) => reading.payloads_loaded(self.load(&payloads)),
                Step::Wait { .. } => panic!("nothing will change"),
                Step::Done(reply) => return R::reply(reply).expect("it belongs to the read"),
            }
        }
    }

    /// Answers a read in one call.
    pub(crate) fn look<R: ReadOperation>(&self, read: &R) -> R::Reply {
        self.try_look(read).expect("it is not refused")
    }

    pub(crate) fn try_look<R: ReadOperation>(&self, read: &R) -> Result<R::Reply, Refusal> {
        let space = self.machine.space(self.space).expect("the space is there");
        space.read_with_payloads(read, |payload| self.payloads.get(&payload).cloned())
    }

    /// The answer to [`Step::Load`].
    pub(crate) fn load(&self, payloads: &[PayloadRef]) -> Vec<Option<Data>> {
        payloads.iter().map(|payload| self.payloads.get(payload).cloned()).collect()
    }

    /// Like the leader, proposes the segments that the machine waits for.
    pub(crate) fn supply_segments(&mut self) {
        for (space, (supply, payloads)) in self.machine.wanted_segments() {
            let command = SupplySegment { parts: self.load(&payloads).into_iter().collect(), ..supply }.into();
            self.batch(vec![Envelope { space, request_id: None, entropy: 0, command }]);
        }
    }

    pub(crate) fn revision(&self) -> Revision {
        self.machine.space(self.space).expect("the space is there").revision()
    }

    /// The machine as it was at the beginning, and the log since then.
    fn beginning(&self) -> (Machine, &[Batch]) {
        let Some((from, chunks)) = &self.beginning else { return (Machine::new(LogVersion::FIRST), &self.log) };
        (isolation::restored(chunks), &self.log[*from..])
    }

    /// Lets time pass, and handles due deadlines.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.batch(Vec::new());
        // If very many deadlines are due, this takes several entries.
        while self.machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= self.now_ms) {
            self.batch(Vec::new());
        }
    }

    /// Applies entries until no job is left.
    pub(crate) fn finish_jobs(&mut self) {
        while self.machine.has_jobs() {
            self.batch(Vec::new());
            self.supply_segments();
        }
        // While time stands still, only a command gives another space its turn.
        while self.machine.space(self.space).is_some_and(willow_core::Space::has_jobs) {
            let command = CancelRequest::of(request("never sent")).into();
            self.batch(vec![Envelope { space: self.space, request_id: None, entropy: 0, command }]);
            self.supply_segments();
        }
    }

    /// Returns the waits that have ended.
    pub(crate) fn take_resolved(&mut self) -> Vec<(WaiterId, Reply)> {
        std::mem::take(&mut self.resolved)
    }

    pub(crate) fn batch(&mut self, envelopes: Vec<Envelope>) -> Applied {
        let batch = Batch { time_ms: self.now_ms, envelopes };
        self.log.push(batch.clone());
        let applied = self.machine.apply(batch);
        for effect in &applied.effects {
            match effect {
                Effect::Resolve { waiter, reply } => self.resolved.push((*waiter, reply.clone())),
                Effect::StorePayload(payload, data) => drop(self.payloads.insert(*payload, data.clone())),
                Effect::Audit(_) | Effect::DeadLettersDiscarded { .. } => self.effects.push(effect.clone()),
            }
        }
        applied
    }
}

/// Checks that a replay of the log gives the same state. Also takes a snapshot in small steps while the log continues,
/// and checks that the restored machine gives the same answers.
pub(crate) fn check_replay_and_restore(logged: &mut Logged, seed: u64) {
    let digest = logged.machine.digest();
    let logged = &*logged;
    let (mut machine, log) = logged.beginning();
    let cut = usize::try_from(seed).unwrap_or(0) % (log.len() + 1);
    for batch in &log[..cut] {
        machine.apply(batch.clone());
    }
    let at_cut = machine.digest();
    let mut reader = machine.snapshot_begin();
    let mut restore = Restore::default();
    let mut answers = Vec::new();
    let mut rest = log[cut..].iter();
    loop {
        let chunk = machine.snapshot_next(&mut reader, 200);
        if let Some(chunk) = &chunk {
            restore.push(chunk).expect("a chunk just read restores");
        }
        let batch = rest.next();
        answers.extend(batch.map(|batch| machine.apply(batch.clone())));
        if chunk.is_none() && batch.is_none() {
            break;
        }
    }
    assert_eq!(machine.digest(), digest, "replay gives another state");

    let mut restored = restore.finish().expect("a whole snapshot restores");
    assert_eq!(restored.digest(), at_cut, "the snapshot is not the state at its beginning (cut {cut})");
    for (batch, expected) in log[cut..].iter().zip(answers) {
        assert_eq!(restored.apply(batch.clone()), expected, "the restored machine answers differently (cut {cut})");
    }
    assert_eq!(restored.digest(), digest, "the restored machine ends differently (cut {cut})");
}

/// What a node of this build says about itself.
pub(crate) fn node_facts() -> NodeFacts {
    NodeFacts { log_version: LogVersion::NEWEST, ..NodeFacts::default() }
}

/// A request id without a client.
pub(crate) fn request(id: &str) -> RequestId {
    RequestId::new(id).expect("a short id")
}

/// Key values of a user.
pub(crate) fn kv(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).expect("well-formed key values")
}

/// Key values for which rules are looked up.
pub(crate) fn probe(text: &str) -> KeyValues {
    KeyValues::parse(Origin::Probe, text).expect("well-formed key values")
}

/// Key values as a pattern.
pub(crate) fn pattern(text: &str) -> KeyValues {
    KeyValues::parse(Origin::Pattern, text).expect("a well-formed pattern")
}
