//! Reads do not block the machine: no step reads more than some thousand rows, whatever the request.

use std::{collections::BTreeSet, fmt::Debug};

use willow_core::{
    Command, Machine, ReadOperation, Reading,
    limiter::{CreateRule, Increment, Limit, QueryBuckets, QueryCounters, QueryHolds, RuleMode},
    limits,
    queue::{Enqueue, GetOverview, QueryChannels, QueryItems},
    read::Step,
};
use willow_model::visits;
use willow_query::{Filter, Pick, Query};

use crate::support;
use crate::support::{
    Logged, kv, pattern,
    queue::{Bench, config, item, q},
};

const CHANNELS: usize = 24_000;

/// A queue with channels `n=…` that have one item each, and as many counters.
fn machine() -> Machine {
    let mut bench = Bench::new(config());
    let numbers: Vec<usize> = (0..CHANNELS).collect();
    for numbers in numbers.chunks(limits::BATCH_ITEMS) {
        let items = numbers.iter().map(|n| item(&format!("n={n} tenth={} half={}", n % 10, n % 2), "")).collect();
        bench.logged.apply(Enqueue { queue: q(), items }).expect("capacity for all");
    }
    let limit = Limit::new(Some(4), Some(60_000));
    let of_each = CreateRule {
        name: "each".into(),
        key_values: pattern("n=*"),
        limit,
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    bench.logged.apply(of_each).expect("the first rule");
    let Logged { mut machine, .. } = bench.logged;
    for n in 0..CHANNELS {
        let key_values = kv(&format!("n={n} tenth={}", n % 10));
        let increment = Increment {
            key_values,
            amount: 1 + n as u64 % 4,
            hold_ttl_ms: Some(60_000),
            wait_ms: 0,
            owner: None,
            within: Box::default(),
            costs: Default::default(),
        };
        let command = Command::from(increment);
        let envelope = willow_core::Envelope {
            space: willow_core::SpaceNumber::DEFAULT,
            request_id: None,
            entropy: n as u128 + 1,
            command,
        };
        machine.apply(willow_core::Batch { time_ms: support::EPOCH_MS, envelopes: vec![envelope] });
    }
    machine
}

/// Answers a read, and checks how many rows each step reads. Also returns the number of steps.
fn read<R: ReadOperation + Debug>(machine: &Machine, read: R) -> (R::Reply, usize) {
    let what = format!("{read:?}");
    let mut reading = Reading::new(read.into(), 7);
    for steps in 1..1000 {
        let _before = visits::take();
        let step = reading.step(machine, 0).expect("no page token");
        let looked_at = visits::take();
        assert!(looked_at <= 3 * limits::READ_ROWS as u64, "{what}: {looked_at} rows in step {steps}");
        if let Step::Done(reply) = step {
            return (R::reply(reply).expect("it belongs to the read"), steps);
        }
    }
    panic!("{what}: the steps do not end");
}

/// These collections have no index.
#[test]
fn buckets_and_holds_are_read_in_steps() {
    let machine = machine();
    for (text, found) in [("", 100), ("n = 23999", 1), ("@used = 2 order by n limit 1000 count", 1000), ("ab = 1", 0)] {
        let query: Query = text.parse().expect("a well-formed query");
        let of_rules = Filter::all();
        let (buckets, steps) = read(&machine, QueryBuckets { query: query.clone(), of_rules });
        assert!(steps > 10, "{text}: {steps}");
        assert_eq!(buckets.items.len(), found, "{text}");
        assert!(!text.is_empty() || buckets.items.iter().all(|bucket| bucket.fullness == Some(100)));
        assert_eq!(buckets.count.map(|count| count.value), query.count.then_some(CHANNELS as u64 / 4), "{text}");
        if !text.contains('@') {
            assert_eq!(read(&machine, QueryHolds { query }).0.items.len(), found, "{text}, over holds");
        }
    }
    let mut query: Query = "@used = 3 limit 1000".parse().expect("a well-formed query");
    let mut all = BTreeSet::new();
    loop {
        let page = read(&machine, QueryBuckets { query: query.clone(), of_rules: Filter::all() }).0;
        all.extend(page.items.into_iter().map(|bucket| bucket.key_values));
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            break;
        }
    }
    assert_eq!(all.len(), CHANNELS / 4, "the pages have each bucket");
    let (overview, steps) = read(&machine, GetOverview { queues: None });
    // One step is for the queue and its most urgent channels, and one for limits and locks. None goes through all channels.
    assert_eq!((overview.queues.counts.waiting, overview.oldest_waiting.len(), steps), (CHANNELS as u64, 5, 2));
}

