use std::sync::atomic::AtomicU64;
use std::time::Instant;

use futures_util::FutureExt;

use super::*;

#[tokio::test]
async fn a_manual_clock_wakes_sleepers_when_it_passes_them() {
    let clock = ManualClock::new(10);
    clock.sleep(0).await;
    let mut later = clock.sleep(15);
    let mut poll = || (&mut later).now_or_never();
    assert!(poll().is_none());
    clock.advance(14);
    assert!(poll().is_none());
    clock.advance(1);
    assert!(poll().is_some());
    assert_eq!(clock.now_ms(), 25);
}

#[test]
fn the_system_clock_runs() {
    let clock = SystemClock;
    assert!(clock.now_ms() > 1_700_000_000_000);
    let since = clock.monotonic_ms();
    let begun = Instant::now();
    while clock.monotonic_ms() < since + 2 {
        assert!(begun.elapsed() < Duration::from_secs(60), "the time stands still");
        std::thread::yield_now();
    }
}

/// A clock whose two times do not depend on each other.
#[derive(Debug, Default)]
struct TwoClocks {
    wall_ms: AtomicU64,
    monotonic_ms: AtomicU64,
}

impl TwoClocks {
    fn pass(&self, ms: u64) {
        self.wall_ms.fetch_add(ms, Ordering::Relaxed);
        self.monotonic_ms.fetch_add(ms, Ordering::Relaxed);
    }
}

impl Clock for TwoClocks {
    fn now_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.monotonic_ms.load(Ordering::Relaxed)
    }

    fn sleep(&self, _: u64) -> Sleep<'_> {
        Box::pin(std::future::pending())
    }
}

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
/// A time at which the wall clock starts.
const START: u64 = 1_700_000_000_000;

/// The clock of a single node that starts now, after the computer. Its last batch has the time `last_ms`, and the log was `behind_ms`
/// behind.
fn started_alone(clocks: &Arc<TwoClocks>, last_ms: Option<u64>, behind_ms: u64) -> LogClock {
    restarted_alone(clocks, last_ms, Offset { behind_ms, ..Offset::default() })
}

fn restarted_alone(clocks: &Arc<TwoClocks>, last_ms: Option<u64>, offset: Offset) -> LogClock {
    let clock = LogClock::new(Arc::clone(clocks) as _);
    clock.restarted(offset);
    clock.set_only_voter(true);
    if let Some(last_ms) = last_ms {
        clock.observe(1, last_ms);
    }
    clock.start_leading();
    clock
}

#[test]
fn a_single_node_counts_the_time_while_it_was_down() {
    let clocks = Arc::new(TwoClocks { wall_ms: START.into(), ..TwoClocks::default() });
    assert_eq!(started_alone(&clocks, None, 0).now_ms(), START, "a new log begins with the wall clock");
    assert_eq!(started_alone(&clocks, Some(START - MINUTE), 0).now_ms(), START);
    // The wall clock was once ten minutes ahead when the log was written.
    let ahead = started_alone(&clocks, Some(START + 10 * MINUTE), 0);
    clocks.pass(5);
    assert_eq!(ahead.now_ms(), START + 10 * MINUTE + 5);
}

/// A time server corrects the wall clock by a minute.
#[test]
fn failure_35_a_single_node_does_not_follow_its_wall_clock_while_it_runs() {
    let clocks = Arc::new(TwoClocks { wall_ms: START.into(), ..TwoClocks::default() });
    let clock = started_alone(&clocks, None, 0);
    clock.now_ms();
    clocks.wall_ms.fetch_add(MINUTE, Ordering::Relaxed);
    clocks.pass(1000);
    assert_eq!(clock.now_ms(), START + 1000 + SLEW_MAX_MS);
    let behind_ms = clock.offset(1).behind_ms;
    assert_eq!(behind_ms, MINUTE - SLEW_MAX_MS);

    // The same after a restart: only the second in which it was down has passed.
    clocks.pass(1000);
    let restarted = started_alone(&clocks, Some(START), behind_ms);
    assert_eq!(restarted.now_ms(), START + 2000 + SLEW_MAX_MS);

    // The clock is set back.
    clocks.wall_ms.fetch_sub(10 * MINUTE, Ordering::Relaxed);
    clocks.pass(1000);
    assert_eq!(restarted.now_ms(), START + 3000 + SLEW_MAX_MS);
    assert_eq!(restarted.offset(1).behind_ms, 0);
}

/// An operator corrects the wall clock by an hour while the node is down.
#[test]
fn failure_35_a_restart_of_the_node_does_not_follow_the_wall_clock() {
    let clocks = Arc::new(TwoClocks { wall_ms: START.into(), monotonic_ms: 7000.into() });
    let offset = started_alone(&clocks, None, 0).offset(1);
    for correct in [u64::wrapping_add, u64::wrapping_sub] {
        clocks.wall_ms.store(correct(START, 60 * MINUTE), Ordering::Relaxed);
        clocks.pass(1000);
        let passed_ms = clocks.monotonic_ms() - 7000;
        assert_eq!(restarted_alone(&clocks, Some(START), offset).offset(1).zero_ms, offset.zero_ms);
        assert_eq!(restarted_alone(&clocks, Some(START), offset).now_ms(), START + passed_ms);
    }
}

/// A small computer without a battery gets the time from the network when the server runs already.
#[test]
fn a_single_node_takes_the_time_if_it_had_none_at_the_start() {
    let clocks = Arc::new(TwoClocks { wall_ms: 5000.into(), ..TwoClocks::default() });
    let clock = started_alone(&clocks, None, 0);
    assert_eq!(clock.now_ms(), 5000);
    clocks.wall_ms.store(START, Ordering::Relaxed);
    assert_eq!(clock.now_ms(), START);
}

