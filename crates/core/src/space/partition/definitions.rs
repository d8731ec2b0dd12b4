//! Queues and rules are defined once. The home applies each change and numbers it, and every partition repeats them in order.

use willow_model::Revision;

use crate::{
    Command, Feature, Outcome, Refusal, Reply, Space,
    command::partition::Definition,
    limits, queue,
    types::partition::{PartitionError, PartitionOutcome},
};

impl Space {
    /// Applies a client's definition in the home.
    pub(in crate::space) fn define(&mut self, command: Command) -> Reply {
        let Some(state) = self.home.state.only() else {
            // The pause of a worker is only in one partition.
            let is_local = matches!(command, Command::Queue(queue::Command::Resume(_)));
            return if is_local { self.apply(command) } else { Err(PartitionError::StaleMap.into()) };
        };
        match &command {
            Command::Limit(command) => self.limiter.check_definition(command, &state.map.key)?,
            Command::Queue(command) => command.check_definition(&state.map.key)?,
            Command::ConfigureSpace(configure) => {
                queue::check_size_limits("the space", configure.max_bytes, &state.map.key)?
            }
            _ => {}
        }
        // The id of a new rule depends on which others exist, so a deletion must be complete everywhere before the next change.
        if state.transfer.is_some()
            || self.limiter.is_changing()
            || self.home.definitions.len() >= limits::PENDING_DEFINITIONS
        {
            return Err(PartitionError::Paused.into());
        }
        let (number, revision) = (self.as_partition()?.defined + 1, Revision(self.cx.revision + 1));
        let keeps_loans = self.cx.has(Feature::BestItemFirst)
            && matches!(&command, Command::Limit(command) if self.limiter.is_local_definition(command, &state.map.key));
        let outcome = self.apply(command.clone())?;
        let definition = Definition { number, revision, command: command.without_if_match(), keeps_loans };
        self.note_defined(&definition);
        self.home.definitions.insert(definition);
        Ok(outcome)
    }

    /// Repeats a definition in a partition. It is unfinished until it is in force.
    pub(super) fn apply_definition(&mut self, definition: Definition) -> Reply {
        let defined = self.as_partition()?.defined;
        if definition.number > defined + 1 {
            return Err(PartitionError::StaleMap.into());
        }
        let unfinished = Ok(Outcome::Partition(PartitionOutcome::Unfinished));
        if definition.number > defined {
            if self.is_paused() || self.world().is_counting() {
                return unfinished;
            }
            if definition.voids_loans() {
                // Also beforehand, because the change serves waiters at once.
                self.void_loans();
            }
            self.limiter.set_defined_at(Some(definition.revision));
            let reply = self.apply(definition.command.clone());
            self.limiter.set_defined_at(None);
            match reply {
                Err(Refusal::Queue(
                    queue::Error::QueueDeleting | queue::Error::TooManyQueues | queue::Error::TooManyPauses,
                )) => return unfinished,
                Ok(Outcome::Waiting(waiter)) => self.end_wait(waiter),
                // A timed pause may end here before it does in the home.
                reply => {
                    debug_assert!(matches!(reply, Ok(_) | Err(Refusal::Queue(queue::Error::NoSuchPause))), "{reply:?}")
                }
            }
            self.note_defined(&definition);
        }
        if self.world().is_counting() { unfinished } else { Ok(Outcome::Done) }
    }

    fn note_defined(&mut self, definition: &Definition) {
        self.partition_mut().defined = definition.number;
        if definition.voids_loans() {
            self.partition_mut().limits_defined = definition.number;
            self.void_loans();
        }
    }
}
