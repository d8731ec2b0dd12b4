//! Writes without space wait, and become durable in order. Lost writes are never acknowledged.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use willow_storage::log::{Options, Threading};
use willow_storage::vfs::{FaultVfs, Op};

use super::*;

#[derive(Default)]
struct Events(Mutex<Vec<&'static str>>);

impl LogEvents for Events {
    fn log_stalled(&self, why: Unavailable) {
        self.0.lock().push(if why == Unavailable::DiskFull { "full" } else { "broken" });
    }

    fn log_limited(&self, capacity: Capacity, _why: Unavailable) {
        let mut events = self.0.lock();
        let event = if capacity >= Capacity::Upkeep { "upkeep" } else { "nearly full" };
        if events.last() != Some(&event) {
            events.push(event);
        }
    }

    fn log_resumed(&self) {
        self.0.lock().push("resumed");
    }
}

struct Fixture {
    vfs: FaultVfs,
    log: Arc<GroupLog>,
    events: Arc<Events>,
    done: Arc<Mutex<Vec<u64>>>,
    next: u64,
}

impl Fixture {
    fn new(threading: Threading) -> Self {
        let vfs = FaultVfs::new(1);
        let options = Options { retry_interval: Duration::ZERO, threading, ..Options::small_inline() };
        let (log, _) = Log::open(Arc::new(vfs.clone()), Path::new("log"), options).unwrap();
        let events = Arc::new(Events::default());
        let log = GroupLog::new(GroupId(1), log, Arc::clone(&events) as _, Arc::new(Counters::new()));
        Self { vfs, log, events, done: Arc::default(), next: 0 }
    }

    /// Writes an entry. When it is durable, its index is added to `done`.
    fn write(&mut self) {
        let index = self.next;
        self.next += 1;
        let payload = Bytes::from(vec![7; 2000]);
        let done = Arc::clone(&self.done);
        let record = Record::Entry { group: 1, index, term: 1, payload };
        self.log.write(vec![record], false, Box::new(move || done.lock().push(index)));
    }

    fn fill(&mut self) {
        self.vfs.set_capacity(Some(self.vfs.used_bytes()));
        for _ in 0..10_000 {
            if self.log.is_stuck() {
                return;
            }
            self.write();
        }
        panic!("the disk never filled");
    }

    fn until(&self, done: impl Fn(&Self) -> bool) {
        let give_up = Instant::now() + Duration::from_secs(60);
        while !done(self) {
            assert!(Instant::now() < give_up, "this took too long");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn events(&self) -> Vec<&'static str> {
        std::mem::take(&mut *self.events.0.lock())
    }

    fn done(&self) -> Vec<u64> {
        self.done.lock().clone()
    }
}

#[test]
fn writes_without_capacity_wait_and_become_durable_in_order() {
    let mut fixture = Fixture::new(Threading::Inline);
    fixture.write();
    assert_eq!((fixture.done(), fixture.events()), (vec![0], vec![]));
    fixture.fill();
    assert_eq!(fixture.events(), ["full"]);
    let durable = fixture.done();
    assert_eq!(durable, (0..fixture.next - 1).collect::<Vec<_>>());
    // New writes wait behind this one. A retry without space changes nothing.
    fixture.write();
    fixture.write();
    fixture.log.retry();
    assert_eq!((fixture.done(), fixture.events()), (durable, vec![]));
    fixture.vfs.set_capacity(None);
    fixture.log.retry();
    assert_eq!(fixture.done(), (0..fixture.next).collect::<Vec<_>>());
    assert_eq!(fixture.events(), ["resumed"]);
    assert!(!fixture.log.is_stuck());
    fixture.write();
    assert_eq!(fixture.done().len(), usize::try_from(fixture.next).unwrap());
}

/// With a writer thread, more writes are submitted before the first one fails.
#[test]
fn writes_submitted_after_a_write_without_capacity_follow_it() {
    let mut fixture = Fixture::new(Threading::Threads);
    fixture.fill();
    fixture.write();
    fixture.vfs.set_capacity(None);
    let all = usize::try_from(fixture.next).unwrap();
    while fixture.done().len() < all || fixture.log.is_stuck() {
        fixture.log.retry();
        std::thread::yield_now();
    }
    assert_eq!(fixture.done(), (0..fixture.next).collect::<Vec<_>>());
    assert_eq!(fixture.events().last(), Some(&"resumed"));
}

/// The earlier write has failed, but its result has not come yet.
#[test]
fn a_write_waits_for_the_result_of_an_earlier_one() {
    let mut fixture = Fixture::new(Threading::Inline);
    fixture.write();
    let done = Arc::clone(&fixture.done);
    let record = Record::Entry { group: 1, index: 1, term: 1, payload: Bytes::new() };
    let failed = Write { records: vec![record], is_quick: false, done: Box::new(move || done.lock().push(1)) };
    {
        let mut writes = fixture.log.writes.lock();
        (writes.next_number, writes.in_storage) = (2, 1);
    }
    fixture.next = 2;
    fixture.write();
    assert!(fixture.log.is_stuck());
    assert_eq!((fixture.done(), fixture.events()), (vec![0], vec![]));
    fixture.log.failed(1, failed, &WriteError::DiskFull { reason: "a test".to_owned() });
    assert_eq!(fixture.events(), ["full"]);
    fixture.log.retry();
    assert_eq!((fixture.done(), fixture.events()), (vec![0, 1, 2], vec!["resumed"]));
    fixture.write();
    assert_eq!(fixture.done(), [0, 1, 2, 3]);
}

/// Storage has no earlier write that could explain this.
#[test]
fn a_write_after_a_missing_one_is_lost() {
    let mut fixture = Fixture::new(Threading::Inline);
    fixture.write();
    fixture.next = 2;
    fixture.write();
    assert_eq!(fixture.events(), ["broken"]);
    fixture.log.retry();
    assert!(fixture.log.is_stuck());
    assert_eq!((fixture.done(), fixture.events()), (vec![0], vec![]));
}

#[test]
fn a_disk_that_is_nearly_full_is_noticed_before_a_write_fails() {
    let mut fixture = Fixture::new(Threading::Inline);
    assert_eq!(fixture.log.capacity(0), Capacity::Enough);
    fixture.vfs.set_capacity(Some(fixture.vfs.used_bytes()));
    while fixture.log.capacity(0) > Capacity::Nothing {
        fixture.write();
    }
    assert_eq!(fixture.done().len(), usize::try_from(fixture.next).unwrap(), "all writes are durable");
    assert_eq!(fixture.events(), ["upkeep", "nearly full"]);
    assert!(fixture.log.is_limited() && !fixture.log.is_stuck());
    fixture.vfs.set_capacity(None);
    fixture.log.retry();
    assert_eq!(fixture.events(), ["resumed"]);
    assert_eq!((fixture.log.capacity(0), fixture.log.is_limited()), (Capacity::Enough, false));
}

/// A large entry needs much space, and others go on.
#[test]
fn a_log_without_capacity_for_a_large_entry_is_not_full() {
    let mut fixture = Fixture::new(Threading::Inline);
    fixture.write();
    fixture.vfs.set_capacity(Some(fixture.vfs.used_bytes()));
    while fixture.log.capacity(0) == Capacity::Enough {
        fixture.write();
    }
    assert_eq!((fixture.log.capacity(30_000), fixture.log.capacity(0)), (Capacity::Nothing, Capacity::LastSegment));
    assert!(!fixture.log.is_limited());
}

#[test]
fn after_a_failed_sync_no_write_is_acknowledged() {
    let mut fixture = Fixture::new(Threading::Inline);
    fixture.write();
    fixture.vfs.fail(Op::Sync, std::io::ErrorKind::Other, 0, 1);
    fixture.write();
    fixture.vfs.heal();
    fixture.write();
    fixture.log.retry();
    assert_eq!(fixture.done(), [0]);
    assert_eq!(fixture.events(), ["broken"]);
    assert!(fixture.log.is_stuck());
    // Reads still work.
    assert_eq!(fixture.log.read(0..9, u64::MAX).unwrap().len(), 1);
}

#[test]
fn a_failed_write_that_is_not_essential_does_not_stall_the_log() {
    let mut fixture = Fixture::new(Threading::Inline);
    fixture.write();
    fixture.log.write_if_possible(vec![Record::Purge { group: 1, up_to: 0 }], "a test");
    assert_eq!((fixture.log.bounds().purged, fixture.events()), (Some(0), vec![]));
    // This is out of order, so storage refuses it. Nothing else happens.
    let record = Record::Entry { group: 1, index: 9, term: 1, payload: Bytes::new() };
    fixture.log.write_if_possible(vec![record], "a test");
    assert_eq!(fixture.events(), Vec::<&str>::new());
    assert!(!fixture.log.is_stuck());
}

/// A snapshot from the leader is installed while the disk is full. There is space for its purge, but not for the earlier
/// entries.
#[test]
fn what_a_snapshot_has_moved_the_log_past_is_not_retried_forever() {
    for threading in [Threading::Inline, Threading::Threads] {
        let mut fixture = Fixture::new(threading);
        fixture.fill();
        fixture.write();
        let covered = fixture.next + 10;
        fixture.vfs.set_capacity(None);
        let purge = Record::Purge { group: 1, up_to: covered };
        fixture.until(|fixture| {
            // Storage refuses this, or takes it back with an earlier write, until it has reported the full disk.
            let (sender, written) = std::sync::mpsc::channel();
            let submitted = fixture.log.log.submit(vec![purge.clone()], move |result| _ = sender.send(result.is_ok()));
            submitted.is_ok() && written.recv() == Ok(true)
        });
        assert_eq!(fixture.log.bounds().purged, Some(covered));
        assert!(fixture.log.is_stuck());
        fixture.until(|fixture| {
            fixture.log.retry();
            !fixture.log.is_stuck()
        });
        assert_eq!(fixture.done(), (0..fixture.next).collect::<Vec<_>>());
        fixture.next = covered + 1;
        fixture.write();
        fixture.until(|fixture| {
            fixture.log.retry();
            fixture.done().last() == Some(&(covered + 1))
        });
    }
}

fn write() -> Write {
    Write { records: Vec::new(), is_quick: false, done: Box::new(|| {}) }
}

fn disk_full() -> WriteError {
    WriteError::DiskFull { reason: "a test".to_owned() }
}

fn out_of_order() -> WriteError {
    WriteError::OutOfOrder { group: 1, reason: "a test".to_owned() }
}

/// Adds `count` writes, which storage gets.
fn pending(count: usize) -> PendingWrites {
    let mut writes = PendingWrites::default();
    for number in 0..count {
        let (added, _write) = writes.add(write()).expect("it goes to storage");
        assert_eq!(added, number as u64);
    }
    writes
}

#[test]
fn a_stall_ends_when_all_writes_that_waited_are_durable() {
    let mut writes = pending(2);
    assert!(matches!(writes.failed(0, write(), &disk_full()), FailedWrite::WaitsForCapacity));
    assert_eq!(writes.state, LogState::Stalled);
    assert!(writes.add(write()).is_none(), "new writes wait");
    assert!(writes.start_retry().is_empty(), "storage still has a write");
    assert!(matches!(writes.failed(1, write(), &out_of_order()), FailedWrite::WaitsForEarlier));
    assert_eq!(writes.start_retry().into_keys().collect::<Vec<_>>(), [0, 1, 2]);
    assert_eq!([writes.succeeded(), writes.succeeded()], [None, None]);
    assert_eq!(writes.succeeded(), Some(Event::Resumed));
    assert_eq!(writes.state, LogState::Writable);
}

#[test]
fn a_write_out_of_order_stalls_the_log_when_the_earlier_result_comes() {
    for earlier_fails in [true, false] {
        let mut writes = pending(2);
        assert!(matches!(writes.failed(1, write(), &out_of_order()), FailedWrite::WaitsForEarlier));
        assert_eq!(writes.state, LogState::EarlierWriteMissing);
        assert!(writes.add(write()).is_none(), "new writes wait");
        if earlier_fails {
            assert!(matches!(writes.failed(0, write(), &disk_full()), FailedWrite::WaitsForCapacity));
        } else {
            assert_eq!(writes.succeeded(), Some(Event::WriteMissing));
        }
        assert_eq!(writes.state, LogState::Stalled);
    }
}

#[test]
fn a_log_without_waiting_writes_resumes_at_once() {
    let mut writes = pending(1);
    writes.stall();
    assert!(!writes.resume_if_empty(), "storage still has a write");
    assert_eq!(writes.succeeded(), Some(Event::Resumed));
    writes.stall();
    assert!(writes.resume_if_empty());
    assert_eq!(writes.state, LogState::Writable);
    assert!(!writes.resume_if_empty(), "it is writable already");
}

#[test]
fn a_log_that_has_lost_a_write_stays_failed() {
    for error in [WriteError::Closed, out_of_order()] {
        let mut writes = pending(1);
        assert!(matches!(writes.failed(0, write(), &error), FailedWrite::Lost(_)));
        writes.stall();
        assert!(!writes.resume_if_empty());
        assert!(writes.add(write()).is_none());
        assert_eq!(writes.start_retry().len(), 1);
        assert_eq!(writes.succeeded(), None);
        assert_eq!(writes.state, LogState::Failed);
    }
}
