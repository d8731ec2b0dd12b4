//! Under a busy limit, heavy items start and all tenants get their turns, in every order and with every kind of worker.

use willow_core::{
    Command, LogVersion, Outcome,
    limiter::{Check, CheckEntry, Increment, Limit, WindowBound},
    queue::{self, Delivery, Dequeue, Order},
};
use willow_model::Key;

use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, dequeue, item, with},
    recording,
};

const WORKERS: usize = 4;
const TENANTS: u64 = 5;
/// Each light item that starts is replaced by a new one, so the backlog never ends.
const BACKLOG: u64 = 20;
/// The heavy item has starved if so many others finish before it starts.
const STARVED: u64 = 300;

#[derive(Clone, Debug)]
struct Scenario {
    order: Order,
    /// Whether idle workers wait at the server. Otherwise, they poll after each acknowledgement.
    waits: bool,
    /// Whether some tenants are under no limit. Their items keep moving the cursor.
    has_unlimited: bool,
    seed: u64,
}

impl Scenario {
    /// The number of items that finish before the heavy one starts, or [`STARVED`].
    fn finished_before_heavy(&self, version: LogVersion) -> u64 {
        let mut bench = with_limit(version, 2);
        (0..BACKLOG).for_each(|number| self.add_light(&mut bench, number));
        let (mut running, mut waiting) = (Vec::new(), 0);
        self.use_idle_workers(&mut bench, &mut running, &mut waiting);
        let heavy = item(&format!("pool=db tenant=heavy{}", self.seed), "heavy");
        bench.enqueue(with(heavy, |options| options.weight = Some(2)));
        let mut random = self.seed;
        for finished in 0..STARVED {
            if running.iter().any(|delivery| data(delivery) == "heavy") {
                check_replay_and_restore(&mut bench.logged, self.seed);
                return finished;
            }
            let done = finish_one(&mut bench, &mut running, &mut random);
            self.add_light(&mut bench, data(&done).parse().expect("a light item"));
            self.use_idle_workers(&mut bench, &mut running, &mut waiting);
        }
        STARVED
    }

    /// The tenants of the first 120 items that start under the limit. Each tenant has a long backlog of one weight.
    fn starts(&self, limit: u64, tenants: &[(char, u32)], has_many_channels: bool) -> String {
        let mut bench = with_limit(LogVersion::NEWEST, limit);
        let add_unlimited = |bench: &mut Bench, count| {
            bench.try_enqueue(vec![item("pool=other tenant=u", ""); count]);
        };
        if self.has_unlimited {
            add_unlimited(&mut bench, 2 * WORKERS);
        }
        for (tenant, weight) in tenants {
            let new = |number| {
                let key_values = format!("pool=db tenant={tenant} n={}", if has_many_channels { number } else { 0 });
                with(item(&key_values, &tenant.to_string()), |options| options.weight = Some(*weight))
            };
            bench.try_enqueue((0..120).map(new).collect());
        }
        let (mut running, mut waiting, mut random, mut starts) = (Vec::new(), 0, self.seed, String::new());
        while starts.len() < 120 {
            let before = running.len();
            self.use_idle_workers(&mut bench, &mut running, &mut waiting);
            starts.extend(running[before..].iter().map(data));
            if data(&finish_one(&mut bench, &mut running, &mut random)).is_empty() {
                add_unlimited(&mut bench, 1);
            }
        }
        starts
    }

    fn add_light(&self, bench: &mut Bench, number: u64) {
        let tenant = number % TENANTS;
        let pool = if self.has_unlimited && tenant % 2 == 1 { "other" } else { "db" };
        bench.enqueue(item(&format!("pool={pool} tenant=t{tenant}"), &number.to_string()));
    }

    fn use_idle_workers(&self, bench: &mut Bench, running: &mut Vec<Delivery>, waiting: &mut usize) {
        let request = Dequeue { order: self.order.clone(), ..dequeue("", 1, if self.waits { 60_000 } else { 0 }) };
        let mut replies: Vec<_> = (running.len() + *waiting..WORKERS).map(|_| bench.apply(request.clone())).collect();
        *waiting += replies.iter().filter(|reply| matches!(reply, Ok(Outcome::Waiting(_)))).count();
        let resolved = bench.logged.take_resolved();
        *waiting -= resolved.len();
        replies.splice(0..0, resolved.into_iter().map(|(_, reply)| reply));
        for reply in replies {
            if let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = reply {
                running.extend(deliveries);
            }
        }
    }
}

fn with_limit(version: LogVersion, limit: u64) -> Bench {
    let mut bench = Bench::with_version(version, config());
    bench.rule("db", "pool=db", limit);
    bench
}

/// Acknowledges one of the two oldest deliveries. The seed 0 gives a steady rhythm.
fn finish_one(bench: &mut Bench, running: &mut Vec<Delivery>, random: &mut u64) -> Delivery {
    *random = random.wrapping_mul(6_364_136_223_846_793_005);
    let done = running.remove((*random >> 33) as usize % running.len().min(2));
    bench.ack(&done);
    done
}

fn scenarios() -> impl Iterator<Item = Scenario> {
    let fair = Order::fair(Key::new("tenant").expect("a key"), vec![]);
    let round_robin = Order::RoundRobin { cursor: "c".into() };
    let orders = [Order::Priority, Order::Oldest, Order::Random, Order::LongestIdle, fair, round_robin];
    let variants = || (0..16).map(|bits| (bits & 1 == 0, bits & 2 == 0, bits >> 2));
    orders.into_iter().flat_map(move |order| {
        variants().map(move |(waits, has_unlimited, seed)| Scenario {
            order: order.clone(),
            waits,
            has_unlimited,
            seed,
        })
    })
}

