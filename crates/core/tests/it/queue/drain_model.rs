//! A few items and holds under random limits and shares. When nothing new comes, all of them are served, and no waiter is left.

use willow_core::{
    limiter::{CreateOverride, Increment, Limit, Selector},
    queue::{Dequeue, NewItem, PauseKind},
};

use super::contention::{Workers, dice, orders, worker};
use crate::support::{
    check_replay_and_restore, kv, pattern,
    queue::{Bench, config, item, with},
};

const KEYS: [&str; 3] = ["a", "b", "c"];
/// No item or hold is heavier than the smallest limit.
const HEAVIEST: u64 = 3;
const STEPS: u64 = 40;
/// Shorter than the time after which claims are checked, so that it does not hide a lost wake-up.
const PATIENCE_MS: u64 = 1500;

fn with_limits(draw: &mut impl FnMut(u64) -> u64) -> Bench {
    let mut bench = Bench::new(config());
    for key in KEYS {
        let limit = Limit::new(Some(HEAVIEST + draw(2)), [None, None, Some(100), Some(300)][draw(4) as usize]);
        bench.rule_with(key, &format!("{key}=x"), limit);
        for team in ["s", "t"].into_iter().take(draw(3) as usize) {
            let share = CreateOverride {
                rule: Selector::Name(key.into()),
                name: team.into(),
                key_values: pattern(&format!("team={team}")),
                limit: Limit::Unlimited,
                guarantee: Some(1 + u64::from(team == "s") * draw(2)),
                anchor: None,
            };
            bench.apply(share).expect("the guarantees fit");
        }
    }
    bench
}

fn key_values(draw: &mut impl FnMut(u64) -> u64) -> String {
    let chosen = 1 + draw(7);
    let keys = KEYS.iter().enumerate().filter(|(at, _)| chosen >> at & 1 == 1).map(|(_, key)| format!("{key}=x"));
    let team = format!("team={}", ["s", "s", "t", "n"][draw(4) as usize]);
    keys.chain([team]).collect::<Vec<_>>().join(" ")
}

/// Ends what runs until nothing more starts. Returns how many items and holds still wait.
fn left_in_the_end(workers: &mut Workers, expected: usize, serve: impl Fn(&mut Workers)) -> usize {
    let (mut left, mut idle_ms) = (usize::MAX, 0);
    while left > 0 && idle_ms < PATIENCE_MS {
        match workers.running.pop() {
            Some(done) => workers.bench.ack(&done),
            None => workers.bench.logged.pass(50),
        }
        serve(workers);
        let before = std::mem::replace(&mut left, expected - workers.starts.len() + workers.waiting_increments());
        idle_ms = if left < before { 0 } else { idle_ms + 50 };
    }
    left
}

/// Whether everything was served.
fn drains(seed: u64) -> bool {
    let mut draw = dice(seed);
    let request = |_| Dequeue {
        max_items: 1,
        lease_ms: Some(3_600_000),
        wait_ms: 3_600_000,
        ..worker("", orders()[draw(6) as usize].clone())
    };
    let mut requests: Vec<_> = (0..=seed % 3).map(request).collect();
    let poll = requests.pop_if(|_| seed % 7 < 2).map(|request| Dequeue { wait_ms: 0, ..request });
    let serve = |workers: &mut Workers| {
        workers.receive();
        poll.iter().for_each(|poll| workers.poll(poll));
        workers.receive();
    };
    let (mut workers, mut expected) = (Workers::new(with_limits(&mut draw), requests), 0);
    let mut is_paused = false;
    for _ in 0..STEPS {
        match draw(12) {
            0..4 => {
                let options = (Some(1 + draw(HEAVIEST) as u32), Some(draw(3) as i32));
                let new = with(item(&key_values(&mut draw), ""), |it| (it.weight, it.priority) = options);
                workers.bench.enqueue(NewItem { delay_ms: 100 * u64::from(draw(4) == 0), ..new });
                expected += 1;
            }
            4 if seed.is_multiple_of(2) => {
                let (key_values, amount) = (kv(&key_values(&mut draw)), 1 + draw(HEAVIEST));
                let (hold_ttl_ms, (owner, within, costs)) = (Some(100), Default::default());
                workers.increment(Increment {
                    key_values,
                    amount,
                    hold_ttl_ms,
                    wait_ms: 3_600_000,
                    owner,
                    within,
                    costs,
                });
            }
            5..8 if !workers.running.is_empty() => {
                let done = workers.running.remove(draw(workers.running.len() as u64) as usize);
                if draw(4) == 0 {
                    workers.bench.release(&done);
                    expected += 1;
                } else {
                    workers.bench.ack(&done);
                }
            }
            8 if seed % 5 == 1 => {
                let query = Some(r#"team = "s""#);
                is_paused = !is_paused;
                if is_paused { workers.bench.pause(query, PauseKind::Dequeue) } else { workers.bench.resume(query) }
            }
            8 if seed % 5 == 2 => workers.bench.set_limit(KEYS[draw(3) as usize], HEAVIEST + draw(3)),
            _ => workers.bench.logged.pass(draw(120)),
        }
        serve(&mut workers);
    }
    if is_paused {
        workers.bench.resume(Some(r#"team = "s""#));
    }
    let left = left_in_the_end(&mut workers, expected, serve);
    if seed.is_multiple_of(100) {
        check_replay_and_restore(&mut workers.bench.logged, seed);
    }
    left == 0
}

#[test]
fn everything_is_served_in_the_end() {
    let number = |name| std::env::var_os(name).map(|text| text.to_str().expect("text").parse().expect("a number"));
    let first: u64 = number("FIRST_DRAIN_SEED").unwrap_or(0);
    let stuck: Vec<_> = (first..first + number("DRAIN_SEEDS").unwrap_or(1000)).filter(|seed| !drains(*seed)).collect();
    assert!(stuck.is_empty(), "these seeds are stuck: {stuck:?}");
}
