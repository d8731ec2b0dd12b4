//! A rate limit, with a real server and 32 real clients that always want more.
//!
//! The short test is part of every test run. `cargo xtask soak-window` runs the long one: 100 a minute, for ten minutes.

use std::time::Duration;

use tokio::{sync::mpsc, task::JoinSet, time::sleep};
use willow_api::{
    item::{DequeueRequest, EnqueueBatchRequest, EnqueueResult, NewItem},
    limiter::{CreateRuleRequest, Limit},
    queue::CreateQueueRequest,
};
use willow_client::{Client, WorkEnd};
use willow_harness::Server;
use willow_model::{KeyValues, Origin};

const CLIENTS: u32 = 32;

/// At most `limit` may start within `per`. There is work for so many windows.
#[derive(Clone, Copy)]
struct Load {
    limit: usize,
    per: Duration,
    windows: usize,
}

/// When the work started, in ms of log time.
struct Starts {
    load: Load,
    at_ms: Vec<u64>,
}

impl Starts {
    /// Starts within `span_ms` from this one on.
    fn within(&self, first: usize, span_ms: u64) -> usize {
        self.at_ms[first..].partition_point(|at_ms| at_ms - self.at_ms[first] < span_ms)
    }

    /// The largest number of starts within any span of the window's length.
    fn most(&self) -> usize {
        let per_ms = self.load.per.as_millis() as u64;
        (0..self.at_ms.len()).map(|first| self.within(first, per_ms)).max().unwrap_or(0)
    }

    /// How much of the limit was used from the first start on, in percent.
    fn used_percent(&self) -> f64 {
        let Load { limit, per, windows } = self.load;
        let all_ms = per.as_millis() as u64 * windows as u64;
        100.0 * self.within(0, all_ms) as f64 / (limit * windows) as f64
    }
}

async fn run(load: Load) -> Starts {
    let server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
    let client = Client::new(&server.url()).expect("a URL");
    client.queues().create(&CreateQueueRequest::new("mails")).await.expect("a new queue");
    let pattern = KeyValues::parse(Origin::Pattern, "_willow_queue_name=mails").expect("well-formed");
    let limit = Limit::At(load.limit as u64);
    let rule = CreateRuleRequest::new("mails", pattern, limit).per(load.per);
    client.rules().create(&rule).await.expect("a new rule");
    // All items are added at the same log time. So the age of an item at its delivery says when its work started.
    let item = NewItem::new(KeyValues::parse(Origin::User, "to=everybody").expect("well-formed"));
    let items = EnqueueBatchRequest { items: vec![item; load.limit * load.windows], request_id: None };
    let added = client.queue("mails").items().enqueue_batch(&items).await.expect("an answer");
    assert!(added.results.iter().all(|result| matches!(result, EnqueueResult::Added(_))));

    let (started, mut starts) = mpsc::unbounded_channel();
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        clients.spawn(work(Client::new(&server.url()).expect("a URL"), load.per * number / 3000, started.clone()));
    }
    let mut at_ms = Vec::new();
    while at_ms.len() < items.items.len() {
        tokio::select! {
            start = starts.recv() => at_ms.extend(start),
            ended = clients.join_next() => panic!("a client has ended: {ended:?}"),
        }
    }
    at_ms.sort_unstable();
    Starts { load, at_ms }
}

/// Takes one item after the other, and works on each for this long.
async fn work(client: Client, length: Duration, started: mpsc::UnboundedSender<u64>) {
    let request = DequeueRequest { wait_ms: Some(60_000), ..DequeueRequest::default() };
    let mut worker = client.queue("mails").items().worker(request);
    loop {
        let Some(work) = worker.take().await.expect("an answer") else { continue };
        started.send(work.delivery().age_ms).expect("the test still runs");
        sleep(length).await;
        worker.finish(work, WorkEnd::Done).await.expect("an answer");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_is_never_exceeded_by_real_clients() {
    let starts = run(Load { limit: 20, per: Duration::from_millis(500), windows: 5 }).await;
    assert!(starts.most() <= starts.load.limit, "{:?}", starts.at_ms);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "ten minutes: cargo xtask soak-window"]
async fn soak_window() {
    let starts = run(Load { limit: 100, per: Duration::from_secs(60), windows: 10 }).await;
    let (most, used) = (starts.most(), starts.used_percent());
    println!("limit  clients  begun  most in 60 s  used in ten minutes");
    println!("{:<5}  {CLIENTS:<7}  {:<5}  {most:<12}  {used:.1}%", starts.load.limit, starts.at_ms.len());
    assert!(most <= starts.load.limit, "{:?}", starts.at_ms);
    assert!(used >= 99.0, "{:?}", starts.at_ms);
}
