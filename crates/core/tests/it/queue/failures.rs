//! Known failures of queues. The numbers are those in docs/internals/known-failures.md.

use willow_core::{
    Command, LogVersion, Outcome, machine,
    queue::{
        self, Ack, DeleteChannel, DeleteQueue, Delivery, Dequeue, Enqueue, GetQueue, How, Nacked, NewItem, Order,
        PauseKind, Purge, QueueConfig, Redrive,
    },
};

use crate::support;
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, LEASE_MS, config, data, dequeue, item, q, updatable, with},
};

/// The ways in which a delivery can end.
const ENDS: [&str; 11] = [
    "ack",
    "nack",
    "nack to dead letter",
    "release",
    "lease expiry",
    "item expiry, then nack",
    "item expiry, then lease expiry",
    "update while it runs, then nack",
    "channel deleted, then ack",
    "cancelled",
    "nack of a superseded item to its own limit",
];

fn end(bench: &mut Bench, how: &str) {
    let expires_in_ms = how.starts_with("item expiry").then_some(LEASE_MS / 2);
    let updates = how.starts_with("update") || how.contains("superseded");
    let max_attempts = (how == "nack to dead letter").then_some(Some(1));
    bench.enqueue(with(NewItem { expires_in_ms, ..item("job=a", "first") }, |options| {
        (options.updatable, options.max_attempts) = (Some(updates), max_attempts);
    }));
    let delivery = bench.take_one("");
    assert_eq!(bench.held(), 1, "{how}");
    if expires_in_ms.is_some() {
        bench.logged.pass(LEASE_MS / 2 + 1);
    }
    if updates {
        bench.enqueue(updatable("job=a", "second"));
    }
    match how {
        "ack" => bench.ack(&delivery),
        "release" => bench.release(&delivery),
        "lease expiry" | "item expiry, then lease expiry" => bench.logged.pass(LEASE_MS + 1),
        "cancelled" => bench.cancel(),
        "channel deleted, then ack" => {
            let channel = bench.channel_id("job=a");
            bench.apply(DeleteChannel { queue: q(), channel, within: None }).expect("it is there");
            bench.ack(&delivery);
        }
        _ => {
            bench.nack(&delivery);
        }
    }
}

/// If any of these ways did not release the share of the limit, the queue would be stuck forever.
#[test]
fn failure_02_no_end_of_a_delivery_leaks_its_slot() {
    for how in ENDS {
        let mut bench = Bench::new(config());
        bench.rule("one at a time", "_willow_queue_name=q", 1);
        end(&mut bench, how);
        assert_eq!(bench.held(), 0, "{how}");
        assert_eq!(bench.view().counts.in_flight, 0, "{how}");
        // Another channel under the same limit can run.
        bench.enqueue(item("job=b", "other"));
        let other = bench.take_one("job = \"b\"");
        assert_eq!(data(&other), "other", "{how}");
        check_replay_and_restore(&mut bench.logged, 11);
    }
}

#[test]
fn failure_02_a_deleted_queue_gives_its_slots_back() {
    let mut bench = Bench::new(config());
    bench.rule("shared", "gpu=*", 2);
    for at in 0..2500 {
        bench.enqueue(item(&format!("gpu=h100 job={at}"), "x"));
    }
    assert_eq!(bench.take(dequeue("", 10, 0)).len(), 2);
    let delete = DeleteQueue { queue: q(), if_match: None };
    bench.logged.call(delete.clone());
    assert_eq!(Bench::error(bench.apply(delete)), queue::Error::QueueDeleting);
    assert!(bench.view().deleting, "2500 channels are more than one step");
    // Each batch does one step. The node proposes a batch whenever a deadline is due.
    (0..100).for_each(|_| bench.logged.pass(100));
    assert!(bench.logged.machine.read(&GetQueue { queue: q() }).is_err());
    assert_eq!(bench.held(), 0);
    check_replay_and_restore(&mut bench.logged, 2503);
}

