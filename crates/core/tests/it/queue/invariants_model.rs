//! Random work on two queues, with all their features, all limits and all commands of an operator. After each step, these
//! promises hold:
//!
//! - **Dependencies.** An item starts only after all that it has named has succeeded, unless it or an operator has waived this.
//! - **Strict order.** No item in strict order starts while an older one of its channel is unfinished.
//! - **Times.** No item starts before it is due, or after it has expired.
//! - **Updates.** A worker gets the newest data. Newer data keeps the higher priority, and postpones only a debounced item.
//! - **Deduplication.** An idempotency key adds one item, and so does a channel in a period. A rejected item does not count.
//! - **Sources.** No position is added twice, each receipt is true, and no item overtakes a rejected one of its channel.
//! - **Schedules.** Each due time fires once, unless its schedule is paused.
//! - **Backlog, drain.** An enqueue is rejected exactly if its backlog or queue is full, or its channel is draining.
//! - **Barriers.** No item passes a pause, or a taint that its worker does not tolerate.
//! - **Leases.** No item is in flight twice, and a token is valid exactly until its lease expires.
//! - **Attempts.** Only failures count as attempts, and no item exceeds its maximum.
//! - **Cancellation.** A cancelled item is not delivered again, and its worker is told.
//! - **Loss, results.** An item leaves only if it is done, cancelled or superseded. Its producer can read how it has ended.
//! - **Limits.** No item or increment is admitted that a concurrency limit, an override or a rate limit has no capacity for.
//! - **Capacity.** A concurrency limit counts exactly the items in flight, the holds and the counters.
//! - **Quota.** A rate limit counts exactly the work that has started, with its reported usage in place of its estimate.
//! - **Adaptive limits, pacing.** Nothing starts while the current limit is in use, or before its pace allows it.
//! - **Preemption.** Work is asked to stop only while the share has something that waits.
//! - **Prefetch.** No item is prefetched for its last attempt.
//! - **Crashes.** A worker never has two items whose leases have expired if one of them is on its last attempt.
//! - **Timeouts.** No lease lasts beyond the maximum runtime of its attempt, which then fails with this reason.
//! - **Checkpoints.** A delivery has the last checkpoint that was saved for its data.
//! - **Batches.** A batch is delivered exactly when it is full or due, and has one value of its key.
//! - **Groups.** A group counts exactly its members, and keeps their results. It ends only when it is sealed or cancelled, and no
//!   item that waits for it starts earlier. A retry returns its unsuccessful members.
//! - **Progress.** A worker that gets nothing has left no item that could run, and every item ends in the end.
//!
//! The model knows only what producers, workers and reads can see. `PROPTEST_CASES` sets the number of seeds.

mod batches;
mod combinations;
mod features;
mod flow;
mod groups;
mod limits;
mod operators;
mod ops;
mod producers;
mod state;
mod steps;
mod usage;
mod workers;

use std::panic::catch_unwind;

use proptest::test_runner::Config;
use willow_core::{Feature, LogVersion, queue::Settling};
use willow_model::bugs::{self, Bug};

use crate::support::{check_replay_and_restore, recording};
use ops::{Op, Take, TakeMode, draw, draw_any};
use state::Model;

fn try_run(ops: &[Op]) -> Result<Model, String> {
    catch_unwind(|| Model::run(LogVersion::NEWEST, ops)).unwrap_or_else(|_| Err("panic: see above".to_owned()))
}

/// Runs the operations. If they break a promise, panics with as few of them as break the same one.
fn checked_run(ops: &[Op]) -> Model {
    let mut broken = match try_run(ops) {
        Ok(model) => return model,
        Err(broken) => broken,
    };
    let promise = broken.split(':').next().unwrap_or_default().to_owned();
    let (mut ops, mut length) = (ops.to_vec(), usize::MAX);
    while std::mem::replace(&mut length, ops.len()) > ops.len() {
        for (at, count) in
            [8, 1].into_iter().flat_map(|count| (0..length).step_by(count).rev().map(move |at| (at, count)))
        {
            let Some(rest) = ops.get(at + count..) else { continue };
            let fewer = [&ops[..at], rest].concat();
            if let Some(again) = try_run(&fewer).err().filter(|again| again.starts_with(&promise)) {
                (ops, broken) = (fewer, again);
            }
        }
    }
    let lines: Vec<String> = ops.iter().map(|op| format!("  {op:?}")).collect();
    panic!("{broken}\n{}", lines.join("\n"));
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let last = recording::version_at(usize::MAX).expect("a log is being generated");
    let mut model = Model::new(last);
    for op in [seed, !seed].into_iter().flat_map(|seed| draw_any(seed, last.has(Feature::ItemGroups))) {
        if model.groups.is_empty() {
            model.create_groups();
        }
        recording::attempt(|| model.step(&op));
    }
    model.bench.logged.log
}

#[test]
fn failure_73_all_promises_hold_under_every_operation() {
    for seed in 0..u64::from(Config::default().cases) {
        let mut model = checked_run(&draw_any(seed, true));
        check_replay_and_restore(&mut model.bench.logged, seed.wrapping_mul(7919));
    }
}

/// An older log keeps its behaviour, so it has the known bugs.
#[test]
fn failure_78_the_model_catches_what_an_older_log_does_wrong() {
    let old = LogVersion(Feature::VerifiedDependencies.since().0 - 1);
    let mut missed = vec!["dependencies", "strict order", "progress", "crashes", "deduplication", "results"];
    for seed in 0..3000 {
        let mut ops = draw_any(seed, false);
        // An older log cannot carry these.
        ops.retain(|op| {
            !matches!(
                op,
                Op::Redrive { ignores_failures: true, .. }
                    | Op::Take(Take { mode: TakeMode::Prefetch | TakeMode::Lost, .. })
                    | Op::Settle { how: Settling::ReleaseUnstarted, .. }
            )
        });
        if let Err(broken) = Model::run(old, &ops) {
            missed.retain(|promise| !broken.starts_with(promise));
        }
        if missed.is_empty() {
            return;
        }
    }
    panic!("the model has missed {missed:?}");
}

/// Fails unless a run with this focus breaks the promise while the bug is switched on.
fn catches(bug: Bug, focus: &[features::Feature], promise: &str) {
    bugs::switch(Some(bug));
    let is_caught =
        (0..300).any(|seed| try_run(&draw(seed, focus, 60)).is_err_and(|broken| broken.starts_with(promise)));
    bugs::switch(None);
    assert!(is_caught, "the model has missed {bug:?}");
}

#[test]
fn failure_79_the_model_catches_usage_that_is_not_charged() {
    catches(Bug::ExcessUsageIgnored, &[features::Feature::Usage], "quota");
}

#[test]
fn failure_80_the_model_catches_a_heartbeat_that_outlives_the_timeout() {
    catches(Bug::HeartbeatOutlivesTimeout, &[features::Feature::Timeout], "timeouts");
}

#[test]
fn failure_81_the_model_catches_a_group_that_ends_unsealed() {
    catches(Bug::GroupEndsUnsealed, &[features::Feature::Group], "groups");
}

#[test]
fn failure_82_the_model_catches_a_snooze_that_loses_its_position() {
    catches(Bug::SnoozeLosesPosition, &[features::Feature::Snooze, features::Feature::StrictOrder], "strict order");
}
