//! A batch on its way through the log, with the callers that wait for its answers.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use willow_core::Batch;

use super::command_answer::AnswerSender;
use crate::ProposeError;
use crate::record::{self, RecordError};

/// The commands of one log entry.
///
/// On the node that made the batch, the proposer, the log and the machine share it, so that nothing has to be decoded
/// before it is applied. A proposal that was read from disk or came from another node has only the bytes, and no callers.
///
/// If the log cannot answer, the proposer tells the callers. The side that takes the callers first answers them, so each caller
/// gets one answer.
#[derive(Clone)]
pub(crate) struct Proposal(Arc<Inner>);

struct Inner {
    encoded: Vec<u8>,
    decoded: Mutex<Decoded>,
}

#[derive(Default)]
struct Decoded {
    batch: Option<Batch>,
    /// One for each envelope, or `None` if the node itself proposed it.
    callers: Vec<Option<AnswerSender>>,
}

impl Proposal {
    /// A batch of commands that came to this node. `encoded` is the encoding of `batch`.
    pub(crate) fn new(batch: Batch, encoded: Vec<u8>, callers: Vec<Option<AnswerSender>>) -> Self {
        assert_eq!(batch.envelopes.len(), callers.len(), "one entry for each envelope");
        Self(Arc::new(Inner { encoded, decoded: Mutex::new(Decoded { batch: Some(batch), callers }) }))
    }

    /// A batch that was read from the log.
    pub(crate) fn from_log(encoded: &[u8]) -> Self {
        Self(Arc::new(Inner { encoded: encoded.to_vec(), decoded: Mutex::default() }))
    }

    /// Whether this node made the batch since it was started.
    pub(crate) fn is_own(&self) -> bool {
        self.0.decoded.lock().batch.is_some()
    }

    /// The encoded batch.
    pub(crate) fn encoded(&self) -> &[u8] {
        &self.0.encoded
    }

    /// Returns the batch and its callers. Later calls return the batch again, but no callers.
    pub(crate) fn take(&self) -> Result<(Batch, Vec<Option<AnswerSender>>), RecordError> {
        let Decoded { batch, callers } = std::mem::take(&mut *self.0.decoded.lock());
        let batch = match batch {
            Some(batch) => batch,
            None => record::decode_batch(&self.0.encoded)?,
        };
        Ok((batch, callers))
    }

    /// Returns the callers that still wait for an answer.
    pub(crate) fn take_callers(&self) -> impl Iterator<Item = AnswerSender> + use<> {
        let callers = std::mem::take(&mut self.0.decoded.lock().callers);
        callers.into_iter().flatten()
    }

    /// Sends `error` to the callers that still wait for an answer.
    pub(crate) fn fail(&self, error: &ProposeError) {
        self.take_callers().for_each(|caller| caller.fail(error.clone()));
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposal").field("bytes", &self.0.encoded.len()).finish_non_exhaustive()
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.0.encoded.len())
    }
}
