//! The state of a run, its calls, its start and its end.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use http::Method;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use willow_api::QueryInput;
use willow_node::Clock;

use super::{deployments::Deployments, ledger::Ledger, lines::Checks, locks_and_limits::Holdings};
use crate::{
    routes::table,
    tests::{
        harness::{self, CLIENT, PATIENCE, POLL_INTERVAL},
        security::access::Guarded,
    },
};

/// Longer than a run, by the clock of its server.
pub(super) const DAY_MS: u64 = 86_400_000;
pub(super) const TENANTS: [&str; 3] = ["tenant-a", "tenant-b", "tenant-c"];
/// The first two may get isolated. Item groups use the third.
pub(super) const QUEUES: [&str; 3] = ["qa", "qb", "qc"];
/// The pauses of the server follow its clock, so the clock runs while a response is late.
const TICK: Duration = Duration::from_millis(20);

/// What the space becomes during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    Default,
    IsolatedSpace,
    IsolatedQueues,
    PartitionedBy(&'static str),
}

pub(super) const PLACEMENTS: [Placement; 6] = [
    Placement::Default,
    Placement::IsolatedSpace,
    Placement::IsolatedQueues,
    Placement::PartitionedBy("tenant"),
    Placement::PartitionedBy("task"),
    Placement::PartitionedBy("region"),
];

/// The body of a success, or the problem.
pub(super) type Answer = Result<Value, Value>;

