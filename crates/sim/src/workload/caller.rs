//! A client that makes calls, retries them, gives up, and records everything.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use willow_core::command::CancelRequest;
use willow_core::{Refusal, RequestId, queue};

use super::{CallError, Endpoint, LoadOptions, Looked, Proposal, Recorder, Written, names, translate};
use crate::history::{Action, Answer, CANCELLED, HUNG_UP, Micros, OpId, Outcome, REFUSED_AT_LAST};
use crate::scripts::{self, Actor, Call, Stage, Then};
use crate::time;

/// How long a client waits for a node before it tries another one, in addition to the requested wait.
const PATIENCE_US: Micros = 2_000_000;
/// How long a client continues to try, in addition to the requested wait.
const STAMINA_US: Micros = 9_000_000;
/// One in this many finished calls is retried on purpose.
const REPEATS: u32 = 12;

/// A client.
#[derive(Debug)]
pub struct Caller {
    client: u32,
    rng: StdRng,
    pub(super) recorder: Recorder,
    endpoint: Arc<dyn Endpoint>,
    node: usize,
    calls: u64,
    load: LoadOptions,
    /// The nodes' responses to the last call.
    written: Written,
}

/// The result of a call that may have been tried several times.
struct Answered {
    outcome: Outcome,
    was_retried: bool,
    served_by: Option<(u32, u32)>,
    next_page: Option<String>,
}

impl Answered {
    fn unknown(reason: &str) -> Self {
        let outcome = Outcome::Unknown(reason.to_owned());
        Self { outcome, was_retried: false, served_by: None, next_page: None }
    }
}

