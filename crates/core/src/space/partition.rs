//! A space that is a part of a partitioned space: its home, or one of its partitions. See docs/internals/partitions.md.
//!
//! **Invariant.** At most one partition owns a value. It refuses requests for all other values, so a stale map is never unsafe.

pub(crate) mod ceilings;
mod choice;
mod definitions;
pub(crate) mod home;
pub(crate) mod load;
pub(crate) mod mend;
pub(crate) mod rows;
mod shift;
mod transfer;

use serde::{Deserialize, Serialize};
use willow_model::{
    Key,
    bugs::{self, Bug},
};

use crate::{
    Command, Outcome, Reply, Request, Space,
    command::partition::{Expectation, PartitionCommand, Route},
    dedup::Dedup,
    limiter, locker,
    partition_map::{HashRange, Owners, ValueHash},
    queue,
    table::{Row, Slot},
    types::{partition::PartitionError, transfer::RowPosition},
};
use crate::{command::partition::Anchor, types::partition::PartitionOutcome};

/// What a partition knows of itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) key: Key,
    owns: Owners<bool>,
    /// That of the last transfer that it has completed or aborted.
    pub(crate) epoch: u64,
    /// The number of the last definition that it has applied, and of the last one that voided the loans.
    pub(crate) defined: u64,
    pub(crate) limits_defined: u64,
    /// Set during a transfer: its epoch, and how far it is. No deadline is handled meanwhile.
    pub(crate) pause: Option<(u64, PauseStage)>,
    /// The cluster in which it got its loans.
    cluster: u128,
    /// While a sender settles: the range at which it splits the segments of archived dead letters.
    #[serde(rename = "+20 splitting")]
    splitting: Option<HashRange>,
}

impl Row for Partition {
    type Key = ();

    fn key(&self) {}
}

/// How far a partition is in a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PauseStage {
    /// It sends waiting callers away, and completes its jobs.
    Settling,
    /// Only imports change it. The next one starts at this position; `None` after the last one, and in a sealed sender.
    Frozen(Option<RowPosition>),
    /// It removes the rows that have moved, and continues at this position.
    Removing(RowPosition),
}

impl Space {
    /// Whether this is the home or a partition of a partitioned space.
    pub(crate) fn is_partitioned(&self) -> bool {
        !self.partition.is_empty()
    }

    fn pause_stage(&self) -> Option<PauseStage> {
        self.partition.only()?.pause.map(|(_, stage)| stage)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.pause_stage().is_some()
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.pause_stage().is_some_and(|stage| stage != PauseStage::Settling)
    }

    pub(crate) fn as_partition(&self) -> Result<&Partition, PartitionError> {
        self.partition.only().ok_or(PartitionError::StaleMap)
    }

    fn partition_mut(&mut self) -> &mut Partition {
        self.partition.get_mut(Slot::MIN).expect("the caller has checked that this is a partition")
    }

    fn become_partition(&mut self, key: Key, owns_all: bool) {
        let (owns, cluster) = (Owners::all(owns_all), self.cluster.id);
        self.partition.insert(Partition {
            key,
            owns,
            epoch: 0,
            defined: 0,
            limits_defined: 0,
            pause: None,
            cluster,
            splitting: None,
        });
    }

    fn void_loans(&mut self) {
        // Before the first transfer, the home has everything, and needs no loans.
        if let Some(partition) = self.partition.only().filter(|it| it.epoch > 0 || it.pause.is_some()) {
            self.limiter.void_loans(&partition.key, partition.limits_defined);
        }
    }

    /// The space is read from a backup, perhaps of this very cluster: see [`Space::void_loans_after_restore`].
    pub(crate) fn mark_loans_as_foreign(&mut self) {
        if self.is_partitioned() {
            self.partition_mut().cluster = !self.cluster.id;
        }
    }

