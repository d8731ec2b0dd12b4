//! The first answer to a command, on its way to the caller.

use tokio::sync::oneshot;
use willow_core::{Outcome, Reply};

use super::receipt::Receipt;
use super::waiting_callers::WaitHandle;
use crate::ProposeError;

/// The first answer to a command.
#[derive(Debug)]
pub(crate) enum CommandAnswer {
    /// The machine has executed the command.
    Done(Outcome),
    /// The command waits in the machine. The handle gives its final outcome.
    Waiting(WaitHandle),
}

/// Sends the first answer to the caller of one command.
#[derive(Debug)]
pub(crate) struct AnswerSender {
    sender: oneshot::Sender<Result<CommandAnswer, ProposeError>>,
    /// Reports the caller as gone if it does not get the answer. A report by the caller itself is not enough: it may be
    /// in the log before the command.
    receipt: Receipt,
}

impl AnswerSender {
    pub(crate) fn new(sender: oneshot::Sender<Result<CommandAnswer, ProposeError>>, receipt: Receipt) -> Self {
        Self { sender, receipt }
    }

    /// Whether the caller is gone.
    pub(crate) fn is_unwanted(&self) -> bool {
        self.sender.is_closed()
    }

    /// The command is not proposed, so it leaves nothing to take back.
    pub(crate) fn discard(self) {
        self.receipt.received();
    }

    /// Sends the reply of the machine.
    pub(crate) fn reply(self, reply: Reply) {
        self.send(reply.map(CommandAnswer::Done).map_err(ProposeError::Refused));
    }

    /// Tells the caller that the command waits.
    pub(crate) fn waits(self, handle: WaitHandle) {
        self.send(Ok(CommandAnswer::Waiting(handle)));
    }

    fn send(self, answer: Result<CommandAnswer, ProposeError>) {
        if self.sender.send(answer).is_ok() {
            self.receipt.received();
        }
    }

    /// Tells the caller that there is no reply of the machine.
    pub(crate) fn fail(self, error: ProposeError) {
        let Self { sender, receipt } = self;
        let had_no_effect = error.had_no_effect();
        if sender.send(Err(error)).is_ok() || had_no_effect {
            // A command without an effect leaves nothing to take back.
            receipt.received();
        }
    }
}
