//! Many records: sealing, reading and expiring them, and redriving archived dead letters.

use willow_core::{
    Command, Outcome, Read, Reading, limits,
    queue::{
        self, CountArchivedLetters, CreateQueue, DeleteQueue, Enqueue, GetQueue, GetStats, Purge, PurgeDeadLetters,
        QueryHistory, QueryJobs, QueueConfig, RecordCounts, Redrive, Settle, Settlement, Settling, StatsOf,
    },
    read::Step,
};
use willow_model::{Key, visits};

use super::World;
use crate::support::queue::{config, dequeue, item, of, q};

/// So many that one entry for all of them would be over the bound.
const JOBS: usize = 12_000;

fn with_items(count: usize) -> World {
    let mut world = World::new();
    let config = QueueConfig { max_dead_letters: 10, ..config() };
    world.fill([CreateQueue { name: "q".into(), key_values: None, config }.into()]);
    let items: Vec<_> = (0..count).map(|at| item(&format!("task=t{} n={}", at % 3, at % 100), "x")).collect();
    world.fill(items.chunks(1000).map(|items| Enqueue { queue: q(), items: items.to_vec() }.into()));
    world
}

fn records(world: &World) -> RecordCounts {
    world.machine.read(&GetQueue { queue: q() }).expect("it exists").records
}

fn settle_all(world: &mut World, name: &'static str, how: &Settling) {
    while let Some(Ok(Outcome::Queue(queue::Outcome::Dequeued(items)))) =
        world.call("dequeue", vec![dequeue("", 500, 0).into()]).pop()
        && !items.is_empty()
    {
        let settlements = items.iter().map(|it| Settlement { delivered: of(it), how: how.clone(), report: None });
        world.call(name, vec![Settle { queue: q(), settlements: settlements.collect(), next: None }.into()]);
    }
}

/// The number of steps of a read, and the bytes that it loads.
fn cost_of(world: &World, read: impl Into<Read>) -> (usize, usize) {
    let (mut reading, mut bytes) = (Reading::new(read.into(), 0), 0);
    for steps in 1.. {
        let _before = visits::take();
        let step = reading.step(&world.machine, 0).expect("it is not refused");
        assert!(visits::take() <= limits::READ_ROWS as u64);
        match step {
            Step::Continue => {}
            Step::Load(payloads) => {
                bytes += payloads.iter().map(|payload| payload.len as usize).sum::<usize>();
                reading.payloads_loaded(payloads.iter().map(|it| world.payloads.get(it).cloned()).collect());
            }
            Step::Done(_) => return (steps, bytes),
            other => panic!("{other:?}"),
        }
    }
    unreachable!("the range has no end")
}

#[test]
fn failure_16_records_are_sealed_and_expire_in_steps() {
    let mut world = with_items(JOBS);
    settle_all(&mut world, "complete items", &Settling::Ack { again_in_ms: None, output: Some([1].into()) });
    assert_eq!(records(&world).jobs, JOBS as u64);
    world.pass("expire results", limits::KEEP_RESULTS_DEFAULT_MS);
    for ms in [limits::KEEP_RECORDS_DEFAULT_MS, 1000] {
        world.pass("expire records", ms);
    }
    assert_eq!(records(&world).bytes, 0);
    world.check();
}

#[test]
fn failure_16_records_are_read_in_steps_and_a_page_skips_other_segments() {
    let mut world = with_items(0);
    for _ in 0..8 {
        world.pass("wait", 1000);
        let items = vec![item("task=t n=1", "x"); limits::segment_rows() / 4];
        world.fill(vec![Command::from(Enqueue { queue: q(), items }); 4]);
        world.call("purge items", vec![Purge { queue: q(), query: None, operation: None, within: None }.into()]);
    }
    let query = |text: &str| text.parse().expect("a well-formed query");
    let jobs = |text| cost_of(&world, QueryJobs { queue: q(), query: query(text), with_data: false });
    // A step reads four rows of a segment for each row of its budget, divided by the cost of testing one.
    let least_steps = |cost: usize| 8 * limits::segment_rows() * cost / (4 * limits::READ_ROWS);
    let (steps, all_bytes) = jobs("order by @worked_ms limit 10");
    assert!(steps >= least_steps(4), "{steps}");
    let (steps, _) = jobs("key_count 9");
    assert!(steps >= least_steps(32), "{steps}");
    let (of, group_by) = (StatsOf::Jobs, vec![Key::new("task").expect("a short key")]);
    let terms: Vec<_> = (2..40).map(|n| format!("n != {n}")).collect();
    let stats = GetStats { queue: q(), of, query: query(&terms.join(" and ")), group_by, steps: None };
    let (steps, bytes) = cost_of(&world, stats);
    assert!(steps >= least_steps(terms.len() / 4) && bytes < all_bytes / 4, "{steps} steps, {bytes} bytes");

    for (_, bytes) in [jobs("limit 10"), cost_of(&world, QueryHistory { queue: q(), query: query("limit 10") })] {
        assert!(bytes < all_bytes / 3, "{bytes} of {all_bytes} bytes");
    }
    for text in ["task = \"other\"", "@state = \"dead\"", "@ended_ago_ms > 60000"] {
        assert_eq!(jobs(text).1, 0, "{text}");
    }
    world.call("delete a queue with records", vec![DeleteQueue { queue: q(), if_match: None }.into()]);
    world.check();
}

#[test]
fn failure_16_archived_dead_letters_are_counted_redriven_and_purged_in_steps() {
    let mut world = with_items(JOBS / 2);
    let give_up = Settling::Nack { delay_ms: None, position: None, reason: None, gives_up: true, output: None };
    settle_all(&mut world, "fail items", &give_up);
    assert_eq!(records(&world).archived_dead_letters, JOBS as u64 / 2 - 10);
    let query = |text: &str| text.parse().expect("a well-formed query");
    let (steps, _) = cost_of(&world, CountArchivedLetters { queue: q(), query: query("n > 5"), redrives: true });
    assert!(steps >= JOBS / 2 / limits::archive_segment_rows(), "{steps}");
    world.call("redrive most", vec![Redrive::new(q(), Some(query("n >= 10")), u32::MAX).into()]);
    assert_eq!(records(&world).archived_dead_letters, JOBS as u64 / 20);
    let purge = PurgeDeadLetters { queue: q(), query: None, max_items: u32::MAX, operation: None };
    world.call("purge the rest", vec![purge.into()]);
    assert_eq!((records(&world).archived_dead_letters, records(&world).jobs), (0, JOBS as u64 / 20));
    world.check();
}
