//! Which keys and values the matches of a query have.

use willow_core::{
    Reading, Refusal,
    facets::{FacetsOf, FindFacets},
    limits,
    queue::{Nack, PatchMetadata, Position},
    read::Step,
};
use willow_model::{Key, Value, fields, visits};
use willow_query::{Facets, Query};

use crate::support;
use crate::support::queue::{Bench, config, dequeue, item, q};

fn find(of: FacetsOf, query: &str, key: Option<&str>) -> FindFacets {
    let query: Query = query.parse().expect("a well-formed query");
    FindFacets { of, query, key: key.map(|key| Key::new(key).expect("a key")), prefix: "".into(), values: 3 }
}

/// `total | key count/values: value count, …`
fn shown(facets: Facets) -> String {
    let facet = |facet: willow_query::Facet| {
        let values: Vec<String> = facet.values.iter().map(|(value, count)| format!("{value} {count}")).collect();
        let values_count = facet.values_count.map_or_else(|| "?".to_owned(), |count| count.to_string());
        format!(" | {} {}/{values_count}: {}", facet.key, facet.count, values.join(", "))
    };
    let about = if facets.is_estimate { "about " } else { "" };
    let facets = format!("{about}{}{}", facets.total, facets.facets.into_iter().map(facet).collect::<String>());
    facets.replace('"', "")
}

fn items(bench: &Bench, query: &str, key: Option<&str>) -> String {
    shown(bench.logged.machine.read(&find(FacetsOf::Items(q()), query, key)).expect("a queue"))
}

/// Three items of the job `a` and one of `b` on Linux, and two of `a` on a Mac. One on Linux is being worked on.
fn bench() -> Bench {
    let mut bench = Bench::new(config());
    for (key_values, count) in [("job=a os=linux", 3), ("job=b os=linux", 1), ("job=a os=mac", 2)] {
        for _ in 0..count {
            bench.enqueue(item(key_values, ""));
        }
    }
    bench.take_one("os = \"linux\" and job = \"a\"");
    bench
}

#[test]
fn items_are_counted_and_not_their_channels() {
    let mut bench = bench();
    let all = "6 | job 6/2: a 5, b 1 | os 6/2: linux 4, mac 2";
    assert_eq!(items(&bench, "", None), all);
    assert_eq!(items(&bench, "order by os limit 1", None), all, "only the conditions matter");
    assert_eq!(items(&bench, "job = \"a\"", Some("os")), "5 | os 5/2: linux 3, mac 2");
    assert_eq!(items(&bench, "job = \"x\"", None), "0");
    assert_eq!(items(&bench, "", Some("x")), "6");
    // A channel without items has no part in it.
    let channel = bench.enqueue(item("job=c", "")).channel;
    let set = vec![(Key::new("tier").unwrap(), Some(Value::from(1_i64)))];
    bench.logged.call(PatchMetadata { queue: q(), channel, set, taints: None, if_match: None, only_removes: None });
    assert_eq!(items(&bench, "", Some("metadata.tier")), "7 | metadata.tier 1/1: 1 1");
    let taken = bench.take_one("job = \"c\"");
    bench.ack(&taken);
    assert_eq!(items(&bench, "", None), all);
    let channels = find(FacetsOf::Channels(q()), "", Some("job"));
    assert_eq!(shown(bench.logged.machine.read(&channels).unwrap()), "4 | job 4/3: a 2, b 1, c 1");
}

#[test]
fn fields_can_be_conditions_and_keys() {
    let bench = bench();
    let state = fields::key_of("state");
    assert_eq!(items(&bench, "", Some(&state)), "6 | _willow_state 6/2: waiting 5, in_flight 1");
    assert_eq!(items(&bench, "@state = \"in_flight\"", None), "1 | job 1/1: a 1 | os 1/1: linux 1");
    assert_eq!(items(&bench, "@attempts = 0", Some("os")), "5 | os 5/2: linux 3, mac 2");
    let attempts = fields::key_of("attempts");
    assert_eq!(items(&bench, "os = \"linux\"", Some(&attempts)), "4 | _willow_attempts 4/2: 0u64 3, 1u64 1");
    assert_eq!(items(&bench, "@attempts = 1", Some(&state)), "1 | _willow_state 1/1: in_flight 1");
}

