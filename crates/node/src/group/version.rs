//! Keeps commands out of a log whose version is too old for them: see [`willow_core::version`].

use willow_core::{Command, Envelope, LogVersion, Refusal, SpaceNumber, machine};
use willow_model::bugs::{self, Bug};

use super::Group;
use crate::write::{caller::Caller, encoded_command::EncodedCommand};
use crate::{Health, ProposeError, Unavailable};

impl Group {
    /// The version of the log, as far as this node knows.
    pub(crate) fn version(&self) -> LogVersion {
        self.replica.version()
    }

    /// Whether the log has this version, as far as this node knows.
    pub(crate) fn has_version(&self, version: LogVersion) -> bool {
        self.version() >= version
    }

    /// The command as every node can read it. During an upgrade, a node that still runs the old build could not read a new
    /// command, so it is refused.
    pub(crate) fn readable(&self, command: Command) -> Result<Command, ProposeError> {
        if self.has_version(command.complete_since()) {
            return Ok(command);
        }
        // A node that has just joined does not know the version of the log yet.
        if self.health.get() == Health::Starting && !bugs::is_on(Bug::EmptyReplicaRefuses) {
            return Err(ProposeError::Unavailable(Unavailable::NoLeader));
        }
        let since = command.since();
        if !self.has_version(since) {
            return Err(ProposeError::Refused(Refusal::NodeTooOld { version: since }));
        }
        // Clients may send traces with every call, without knowing it. So these are left out, not refused.
        Ok(command.without_extras(self.version()))
    }

    /// The sender of a command may have checked it against another group, whose version has risen first. So all nodes can follow,
    /// but this log would still ignore what is new in the command.
    pub(super) async fn raise_version_for(&self, command: &EncodedCommand) -> Result<(), ProposeError> {
        let to = command.since()?;
        if self.has_version(to) || bugs::is_on(Bug::CommandBeforeItsVersion) {
            return Ok(());
        }
        let (command, entropy) = (machine::Command::RaiseVersion { to }.into(), self.entropy.draw());
        let raise = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy, command };
        match self.propose_here(EncodedCommand::new(raise, self.version())?, Caller::default()).await {
            // The command itself has not been proposed.
            Err(error) if !error.had_no_effect() => Err(ProposeError::Unavailable(Unavailable::NoLeader)),
            raised => raised.map(drop),
        }
    }
}