/// It was one of two, and the other one was removed.
#[test]
fn the_last_voter_continues_from_the_log_and_not_from_its_wall_clock() {
    let clocks = Arc::new(TwoClocks { wall_ms: (START + MINUTE).into(), ..TwoClocks::default() });
    let clock = LogClock::new(Arc::clone(&clocks) as _);
    clock.restarted(Offset::default());
    clock.follow();
    clock.observe(1, START);
    clock.set_only_voter(true);
    clock.start_leading();
    assert_eq!(clock.now_ms(), START);
}

/// The wall clock of a follower is a minute ahead. When it becomes the leader, no lease may end a minute early.
#[test]
fn one_of_several_voters_continues_from_the_log_and_not_from_its_wall_clock() {
    let manual = Arc::new(ManualClock::new(61_000));
    let clock = LogClock::new(Arc::clone(&manual) as _);
    clock.set_only_voter(false);
    clock.observe(1, 1_000);
    assert_eq!(clock.now_ms(), 1_000);
    manual.advance(100);
    assert_eq!(clock.now_ms(), 1_100);
    // It catches up with the wall clock by one part in 200 of the time that passes.
    for _ in 0..9 {
        manual.advance(100);
        clock.now_ms();
    }
    assert_eq!(clock.now_ms(), 2_005);
    // It does not jump, even if nothing has read it for a long time.
    manual.advance(20_000_000);
    assert_eq!(clock.now_ms(), 20_002_005 + 1);
    for _ in 0..1_000_000 {
        manual.advance(20);
        clock.now_ms();
    }
    assert_eq!(clock.now_ms(), manual.now_ms());
    // The time of the new leader is behind. So the time of the log is, too.
    clock.observe(1, 1_500);
    assert_eq!(clock.now_ms(), 1_500);
}

#[test]
fn a_wall_clock_that_is_behind_does_not_stop_the_log() {
    let manual = Arc::new(ManualClock::new(5));
    let clock = LogClock::new(Arc::clone(&manual) as _);
    clock.set_only_voter(false);
    clock.observe(1, 1_000_000);
    manual.advance(70);
    assert_eq!(clock.now_ms(), 1_000_070);
}

/// The node applies its log before it knows the other voters.
#[test]
fn a_member_that_comes_back_continues_from_its_log_and_not_from_its_wall_clock() {
    let manual = Arc::new(ManualClock::new(61_000));
    let clock = LogClock::new(Arc::clone(&manual) as _);
    clock.restarted(Offset::default());
    clock.observe(1, 1_000);
    clock.set_only_voter(false);
    clock.start_leading();
    assert_eq!(clock.now_ms(), 1_000);
}

/// A member that has just applied the entry 5, which is a day old.
fn with_old_batch(clocks: &Arc<TwoClocks>, offset: Offset) -> LogClock {
    let clock = LogClock::new(Arc::clone(clocks) as _);
    clock.restarted(offset);
    clock.observe(5, START - DAY);
    clock
}

#[test]
fn a_reading_counts_only_if_it_accounts_for_all_batches() {
    let clock = with_old_batch(&Arc::default(), Offset::default());
    clock.learn(Reading { index: 4, log_ms: START, is_in_doubt: false });
    assert_eq!((clock.now_ms(), clock.is_in_doubt()), (START - DAY, true));
    clock.learn(Reading { index: 5, log_ms: START - MINUTE, is_in_doubt: true });
    assert_eq!((clock.now_ms(), clock.is_in_doubt()), (START - MINUTE, true));
    clock.learn(Reading { index: 6, log_ms: START, is_in_doubt: false });
    assert_eq!((clock.now_ms(), clock.is_in_doubt()), (START, false));
    // The batch 6 is old, too.
    clock.observe(6, START - MINUTE);
    assert_eq!((clock.now_ms(), clock.is_in_doubt()), (START - MINUTE, true));
}

#[test]
fn after_an_outage_the_downtime_counts_only_if_it_is_measured_and_ends_nothing() {
    let clocks = Arc::new(TwoClocks { wall_ms: (START + DAY).into(), monotonic_ms: MINUTE.into() });
    let continues_at = |index, zero_ms, has_deadlines| {
        let progress = Some(Progress { index, log_ms: START });
        let clock = with_old_batch(&clocks, Offset { behind_ms: 0, zero_ms, progress });
        clock.start_leading();
        assert!(clock.is_held());
        clock.settle(has_deadlines);
        assert!(!clock.is_held() && !clock.is_in_doubt());
        clock.now_ms()
    };
    assert_eq!(continues_at(5, Some(START), false), START + MINUTE);
    assert_eq!(continues_at(5, Some(START), true), START);
    assert_eq!(continues_at(5, None, false), START, "the computer was restarted");
    assert_eq!(continues_at(4, Some(START), false), START - DAY, "another leader may have written the last batch");
}

#[tokio::test]
async fn a_deadline_in_the_past_is_not_waited_for() {
    let clock = LogClock::new(Arc::new(SystemClock));
    clock.sleep_until(clock.now_ms().saturating_sub(5)).await;
}

/// The first snapshot of a space that has moved has the index 0, like a replica that has nothing yet.
#[cfg(feature = "sim")]
#[test]
fn failure_145_an_empty_replica_does_not_pass_on_its_wall_clock() {
    crate::testing::catches(&[Bug::EmptyReplicaTellsTime], || async {
        let [leader, empty] = [1_000, 300_000].map(|wall_ms| LogClock::new(Arc::new(ManualClock::new(wall_ms))));
        leader.observe(0, 1_000);
        leader.start_leading();
        leader.learn(empty.reading(0));
        leader.settle(true);
        (leader.now_ms(), empty.offset(0).progress) == (1_000, None)
    });
}