    /// A backup has each partition as of another moment, so their loans may overlap, and exceed their ceilings.
    pub(crate) fn void_loans_after_restore(&mut self) {
        if self.partition.only().is_some_and(|partition| partition.cluster != self.cluster.id) {
            self.partition_mut().cluster = self.cluster.id;
            self.home.ceilings.retain(|_| false);
            self.void_loans();
        }
    }

    /// Whether a read gets the right answer here. Rows in transit must not be seen twice, or in part.
    pub(crate) fn check_expectation(&self, expects: Expectation) -> Result<(), PartitionError> {
        let is_met = match expects {
            Expectation::Any => true,
            Expectation::Owns(hash) => self.as_partition()?.owns.of(hash) || bugs::is_on(Bug::StaleMapAccepted),
            Expectation::Epoch(epoch) => match self.pause_stage() {
                Some(PauseStage::Removing(_)) => return Err(PartitionError::Paused),
                Some(PauseStage::Frozen(next)) if next != Some(RowPosition::default()) => {
                    return Err(PartitionError::Paused);
                }
                _ => self.as_partition()?.epoch == epoch,
            },
        };
        if is_met { Ok(()) } else { Err(PartitionError::StaleMap) }
    }

    fn check_route(&self, route: Option<Route>, command: &Command) -> Result<(), PartitionError> {
        self.as_partition()?;
        let is_bound =
            |session| route.is_some_and(|route| route.expects == Expectation::Any) && self.locker.is_bound(session);
        match (route, command) {
            (
                None,
                Command::Partition(_) | Command::AddEntry(_) | Command::AdvanceCursor(_) | Command::RecordResponse(_),
            ) => Ok(()),
            (None, Command::CallerGone(_) | Command::Queue(queue::Command::SupplySegment(_))) if !self.is_frozen() => {
                Ok(())
            }
            _ if self.is_paused() => Err(PartitionError::Paused),
            (None, Command::Erase(_)) => Ok(()),
            (None, Command::Queue(queue::Command::AddDueItem(_) | queue::Command::ShedRecords(_))) => Ok(()),
            (_, Command::Lock(locker::Command::HeartbeatSession(it))) if is_bound(it.session) => {
                Err(PartitionError::StaleMap)
            }
            (_, Command::Lock(locker::Command::EndSession(it))) if is_bound(it.session) => {
                Err(PartitionError::StaleMap)
            }
            (Some(route), _) => self.check_expectation(route.expects),
            (None, _) => Err(PartitionError::StaleMap),
        }
    }

