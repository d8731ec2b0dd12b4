//! Callers that keep working while nodes fail. No operation may be lost or applied twice.

use std::{
    sync::{OnceLock, mpsc},
    thread::{ScopedJoinHandle, scope, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use serde_json::json;

use super::{
    caller::Call,
    situations::{Stage, until},
    things::{Thing, ThingKind},
};

/// Callers who work all the time, for each proxy.
const WORKERS: u64 = 2;
/// The pause of a worker after its calls.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a proxy may take to notice that a node is back, on a busy machine.
const SOON: Duration = Duration::from_secs(30);

/// Lets callers work and wait at each stage, while `fail` makes nodes fail and come back. Returns what they have seen.
pub(super) fn go_on(
    stages: &[Stage],
    fail: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<anyhow::Result<()>>> {
    // When the nodes were back.
    let over = &OnceLock::new();
    let (preparing, prepared) = mpsc::channel::<()>();
    scope(|scope| {
        let begin = |stage| {
            let preparing = preparing.clone();
            scope.spawn(move || at_stage(stage, preparing, over))
        };
        let all: Vec<_> = stages.iter().map(begin).collect();
        drop(preparing);
        // This ends when all callers have finished preparing.
        let _all = prepared.recv();
        let failed = fail();
        over.get_or_init(Instant::now);
        let results = all.into_iter().map(joined).collect();
        failed.map(|()| results)
    })
}

fn at_stage(stage: &Stage, preparing: mpsc::Sender<()>, over: &OnceLock<Instant>) -> anyhow::Result<()> {
    let name = format!("{}-failures", stage.name);
    stage.entrance.ask(&Call::post("/v1/queues", json!({"name": name})))?;
    // One lock for a caller who polls, and one for a caller who only waits.
    let mut locks = Vec::new();
    for (kind, wait_s) in [("asks", Some(stage.wait_s)), ("waits", None)] {
        let lock = Thing::new(&stage.entrance, ThingKind::Lock, &format!("{name}-{kind}"))?;
        let held = stage.entrance.insist(&lock.take(0), None)?;
        locks.push((lock, held, wait_s));
    }
    drop(preparing);
    scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|number| scope.spawn(move || work(stage, number, over))).collect();
        let wait = |lock: &Thing, wait_s| stage.entrance.insist(&lock.take(stage.long_wait_ms()), wait_s);
        let waiting: Vec<_> = locks.iter().map(|(lock, _, wait_s)| scope.spawn(move || wait(lock, *wait_s))).collect();
        let done: anyhow::Result<Vec<u64>> = workers.into_iter().map(joined).collect();
        let done: u64 = done.context("a caller cannot go on")?.iter().sum();
        let late = over.get().map(Instant::elapsed).unwrap_or_default();
        ensure!(late < SOON, "the nodes are back, but the proxy notices this only after {late:?}");
        let counted = stage.count(&name)?;
        let queue = stage.entrance.insist(&Call::get(&format!("/v1/queues/{name}")), None)?;
        let items = queue["counts"]["waiting"].as_u64();
        ensure!(counted == done, "callers have counted to {done}, but Willow has {counted}");
        ensure!(items == Some(done), "callers have added {done} items, but Willow has {items:?}");
        for ((lock, held, _), waiting) in locks.iter().zip(waiting) {
            if waiting.is_finished() {
                bail!("a caller does not wait any more: {:?}", joined(waiting));
            }
            lock.give_back(&stage.entrance, held).context("the holder of a lock")?;
            until("the waiting caller has the lock", SOON, || Ok(waiting.is_finished()))?;
            joined(waiting).context("a waiting caller")?;
        }
        Ok(())
    })
}

/// Increments a counter and enqueues items until the nodes are back. Returns how many.
fn work(stage: &Stage, number: u64, over: &OnceLock<Instant>) -> anyhow::Result<u64> {
    let name = format!("{}-failures", stage.name);
    let caller = stage.caller(number);
    let key_values = json!({"test": name});
    let count = Call::post("/v1/limiter/counters/increment", json!({"key_values": key_values}));
    let add = Call::post(&format!("/v1/queues/{name}/items"), json!({"key_values": key_values}));
    let mut done = 0;
    while over.get().is_none() {
        caller.insist(&count, None)?;
        caller.insist(&add, None)?;
        done += 1;
        sleep(PAUSE);
    }
    Ok(done)
}

/// The result of a thread.
pub(super) fn joined<T>(thread: ScopedJoinHandle<'_, anyhow::Result<T>>) -> anyhow::Result<T> {
    thread.join().map_err(|_panic| anyhow::anyhow!("a thread has panicked"))?
}