#[test]
fn items_can_be_named() {
    let mut bench = bench();
    let (one, other) = (bench.enqueue(item("job=a os=mac", "")).item, bench.enqueue(item("job=z", "")).item);
    let ids = format!("ids [{one}, {other}]");
    assert_eq!(items(&bench, &ids, None), "2 | job 2/2: a 1, z 1 | os 1/1: mac 1");
    assert_eq!(items(&bench, &format!("job = \"z\" {ids}"), Some("job")), "1 | job 1/1: z 1");
    let state = fields::key_of("state");
    assert_eq!(items(&bench, &ids, Some(&state)), "2 | _willow_state 2/1: waiting 2");
}

#[test]
fn a_prefix_selects_values_or_keys() {
    let bench = bench();
    let with = |prefix: &str, key| FindFacets { prefix: prefix.into(), ..find(FacetsOf::Items(q()), "", key) };
    let read = |find: FindFacets| shown(bench.logged.machine.read(&find).unwrap());
    assert_eq!(read(with("l", Some("os"))), "4 | os 4/1: linux 4");
    assert_eq!(read(with("x", Some("os"))), "0");
    assert_eq!(read(with("j", None)), "6 | job 6/2: a 5, b 1");
    assert_eq!(read(with("w", Some("_willow_state"))), "5 | _willow_state 5/1: waiting 5");
}

#[test]
fn dead_letters_say_why_they_failed() {
    let mut bench = Bench::new(config());
    for reason in ["no network", "exit code 1", "no network"] {
        bench.enqueue(item("job=a", ""));
        for _ in 0..3 {
            let taken = bench.take_one("");
            let delivered = support::queue::of(&taken);
            let position = Some(Position::Front);
            let nack = Nack { queue: q(), delivered, delay_ms: None, position, reason: Some(reason.into()) };
            bench.logged.call(nack);
        }
    }
    assert!(bench.take(dequeue("", 1, 0)).is_empty());
    let reason = fields::key_of("reason");
    let letters = |query, key| shown(bench.logged.machine.read(&find(FacetsOf::DeadLetters(q()), query, key)).unwrap());
    assert_eq!(letters("", Some(&*reason)), "3 | _willow_reason 3/2: no network 2, exit code 1 1");
    assert_eq!(letters("@reason prefix \"exit\"", None), "1 | job 1/1: a 1");
}

/// If a channel has very many items, only some of them are tested. The others are taken to be like these.
#[test]
fn a_long_channel_is_estimated() {
    let mut bench = Bench::new(config());
    for part in 0..3 {
        let items = (0..1000).map(|at| item("job=a", if (part + at) % 2 == 0 { "data" } else { "" })).collect();
        assert!(bench.try_enqueue(items).iter().all(Result::is_ok));
    }
    assert_eq!(items(&bench, "", None), "3000 | job 3000/1: a 3000");
    assert_eq!(items(&bench, "@data_bytes > 0", None), "about 1500 | job 1500/1: a 1500");
}

/// While a step goes on, nothing can be changed. So it must not read many rows, however many there are.
#[test]
fn each_step_reads_a_limited_number_of_rows() {
    let mut bench = Bench::new(config());
    for thousand in 0..5 {
        let items = (0..1000).map(|at| item(&format!("job=a n={}", thousand * 1000 + at), "")).collect();
        assert!(bench.try_enqueue(items).iter().all(Result::is_ok));
    }
    let all = find(FacetsOf::Items(q()), "", None);
    let (mut reading, mut steps) = (Reading::new(all.into(), 0), 0);
    loop {
        let _before = visits::take();
        let step = reading.step(&bench.logged.machine, 0).expect("a queue");
        let read = visits::take();
        assert!(read <= 2 * limits::READ_ROWS as u64, "{read} rows in step {steps}");
        steps += 1;
        if step != Step::Continue {
            break;
        }
    }
    assert!(steps > 3, "{steps} steps");
}

#[test]
fn an_absent_queue_is_an_error() {
    let bench = bench();
    let absent = willow_core::limiter::Selector::Name("absent".into());
    let found = bench.logged.machine.read(&find(FacetsOf::Items(absent), "", None));
    assert!(matches!(found, Err(Refusal::Queue(_))), "{found:?}");
}
