//! No entry reads too many rows, whatever call it contains and however much is stored. Rows are counted, so the result
//! is the same on any machine. `-- --nocapture` prints the numbers.
#![expect(clippy::print_stdout, reason = "the numbers help with optimizations")]

use willow_core::{
    Envelope, Outcome, Reply, SpaceNumber, limits,
    queue::{
        self, CountItemsAhead, DeleteQueue, Dequeue, GetQueue, ItemsAhead, NewItem, Order, PauseKind, Purge,
        PurgeDeadLetters, QueueConfig, Redrive, Reschedule, RescheduleTo, Taint, TaintChannels, TaintEffect,
        Toleration, TolerationOperator,
    },
};
use willow_model::visits;
use willow_query::Query;

use crate::support::queue::{Bench, config, dequeue, item, of, q, updatable, with};

/// Rows that an entry may read. A row of a budget stands for a few reads: of the channel, of its place in the index, …
const MOST: u64 = 4 * (limits::COMMAND_ROWS + limits::JOB_ROWS + limits::DEADLINE_ROWS) as u64;

/// A queue with this many ready channels.
fn bench(channels: usize, key_values: impl Fn(usize) -> String) -> Bench {
    let mut bench = Bench::new(QueueConfig { max_dead_letters: 1_000_000, ..config() });
    let items: Vec<NewItem> = (0..channels).map(|at| item(&key_values(at), "x")).collect();
    for some in items.chunks(1000) {
        bench.try_enqueue(some.to_vec());
    }
    bench.logged.log.clear();
    bench
}

/// Applies a command, and continues until its jobs are done. Checks that no entry reads too many rows.
fn bounded(bench: &mut Bench, what: &str, command: queue::Command) -> Reply {
    let _before = visits::take();
    let reply = bench.apply(command);
    let mut looked_at = vec![visits::take()];
    for _ in 0..2000 {
        let now_ms = bench.logged.machine.now_ms();
        if bench.logged.machine.next_deadline_ms().is_none_or(|at_ms| at_ms > now_ms + 5) {
            break;
        }
        bench.logged.pass(2);
        looked_at.push(visits::take());
    }
    let most = looked_at.iter().max().copied().unwrap_or(0);
    println!("{what}: {} entries, {most} rows at most", looked_at.len());
    assert!(most <= MOST, "{what}: an entry looked at {most} rows");
    assert!(looked_at.len() < 2000, "{what} has no end");
    reply
}

fn dequeued(bench: &mut Bench, reply: Reply) -> usize {
    let answers = std::iter::once(reply).chain(bench.logged.take_resolved().into_iter().map(|(_, reply)| reply));
    answers
        .map(|reply| match reply {
            Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => deliveries.len(),
            Ok(Outcome::Waiting(_) | Outcome::Queue(queue::Outcome::ChannelsTainted)) => 0,
            other => panic!("{other:?}"),
        })
        .sum()
}

fn take(bench: &mut Bench, what: &str, dequeue: Dequeue) -> usize {
    let reply = bounded(bench, what, queue::Command::Dequeue(dequeue));
    dequeued(bench, reply)
}

fn orders() -> [Order; 7] {
    let key = willow_model::Key::new("commit").expect("a short key");
    let (direction, missing) = (willow_query::Direction::Desc, willow_query::Missing::Last);
    let fair = Order::fair(key.clone(), vec![]);
    let by = Order::By(vec![willow_query::OrderBy { key, direction, missing }]);
    let round_robin = Order::RoundRobin { cursor: "c".into() };
    [Order::Oldest, Order::Priority, Order::LongestIdle, round_robin, Order::Random, by, fair]
}

#[test]
fn a_dequeue_in_any_order_whatever_its_filter_matches() {
    let mut bench = bench(100_000, |at| format!("commit={at}"));
    for order in orders() {
        for (query, expected) in [("not (commit < 99000)", 1000), ("commit is string", 0), ("", 1000)] {
            let what = format!("{query:?} by {order:?}");
            let wanted = Dequeue { order: order.clone(), ..dequeue(query, 1000, 0) };
            let taken = take(&mut bench, &what, wanted);
            assert!(taken <= expected && (taken > 0) == (expected > 0), "{what}: {taken}");
            bench.logged.pass(1000);
        }
    }
}