pub(super) struct Run {
    pub(super) guarded: Guarded,
    pub(super) rng: StdRng,
    pub(super) placement: Placement,
    /// How often the placement has changed.
    pub(super) moves: usize,
    /// Chooses what an operator does next. The seeds take turns, so that a few of them call every endpoint.
    pub(super) operations: u64,
    pub(super) checks: Checks,
    pub(super) ledger: Ledger,
    pub(super) holdings: Holdings,
    pub(super) deployments: Deployments,
    /// The tokens whose grants cover nothing of the workload.
    pub(super) outsiders: Vec<String>,
    /// The token of an identity whose grants cover the whole workload, in one way or another.
    pub(super) team: String,
    /// The calls that have succeeded.
    pub(super) history: Vec<(String, Value)>,
    numbers: u64,
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

pub(super) fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is no number"))
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The fields of both objects.
pub(super) fn with(mut object: Value, more: Value) -> Value {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

/// The query for these key values.
pub(super) fn query_of(keys: &Value) -> String {
    Vec::from_iter(keys.as_object().unwrap().iter().map(|(key, value)| format!("{key} = {value}"))).join(" and ")
}

/// The workload writes queries as text.
fn with_parsed_query(mut body: Value) -> Value {
    let query = if body.is_string() { Some(&mut body) } else { body.get_mut("query") };
    query.into_iter().for_each(|query| *query = json!(text(query).parse::<QueryInput>().unwrap()));
    body
}

/// Reads `PUT queues/qa`. The default method is POST.
fn parse(call: &str) -> (Method, &str) {
    call.split_once(' ').map_or((Method::POST, call), |(method, path)| (method.parse().unwrap(), path))
}

impl Run {
    pub(super) async fn start(seed: u64) -> Self {
        let (guarded, rng) = (Guarded::start().await, StdRng::seed_from_u64(seed));
        let placement = PLACEMENTS[seed as usize % PLACEMENTS.len()];
        let (moves, checks, ledger, holdings, deployments, outsiders, history, numbers) = Default::default();
        let mut run = Self {
            guarded,
            rng,
            placement,
            moves,
            operations: 3 * seed,
            checks,
            ledger,
            holdings,
            deployments,
            outsiders,
            team: String::new(),
            history,
            numbers,
        };
        run.must("spaces", json!({"name": "shop"})).await;
        for name in QUEUES {
            let settings = run.queue_settings();
            run.must("queues", with(settings, json!({"name": name}))).await;
        }
        run.create_rules().await;
        run.add_outsiders().await;
        run.team = run.guarded.add("team", json!({"allow": ["reader"]})).await;
        // The period is coprime to the number of placements.
        run.deploy_first(seed.is_multiple_of(11)).await;
        run.produce().await;
        run
    }

    pub(super) async fn finish(mut self) -> BTreeSet<usize> {
        self.finish_jobs().await;
        self.check_schedule().await;
        self.checks.assert_complete();
        self.guarded.server.stop().await.unwrap().unwrap();
        let calls = self.history.iter().map(|(call, _)| parse(call));
        calls.map(|(method, path)| table::find(&method, &format!("/v1/{path}")).unwrap().number()).collect()
    }

    pub(super) fn queue_settings(&mut self) -> Value {
        let defaults = json!({"lease_ms": DAY_MS, "max_attempts": 2, "backoff": {"initial_ms": 0}});
        json!({"defaults": defaults, "max_dead_letters": self.any(&[0, 1, 100])})
    }

    pub(super) fn space(&self) -> &'static str {
        if self.placement == Placement::Default { "default" } else { "shop" }
    }

    pub(super) fn any<T: Clone>(&mut self, all: &[T]) -> T {
        all.choose(&mut self.rng).unwrap().clone()
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.rng.random_range(0..end)
    }

    pub(super) const fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Key values with every partition key.
    pub(super) fn keys(&mut self, task: &str) -> Value {
        json!({"tenant": self.any(&TENANTS), "region": self.any(&["eu", "us", "ap"]), "task": task})
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.guarded.server.clock.now_ms()
    }

    pub(super) fn pass(&self, ms: u64) {
        self.guarded.server.clock.advance(ms);
    }

    /// Starts a call, which is retried like that of a client. `token` is the administrator's by default.
    pub(super) fn begin(&mut self, token: Option<&str>, call: &str, body: &Value) -> JoinHandle<Answer> {
        let (method, path) = parse(call);
        let is_read = table::find(&method, &format!("/v1/{path}")).expect(call).effect.is_read();
        let id = (!is_read && path != "calls" && body["request_id"].is_null()).then(|| self.next_number().to_string());
        let is_in_no_space = path.starts_with("spaces") || path.starts_with("access");
        let space = if is_in_no_space { String::new() } else { format!("spaces/{}/", self.space()) };
        let (path, body) = (format!("/v1/{space}{path}"), with_parsed_query(body.clone()).to_string());
        let authorization = format!("Bearer {}", token.unwrap_or(&self.guarded.admin));
        let (addr, clock, began) = (self.guarded.server.addr, Arc::clone(&self.guarded.server.clock), Instant::now());
        tokio::spawn(async move {
            let mut headers = vec![("content-type", "application/json"), CLIENT, ("authorization", &*authorization)];
            headers.extend(id.as_deref().map(|id| ("idempotency-key", id)));
            loop {
                let reply = harness::send(addr, method.clone(), &path, &headers, body.clone().into()).await;
                if std::env::var_os("WILLOW_TRACE").is_some() {
                    println!("{} {method} {path} {body} => {}", clock.now_ms() % DAY_MS, reply.json());
                }
                if !matches!(reply.status.as_u16(), 503 | 504) || began.elapsed() > PATIENCE {
                    return if reply.status.is_success() { Ok(reply.json()) } else { Err(reply.json()) };
                }
                tokio::time::sleep(TICK).await;
            }
        })
    }

    pub(super) async fn answer(&self, mut call: JoinHandle<Answer>) -> Answer {
        loop {
            match tokio::time::timeout(TICK, &mut call).await {
                Ok(answer) => return answer.unwrap(),
                Err(_late) => self.pass(TICK.as_millis() as u64),
            }
        }
    }

    pub(super) async fn call_as(&mut self, token: Option<&str>, call: &str, body: &Value) -> Answer {
        let pending = self.begin(token, call, body);
        let answer = self.answer(pending).await;
        assert!(!answer.as_ref().is_err_and(|problem| number(&problem["status"]) >= 500), "{call} {body}: {answer:?}");
        answer
    }

    /// A call of the administrator, or of a team that may do the same.
    pub(super) async fn call(&mut self, call: &str, body: Value) -> Answer {
        let answer = match self.is_for_team(call) {
            true => self.call_while_grants_change(call, &body).await,
            false => self.call_as(None, call, &body).await,
        };
        self.history.extend(answer.is_ok().then(|| (call.to_owned(), body)));
        answer
    }

    /// One that succeeds.
    pub(super) async fn must(&mut self, call: &str, body: Value) -> Value {
        self.call(call, body.clone()).await.unwrap_or_else(|problem| panic!("{call} {body}: {problem}"))
    }

    /// Repeats a read until the server has done its work in the background. `what` names the failure.
    pub(super) async fn until(
        &mut self,
        what: &str,
        call: &str,
        body: Value,
        is_done: impl Fn(&Value) -> bool,
    ) -> Value {
        let (began, mut pause) = (Instant::now(), POLL_INTERVAL);
        loop {
            let reply =
                self.call_as(None, call, &body).await.unwrap_or_else(|problem| panic!("{call} {body}: {problem}"));
            if is_done(&reply) {
                return reply;
            }
            assert!(began.elapsed() < PATIENCE, "{what}: {call} {body} stays {reply}");
            self.pass(pause.as_millis() as u64);
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(10 * TICK);
        }
    }
}
