//! Repeated requests are answered from the record, but show the time that leases have left now. Also tests leases while
//! the machine's time stands still.

use willow_core::{
    Batch, Command, Envelope, Outcome, Refusal, Reply, SpaceNumber,
    limiter::{self, CreateRule, HeartbeatHold, HoldView, Increment, Limit, ReleaseHold, RuleMode},
    limits,
    locker::CreateSession,
    queue::{self, Delivery, Extend},
};
use willow_model::Id;

use crate::support::{
    EPOCH_MS, Logged, check_replay_and_restore, kv, pattern,
    queue::{Bench, LEASE_MS, config, dequeue, item, of, q},
};

/// Number of deadlines that one entry can handle.
const DEADLINES: usize = limits::DEADLINE_ROWS / limits::DEADLINE_COST;
const TTL_MS: u64 = 1000;

fn hold(wait_ms: u64) -> Command {
    let increment = Increment {
        key_values: kv("a=1"),
        amount: 1,
        hold_ttl_ms: Some(TTL_MS),
        wait_ms,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    Command::from(increment)
}

fn held(reply: &Reply) -> HoldView {
    match reply {
        Ok(Outcome::Limit(limiter::Outcome::Incremented(incremented))) => incremented.hold.clone().expect("a hold"),
        other => panic!("{other:?}"),
    }
}

fn heartbeat(hold: Id) -> Command {
    Command::from(HeartbeatHold { hold, ttl_ms: None })
}

fn release(hold: Id) -> Command {
    Command::from(ReleaseHold { hold, used: Default::default(), feedback: None })
}

fn renewed(expires_in_ms: u64) -> Reply {
    Ok(Outcome::Limit(limiter::Outcome::Renewed { expires_in_ms, is_wanted_back: false }))
}

fn extend(delivery: &Delivery) -> Command {
    let extend = Extend { queue: q(), delivered: of(delivery), lease_ms: None };
    Command::from(extend)
}

fn extended(expires_in_ms: u64) -> Reply {
    Ok(Outcome::Queue(queue::Outcome::Extended { expires_in_ms, is_wanted_back: false }))
}

#[test]
fn a_repeated_hold_shows_the_remaining_time() {
    let mut logged = Logged::default();
    let first = held(&logged.apply_with(Some("take"), hold(0)));
    assert_eq!(first.expires_in_ms, TTL_MS);
    logged.pass(300);
    let again = held(&logged.apply_with(Some("take"), hold(0)));
    assert_eq!((again.id, again.expires_in_ms), (first.id, TTL_MS - 300));
    assert_eq!(logged.apply_with(Some("beat"), heartbeat(first.id)), renewed(TTL_MS));
    logged.pass(100);
    assert_eq!(logged.apply_with(Some("beat"), heartbeat(first.id)), renewed(TTL_MS - 100));
    assert_eq!(held(&logged.apply_with(Some("take"), hold(0))).expires_in_ms, TTL_MS - 100, "renewed meanwhile");
    logged.pass(TTL_MS);
    let gone = Err(Refusal::Limit(limiter::Error::NoSuchHold));
    assert_eq!(logged.apply_with(Some("take"), hold(0)), gone, "what it granted is gone");
    assert_eq!(logged.apply_with(Some("beat"), heartbeat(first.id)), gone);
    check_replay_and_restore(&mut logged, 4);
}

#[test]
fn a_repeated_answer_about_a_hold_after_a_wait_shows_the_remaining_time() {
    let mut logged = Logged::default();
    let rule = CreateRule {
        name: "one".into(),
        key_values: pattern("a=*"),
        limit: Limit::At(1),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    logged.apply(rule).expect("a new rule");
    let before = held(&logged.apply(hold(0)));
    let waiting = logged.apply_with(Some("wait"), hold(5000));
    assert!(matches!(waiting, Ok(Outcome::Waiting(_))), "{waiting:?}");
    logged.apply(release(before.id)).expect("it is held");
    logged.pass(400);
    assert_eq!(held(&logged.apply_with(Some("wait"), hold(5000))).expires_in_ms, TTL_MS - 400);
}

#[test]
fn a_repeated_dequeue_or_extension_shows_the_remaining_time() {
    let mut bench = Bench::new(config());
    bench.try_enqueue(vec![item("job=a", "1"), item("job=b", "2")]);
    let take = Command::from(dequeue("", 2, 0));
    let taken = |reply: Reply| match reply {
        Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => deliveries,
        other => panic!("{other:?}"),
    };
    let first = taken(bench.logged.apply_with(Some("take"), take.clone()));
    bench.logged.pass(300);
    assert_eq!(bench.logged.apply_with(Some("more"), extend(&first[0])), extended(LEASE_MS));
    bench.logged.pass(100);
    assert_eq!(bench.logged.apply_with(Some("more"), extend(&first[0])), extended(LEASE_MS - 100));
    let again = taken(bench.logged.apply_with(Some("take"), take.clone()));
    let left: Vec<u64> = again.iter().map(|delivery| delivery.expires_in_ms).collect();
    assert_eq!(left, [LEASE_MS - 100, LEASE_MS - 400], "each as of now");
    bench.logged.pass(LEASE_MS - 400);
    let again = taken(bench.logged.apply_with(Some("take"), take.clone()));
    assert_eq!(again.iter().map(|delivery| delivery.item).collect::<Vec<_>>(), [first[0].item], "the other was lost");
    bench.logged.pass(LEASE_MS);
    let stale = Err(Refusal::Queue(queue::Error::StaleLease { item: first[0].item }));
    assert_eq!(bench.logged.apply_with(Some("more"), extend(&first[0])), stale);
    assert!(taken(bench.logged.apply_with(Some("take"), take)).is_empty());
    check_replay_and_restore(&mut bench.logged, 5);
}

/// The repeated command contains the key values, so they must not be recorded. Otherwise old ones would fill the
/// memory.
#[test]
fn key_values_are_not_remembered_with_answers() {
    let mut logged = Logged::default();
    let large = |number: usize| {
        let value = |key: usize| (format!("k{key}"), "x".repeat(4000) + &number.to_string());
        willow_model::KeyValues::user((0..30).map(value)).expect("within bounds")
    };
    let increment = |number| {
        let increment = Increment {
            key_values: large(number),
            amount: 1,
            hold_ttl_ms: None,
            wait_ms: 0,
            owner: None,
            within: Box::default(),
            costs: Default::default(),
        };
        Command::from(increment)
    };
    let decrement =
        |number| Command::from(limiter::Decrement { key_values: large(number), amount: 1, costs: Default::default() });
    let mut answers = Vec::new();
    for number in 0..50 {
        answers.push(logged.apply_with(Some(&format!("+{number}")), increment(number)));
        answers.push(logged.apply_with(Some(&format!("-{number}")), decrement(number)));
    }
    let mut reader = logged.machine.snapshot_begin();
    let mut bytes = 0;
    while let Some(chunk) = logged.machine.snapshot_next(&mut reader, 1_000_000) {
        bytes += chunk.len();
    }
    assert!(bytes < 20_000, "{bytes} bytes, and no counter is left");
    for (number, answers) in answers.chunks(2).enumerate() {
        assert_eq!(logged.apply_with(Some(&format!("+{number}")), increment(number)), answers[0]);
        assert_eq!(logged.apply_with(Some(&format!("-{number}")), decrement(number)), answers[1]);
    }
    check_replay_and_restore(&mut logged, 60);
}

/// More deadlines are due than one batch can handle. Time stands still at those of a hold and of a delivery.
#[test]
fn while_time_stands_still_no_ended_lease_is_renewed_and_a_new_one_is_told_whole() {
    let mut bench = Bench::new(config());
    bench.try_enqueue(vec![item("job=a", "1"), item("job=b", "2")]);
    let mut machine = bench.logged.machine;
    let mut entropy = 0;
    let mut apply = |time_ms: u64, commands: Vec<Command>| {
        let envelope = |command| {
            entropy += 1;
            Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy, command }
        };
        let batch = Batch { time_ms, envelopes: commands.into_iter().map(envelope).collect() };
        (machine.apply(batch).replies, machine.now_ms())
    };
    let session = || Command::from(CreateSession { ttl_ms: TTL_MS, owner: None });
    let take = || Command::from(dequeue("", 1, 0));
    let taken = |reply: &Reply| match reply {
        Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => deliveries[0].clone(),
        other => panic!("{other:?}"),
    };
    let sessions = (0..DEADLINES).map(|_| session());
    let (replies, _) = apply(EPOCH_MS, [hold(0), take()].into_iter().chain(sessions).collect());
    let (hold, delivery) = (held(&replies[0]).id, taken(&replies[1]));
    assert_eq!(TTL_MS, LEASE_MS, "all end together, sessions first");
    let late_ms = EPOCH_MS + 60_000;
    let ack = queue::Ack { queue: q(), items: vec![of(&delivery)] };
    let ack = Command::from(ack);
    let (replies, now_ms) = apply(late_ms, vec![heartbeat(hold), extend(&delivery), ack, take()]);
    assert_eq!(now_ms, EPOCH_MS + TTL_MS, "it stands still");
    assert_eq!(replies[0], Err(Refusal::Limit(limiter::Error::NoSuchHold)));
    let stale = queue::Error::StaleLease { item: delivery.item };
    assert_eq!(replies[1], Err(Refusal::Queue(stale.clone())));
    assert_eq!(replies[2], Ok(Outcome::Queue(queue::Outcome::Acked(vec![Err(stale)]))));
    let second = taken(&replies[3]);
    assert_eq!(second.expires_in_ms, LEASE_MS, "not the lag on top");
    let (replies, _) = apply(late_ms + LEASE_MS - 1, vec![extend(&second)]);
    assert_eq!(replies[0], extended(LEASE_MS));
}