#[test]
fn failure_02_a_weight_is_given_back_whole() {
    let mut bench = Bench::new(config());
    bench.rule("gpus", "_willow_queue_name=q", 8);
    bench.enqueue(with(item("job=big", "big"), |options| options.weight = Some(8)));
    bench.enqueue(item("job=small", "small"));
    let big = bench.take_one("");
    assert_eq!((data(&big), bench.held()), ("big", 8));
    let waiter = bench.wait(dequeue("", 1, 5000));
    bench.nack(&big);
    // The free capacity goes to waiting consumers. The small job is as close to the front as the retry.
    let handed = bench.handed();
    assert_eq!(handed.len(), 1);
    assert_eq!(handed[0].0, waiter);
}

/// A failed delivery must never replace newer data by old data.
#[test]
fn failure_03_a_stale_payload_never_overwrites_a_newer_one() {
    let ends: [fn(&mut Bench, &Delivery); 4] = [
        |bench, delivery| assert_eq!(bench.nack(delivery), Nacked::Superseded),
        |bench, delivery| bench.release(delivery),
        |bench, _| bench.logged.pass(LEASE_MS + 1),
        |bench, _| bench.cancel(),
    ];
    for (at, end) in ends.iter().enumerate() {
        let mut bench = Bench::new(config());
        bench.enqueue(updatable("job=a", "old"));
        let running = bench.take_one("");
        bench.enqueue(updatable("job=a", "new"));
        assert_eq!(bench.enqueue(updatable("job=a", "newest")).how, How::Updated);
        end(&mut bench, &running);
        let next = bench.take_one("");
        assert_eq!(data(&next), "newest", "end {at}");
        bench.ack(&next);
        assert!(bench.take(dequeue("", 10, 0)).is_empty(), "end {at}: the old one came back");
        assert_eq!(bench.view().channels, 0, "end {at}");
    }
}

#[test]
fn failure_03_nor_does_a_redriven_one() {
    let mut bench = Bench::new(config());
    bench.enqueue(with(updatable("job=a", "old"), |options| options.max_attempts = Some(Some(1))));
    let running = bench.take_one("");
    assert_eq!(bench.nack(&running), Nacked::DeadLetter);
    bench.enqueue(updatable("job=a", "new"));
    let redrive = Redrive::new(q(), None, 10);
    bench.apply(redrive).expect("a queue");
    assert_eq!(data(&bench.take_one("")), "new");
    assert_eq!(bench.view().counts.waiting, 0);
    assert!(bench.dead().is_empty());
}