    /// Like [`Space::execute`], if the command belongs here.
    pub(crate) fn execute_routed(
        &mut self,
        route: Option<Route>,
        request: Option<Request>,
        mut entropy: u128,
        mut command: Command,
    ) -> Reply {
        self.check_route(route, &command)?;
        let Route { expects, is_copy, records_empty, borrow_ms, anchor, repeats } = route.unwrap_or_default();
        let new_request = request.filter(|request| self.dedup.records.slot(&request.id).is_none());
        let anchored = request.filter(|_| anchor.is_some());
        if let Some(retry) =
            anchored.filter(|it| self.dedup.is_retry(it, self.cx.version) || self.dedup.is_contested(it.id))
        {
            self.contest(retry.id);
            return Ok(Outcome::Partition(PartitionOutcome::Repeated));
        }
        if repeats.zip(request).is_some_and(|(item, request)| !self.dedup.can_repeat(request.id, item)) {
            return Ok(Outcome::Partition(PartitionOutcome::NotRecorded));
        }
        let key = &self.partition.only().ok_or(PartitionError::StaleMap)?.key;
        let hash = match (expects, &command) {
            (Expectation::Owns(hash), _) => Some(hash),
            (_, Command::Queue(queue::Command::AddDueItem(due))) => {
                self.queues.owner_of_id(due.channel, None).and_then(|owner| owner.hash(key))
            }
            _ => None,
        };
        if let Some(hash) = hash {
            // The weight of a dequeue is what it asks for, not what it gets.
            let operations = match &command {
                Command::Queue(queue::Command::Dequeue(_)) => 1,
                Command::Queue(queue::Command::Settle(settle)) => settle.settlements.len(),
                command => command.weight(),
            };
            let value = || match &command {
                Command::Limit(limiter::Command::Check(check)) => {
                    check.entries.iter().find_map(|entry| entry.key_values.get(key))
                }
                command => command.resource()?.1.get(key),
            };
            self.load.count(hash, value, operations as u64, self.cx.now_ms);
        }
        if let (Some(hash), Command::Limit(limiter::Command::Increment(increment))) = (hash, &mut command) {
            // The entropy becomes the id of the hold.
            entropy = hash.tagged_id(entropy as u64).to_u128();
            increment.wait_ms = increment.wait_ms.max(borrow_ms);
        }
        (self.cx.value_hash, self.cx.is_copy) = (hash, is_copy);
        let reply = match (anchor, new_request) {
            (Some(Anchor::Record), Some(_)) => Ok(queue::Outcome::Dequeued(Vec::new()).into()),
            _ => self.execute(request, entropy, command),
        };
        (self.cx.value_hash, self.cx.is_copy) = (None, false);
        // A wait that gets nothing leaves no record, so the next attempt would seem to be the first.
        if let (Some(request), Ok(Outcome::Waiting(_))) = (anchored, &reply) {
            self.contest(request.id);
        }
        if let (Some(request), Ok(outcome)) = (new_request, &reply) {
            if records_empty && !Dedup::is_recorded(&request, outcome) {
                self.dedup.record(&request, outcome, self.cx.now_ms, self.cx.version);
            }
            hash.into_iter().for_each(|hash| self.dedup.set_value_hash(&request.id, hash));
            if anchor.is_some() && !bugs::is_on(Bug::AnchorLeftBehind) {
                self.dedup.set_anchor(&request.id);
            }
        }
        reply
    }

    pub(super) fn apply_to_partition(&mut self, command: PartitionCommand) -> Reply {
        match command {
            PartitionCommand::Home(command) => return self.apply_to_home(command),
            PartitionCommand::Define(definition) => return self.apply_definition(*definition),
            PartitionCommand::Pause(transfer, key) => return self.pause(transfer, key),
            PartitionCommand::Release(transfer) => return self.release(transfer),
            PartitionCommand::Import { epoch, from, shipment, payloads } => {
                self.import((epoch, from), &shipment, payloads)?
            }
            PartitionCommand::Resume(transfer) => self.take_over(transfer)?,
            PartitionCommand::Seal(transfer) => self.seal(transfer)?,
            PartitionCommand::Keep(transfer) => self.keep(transfer)?,
            PartitionCommand::Discard(transfer) => return self.discard(transfer),
            PartitionCommand::SetLoans(_) | PartitionCommand::AdoptSession(_) | PartitionCommand::Choose(_)
                if self.is_paused() =>
            {
                return Err(PartitionError::Paused.into());
            }
            PartitionCommand::Choose(command) => return self.choose(command),
            PartitionCommand::SetLoans(command) => self.limiter.set_loans(command, &mut self.cx)?,
            PartitionCommand::AdoptSession(session) => {
                self.check_expectation(Expectation::Owns(session.hash))?;
                self.locker.adopt_session(session, &mut self.cx);
            }
        }
        Ok(Outcome::Done)
    }

    /// A segment of archived dead letters that the current transfer waits for.
    pub(crate) fn segment_to_split(&self) -> Option<queue::WantedSegment> {
        let partition = self.partition.only().filter(|_| self.pause_stage() == Some(PauseStage::Settling))?;
        self.queues.wanted_by_transfer(&partition.key, partition.splitting?)
    }

    pub(crate) fn owns(&self, hash: ValueHash) -> bool {
        self.partition.only().is_some_and(|partition| partition.owns.of(hash))
    }
}
