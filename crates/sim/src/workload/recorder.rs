//! Records what happens.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Written, translate};
use crate::history::{Action, Answer, Facts, History, OpId, Operation, Outcome, Setup};
use crate::time;

/// Number of recent items that readers choose from.
const RECENT: usize = 40;

/// The history of a running simulation. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    inner: Arc<Mutex<Inner>>,
    /// A queue that goes to a space of its own. Its tokens increase on their own, so it has its own history.
    isolated: Option<(&'static str, Box<Self>)>,
}

#[derive(Clone, Debug, Default)]
struct Inner {
    history: History,
    recent: VecDeque<(String, String)>,
    walks: u64,
    written: Vec<(OpId, Action, Written)>,
}

impl Recorder {
    /// Starts a history.
    #[must_use]
    pub fn new(setup: Setup) -> Self {
        let recorder = Self::default();
        recorder.inner.lock().history.setup = setup;
        recorder
    }

    /// The same, with a history of its own for calls about this queue.
    #[must_use]
    pub fn isolating(self, queue: &'static str) -> Self {
        let setup = self.inner.lock().history.setup.clone();
        Self { isolated: Some((queue, Box::new(Self::new(setup)))), ..self }
    }

    /// The history of the isolated queue.
    #[must_use]
    pub fn isolated(&self) -> Option<&Self> {
        self.isolated.as_ref().map(|(_, recorder)| &**recorder)
    }

    /// The name of the isolated queue.
    #[must_use]
    pub fn isolated_queue(&self) -> Option<&'static str> {
        self.isolated.as_ref().map(|(queue, _)| *queue)
    }

    /// The history to which an action belongs.
    #[must_use]
    pub fn of(&self, action: &Action) -> &Self {
        match &self.isolated {
            Some((queue, recorder)) if action.queue() == Some(queue) => recorder,
            _ => self,
        }
    }

    /// Records the start of a call.
    #[must_use]
    pub fn invoked(&self, client: u32, request_id: Option<String>, repeat_of: Option<OpId>, action: Action) -> OpId {
        let mut inner = self.inner.lock();
        let id = OpId::try_from(inner.history.operations.len()).unwrap_or(OpId::MAX);
        inner.history.operations.push(Operation {
            id,
            client,
            request_id,
            repeat_of,
            invoked_us: time::now_us(),
            completed_us: None,
            was_retried: false,
            served_by: None,
            action,
            outcome: Outcome::Unknown("no answer came".to_owned()),
        });
        id
    }

    /// Records the end of a call. See [`Operation`] for the values.
    pub fn completed(&self, id: OpId, outcome: Outcome, was_retried: bool, served_by: Option<(u32, u32)>) {
        let mut inner = self.inner.lock();
        let place = usize::try_from(id).unwrap_or(usize::MAX);
        let Some(operation) = inner.history.operations.get_mut(place) else { return };
        operation.completed_us = Some(time::now_us());
        operation.was_retried = was_retried;
        operation.served_by = served_by;
        operation.outcome = outcome;
    }

    /// Records where to find the nodes' responses to a call.
    pub fn listen(&self, id: OpId, action: Action, written: Written) {
        self.inner.lock().written.push((id, action, written));
    }

    /// Records an item that readers can read.
    pub fn noted(&self, queue: &str, item: &str) {
        let mut inner = self.inner.lock();
        if inner.recent.len() == RECENT {
            inner.recent.pop_front();
        }
        inner.recent.push_back((queue.to_owned(), item.to_owned()));
    }

    /// One of the recently recorded items.
    #[must_use]
    pub fn recent(&self, dice: usize) -> Option<(String, String)> {
        let inner = self.inner.lock();
        let place = dice.checked_rem(inner.recent.len())?;
        inner.recent.get(place).cloned()
    }

    /// An id for a walk through all pages.
    #[must_use]
    pub fn next_walk(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.walks += 1;
        inner.walks
    }

    /// Records reports of the nodes.
    pub fn facts(&self, write: impl FnOnce(&mut Facts)) {
        write(&mut self.inner.lock().history.facts);
    }

    /// A copy of the history so far.
    #[must_use]
    pub fn so_far(&self) -> History {
        self.inner.lock().clone().into_history()
    }

    /// Returns the history.
    #[must_use]
    pub fn take(&self) -> History {
        std::mem::take(&mut *self.inner.lock()).into_history()
    }
}

impl Inner {
    fn into_history(self) -> History {
        let Self { mut history, written, .. } = self;
        // What a node has written is a response, even if the client had disconnected.
        for (id, action, written) in written {
            let place = usize::try_from(id).unwrap_or(usize::MAX);
            let Some(operation) = history.operations.get_mut(place) else { continue };
            let Some((at_us, outcome)) = written.get().filter(|_| operation.is_unread()) else { continue };
            let Ok(answer) = translate::answer(&action, outcome) else { continue };
            let answer = if let Answer::Settled(_, next) = answer { Answer::Delivered(next) } else { answer };
            (operation.outcome, operation.completed_us) = (Outcome::Ok(answer), Some(at_us));
        }
        history.facts.knows_all_answers = true;
        history
    }
}
