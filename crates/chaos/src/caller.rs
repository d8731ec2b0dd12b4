//! A client that makes calls, switches nodes, gives up, and records everything.

use std::{sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};
use willow_client::{Client, Options};
use willow_sim::{
    history::{Action, Answer, HUNG_UP, Micros, OpId, Outcome, Refusal},
    scripts::{Actor, Call, Stage, wait_us},
};

use crate::{
    cluster::{Cluster, once},
    names::{Names, STAGE},
    net::NODES,
    recorder::Recorder,
    wire::{self, Answers, CallError, Request},
};

/// How long a client waits for a node before it tries another one, in addition to the requested wait.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long a client continues to try, in addition to the requested wait.
const STAMINA: Duration = Duration::from_secs(30);
/// Mean pause between two actions.
const THINK_US: Micros = 60_000;
/// One in this many finished calls is retried on purpose.
const REPEATS: u32 = 12;

/// The state that all clients of a round share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) cluster: Cluster,
    pub(crate) names: Names,
    pub(crate) recorder: Recorder,
    /// When this is set, clients start nothing new.
    pub(crate) over: tokio::sync::watch::Receiver<bool>,
}

/// A client.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) shared: Arc<Shared>,
    pub(crate) rng: StdRng,
    pub(crate) client: u32,
    clients: Arc<[Client]>,
    node: usize,
    labels: u64,
}

/// The result of a request that may have been tried several times.
struct Answered {
    outcomes: Result<Answers, Outcome>,
    was_retried: bool,
    served_by: Option<(u32, u32)>,
}

impl Answered {
    fn unknown(reason: &str) -> Self {
        Self { outcomes: Err(Outcome::Unknown(reason.to_owned())), was_retried: false, served_by: None }
    }
}

impl Caller {
    /// A client with its own random numbers and connections.
    pub(crate) fn new(client: u32, shared: Arc<Shared>, seed: u64) -> anyhow::Result<Self> {
        let mut rng = StdRng::seed_from_u64(seed);
        let urls = shared.cluster.urls();
        // Requests are retried at another node through another connection, so all need the same name.
        let space = shared.cluster.space().map(str::to_owned);
        let options = Options { name: Some("chaos".to_owned()), space, ..once(PATIENCE) };
        let clients: Result<Vec<Client>, _> =
            urls.iter().map(|url| Client::with_options(url, options.clone())).collect();
        let node = rng.random_range(0..NODES);
        Ok(Self { shared, rng, client, clients: clients?.into(), node, labels: 0 })
    }

    /// The connection to a random node. It does not retry.
    pub(crate) fn random_node(&mut self) -> &Client {
        &self.clients[self.rng.random_range(0..NODES)]
    }

    /// Makes a call without ever retrying it on purpose.
    pub(crate) async fn fast(&mut self, action: Action) -> Outcome {
        let wait = Duration::from_micros(wait_us(&action));
        let mut outcomes = self.batch(Request::One(action.clone()), vec![action], wait).await;
        outcomes.pop().unwrap_or_else(|| Outcome::Unknown("no answer came".to_owned()))
    }

    /// Makes one call with several actions. Each action is an operation of its own.
    pub(crate) async fn batch(&mut self, request: Request, actions: Vec<Action>, wait: Duration) -> Vec<Outcome> {
        let request_id = Some(self.request_id());
        let recorder = self.shared.recorder.clone();
        let count = actions.len();
        let ids = recorder.invoked(self.client, request_id.as_deref(), None, actions);
        let answered = self.attempts(&request, request_id, wait, false).await;
        let outcomes: Vec<Outcome> = match answered.outcomes {
            Ok(answers) => answers.into_iter().map(outcome).collect(),
            Err(outcome) => vec![outcome; count],
        };
        recorder.completed(&ids, outcomes.clone(), answered.was_retried, None);
        outcomes
    }

    /// Retries a request, like a client that did not get the answer.
    async fn repeat(&mut self, action: Action, request_id: Option<String>, repeat_of: OpId) {
        let ms = self.rng.random_range(0..1500);
        sleep(Duration::from_millis(ms)).await;
        let recorder = self.shared.recorder.clone();
        let ids = recorder.invoked(self.client, request_id.as_deref(), Some(repeat_of), [action.clone()]);
        let wait = Duration::from_micros(wait_us(&action));
        let answered = self.attempts(&Request::One(action), request_id, wait, false).await;
        recorder.completed(&ids, [first(answered.outcomes)], answered.was_retried, None);
    }

    /// A request id that is unique in all rounds, because the server remembers ids for longer than a round.
    fn request_id(&mut self) -> String {
        let label = self.label();
        format!("{}-{label}-{:08x}", self.shared.names.work, self.rng.random::<u32>())
    }