impl Caller {
    /// A client with random numbers from this seed.
    #[must_use]
    pub fn new(client: u32, recorder: Recorder, endpoint: Arc<dyn Endpoint>, seed: u64, load: LoadOptions) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let node = rng.random_range(0..endpoint.nodes().max(1));
        Self { client, rng, recorder, endpoint, node, calls: 0, load, written: Written::default() }
    }

    /// Reads, once or until a node responds.
    pub async fn look(&mut self, action: Action, page: Option<String>) -> (Outcome, Option<String>) {
        let recorder = self.recorder.of(&action).clone();
        let id = recorder.invoked(self.client, None, None, action.clone());
        let answered = self.attempts(&action, None, page, false).await;
        recorder.completed(id, answered.outcome.clone(), answered.was_retried, answered.served_by);
        (answered.outcome, answered.next_page)
    }

    /// Retries a request, like a client that did not get the response.
    async fn repeat(&mut self, action: &Action, request_id: Option<String>, repeat_of: OpId) {
        let us = self.rng.random_range(0..1_500_000);
        time::sleep_us(us).await;
        let recorder = self.recorder.of(action).clone();
        let id = recorder.invoked(self.client, request_id.clone(), Some(repeat_of), action.clone());
        let answered = self.attempts(action, request_id, None, false).await;
        recorder.completed(id, answered.outcome, answered.was_retried, answered.served_by);
    }

    /// The response to the last call, if a node has written it, although this client has disconnected.
    pub(super) fn unread(&self, action: &Action) -> Option<Answer> {
        translate::answer(action, self.written.get()?.1).ok()
    }

    /// Continues after the client has disconnected.
    async fn after_hanging_up(&mut self, action: &Action, request_id: Option<String>, then: Then) -> Answered {
        match (then, request_id) {
            (Then::Back(us), Some(request_id)) => {
                time::sleep_us(us).await;
                self.attempts(action, Some(request_id), None, true).await
            }
            (Then::Cancel, Some(request_id)) if self.cancel(&request_id).await => Answered::unknown(CANCELLED),
            _ => Answered::unknown(HUNG_UP),
        }
    }

    /// Tries to cancel a request until a node confirms it.
    async fn cancel(&mut self, request_id: &str) -> bool {
        let Some(request) = RequestId::new(request_id) else { return false };
        let give_up_us = time::now_us() + STAMINA_US;
        while time::now_us() < give_up_us {
            let node = self.node % self.endpoint.nodes().max(1);
            let cancel = self.endpoint.propose(node, Proposal::new(CancelRequest::of(request), None));
            if matches!(time::within_us(PATIENCE_US, cancel).await, Some(Ok(_))) {
                return true;
            }
            self.elsewhere().await;
        }
        false
    }

    /// Tries until there is a response, or until more attempts are useless. `was_tried` says whether it may have been executed
    /// before.
    async fn attempts(
        &mut self,
        action: &Action,
        request_id: Option<String>,
        page: Option<String>,
        was_tried: bool,
    ) -> Answered {
        let wait_us = scripts::wait_us(action);
        let give_up_us = time::now_us() + wait_us + STAMINA_US;
        let safe = request_id.is_some() || action.is_read();
        let mut maybe_done = was_tried;
        loop {
            let tried = self.attempt(action, request_id.clone(), page.clone(), wait_us).await;
            let error = match tried {
                Ok((Looked { answer, next_page }, served_by)) => {
                    return Answered { outcome: Outcome::Ok(answer), was_retried: maybe_done, served_by, next_page };
                }
                Err(error) => error,
            };
            let outcome = match error {
                // An earlier attempt may still be running, and get another response.
                CallError::Refused(refusal) if maybe_done => Outcome::Unknown(format!("{REFUSED_AT_LAST}: {refusal}")),
                CallError::Refused(refusal) => Outcome::Refused(translate::refusal(&refusal)),
                CallError::StillWaiting => continue,
                CallError::NotDone(_) | CallError::Unknown(_) if time::now_us() >= give_up_us => {
                    Outcome::Unknown("the client gave up".to_owned())
                }
                CallError::NotDone(_) => {
                    self.elsewhere().await;
                    continue;
                }
                CallError::Unknown(_) if safe => {
                    maybe_done |= !action.is_read();
                    self.elsewhere().await;
                    continue;
                }
                CallError::Unknown(reason) => Outcome::Unknown(reason),
            };
            return Answered { outcome, was_retried: maybe_done, served_by: None, next_page: None };
        }
    }

    async fn attempt(
        &mut self,
        action: &Action,
        request_id: Option<String>,
        page: Option<String>,
        wait_us: Micros,
    ) -> Result<(Looked, Option<(u32, u32)>), CallError> {
        let node = self.node % self.endpoint.nodes().max(1);
        let patience_us = wait_us + PATIENCE_US;
        let timed_out = || CallError::Unknown("timed out".to_owned());
        if action.is_read() {
            let look = translate::look(action, page).ok_or_else(|| CallError::NotDone("no such read".to_owned()))?;
            let read = self.endpoint.read(node, action.is_stale_read(), look);
            let (looked, life) = time::within_us(patience_us, read).await.unwrap_or_else(|| Err(timed_out()))?;
            let node = u32::try_from(node).unwrap_or(u32::MAX);
            return Ok((looked, Some((node, life))));
        }
        let Some(command) = translate::command(action, self.client) else {
            return Err(CallError::NotDone("no such command".to_owned()));
        };
        let request_id = request_id.and_then(|id| RequestId::new(&id));
        // Clients resend a long wait periodically, because of proxies.
        let is_patient = wait_us == 0 || request_id.is_none() || self.rng.random_ratio(1, 2);
        let patience = (!is_patient).then(|| Duration::from_micros(self.rng.random_range(50_000..600_000)));
        let proposal = Proposal { patience, written: self.written.clone(), ..Proposal::new(command, request_id) };
        let propose = self.endpoint.propose(node, proposal);
        let outcome = time::within_us(patience_us, propose).await.unwrap_or_else(|| Err(timed_out()))?;
        match translate::answer(action, outcome) {
            Ok(answer) => Ok((Looked { answer, next_page: None }, None)),
            Err(Refusal::Queue(queue::Error::Cancelled { .. })) => {
                Ok((Looked { answer: Answer::Stopped, next_page: None }, None))
            }
            Err(refusal) => Err(CallError::Refused(refusal)),
        }
    }

    /// Pauses briefly, and switches to another node.
    async fn elsewhere(&mut self) {
        let us = self.rng.random_range(20_000..300_000);
        time::sleep_us(us).await;
        self.node = self.rng.random_range(0..self.endpoint.nodes().max(1));
    }
}

