//! A command in the form in which the log stores it.

use bytes::Bytes;
use willow_core::{Command, Envelope, LogVersion, Refusal, Request, SpaceNumber, queue};
use willow_model::bugs::{self, Bug};
use willow_storage::log::Capacity;

use crate::ProposeError;
use crate::config::COMMAND_BYTES;
use crate::record::{self, RecordError};

/// This many bytes cost a log entry as much as one unit of work. So one MiB costs about as much as a thousand locks.
const BYTES_PER_WORK: usize = 1024;

/// A command with more bytes is a long write. Only one long write runs at a time, so a small command waits for at most
/// one of them.
const LONG_WRITE_BYTES: usize = 1024 * 1024;

/// A shorter wait would take much longer if it was deferred.
const LONG_WAIT_MS: u64 = 500;

/// A command and its encoding. The caller's task encodes it, without any lock.
#[derive(Debug)]
pub(crate) struct EncodedCommand {
    /// Boxed, because it has some hundred bytes, and is moved many times on its way to the log.
    pub(crate) envelope: Box<Envelope>,
    /// Shared with the task that may have to send it to another node.
    pub(crate) bytes: Bytes,
}

impl EncodedCommand {
    /// Encodes a command for a log of this version. It is refused if such a log cannot represent the value of a new field.
    pub(crate) fn new(envelope: Envelope, version: LogVersion) -> Result<Self, ProposeError> {
        let mut envelope = Box::new(envelope);
        envelope.command.hide_targets();
        let (bytes, since) = record::encode_envelope(version.layout(), &envelope).map_err(encoding_error)?;
        if since > version {
            return Err(ProposeError::Refused(Refusal::NodeTooOld { version: since }));
        }
        Self::of(envelope, bytes)
    }

    fn of(envelope: Box<Envelope>, bytes: Bytes) -> Result<Self, ProposeError> {
        if bytes.len() > COMMAND_BYTES {
            return Err(ProposeError::TooLarge { bytes: bytes.len(), limit: COMMAND_BYTES });
        }
        Ok(Self { envelope, bytes })
    }

    /// Encodes it again after a change, in the layout that it had.
    fn changed(self, change: impl FnOnce(&mut Envelope)) -> Result<Self, ProposeError> {
        let Self { mut envelope, bytes } = self;
        change(&mut envelope);
        let encoded = record::encode_envelope(willow_encoding::layout_of_marked(&bytes), &envelope);
        Self::of(envelope, encoded.map_err(encoding_error)?.0)
    }

    /// Decodes a command that another node has encoded.
    pub(crate) fn from_bytes(bytes: Bytes) -> Result<Self, ProposeError> {
        if bytes.len() > COMMAND_BYTES {
            return Err(ProposeError::TooLarge { bytes: bytes.len(), limit: COMMAND_BYTES });
        }
        let envelope = Box::new(record::decode_envelope(&bytes).map_err(encoding_error)?);
        Ok(Self { envelope, bytes })
    }

    /// The first version of the log that keeps everything of it. This encodes it again.
    pub(crate) fn since(&self) -> Result<LogVersion, ProposeError> {
        let (_, fields) =
            record::encode_envelope(LogVersion::NEWEST.layout(), &self.envelope).map_err(encoding_error)?;
        Ok(fields.max(self.envelope.command.complete_since()))
    }

    /// The encoding.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// What the command costs a log entry. One unit is a lock, an item or the like.
    pub(crate) fn work(&self) -> usize {
        self.envelope.command.weight() + work_of_bytes(self.bytes.len())
    }

    /// Whether it begins or ends a long wait in a partition, for a worker that also waits in others. That matters only to later commands.
    pub(crate) fn is_deferrable(&self) -> bool {
        let Command::Routed(routed) = &self.envelope.command else { return false };
        routed.route.is_copy
            && match routed.command.itself() {
                Command::Queue(queue::Command::Dequeue(dequeue)) => dequeue.wait_ms >= LONG_WAIT_MS,
                command => matches!(command, Command::CallerGone(_)),
            }
    }

    /// Whether it is [deferrable](Self::is_deferrable), and begins or resends the wait instead of ending it.
    pub(crate) fn is_copy_of_wait(&self) -> bool {
        self.is_deferrable() && self.granting_request().is_some()
    }

    pub(crate) fn is_long_write(&self) -> bool {
        self.bytes.len() > LONG_WRITE_BYTES
    }

    /// See [`needs`].
    pub(crate) fn needs(&self) -> Capacity {
        needs(&self.envelope.command)
    }

    /// The request under which the machine records what this command grants. `None` if it cannot grant anything.
    pub(crate) fn granting_request(&self) -> Option<Request> {
        self.envelope.request_id.filter(|_| self.envelope.command.may_grant())
    }

    /// The same command for another space.
    pub(crate) fn in_space(self, space: SpaceNumber) -> Result<Self, ProposeError> {
        self.changed(|envelope| envelope.space = space)
    }

    /// The same command as another attempt of the same call.
    pub(crate) fn next_attempt(self) -> Result<Self, ProposeError> {
        if self.envelope.request_id.is_none() {
            return Ok(self);
        }
        self.changed(|Envelope { request_id, .. }| match request_id {
            Some(request) if !bugs::is_on(Bug::UnsafeRetry) => request.call = request.call.again(),
            request_id => *request_id = None,
        })
    }
}

/// The capacity that the log must have for a command. So on a full disk, operators can still free space.
pub(crate) fn needs(command: &Command) -> Capacity {
    if command.stores_more() {
        Capacity::LastSegment
    } else if command.frees_space() && !bugs::is_on(Bug::FullDiskRefusesAll) {
        Capacity::Freeing
    } else {
        Capacity::Upkeep
    }
}

fn encoding_error(error: RecordError) -> ProposeError {
    ProposeError::OutcomeUnknown { reason: format!("the command cannot be encoded: {error}") }
}

/// The work that an encoding of this length adds to a command.
pub(crate) fn work_of_bytes(bytes: usize) -> usize {
    bytes / BYTES_PER_WORK
}