    /// Tries until there is an answer, or until more tries are useless.
    async fn attempts(
        &mut self,
        request: &Request,
        request_id: Option<String>,
        wait: Duration,
        is_read: bool,
    ) -> Answered {
        let give_up = Instant::now() + wait + STAMINA;
        let safe = request_id.is_some() || is_read;
        let mut maybe_done = false;
        for tries in 0_u32.. {
            let node = self.node;
            let life = self.shared.cluster.life(node);
            let sent = wire::send(&self.clients[node], &self.shared.names, request, request_id.clone()).await;
            let error = match sent {
                Ok(answers) => {
                    let is_sure = self.shared.cluster.life(node) == life;
                    let served_by = u32::try_from(node).ok().filter(|_| is_sure).map(|node| (node, life));
                    return Answered { outcomes: Ok(answers), was_retried: maybe_done, served_by };
                }
                Err(error) => error,
            };
            let unanswered = |outcome| Answered { outcomes: Err(outcome), was_retried: maybe_done, served_by: None };
            let reason = match error {
                // An earlier try may still be running, and get another answer.
                CallError::Refused(refusal) if maybe_done => {
                    return unanswered(Outcome::Unknown(format!("refused at last: {refusal:?}")));
                }
                CallError::Refused(refusal) => return unanswered(Outcome::Refused(refusal)),
                CallError::NotDone(reason) => reason,
                CallError::Unknown(reason) | CallError::Odd(reason) if !safe => {
                    return unanswered(Outcome::Unknown(reason));
                }
                CallError::Unknown(reason) => {
                    maybe_done |= !is_read;
                    reason
                }
                CallError::Odd(reason) => {
                    self.shared.recorder.odd(format!("node {node}: {reason}"));
                    maybe_done |= !is_read;
                    reason
                }
            };
            if Instant::now() >= give_up {
                let gave_up = format!("the client gave up: {reason}");
                let outcome = if maybe_done { Outcome::Unknown(gave_up) } else { Outcome::NotDone(gave_up) };
                return Answered { outcomes: Err(outcome), was_retried: maybe_done, served_by: None };
            }
            self.elsewhere(tries).await;
        }
        Answered::unknown("no answer came")
    }

    /// Switches to another node, after a pause that grows.
    async fn elsewhere(&mut self, tries: u32) {
        let most = 20_u64 << tries.min(4);
        let ms = self.rng.random_range(0..most);
        sleep(Duration::from_millis(ms)).await;
        self.node = (self.node + self.rng.random_range(1..NODES)) % NODES;
    }
}

fn first(outcomes: Result<Answers, Outcome>) -> Outcome {
    match outcomes {
        Ok(mut answers) => answers.pop().map_or_else(|| Outcome::Unknown("an empty answer".to_owned()), outcome),
        Err(outcome) => outcome,
    }
}

fn outcome(answer: Result<Answer, Refusal>) -> Outcome {
    match answer {
        Ok(answer) => Outcome::Ok(answer),
        Err(refusal) => Outcome::Refused(refusal),
    }
}

/// Calls without a body cannot have a request id in the client, and renewals need none.
fn takes_request_id(action: &Action) -> bool {
    !matches!(
        action,
        Action::EndSession { .. }
            | Action::RenewSession { .. }
            | Action::RenewLock { .. }
            | Action::ForceRelease { .. }
            | Action::RenewHold { .. }
            | Action::ReleaseHold { .. }
            | Action::Extend { .. }
            | Action::Cancel { .. }
    ) && !action.is_read()
}

impl Actor for Caller {
    fn rng(&mut self) -> &mut StdRng {
        &mut self.rng
    }

    fn stage(&self) -> Stage {
        STAGE
    }

    fn work(&self) -> String {
        self.shared.names.work.clone()
    }

    fn shelf(&self) -> Option<String> {
        self.shared.names.shelf.clone()
    }

    fn think_us(&self) -> Micros {
        THINK_US
    }

    fn goes_on(&self) -> bool {
        !*self.shared.over.borrow()
    }

    fn label(&mut self) -> String {
        self.labels += 1;
        format!("c{}-{}", self.client, self.labels)
    }

    fn other(&mut self) -> Self {
        self.labels += 1;
        Self {
            shared: Arc::clone(&self.shared),
            rng: StdRng::seed_from_u64(self.rng.random()),
            client: self.client,
            clients: Arc::clone(&self.clients),
            node: self.node,
            // Its labels must be different.
            labels: self.labels * 1_000_000,
        }
    }

    fn pause_us(&self, us: Micros) -> impl Future<Output = ()> + Send + use<> {
        sleep(Duration::from_micros(us))
    }

    async fn call(&mut self, action: Action, call: Call) -> Outcome {
        let safe = call.safe && takes_request_id(&action);
        let request_id = safe.then(|| self.request_id());
        let recorder = self.shared.recorder.clone();
        let ids = recorder.invoked(self.client, request_id.as_deref(), None, [action.clone()]);
        let wait = Duration::from_micros(wait_us(&action));
        let is_read = action.is_read();
        let request = Request::One(action.clone());
        let attempts = self.attempts(&request, request_id.clone(), wait, is_read);
        let answered = match call.abandon_us {
            None => attempts.await,
            Some(us) => {
                timeout(Duration::from_micros(us), attempts).await.unwrap_or_else(|_| Answered::unknown(HUNG_UP))
            }
        };
        let outcome = first(answered.outcomes);
        recorder.completed(&ids, [outcome.clone()], answered.was_retried, answered.served_by);
        // A call that took nothing changed nothing. So a retry would be a new call.
        let changed = matches!(&outcome, Outcome::Ok(answer) if *answer != Answer::Delivered(vec![]));
        if request_id.is_some() && changed && self.rng.random_ratio(1, REPEATS) {
            self.repeat(action, request_id, ids[0]).await;
        }
        outcome
    }

    fn noted(&self, queue: &str, item: &str) {
        self.shared.recorder.noted(queue, item);
    }

    fn recent(&self, dice: usize) -> Option<(String, String)> {
        self.shared.recorder.recent(dice)
    }
}