#[test]
fn a_dequeue_over_channels_that_all_have_taints_of_their_own() {
    let mut bench = bench(30_000, |at| format!("job={at}"));
    for at in 0..30_000 {
        bench.patch(&format!("job={at}"), &[], Some(&[&format!("t{at}")])).expect("a channel");
    }
    let all = vec![Toleration { key: None, operator: TolerationOperator::Exists, effect: None }];
    for order in orders() {
        let what = format!("tolerating all, by {order:?}");
        let wanted = Dequeue { order, tolerations: all.clone(), ..dequeue("", 1000, 0) };
        assert!(take(&mut bench, &what, wanted) > 0);
    }
    assert_eq!(take(&mut bench, "tolerating none", dequeue("", 1000, 0)), 0);
}

#[test]
fn a_pause_that_ends_while_thousands_wait_for_things_of_their_own() {
    let mut bench = bench(100_000, |at| format!("commit={at}"));
    bench.pause(None, PauseKind::Dequeue);
    for at in 0..4000 {
        // Half of the consumers want nothing that is there.
        let (from, to) = if at % 2 == 0 { (at * 20, at * 20 + 1) } else { (200_000 + at, 300_000) };
        bench.wait(dequeue(&format!("commit >= {from} and commit < {to}"), 1, 290_000));
    }
    let resume = queue::Resume { queue: q(), query: None };
    let reply = bounded(&mut bench, "resume with 4000 waiting queries", queue::Command::Resume(resume));
    reply.expect("it was paused");
    assert_eq!(bench.logged.take_resolved().len(), 2000);
}

#[test]
fn an_item_that_none_of_many_waiting_consumers_wants() {
    let mut bench = Bench::new(config());
    for at in 0..20_000 {
        bench.wait(dequeue(&format!("commit > {at} and commit < 0"), 1, 290_000));
    }
    let last = bench.wait(dequeue("commit > 5", 1, 290_000));
    let items = (0..10).map(|at| item(&format!("commit={at}"), "x")).collect();
    let enqueue = queue::Command::Enqueue(queue::Enqueue { queue: q(), items });
    bounded(&mut bench, "enqueue beside 20,000 waiting queries", enqueue).expect("a queue");
    assert_eq!(bench.handed(), [(last, vec!["x".to_owned()])]);
    let delete = queue::Command::DeleteQueue(DeleteQueue { queue: q(), if_match: None });
    bounded(&mut bench, "delete a queue on which 20,000 wait", delete).expect("a queue");
    assert_eq!(bench.logged.take_resolved().len(), 20_000);
}

#[test]
fn items_before_another_are_counted_up_to_a_number() {
    let bench = bench(10_000, |at| format!("commit={at}"));
    let ahead = |at: u64| {
        let channel = bench.channel_id(&format!("commit={at}"));
        let count = CountItemsAhead { queue: q(), channel, item: None, query: "commit >= 100".parse().ok() };
        bench.logged.machine.read(&count).expect("a channel").expect("it waits")
    };
    assert_eq!(ahead(4_000), ItemsAhead { in_channel: 0, in_queue: 3_900, more: false });
    assert_eq!(ahead(9_999), ItemsAhead { in_channel: 0, in_queue: 5_000, more: true });
}

