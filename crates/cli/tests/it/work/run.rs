//! Workers that call a function for each item.

use std::{
    fmt::{self, Display, Formatter},
    panic::panic_any,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{Barrier, Notify, mpsc, oneshot},
    task::JoinHandle,
    time::{sleep, timeout},
};
use willow_api::{
    KeyValues,
    item::{DequeueRequest, EnqueueBatchRequest, ItemState, NewItem, RawJson},
};
use willow_client::{DeliveryGuard, Error, WorkEnd};

use super::Jobs;

/// A worker that can be stopped.
struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), Error>>,
}

impl Running {
    fn start<F, R, E>(jobs: &Jobs, concurrency: usize, work: F) -> Self
    where
        F: Fn(Arc<DeliveryGuard>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
        E: Display + 'static,
    {
        Self::with_prefetch(jobs, concurrency, 0, work)
    }

    fn with_prefetch<F, R, E>(jobs: &Jobs, concurrency: usize, prefetch: usize, work: F) -> Self
    where
        F: Fn(Arc<DeliveryGuard>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<WorkEnd, E>> + Send + 'static,
        E: Display + 'static,
    {
        let (stop, stopped) = oneshot::channel();
        // No test lasts until the first heartbeat.
        let request = DequeueRequest { lease_ms: Some(3_600_000), ..DequeueRequest::default() };
        let worker = jobs.client.queue("jobs").items().worker(request).prefetch(prefetch);
        Self { stop, ended: tokio::spawn(worker.run(concurrency, stopped, work)) }
    }

    async fn stop(self) {
        self.stop.send(()).expect("it runs");
        self.ended.await.expect("no panic").expect("it ends well");
    }
}

/// The number of dequeue calls that wait at the server.
async fn waiting_calls(jobs: &Jobs) -> u64 {
    jobs.client.queue("jobs").get().await.expect("it is there").consumers_waiting
}

async fn until_waiting_calls(jobs: &Jobs, is_so: impl Fn(u64) -> bool) {
    let reached = async {
        while !is_so(waiting_calls(jobs).await) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(60), reached).await.expect("the expected number of calls waits");
}

/// Panics when it is dropped, and when its text is needed.
struct Odd;

impl Drop for Odd {
    fn drop(&mut self) {
        assert!(std::thread::panicking());
    }
}

impl Display for Odd {
    fn fmt(&self, _: &mut Formatter<'_>) -> fmt::Result {
        Err(fmt::Error)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_and_panics_are_failures_and_the_rest_is_done() {
    let jobs = Jobs::start().await;
    for branch in ["main", "dev", "error", "reason", "panic", "early", "odd error", "odd panic"] {
        jobs.add(&format!("branch=\"{branch}\""), &format!("\"{branch}\"")).await;
    }
    let (keep, mut kept) = mpsc::unbounded_channel();
    // This is longer than the server accepts.
    let long = || "é".repeat(1_000_000);
    let running = Running::start(&jobs, 2, move |item| {
        let branch: String = item.json().expect("a text");
        assert_ne!(branch, "early", "a fault before the first await");
        let keep = keep.clone();
        async move {
            let failed = |error: Box<dyn Display>| Err(error);
            match branch.as_str() {
                "error" => failed(Box::new(long())),
                "reason" => Ok(WorkEnd::Failed { delay: None, reason: Some(long()) }),
                "panic" => panic!("a fault in the work"),
                "odd error" => failed(Box::new(Odd)),
                "odd panic" => panic_any(Odd),
                _ => {
                    keep.send(item).expect("the test runs");
                    Ok(WorkEnd::Done)
                }
            }
        }
    });
    jobs.until("two are done", |items| items.len() == 6 && items.iter().all(|item| item.reason.is_some())).await;
    // Another task still has it. Its lease is no longer renewed, so it can never block the item.
    let item = kept.recv().await.expect("it was done");
    timeout(Duration::from_secs(60), item.lost()).await.expect("it is lost before the next heartbeat");
    running.stop().await;
    let mut reasons: Vec<_> = jobs.items().await.into_iter().filter_map(|item| item.reason).collect();
    reasons.sort_unstable();
    assert_eq!(reasons[0], "panic");
    assert_eq!(reasons[1], "panic: a fault in the work");
    assert!(reasons[2].contains("formatting"), "{reasons:?}");
    assert!(reasons[3].contains("a fault before the first await"), "{reasons:?}");
    assert_eq!(reasons[4..], [format!("{}…", "é".repeat(126)), format!("{}…", "é".repeat(126))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_slots_need_few_calls_that_wait() {
    let jobs = Jobs::start().await;
    // Each item needs all others.
    let all = Arc::new(Barrier::new(40));
    let running = Running::start(&jobs, 1000, move |_| {
        let all = Arc::clone(&all);
        async move {
            all.wait().await;
            Ok::<_, String>(WorkEnd::Done)
        }
    });
    until_waiting_calls(&jobs, |calls| calls >= 32).await;
    assert!(waiting_calls(&jobs).await <= 32);
    for number in 0..40 {
        jobs.add(&format!("a={number}"), "1").await;
    }
    jobs.until("all are done", <[_]>::is_empty).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_worker_returns_its_items_except_those_that_are_done() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "true").await;
    jobs.add("a=2", "false").await;
    let (go_on, wait) = std::sync::mpsc::channel::<()>();
    let (wait, is_blocked) = (Arc::new(Mutex::new(wait)), Arc::new(AtomicBool::new(false)));
    let blocks = Arc::clone(&is_blocked);
    let running = Running::start(&jobs, 2, move |item| {
        let (wait, blocks) = (Arc::clone(&wait), Arc::clone(&blocks));
        async move {
            if !item.json::<bool>().expect("a bool") {
                std::future::pending::<()>().await;
            }
            // Nothing can interrupt this.
            blocks.store(true, Ordering::Relaxed);
            wait.lock().expect("no panic").recv().expect("the test runs");
            Ok::<_, String>(WorkEnd::Done)
        }
    });
    jobs.until("both are in flight", |items| items.iter().all(|item| item.state == ItemState::InFlight)).await;
    jobs.until("the first one blocks", |_| is_blocked.load(Ordering::Relaxed)).await;
    running.ended.abort();
    assert!(running.ended.await.is_err_and(|error| error.is_cancelled()));
    go_on.send(()).expect("the work runs");
    jobs.client.settled().await;
    let left = jobs.items().await;
    assert!(matches!(&left[..], [item] if item.state == ItemState::Waiting && item.attempts == 0), "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_worker_finishes_what_runs_and_takes_nothing_new() {
    let jobs = Jobs::start().await;
    let begun = Arc::new(AtomicUsize::new(0));
    let (count, finish) = (Arc::clone(&begun), Arc::new(Notify::new()));
    let may_finish = Arc::clone(&finish);
    let running = Running::start(&jobs, 3, move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        let may_finish = Arc::clone(&may_finish);
        async move {
            may_finish.notified().await;
            Ok::<_, String>(WorkEnd::Done)
        }
    });
    jobs.add("a=1", "1").await;
    jobs.until("it is in flight", |_| begun.load(Ordering::Relaxed) == 1).await;
    until_waiting_calls(&jobs, |calls| calls > 0).await;
    running.stop.send(()).expect("it runs");
    // The worker cancels the calls of its two free slots, and waits for the running item.
    until_waiting_calls(&jobs, |calls| calls == 0).await;
    assert!(!running.ended.is_finished());
    finish.notify_one();
    running.ended.await.expect("no panic").expect("it ends well");
    assert!(jobs.items().await.is_empty());
    jobs.add("a=2", "2").await;
    jobs.until("no worker takes it", |items| matches!(items, [item] if item.attempts == 0)).await;
    assert_eq!(begun.load(Ordering::Relaxed), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_outlives_a_restart_of_its_server_but_not_its_queue() {
    let mut jobs = Jobs::start().await;
    let running = Running::start(&jobs, 2, |_| async { Ok::<_, String>(WorkEnd::Done) });
    jobs.add("a=1", "1").await;
    jobs.until("it is done", <[_]>::is_empty).await;
    jobs.server.stop();
    // Longer than the client itself retries a call.
    sleep(Duration::from_secs(3)).await;
    jobs.server.restart().expect("it starts again");
    jobs.add("a=2", "2").await;
    jobs.until("it is done, too", <[_]>::is_empty).await;
    assert!(!running.ended.is_finished());

    jobs.client.queue("jobs").delete(None).await.expect("it is there");
    let refused = running.ended.await.expect("no panic").expect_err("there is no queue");
    assert!(format!("{refused:?}").contains("QueueNotFound"), "{refused:?}");
}

/// Adds items whose data are their numbers.
async fn add_numbers(jobs: &Jobs, count: usize) -> Vec<willow_api::Id> {
    let key_values: KeyValues = "a=1".parse().expect("well-formed");
    let item = |at| NewItem { data: Some(RawJson::of(&at).expect("JSON")), ..NewItem::new(key_values.clone()) };
    let batch = EnqueueBatchRequest { items: (0..count).map(item).collect(), request_id: None };
    let added = jobs.client.queue("jobs").items().enqueue_batch(&batch).await.expect("they are added");
    let id = |result| match result {
        willow_api::item::EnqueueResult::Added(added) => added.item,
        refused => panic!("{refused:?}"),
    };
    added.results.into_iter().map(id).collect()
}

/// How many commands the server has applied.
async fn commands(jobs: &Jobs) -> u64 {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(jobs.server.address()).await.expect("it listens");
    stream.write_all(b"GET /metrics HTTP/1.0\r\nhost: localhost\r\n\r\n").await.expect("it reads");
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).await.expect("it answers");
    let line = metrics.lines().find_map(|line| line.strip_prefix("willow_node_commands_total "));
    line.expect("the metric").parse().expect("a number")
}

#[tokio::test]
async fn items_that_end_together_share_a_call_and_a_refused_result_spoils_no_other() {
    let jobs = Jobs::start().await;
    let ids = add_numbers(&jobs, 640).await;
    let (all, done) = (Arc::new(Barrier::new(32)), Arc::new(Mutex::new(Vec::new())));
    let noted = Arc::clone(&done);
    let running = Running::start(&jobs, 32, move |item| {
        let (all, number) = (Arc::clone(&all), item.json::<usize>().expect("a number"));
        noted.lock().expect("no panic").push(number);
        async move {
            all.wait().await;
            let output = if number == 100 { RawJson::of(&"x".repeat(1 << 20)) } else { RawJson::of(&number) };
            output.map(WorkEnd::DoneWith)
        }
    });
    let items = jobs.client.queue("jobs").items();
    for (number, id) in ids.into_iter().enumerate().skip(90).take(20) {
        let result = items.result(id, Duration::from_secs(60)).await.expect("it has ended");
        assert_eq!(result.output.map(|output| output.get().to_owned()), (number != 100).then(|| number.to_string()));
        assert_eq!(result.output_error.is_some_and(|reason| reason.contains("1048576 bytes")), number == 100);
    }
    jobs.until("all are done", <[_]>::is_empty).await;
    running.stop().await;
    let commands = commands(&jobs).await;
    assert!(commands < 500, "{commands}");
    let mut done = done.lock().expect("no panic");
    done.sort_unstable();
    assert_eq!(*done, (0..640).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn items_that_were_fetched_ahead_go_to_others_if_the_work_gets_slow() {
    let jobs = Jobs::start().await;
    add_numbers(&jobs, 40).await;
    let (is_slow, mut got_slow) = mpsc::unbounded_channel();
    let go_on = Arc::new(Barrier::new(2));
    let wait = Arc::clone(&go_on);
    let first = Running::with_prefetch(&jobs, 1, 16, move |item| {
        let (is_slow, wait) = (is_slow.clone(), Arc::clone(&wait));
        async move {
            if item.json::<usize>()? == 10 {
                is_slow.send(()).expect("the test runs");
                wait.wait().await;
            }
            serde_json::Result::Ok(WorkEnd::Done)
        }
    });
    got_slow.recv().await.expect("it gets there");
    let second = Running::start(&jobs, 1, |item| async move {
        assert_eq!(item.delivery().attempt, 1, "a returned item has not lost an attempt");
        Ok::<_, String>(WorkEnd::Done)
    });
    jobs.until("only the slow one is left", |items| items.len() == 1).await;
    go_on.wait().await;
    first.stop().await;
    second.stop().await;
    assert!(jobs.items().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_work_on_cancelled_items_stops_long_before_their_heartbeats() {
    let jobs = Jobs::start().await;
    let (begins, mut begun) = mpsc::unbounded_channel();
    let running = Running::start(&jobs, 3, move |item| {
        let (is_running, stopped) = oneshot::channel::<()>();
        begins.send((item, stopped)).expect("the test runs");
        async move {
            let _is_running = is_running;
            std::future::pending::<Result<WorkEnd, String>>().await
        }
    });
    let mut items = Vec::new();
    for number in 0..3 {
        jobs.add(&format!("a={number}"), "1").await;
        items.push(begun.recv().await.expect("it begins"));
    }
    while let Some((item, stopped)) = items.pop() {
        jobs.client.queue("jobs").items().cancel(item.delivery().item).await.expect("it is there");
        let cancelled = std::time::Instant::now();
        timeout(Duration::from_secs(60), stopped).await.expect("it stops").expect_err("its future is dropped");
        eprintln!("it stops after {:?}", cancelled.elapsed());
        assert!(item.is_cancelled() && items.iter().all(|(other, _)| other.lease().valid_until().is_some()));
    }
    running.stop().await;
    jobs.client.settled().await;
    assert!(jobs.items().await.is_empty());
}

#[tokio::test]
async fn a_cancelled_item_counts_until_its_work_has_stopped() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    let items = jobs.client.queue("jobs").items();
    let mut worker = items.worker(DequeueRequest { lease_ms: Some(3_600_000), ..DequeueRequest::default() });
    let work = worker.take().await.expect("an answer").expect("an item");
    items.cancel(work.delivery().item).await.expect("it is there");
    timeout(Duration::from_secs(60), work.lost()).await.expect("it hears of it");
    assert!(work.is_cancelled());
    work.report("cleaning up").await.expect("it is ignored");
    assert_eq!(jobs.items().await.iter().map(|item| item.state).collect::<Vec<_>>(), [ItemState::InFlight]);
    drop(work);
    jobs.client.settled().await;
    assert!(jobs.items().await.is_empty());
}

#[tokio::test]
async fn many_calls_at_once_get_their_own_answers() {
    let (jobs, mut locks) = (Jobs::start().await, tokio::task::JoinSet::new());
    for number in 0..100 {
        let (client, key_values) = (jobs.client.clone(), format!("a={}", number / 2).parse().expect("well-formed"));
        locks.spawn(async move { client.lock(key_values, willow_client::LockOptions::default()).await });
    }
    let (held, refused): (Vec<_>, Vec<_>) = locks.join_all().await.into_iter().partition(Result::is_ok);
    assert_eq!((held.len(), refused.len()), (50, 50));
    assert!(refused.into_iter().all(|lock| lock.unwrap_err().code() == Some(willow_api::ErrorCode::LockHeld)));
    drop(held);
    jobs.client.settled().await;
    assert!(jobs.client.locks().query(&willow_query::Query::default()).await.expect("a page").items.is_empty());
}
