//! A heavy item starts while light ones keep its limit busy, in every order and with every kind of worker.

use willow_core::{
    LogVersion, Outcome, machine,
    queue::{self, Delivery, Dequeue, Order},
};
use willow_model::Key;

use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, data, dequeue, item, with},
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
        let mut bench = Bench::new(config());
        bench.apply(machine::Command::RaiseVersion { to: version }).expect("there are no older nodes");
        bench.rule("db", "pool=db", 2);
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
            // The oldest is the likeliest to finish, and the seed 0 gives a steady rhythm.
            random = random.wrapping_mul(6_364_136_223_846_793_005);
            let done = running.remove((random >> 33) as usize % running.len().min(2));
            bench.ack(&done);
            self.add_light(&mut bench, data(&done).parse().expect("a light item"));
            self.use_idle_workers(&mut bench, &mut running, &mut waiting);
        }
        STARVED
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
