//! The counters and histograms for Prometheus, and the bounds on their series.

use willow_core::{
    limits,
    queue::{CancelItem, Error, GetMeters, Meter, QueueConfig, UpdateQueue},
};
use willow_model::{Key, Value};

use super::{ack, bench, nack};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, item, q},
};

fn meters(bench: &Bench) -> Vec<Meter> {
    bench.logged.look(&GetMeters).into_iter().map(|(_, meter)| meter).collect()
}

/// The meter with these labels, or the one for all others.
fn meter(bench: &Bench, labels: Option<&[(&str, &str)]>) -> Option<Meter> {
    let label = |(key, value): &(&str, &str)| (Key::new(*key).expect("a short key"), Value::from(*value));
    let labels = labels.map(|labels| labels.iter().map(label).collect());
    meters(bench).into_iter().find(|meter| meter.labels == labels)
}

fn keys(names: &[&str]) -> Option<Vec<Key>> {
    names.iter().map(|name| Key::new(*name).ok()).collect()
}

#[test]
fn attempts_are_counted_by_task_even_without_records() {
    let mut bench = bench(QueueConfig { keep_records_ms: Some(0), keep_results_ms: Some(0), ..config() });
    for (waited_ms, worked_ms, how) in [(10, 11, ack(None)), (0, 251, nack("no", true)), (50, 0, nack("no", false))] {
        bench.enqueue(item("task=mail to=a", "x"));
        bench.logged.pass(waited_ms);
        let delivery = bench.take_one("");
        bench.logged.pass(worked_ms);
        bench.settle(&delivery, how, None);
    }
    let item = bench.enqueue(item("to=b", "x")).item;
    bench.logged.call(CancelItem { queue: q(), item, within: None });
    bench.restart();
    let mail = meter(&bench, Some(&[("task", "mail")])).expect("it has a series");
    assert_eq!((mail.completed, mail.failed, mail.retried, mail.cancelled), (1, 1, 1, 0));
    assert_eq!((&mail.waited.buckets[..3], mail.waited.sum_ms), (&[2, 1, 0][..], 60));
    assert_eq!((&mail.worked.buckets[..4], mail.worked.sum_ms), (&[1, 1, 0, 1][..], 262));
    assert_eq!(meter(&bench, Some(&[])), Some(Meter { labels: Some(vec![]), cancelled: 1, ..Meter::default() }));
}

#[test]
fn values_beyond_the_bounds_share_a_series_until_unused_ones_give_way() {
    // Neither records nor their timers may be needed for this.
    for keep_ms in [None, Some(0)] {
        let mut bench = bench(QueueConfig { keep_records_ms: keep_ms, keep_results_ms: keep_ms, ..config() });
        let complete = |bench: &mut Bench, task: &str| bench.run(item(&format!("task={task}"), "x"), ack(None));
        for number in 0..limits::METRIC_SERIES + 7 {
            complete(&mut bench, &format!("t{number}"));
        }
        assert_eq!(meters(&bench).len(), limits::METRIC_SERIES + 1);
        assert_eq!(meter(&bench, None).map(|other| other.completed), Some(7));

        bench.logged.pass(limits::METRIC_UNUSED_MS - 1);
        complete(&mut bench, "t0");
        bench.logged.pass(1);
        complete(&mut bench, "new");
        let completed = |task| meter(&bench, Some(&[("task", task)])).map(|meter| meter.completed);
        assert_eq!(["t0", "t1", "new"].map(completed), [Some(2), None, Some(1)], "{keep_ms:?}");
        check_replay_and_restore(&mut bench.logged, 100);
    }
}

#[test]
fn a_long_value_gets_no_series() {
    let mut bench = bench(config());
    bench.run(item(&format!("task={}", "x".repeat(limits::METRIC_VALUE_BYTES + 1)), "x"), ack(None));
    assert_eq!(meters(&bench).iter().map(|meter| (&meter.labels, meter.completed)).collect::<Vec<_>>(), [(&None, 1)]);
}

#[test]
fn only_other_metric_keys_reset_the_series() {
    let mut bench = bench(config());
    bench.run(item("task=a tenant=b", "x"), ack(None));
    bench.configure(|patch| patch.metric_keys = keys(&["task"]));
    assert_eq!(meters(&bench).len(), 1);
    bench.configure(|patch| patch.metric_keys = keys(&["tenant", "task"]));
    assert_eq!(meters(&bench), []);
    for (task, tenant) in [("a", "b"), ("b", "a")] {
        bench.run(item(&format!("task={task} tenant={tenant}"), "x"), ack(None));
        assert_eq!(meter(&bench, Some(&[("tenant", tenant), ("task", task)])).map(|meter| meter.completed), Some(1));
    }
    let config = QueueConfig { metric_keys: keys(&["a", "b", "c", "d"]), ..config() };
    let refused = bench.apply(UpdateQueue { queue: q(), config, if_match: None });
    assert!(matches!(Bench::error(refused), Error::OutOfBounds { .. }));
}

#[test]
fn many_tenants_do_not_hide_the_task() {
    let mut bench = bench(QueueConfig { metric_keys: keys(&["task", "tenant"]), ..config() });
    for number in 0..limits::METRIC_SERIES + 7 {
        bench.run(item(&format!("task=mail tenant=t{number}"), "x"), ack(None));
    }
    bench.run(item("task=ocr tenant=late", "x"), nack("no", true));
    let of = |task| meter(&bench, Some(&[("task", task), ("tenant", "_other")])).map(|it| (it.completed, it.failed));
    assert_eq!([of("mail"), of("ocr")], [Some((7, 0)), Some((0, 1))]);
    assert_eq!(meter(&bench, None), None);
}