fn items(query: &Query) -> QueryItems {
    QueryItems { queue: q(), query: query.clone(), states: vec![], with_data: false }
}

#[test]
fn failure_16_no_step_of_a_read_looks_at_many_rows() {
    let machine = machine();
    let queries = [
        // Nothing matches, and no index helps.
        ("not (n < 99999999) order by tenth", 0, true),
        ("not (n < 99999999)", 0, true),
        // Many candidates are sorted.
        ("half = 1 and not (n < 23990) order by tenth desc, n limit 9", 5, true),
        ("tenth != 3 order by half, n desc limit 1000", 1000, false),
        ("n >= 100 count limit 1", 1, true),
        ("not (n < 23000) count explain limit 50", 50, true),
        ("half = 1 limit 1000", 1000, false),
    ];
    for (text, found, is_long) in queries {
        let query: Query = text.parse().expect("a well-formed query");
        let channels = QueryChannels { queue: q(), query: query.clone() };
        let (listing, steps) = read(&machine, channels.clone());
        assert!(steps > 1 || !is_long, "{text}");
        assert_eq!(listing.items.len(), found, "{text}");
        let at_once = machine.read(&channels).expect("the queue");
        assert_eq!(at_once.items, listing.items, "{text}");
        assert_eq!(read(&machine, items(&query)).0.items.len(), found, "{text}, over items");
    }
    for text in ["not (n < 23999)", "half = 1 and not (n < 23998)", "tenth = 4 limit 1000"] {
        let query: Query = text.parse().expect("a well-formed query");
        let query = Query { pick: Some(Pick::Random), ..query };
        let found = read(&machine, QueryCounters { query: query.clone() }).0.items.len();
        assert!(if text.starts_with("half") { found == 0 } else { found > 0 }, "{text}: {found}");
        let found = if text.starts_with("tenth") { 1000 } else { 1 };
        assert_eq!(read(&machine, items(&query)).0.items.len(), found, "{text}, over items");
    }
}

#[test]
fn a_round_robin_with_a_large_limit_works_in_steps() {
    let mut machine = machine();
    let apply = |machine: &mut Machine, command: Command| {
        let space = willow_core::SpaceNumber::DEFAULT;
        let envelopes = vec![willow_core::Envelope { space, request_id: None, entropy: 1, command }];
        machine.apply(willow_core::Batch { time_ms: support::EPOCH_MS, envelopes });
    };
    let query: Query = "not (n < 20000) pick round robin \"c\" limit 1000".parse().expect("a well-formed query");
    let mut reading = Reading::new(items(&query).into(), 0);
    let page = loop {
        let _before = visits::take();
        let step = reading.step(&machine, 0).expect("no page token");
        assert!(visits::take() <= 3 * limits::READ_ROWS as u64);
        match step {
            Step::MoveCursor(command) => {
                let first = machine.read(&items(&query)).expect("the queue").items[0].id;
                apply(&mut machine, command.into());
                reading.cursor_moved(willow_core::cursor::Advanced { id: Some(first), more: 999 });
            }
            Step::Done(reply) => break QueryItems::reply(reply).expect("it belongs to the read"),
            _ => {}
        }
    };
    assert_eq!(page.items.len(), 1000);
}
