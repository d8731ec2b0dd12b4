//! A new rule on waiting items, when there are very many of them.

use willow_core::{
    limiter::{CounterView, GetRule, QueryCounters, Selector, State},
    queue::{Ack, Error},
};
use willow_query::Query;

use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, dequeue, item, of, q},
};

const CHANNELS: usize = 3000;
/// The items of each team.
const OF_TEAM: u64 = 750;

fn state(bench: &Bench) -> State {
    bench.logged.look(&GetRule { rule: Selector::Name("backlog".into()) }).state
}

/// The counters of team `a`.
fn counters(bench: &Bench) -> Vec<CounterView> {
    let query = Query { limit: 1000, .."team = \"a\"".parse().expect("a well-formed query") };
    bench.logged.look(&QueryCounters { query }).items
}

#[test]
fn a_new_rule_counts_very_many_channels_in_steps() {
    let mut bench = Bench::new(config());
    let key_values = |number: usize| format!("job={number} team={}", ["a", "b", "c", "d"][number % 4]);
    for number in 0..CHANNELS {
        bench.enqueue(item(&key_values(number), ""));
    }
    bench.rule("backlog", "team=* _willow_queue_waiting=true", OF_TEAM);
    let mut steps = 0;
    while state(&bench) == State::Counting {
        // Meanwhile, nobody has to wait, and nothing is refused. What changes is counted, wherever the search is.
        let taken = bench.take_one("team = \"a\" and job > 500");
        bench.ack(&taken);
        bench.enqueue(item(&key_values(4 * steps), "more"));
        steps += 1;
    }
    assert!(steps > 3, "{steps} steps");
    let waiting: u64 = counters(&bench).iter().map(|counter| counter.held).sum();
    assert_eq!(waiting, OF_TEAM);
    let refused = bench.try_enqueue(vec![item(&key_values(0), "")]).remove(0);
    assert!(matches!(refused, Err(Error::BacklogFull { .. })), "{refused:?}");

    // The counters go in steps, too. An item that leaves in between changes nothing.
    bench.delete_rule("backlog");
    bench.take(dequeue("", 10, 0));
    bench.logged.finish_jobs();
    assert!(
        counters(&bench).iter().all(|counter| counter.held == 1 && counter.key_values.reserved_keys().count() == 1)
    );
    check_replay_and_restore(&mut bench.logged, CHANNELS as u64 + 10);
}

/// A restored replica does not know the slots of channels that were gone before. They must not cost the others any work.
#[test]
fn all_replicas_count_the_waiting_items_for_a_new_rule_in_the_same_entries() {
    let mut bench = Bench::new(config());
    bench.enqueue(item("team=a", "stays"));
    for number in 0..200 {
        bench.try_enqueue((0..100).map(|other| item(&format!("b={number} c={other}"), "x")).collect());
    }
    while let taken @ [_, ..] = &*bench.take(dequeue("b >= 0", 100, 0)) {
        bench.apply(Ack { queue: q(), items: taken.iter().map(of).collect() }).unwrap();
    }
    let before = bench.logged.log.len() as u64;
    bench.rule("backlog", "_willow_queue_waiting=true team=*", 1);
    check_replay_and_restore(&mut bench.logged, before);
}