#[test]
fn purges_and_redrives() {
    let mut bench = bench(100_000, |at| format!("commit={at}"));
    let purge = |query: &str| {
        queue::Command::Purge(Purge { queue: q(), query: query.parse().ok(), operation: None, within: None })
    };
    bounded(&mut bench, "purge that matches nothing", purge("commit < 0")).expect("a queue");
    bounded(&mut bench, "purge of half", purge("commit < 50000")).expect("a queue");
    assert_eq!(bench.view().channels, 50_000);
    let forward = |to| {
        queue::Command::Reschedule(Reschedule {
            queue: q(),
            item: None,
            query: None,
            to,
            change: None,
            operation: None,
        })
    };
    bounded(&mut bench, "move all to the front", forward(RescheduleTo::Front)).expect("a queue");

    // Dead letters of updatable items, and many items in their channel.
    for at in 0..200 {
        bench.enqueue(with(updatable("job=a", &at.to_string()), |options| options.max_attempts = Some(Some(1))));
        let delivery = bench.take_one("job = \"a\"");
        bench.nack(&delivery);
    }
    for _ in 0..50 {
        bench.try_enqueue((0..1000).map(|_| NewItem { delay_ms: 1000, ..item("job=a", "x") }).collect());
    }
    bounded(&mut bench, "make delayed items due", forward(RescheduleTo::Now)).expect("a queue");
    assert_eq!(bench.view().counts.delayed, 0);
    let redrive = |query: &str| queue::Command::Redrive(Redrive::new(q(), query.parse().ok(), 1000));
    bounded(&mut bench, "redrive that matches nothing", redrive("job = \"b\"")).expect("a queue");
    bounded(&mut bench, "redrive into a crowded channel", redrive("")).expect("a queue");
    assert_eq!(bench.view().dead_letters, 0);

    let taken = bench.take(dequeue("job = \"a\"", 1000, 0));
    for delivery in &taken {
        let delivered = of(delivery);
        for _ in 0..3 {
            let nack = queue::Nack { queue: q(), delivered, delay_ms: None, position: None, reason: None };
            let _dead = bench.apply(nack);
        }
    }
    let bury = PurgeDeadLetters { queue: q(), query: "job is bool".parse().ok(), max_items: 1000, operation: None };
    bounded(&mut bench, "purge of dead letters", queue::Command::PurgeDeadLetters(bury)).expect("a queue");
    let delete = queue::Command::DeleteQueue(DeleteQueue { queue: q(), if_match: None });
    bounded(&mut bench, "delete the queue", delete).expect("a queue");
    assert!(bench.logged.machine.read(&GetQueue { queue: q() }).is_err());
}

#[test]
fn a_limit_that_opens_hundreds_of_crowded_buckets() {
    let mut bench = bench(20_000, |at| format!("branch=b{} commit={at}", at % 500));
    bench.rule("branches", "branch=*", 0);
    assert_eq!(take(&mut bench, "find out that all are blocked", dequeue("", 1, 0)), 0);
    let waiter = bench.wait(dequeue("commit = 19999", 1, 60_000));
    let _before = visits::take();
    bench.set_limit("branches", 1);
    assert!(visits::take() < MOST);
    for _ in 0..300 {
        bench.logged.pass(2);
        assert!(visits::take() < MOST);
    }
    assert_eq!(bench.handed(), [(waiter, vec!["x".to_owned()])]);
    // One call gets some hundred items.
    let taken = [(); 2].map(|()| take(&mut bench, "one of each branch", dequeue("", 1000, 0)));
    assert_eq!(taken.iter().sum::<usize>(), 499);
}

/// The search for each of the other consumers takes dozens of entries.
#[test]
fn a_quick_search_does_not_wait_for_searches_that_find_nothing() {
    let mut bench = bench(50_000, |at| format!("commit={at}"));
    for other in 1..=30 {
        bench.wait(dequeue(&format!("not (commit >= 0 or commit = -{other})"), 1, 300_000));
    }
    (0..200).for_each(|_| bench.logged.pass(2));
    let waiter = bench.wait(dequeue("not commit < 9000", 1, 60_000));
    (0..20).for_each(|_| bench.logged.pass(2));
    assert_eq!(bench.handed(), [(waiter, vec!["x".to_owned()])]);
    assert!(bench.logged.machine.has_jobs(), "the others are still searched for");
    let mut entries = 0;
    while bench.logged.machine.has_jobs() && entries < 10_000 {
        bench.logged.pass(2);
        entries += 1;
    }
    assert!(entries < 10_000, "every search comes to its end");
}

/// The first dequeues of an entry use up its budget.
#[test]
fn consumers_that_come_together_all_get_what_they_ask_for() {
    let mut bench = bench(10, |at| format!("worker={at}"));
    for worker in 0..10 {
        let items = (0..99).map(|_| item(&format!("worker={worker}"), "x")).collect();
        assert!(bench.try_enqueue(items).iter().all(Result::is_ok));
    }
    let envelope = |worker: u32| {
        let command = queue::Command::Dequeue(dequeue(&format!("worker = {worker}"), 100, 0)).into();
        Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: u128::from(worker), command }
    };
    let replies = bench.logged.batch((0..10).map(envelope).collect()).replies;
    let taken: Vec<usize> = replies.into_iter().map(|reply| dequeued(&mut bench, reply)).collect();
    assert_eq!(taken, [100; 10]);
}