/// A check and an increment of one unit under `api=llm`.
pub(super) fn light_requests() -> [Command; 2] {
    let (key_values, (hold_ttl_ms, wait_ms, owner, within, costs)) = (kv("api=llm"), Default::default());
    let entries =
        vec![CheckEntry { key_values: key_values.clone(), amount: 1, costs: Default::default(), is_used: false }];
    let check = Check { entries, bound: WindowBound { max_bytes: u64::MAX, fails_open: false } };
    let increment = Increment { key_values, amount: 1, hold_ttl_ms, wait_ms, owner, within, costs };
    [check.into(), increment.into()]
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let scenario = scenarios().nth(seed as usize % scenarios().count()).expect("it is in range");
    let mut bench = with_limit(LogVersion::NEWEST, 4);
    bench.rule_with("llm", "api=llm", Limit::new(Some(6), Some(2_000)));
    let (mut running, mut waiting, mut random) = (Vec::new(), 0, seed);
    let [check, increment] = light_requests();
    recording::play(seed, recording::STEPS, &(0..12, 0..TENANTS, 1..5_u32), |&(kind, tenant, weight)| match kind {
        0..3 => {
            let api = if tenant % 2 == 0 { "llm" } else { "other" };
            let new = item(&format!("pool=db api={api} tenant=t{tenant}"), "");
            bench.enqueue(with(new, |options| options.weight = Some(weight)));
        }
        3..5 => scenario.use_idle_workers(&mut bench, &mut running, &mut waiting),
        5..8 if !running.is_empty() => drop(finish_one(&mut bench, &mut running, &mut random)),
        8 => drop(bench.apply(check.clone())),
        9 => drop(bench.apply(increment.clone())),
        _ => bench.logged.pass(200 * u64::from(weight)),
    });
    bench.logged.log
}

#[test]
fn a_heavy_item_starves_in_no_order() {
    let late = |version| -> Vec<_> {
        let finished = scenarios().map(|scenario| (scenario.finished_before_heavy(version), scenario));
        finished.filter(|(finished, _)| *finished > 3 * BACKLOG).collect()
    };
    let late_now = late(LogVersion::NEWEST);
    assert!(late_now.is_empty(), "{late_now:?}");
    assert!(late(LogVersion(11)).iter().any(|(finished, _)| *finished == STARVED), "an older log keeps its behaviour");
}

#[test]
fn a_heavy_item_does_not_wait_for_the_backlog_of_other_tenants() {
    let has_turns = |scenario: &Scenario| matches!(scenario.order, Order::Fair(_) | Order::RoundRobin { .. });
    for scenario in scenarios().filter(|scenario| has_turns(scenario) && !scenario.has_unlimited) {
        let finished = scenario.finished_before_heavy(LogVersion::NEWEST);
        assert!(finished <= TENANTS + 2, "it waits for one round and for what runs then, not {finished}: {scenario:?}");
    }
}

#[test]
fn tenants_of_all_weights_get_their_turns() {
    let mut unfair = Vec::new();
    let has_turns = |scenario: &Scenario| !matches!(scenario.order, Order::Priority | Order::Oldest);
    for scenario in scenarios().filter(|scenario| has_turns(scenario) && scenario.seed < 2) {
        let is_fair = matches!(scenario.order, Order::Fair(_));
        for (limit, tenants) in [
            (4, &[('a', 1), ('H', 3), ('b', 1), ('K', 3)][..]),
            (4, &[('a', 1), ('M', 2), ('H', 4)]),
            (1, &[('a', 1), ('b', 1), ('c', 1)]),
            (2, &[('a', 1), ('H', 2)]),
        ] {
            for has_many_channels in [false, true].into_iter().filter(|has_many| is_fair || !has_many) {
                let starts = scenario.starts(limit, tenants, has_many_channels);
                let percent = if scenario.order == Order::Random { 40 } else { 70 };
                let least = starts.len() / tenants.len() * percent / 100;
                if tenants.iter().any(|(tenant, _)| starts.matches(*tenant).count() < least) {
                    unfair.push(format!("{scenario:?}: {starts}"));
                }
            }
        }
    }
    assert!(unfair.is_empty(), "{unfair:#?}");
}

#[test]
fn a_trickle_of_checks_or_increments_does_not_starve_a_heavy_item() {
    let [check, increment] = light_requests();
    let starts = |version, light: Command| {
        let mut bench = with_limit(version, 1);
        bench.rule_with("llm", "api=llm", Limit::new(Some(10), Some(2_000)));
        for round in 0..12 {
            let _refused = bench.apply(light.clone());
            if round == 2 {
                bench.enqueue(with(item("api=llm", "heavy"), |options| options.weight = Some(9)));
                bench.wait(dequeue("", 1, 60_000));
            }
            bench.logged.pass(500);
        }
        check_replay_and_restore(&mut bench.logged, 0);
        !bench.handed().is_empty()
    };
    assert!(starts(LogVersion::NEWEST, check) && starts(LogVersion::NEWEST, increment.clone()));
    assert!(!starts(LogVersion(16), increment));
}