/// An obstacle that keeps a channel from consumers, and how to remove it.
type Obstacle = (&'static str, fn(&mut Bench), fn(&mut Bench));

const OBSTACLES: [Obstacle; 10] = [
    (
        "nothing there",
        |_| (),
        |bench| {
            bench.enqueue(item("job=a os=linux", "x"));
        },
    ),
    (
        "limit",
        |bench| {
            bench.rule("r", "os=linux", 0);
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| bench.set_limit("r", 1),
    ),
    (
        "rule",
        |bench| {
            bench.rule("r", "os=linux", 0);
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| bench.delete_rule("r"),
    ),
    (
        "slot",
        |bench| {
            bench.rule("r", "os=linux", 1);
            bench.enqueue(with(item("job=b os=linux", "before"), |options| options.max_attempts = Some(Some(1))));
            bench.take_one("job = \"b\"");
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| bench.logged.pass(LEASE_MS),
    ),
    (
        "taint",
        |bench| {
            bench.pause(None, PauseKind::Dequeue);
            bench.enqueue(item("job=a os=linux", "x"));
            bench.patch("job=a os=linux", &[], Some(&["special"])).expect("a channel");
            bench.resume(None);
        },
        |bench| {
            bench.patch("job=a os=linux", &[], Some(&[])).expect("a channel");
        },
    ),
    (
        "pause of the queue",
        |bench| {
            bench.pause(None, PauseKind::Dequeue);
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| bench.resume(None),
    ),
    (
        "pause by query",
        |bench| {
            bench.pause(Some("os = \"linux\""), PauseKind::Dequeue);
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| bench.resume(Some("os = \"linux\"")),
    ),
    (
        "pause by metadata",
        |bench| {
            bench.pause(Some("not metadata.ready = true"), PauseKind::Dequeue);
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| {
            bench.patch("job=a os=linux", &[("ready", Some(true.into()))], None).expect("a channel");
        },
    ),
    (
        "delay",
        |bench| {
            bench.enqueue(NewItem { delay_ms: 700, ..item("job=a os=linux", "x") });
        },
        |bench| bench.logged.pass(700),
    ),
    (
        "a heavier item before it",
        |bench| {
            // An item that is heavier than the whole limit would hold nothing back.
            bench.rule("r", "os=linux", 2);
            bench.enqueue(item("job=b os=linux", "running"));
            bench.take_one("");
            bench.enqueue(with(NewItem { expires_in_ms: Some(500), ..item("job=a os=linux", "heavy") }, |options| {
                options.weight = Some(2)
            }));
            bench.enqueue(item("job=a os=linux", "x"));
        },
        |bench| bench.logged.pass(500),
    ),
];

/// Whatever the obstacle was, removing it must deliver the item in the same entry. This also holds for a machine that
/// was restored in between, which the check of the log covers.
#[test]
fn failure_04_no_wake_up_is_lost_whatever_was_in_the_way() {
    for (name, put, take_away) in OBSTACLES {
        let mut bench = Bench::new(config());
        put(&mut bench);
        let waiter = bench.wait(dequeue("os = \"linux\"", 1, 60_000));
        let commands = bench.logged.log.len();
        assert_eq!(bench.handed(), [], "{name}");
        take_away(&mut bench);
        assert_eq!(bench.handed(), [(waiter, vec!["x".to_owned()])], "{name}");
        check_replay_and_restore(&mut bench.logged, commands as u64);
    }
}

/// The same with many channels behind one limit. Their set is opened, and its channels are not moved.
#[test]
fn failure_04_capacity_under_a_contended_limit_reaches_the_consumer_that_can_use_it() {
    let mut bench = Bench::new(config());
    bench.rule("r", "_willow_queue_name=q", 1);
    for at in 0..20 {
        bench.enqueue(item(&format!("job=j{at}"), &at.to_string()));
    }
    let running = bench.take_one("");
    assert_eq!(bench.take(dequeue("", 20, 0)).len(), 0, "all are blocked now");
    let waiter = bench.wait(dequeue("job = \"j13\"", 1, 60_000));
    bench.ack(&running);
    assert_eq!(bench.handed(), [(waiter, vec!["13".to_owned()])]);
    // The capacity is used again, so nobody else gets anything, and nobody is asked twice.
    let second = bench.wait(dequeue("job = \"j7\"", 1, 60_000));
    let third = bench.wait(dequeue("job = \"j3\"", 1, 60_000));
    bench.logged.pass(LEASE_MS);
    assert_eq!(bench.handed(), [(second, vec!["7".to_owned()])], "the lease of 13 ended; who waits longest is first");
    bench.set_limit("r", 2);
    assert_eq!(bench.handed(), [(third, vec!["3".to_owned()])]);
    bench.set_limit("r", 100);
    let rest = bench.take(dequeue("", 100, 0));
    assert_eq!(rest.len(), 17, "{:?}", rest.iter().map(data).collect::<Vec<_>>());
    check_replay_and_restore(&mut bench.logged, 31);
}

#[test]
fn failure_04_only_consumers_that_get_something_wake_up() {
    let mut bench = Bench::new(config());
    let waiters: Vec<_> = (0..100).map(|at| bench.wait(dequeue(&format!("job = \"j{at}\""), 1, 60_000))).collect();
    let any = bench.wait(dequeue("", 1, 60_000));
    bench.enqueue(item("job=j42", "x"));
    assert_eq!(bench.handed(), [(waiters[42], vec!["x".to_owned()])]);
    bench.enqueue(item("job=j42", "y"));
    assert_eq!(bench.handed(), [(any, vec!["y".to_owned()])]);
    bench.enqueue(item("job=j42", "z"));
    assert_eq!(bench.handed(), []);
}

#[test]
fn failure_04_one_blocked_channel_delays_no_other() {
    let mut bench = Bench::new(config());
    bench.rule("r", "branch=*", 1);
    for job in 0..3 {
        bench.enqueue(item(&format!("branch=main job={job}"), &format!("main {job}")));
    }
    bench.enqueue(item("branch=dev job=0", "dev 0"));
    let taken = bench.take(dequeue("", 10, 0));
    assert_eq!(taken.iter().map(data).collect::<Vec<_>>(), ["main 0", "dev 0"]);
}

/// With 3000 channels under one limit, each release must cost one try. If all blocked channels were tried again, this
/// would be nine million tries, and the test would not end.
#[test]
fn failure_05_blocked_channels_are_not_scanned_again() {
    let mut bench = Bench::new(config());
    bench.rule("r", "_willow_queue_name=q", 1);
    let items: Vec<NewItem> = (0..3000).map(|at| item(&format!("job=j{at}"), &at.to_string())).collect();
    for batch in items.chunks(1000) {
        let enqueue = queue::Command::Enqueue(Enqueue { queue: q(), items: batch.to_vec() });
        bench.logged.apply(Command::Queue(enqueue)).expect("a queue");
    }
    for at in 0..3000 {
        let delivery = bench.take_one("");
        assert_eq!(data(&delivery), at.to_string(), "oldest first, blocked or not");
        bench.ack(&delivery);
    }
    assert_eq!(bench.view().channels, 0);
}

/// If an item is added again while it runs, it must run exactly once more, and never twice at the same time.
#[test]
fn failure_11_adding_again_while_it_runs_gives_exactly_one_later_run() {
    let mut bench = Bench::new(config());
    assert_eq!(bench.enqueue(updatable("job=a", "1")).how, How::Created);
    let first = bench.take_one("");
    for add in 2..6 {
        let how = bench.enqueue(updatable("job=a", &add.to_string())).how;
        assert_eq!(how, if add == 2 { How::Created } else { How::Updated });
        assert!(bench.take(dequeue("", 10, 0)).is_empty(), "two at once");
    }
    let waiter = bench.wait(dequeue("", 10, 60_000));
    bench.ack(&first);
    assert_eq!(bench.handed(), [(waiter, vec!["5".to_owned()])]);
    bench.enqueue(updatable("job=a", "6"));
    assert!(bench.take(dequeue("", 10, 0)).is_empty(), "two at once");
    bench.logged.pass(LEASE_MS);
    assert_eq!(data(&bench.take_one("")), "6", "the run that died gave way to the newer");
    assert!(bench.take(dequeue("", 10, 0)).is_empty());
    check_replay_and_restore(&mut bench.logged, 7);
}

#[test]
fn failure_21_a_newer_version_never_postpones_work() {
    let mut bench = Bench::new(config());
    let urgent = |item| with(item, |options| options.priority = Some(5));
    bench.enqueue(urgent(updatable("job=a", "1")));
    bench.enqueue(NewItem { delay_ms: 600_000, ..updatable("job=a", "2") });
    let running = bench.take_one("");
    assert_eq!((data(&running), running.priority), ("2", 5), "it is due at once, and keeps its priority");
    bench.enqueue(NewItem { delay_ms: 600_000, ..updatable("job=a", "3") });
    assert_eq!(bench.nack(&running), Nacked::Superseded);
    let retried = bench.take_one("");
    assert_eq!((data(&retried), retried.priority), ("3", 5), "the old version would have been tried again now");
    check_replay_and_restore(&mut bench.logged, 8);
}

#[test]
fn failure_11_an_updatable_item_waits_for_all_of_its_channel() {
    let mut bench = Bench::new(config());
    bench.enqueue(item("job=a", "1"));
    bench.enqueue(item("job=a", "2"));
    bench.enqueue(updatable("job=a", "3"));
    let plain = bench.take(dequeue("", 10, 0));
    assert_eq!(plain.iter().map(data).collect::<Vec<_>>(), ["1", "2"], "plain items run side by side");
    bench.ack(&plain[0]);
    assert!(bench.take(dequeue("", 10, 0)).is_empty());
    let ack = Ack { queue: q(), items: vec![support::queue::of(&plain[1]), support::queue::of(&plain[0])] };
    assert_eq!(bench.logged.call(ack), [Ok(()), Err(queue::Error::NoSuchItem)]);
    assert_eq!(data(&bench.take_one("")), "3");
}

/// A purge in steps removes only items that were there when it started, whatever is in flight.
#[test]
fn a_purge_in_steps_keeps_newer_items() {
    let mut bench = Bench::new(QueueConfig { max_dead_letters: 0, ..config() });
    for at in 0..2300 {
        bench.enqueue(item(&format!("job=j{} n={at}", at % 2), "old"));
    }
    let running = bench.take_one("job = \"j0\"");
    let purge =
        Purge { queue: q(), query: Some("job = \"j0\"".parse().expect("a query")), operation: None, within: None };
    let removed = bench.logged.call(purge);
    assert!(removed.continuing && removed.items > 0 && removed.items < 1149, "{removed:?}");
    bench.enqueue(item("job=j0 n=2298", "new"));
    (0..50).for_each(|_| bench.logged.pass(10));
    let left = bench.take(dequeue("job = \"j0\"", 10, 0));
    assert_eq!(left.iter().map(data).collect::<Vec<_>>(), ["new"]);
    assert_eq!(left[0].key_values, kv("job=j0 n=2298"));
    bench.ack(&running);
    assert_eq!(bench.view().counts.waiting, 1150);
    check_replay_and_restore(&mut bench.logged, 2304);
}

/// Consumers that always take items which need one limit must not block an item that needs both.
#[test]
fn failure_17_an_item_that_needs_two_limits_does_not_starve() {
    let mut bench = Bench::new(config());
    bench.rule("a", "a=*", 1);
    bench.rule("b", "b=*", 1);
    for number in 0..600 {
        bench.enqueue(item(&format!("{}=1 job={number}", ["a", "b"][number % 2]), "one"));
    }
    let mut running: Vec<Delivery> = bench.take(dequeue("", 2, 0));
    assert_eq!(running.len(), 2);
    bench.enqueue(with(item("a=1 b=1", "both"), |options| options.priority = Some(1000)));
    let by_priority = || Dequeue { order: Order::Priority, ..dequeue("", 1, 60_000) };
    for _ in 0..4 {
        bench.wait(by_priority());
    }
    for served in 0..250 {
        let done = running.remove(0);
        bench.ack(&done);
        for (_, reply) in bench.logged.take_resolved() {
            let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = reply else { panic!("{reply:?}") };
            running.extend(deliveries);
            bench.wait(by_priority());
        }
        if running.iter().any(|delivery| data(delivery) == "both") {
            assert!(served > 1, "both were taken");
            check_replay_and_restore(&mut bench.logged, 650);
            return;
        }
        assert!(!running.is_empty(), "capacity is kept for nobody");
    }
    panic!("250 others went first");
}

#[test]
fn failure_74_moving_an_item_to_the_front_keeps_the_strict_order() {
    let mut bench = Bench::new(config());
    bench.enqueue(with(item("job=other", "other"), |options| options.priority = Some(9)));
    let strict = |data| with(item("job=a", data), |options| options.in_order = Some(true));
    let [_, second, _] = ["1", "2", "3"].map(|data| bench.enqueue(strict(data)).item);
    let to = queue::RescheduleTo::Front;
    bench.logged.call(queue::Reschedule {
        queue: q(),
        item: Some(second),
        query: None,
        to,
        change: None,
        operation: None,
    });
    for expected in ["1", "2", "other", "3"] {
        let delivery = bench.take(Dequeue { order: Order::Priority, ..dequeue("", 1, 0) }).remove(0);
        assert_eq!(data(&delivery), expected);
        bench.ack(&delivery);
    }
    check_replay_and_restore(&mut bench.logged, 9);
}

/// Two light items always run, and they never finish at the same moment.
#[test]
fn failure_74_no_item_of_a_batch_gets_ahead_of_a_refused_one() {
    let mut bench = Bench::new(config());
    let strict = |key_values, data| with(item(key_values, data), |options| options.in_order = Some(true));
    let invalid = with(strict("job=a", "2"), |options| options.weight = Some(0));
    let batch = vec![strict("job=a", "1"), invalid, strict("job=a", "3"), item("job=a", "loose"), strict("job=b", "4")];
    let replies = bench.try_enqueue(batch);
    assert_eq!(replies.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, false, true, true]);
    assert_eq!(replies[2], Err(queue::Error::EarlierItemRefused));

    let invalid = |item| with(item, |options| options.weight = Some(0));
    let from_source = NewItem { source: Some(queue::ItemSource::new("s", 1).into()), ..strict("job=c", "2") };
    let replies = bench.try_enqueue(vec![invalid(strict("job=c", "1")), from_source]);
    assert_eq!(replies[1], Err(queue::Error::EarlierItemRefused));

    let behind = |key_values, other| {
        let after = queue::After {
            others: vec![queue::Other::Channel(item(other, "").key_values)],
            ignores_failures: false,
            ended: Vec::new(),
            within: None,
        };
        let timing = Some(queue::Timing { after: Some(after), ..queue::Timing::default() }.into());
        NewItem { timing, ..item(key_values, "") }
    };
    let steps = [behind("step=test", "step=build"), behind("step=ship", "step=test"), behind("step=other", "job=b")];
    let replies = bench.try_enqueue([invalid(item("step=build", ""))].into_iter().chain(steps).collect());
    assert_eq!(replies[1..3], [Err(queue::Error::EarlierItemRefused), Err(queue::Error::EarlierItemRefused)]);
    assert!(replies[3].is_ok());
}

#[test]
fn failure_75_light_items_do_not_starve_a_heavy_one() {
    let overtaken = |mut bench: Bench| {
        bench.rule("db", "pool=db", 2);
        bench.try_enqueue((0..40).map(|number| item(&format!("pool=db n={number}"), "light")).collect());
        let take = |bench: &mut Bench| bench.take(Dequeue { order: Order::Priority, ..dequeue("", 2, 0) });
        let mut running = take(&mut bench);
        bench
            .enqueue(with(item("pool=db", "heavy"), |options| (options.weight, options.priority) = (Some(2), Some(9))));
        let mut started = 0;
        while data(&running[0]) != "heavy" {
            bench.ack(&running.remove(0));
            let taken = take(&mut bench);
            started += taken.iter().filter(|delivery| data(delivery) == "light").count();
            running.extend(taken);
        }
        check_replay_and_restore(&mut bench.logged, 7);
        started
    };
    assert_eq!(overtaken(Bench::new(config())), 0);
    assert_eq!(overtaken(Bench::with_version(LogVersion::FIRST, config())), 38, "an older log keeps its behaviour");
}

#[test]
fn failure_165_a_dead_letter_of_log_version_22_does_not_follow_a_newer_version() {
    let mut bench = Bench::with_version(LogVersion(22), config());
    for version in ["dead", "done", "cancelled"] {
        bench.enqueue(with(updatable("a=1", version), |options| options.max_attempts = Some(Some(1))));
        let job = bench.take_one("");
        match version {
            "dead" => _ = bench.nack(&job),
            "done" => bench.ack(&job),
            _ => {
                bench.release(&job);
                bench.apply(queue::CancelItem { queue: q(), item: job.item, within: None }).expect("it waits");
            }
        }
    }
    assert_eq!(bench.dead().len(), 1);
    bench.logged.apply(machine::Command::RaiseVersion { to: LogVersion::NEWEST }).expect("there are no older nodes");
    bench.apply(Redrive::new(q(), None, 10)).expect("valid");
    assert_eq!(bench.take(dequeue("", 1, 0)).len(), 0);
}