/// Each delivered item is compared with every pause.
#[test]
fn a_dequeue_beside_pauses_with_long_queries() {
    let mut bench = bench(1000, |at| format!("commit={at}"));
    let none_of = |first: u32, count: u32| {
        let comparisons: Vec<String> = (first..first + count).map(|n| format!("commit = -{n}")).collect();
        comparisons.join(" or ")
    };
    for pause in 0..8 {
        bench.pause(Some(&none_of(1 + 30 * pause, 30)), PauseKind::Dequeue);
    }
    let taken = take(&mut bench, "as many as it may", dequeue("", 1000, 0));
    assert!((1..300).contains(&taken), "{taken}");
    let query = Some(none_of(1000, 30).parse().expect("a query"));
    let one_more = queue::Pause { queue: q(), query, kind: PauseKind::Enqueue, for_ms: None };
    assert_eq!(Bench::error(bench.apply(queue::Command::Pause(one_more))), queue::Error::TooManyPauses);
}

/// Consumers that do not tolerate a taint pass the channels that have it once, and not once for each kind of consumer.
#[test]
fn dequeues_beside_many_channels_with_a_taint_for_a_query() {
    let mut bench = bench(20_000, |at| format!("namespace=prod app={at}"));
    for app in 0..3 {
        bench.enqueue(item(&format!("namespace=test app={app}"), "x"));
    }
    let frozen = Taint { key: "frozen".into(), value: "".into(), effect: TaintEffect::NoSchedule };
    let taint = |taints| {
        let filter = "namespace = \"prod\"".parse::<Query>().expect("a query").filter;
        queue::Command::TaintChannels(TaintChannels { queue: q(), filter, taints, only_removes: None })
    };
    bounded(&mut bench, "taint 20,000 channels", taint(vec![frozen])).expect("few taints");
    assert_eq!(take(&mut bench, "the first that passes them", dequeue("app < 1", 1, 0)), 1);
    let _before = visits::take();
    let reply = bench.apply(dequeue("app < 2", 1, 0));
    let looked_at = visits::take();
    assert_eq!(dequeued(&mut bench, reply), 1);
    assert!(looked_at < 1000, "another kind of consumer looked at {looked_at} rows");
    for order in [Order::Random, Order::LongestIdle, Order::RoundRobin { cursor: "c".into() }] {
        let taken = take(&mut bench, "in another order", Dequeue { order, ..dequeue("", 1, 0) });
        bench.enqueue(item("namespace=test app=9", "x"));
        assert_eq!(taken, 1);
    }
    for number in 0..100 {
        bench.wait(dequeue(&format!("namespace = \"prod\" and app > {number}"), 1, 60_000));
    }
    let reply = bounded(&mut bench, "remove a taint for which 100 consumers wait", taint(vec![]));
    assert_eq!(dequeued(&mut bench, reply), 100);
}

#[test]
fn the_reservations_of_many_tenants_lapse_at_once() {
    const TENANTS: usize = 1000;
    let mut bench = bench(TENANTS, |at| format!("tenant={at} kind=long"));
    bench.rule("tenants", "tenant=*", 2);
    let poll = |kind| Dequeue { lease_ms: Some(3_600_000), ..dequeue(&format!("kind = \"{kind}\""), 1000, 0) };
    let drain = |bench: &mut Bench, kind| (0..30).map(|_| take(bench, kind, poll(kind))).sum::<usize>();
    assert_eq!(drain(&mut bench, "long"), TENANTS);
    for (kind, weight) in [("heavy", 2), ("light", 1)] {
        let new = |at| with(item(&format!("tenant={at} kind={kind}"), "x"), |it| it.weight = Some(weight));
        bench.try_enqueue((0..TENANTS).map(new).collect());
        // A worker that wants both gives the heavy items their turns.
        assert_eq!(
            (0..30).map(|_| take(&mut bench, kind, Dequeue { query: Query::default(), ..poll(kind) })).sum::<usize>(),
            0,
            "{kind}"
        );
    }
    for _ in 0..22 {
        bench.logged.now_ms += 1000;
        assert_eq!(take(&mut bench, "while they lapse", poll("none")), 0);
    }
    assert_eq!(drain(&mut bench, "light"), TENANTS);
}