impl Actor for Caller {
    fn rng(&mut self) -> &mut StdRng {
        &mut self.rng
    }

    fn stage(&self) -> Stage {
        names::STAGE
    }

    fn work(&self) -> String {
        names::WORK.to_owned()
    }

    fn shelf(&self) -> Option<String> {
        Some(names::SHELF.to_owned())
    }

    fn think_us(&self) -> Micros {
        self.load.think_us
    }

    fn goes_on(&self) -> bool {
        time::now_us() < self.load.until_us
    }

    fn label(&mut self) -> String {
        self.calls += 1;
        format!("c{}-{}", self.client, self.calls)
    }

    fn other(&mut self) -> Self {
        self.calls += 1;
        let Self { client, recorder, endpoint, load, .. } = self;
        let mut other = Self::new(*client, recorder.clone(), Arc::clone(endpoint), self.rng.random(), *load);
        // Its labels must be different.
        other.calls = self.calls * 1_000_000;
        other
    }

    fn pause_us(&self, us: Micros) -> impl Future<Output = ()> + Send + use<> {
        time::sleep_us(us)
    }

    async fn call(&mut self, action: Action, call: Call) -> Outcome {
        let request_id = call.safe.then(|| self.label());
        let recorder = self.recorder.of(&action).clone();
        let id = recorder.invoked(self.client, request_id.clone(), None, action.clone());
        self.written = Written::default();
        recorder.listen(id, action.clone(), self.written.clone());
        let attempts = self.attempts(&action, request_id.clone(), None, false);
        let answered = match call.abandon_us {
            None => attempts.await,
            Some(us) => match time::within_us(us, attempts).await {
                Some(answered) => answered,
                None => self.after_hanging_up(&action, request_id.clone(), call.then).await,
            },
        };
        recorder.completed(id, answered.outcome.clone(), answered.was_retried, answered.served_by);
        // A call that took nothing changed nothing, so a retry would be a new call.
        let changed = matches!(&answered.outcome, Outcome::Ok(answer) if *answer != Answer::Delivered(vec![]));
        if request_id.is_some() && changed && self.rng.random_ratio(1, REPEATS) {
            self.repeat(&action, request_id, id).await;
        }
        answered.outcome
    }

    async fn settle(&mut self, settlement: Action, next: Action, call: Call) -> [Outcome; 2] {
        let request_id = call.safe.then(|| self.label());
        let recorder = self.recorder.of(&next).clone();
        let parts = [settlement.clone(), next.clone()];
        let ids = parts.map(|part| recorder.invoked(self.client, request_id.clone(), None, part));
        let both = Action::Settle { settlement: Box::new(settlement), next: Box::new(next) };
        self.written = Written::default();
        recorder.listen(ids[1], both.clone(), self.written.clone());
        let Answered { outcome, was_retried, .. } = self.attempts(&both, request_id, None, false).await;
        let outcomes = match outcome {
            Outcome::Ok(Answer::Settled(settled, next)) => [*settled, Outcome::Ok(Answer::Delivered(next))],
            outcome => [outcome.clone(), outcome],
        };
        for (id, outcome) in ids.into_iter().zip(&outcomes) {
            recorder.completed(id, outcome.clone(), was_retried, None);
        }
        outcomes
    }

    fn noted(&self, queue: &str, item: &str) {
        self.recorder.noted(queue, item);
    }

    fn recent(&self, dice: usize) -> Option<(String, String)> {
        self.recorder.recent(dice)
    }
}
