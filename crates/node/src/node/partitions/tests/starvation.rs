//! Random loads under global limits. Work that is heavy, needs several limits, or has a worker that does not wait must start all the
//! same, while other partitions take whatever becomes free.

mod long_windows;
mod mixed;

use futures_util::future::{join, join_all};
use openraft::AsyncRuntime as _;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use willow_core::Outcome;
use willow_core::limiter::{CalendarPeriod, CreateRule, DeleteRule, FlowControl, Increment, Limit, Selector};
use willow_core::queue::{Delivery, Dequeue, Enqueue, NewItem, Order};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::GroupId;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms};

const LIMIT: u32 = 4;
/// Each has a partition of its own.
const TENANTS: u32 = 3;
const DEADLINE_MS: u64 = 1_500_000;
const HOUR_MS: u64 = 3_600_000;

/// What keeps a limit busy.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rivals {
    Items {
        wait_ms: u64,
        weight: u32,
    },
    Holds {
        wait_ms: u64,
    },
    /// Each item needs a hold under the next limit to finish.
    ItemsWithHolds,
}

impl Rivals {
    fn weight(self) -> u32 {
        if let Self::Items { weight, .. } = self { weight } else { 1 }
    }
}

/// What happens to a partitioned space while the work waits.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Nothing,
    Move,
    LenderCrashes,
    /// The lender crashes and restarts once in each such time.
    Failovers {
        every_ms: u64,
    },
    /// Another global rule is created or deleted every 700 ms, which voids all loans.
    RulesChange,
}

#[derive(Clone, Copy, Debug)]
struct Pool {
    /// An hour is one of the calendar.
    window_ms: Option<u64>,
    is_paced: bool,
    /// Whether it limits only tenant 0, so that it needs no loans.
    is_local: bool,
    rivals: Rivals,
    tenant: u32,
    job_ms: u64,
}

/// How the work of tenant 0 is asked for that needs all limits.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Asker {
    Waits,
    Polls {
        every_ms: u64,
    },
    /// It always finds an item that no limit concerns.
    IsBusy {
        every_ms: u64,
    },
    /// It would wait long, but soon gets such an item in another partition.
    WaitsBriefly {
        every_ms: u64,
    },
    /// It gets such an item after each long wait, and is then away for a moment.
    WaitsLong {
        for_ms: u64,
    },
    Hold,
}

#[derive(Clone, Debug)]
struct Load {
    pools: Vec<Pool>,
    asker: Asker,
    weight: u32,
    channels: u32,
    order: Order,
    names_tenant: bool,
    /// `None` in a plain space.
    event: Option<Event>,
}

impl Load {
    fn random(seed: u64) -> Self {
        fn pick<T: Clone>(random: &mut StdRng, all: &[T]) -> T {
            all.choose(random).unwrap().clone()
        }
        let random = &mut StdRng::seed_from_u64(seed);
        let every_ms = pick(random, &[300, 2_000, 9_000]);
        let (polls, is_busy) = (Asker::Polls { every_ms }, Asker::IsBusy { every_ms });
        let asker = pick(random, &[Asker::Waits, polls, is_busy, Asker::WaitsBriefly { every_ms }, Asker::Hold]);
        let asker = if seed % 7 == 2 { Asker::WaitsLong { for_ms: [4_000, 22_000][seed as usize % 2] } } else { asker };
        let mut pools = Vec::<Pool>::new();
        for _ in 0..pick(random, &[1, 2, 2, 3]) {
            let wait_ms = pick(random, &[0, 20_000]);
            // Otherwise, the clients would deadlock in a plain space, too.
            let may_nest = asker != Asker::Hold && pools.iter().all(|it| it.rivals != Rivals::ItemsWithHolds);
            let rivals = [
                Rivals::Items { wait_ms, weight: pick(random, &[1, 1, 3]) },
                Rivals::Holds { wait_ms },
                Rivals::ItemsWithHolds,
            ];
            let (is_local, window_ms) = (random.random_ratio(1, 6), pick(random, &[3_000, 3_000, 12_000]));
            pools.push(Pool {
                window_ms: random.random_ratio(1, 4).then_some(window_ms),
                is_paced: false,
                is_local,
                rivals: pick(random, &rivals[..2 + usize::from(may_nest)]),
                tenant: if is_local { 0 } else { random.random_range(0..TENANTS) },
                job_ms: pick(random, &[700, 3_000]),
            });
        }
        Self {
            pools,
            asker,
            weight: pick(random, &[1, 3, LIMIT]),
            channels: pick(random, &[1, 40]),
            order: pick(random, &[Order::Priority, Order::Random, Order::LongestIdle]),
            names_tenant: random.random(),
            event: Some(pick(
                random,
                &[Event::Nothing, Event::Nothing, Event::RulesChange, Event::Move, Event::LenderCrashes],
            ))
            .filter(|_| random.random_ratio(3, 4)),
        }
    }
}

/// What the clients have seen of one limit.
#[derive(Clone, Default)]
struct Seen {
    running: u32,
    starts: u32,
    last_start_ms: u128,
}

struct Run {
    shop: Shop,
    load: Load,
    seen: Mutex<Vec<Seen>>,
}

impl Run {
    async fn enqueue(&self, keys: impl IntoIterator<Item = String>, weight: u32) {
        self.enqueue_in(queue(), keys, weight).await;
    }

    async fn enqueue_in(&self, queue: Selector, keys: impl IntoIterator<Item = String>, weight: u32) {
        let mut items: Vec<_> =
            keys.into_iter().map(|keys| NewItem::new(key_values(&keys), [0].into(), "text/plain")).collect();
        items.iter_mut().for_each(|item| item.options.weight = Some(weight));
        self.shop.run(Enqueue { queue, items }).await;
    }

    async fn take(&self, query: &str, order: Order, wait_ms: u64) -> Option<Delivery> {
        self.take_from(queue(), query, order, wait_ms).await
    }

    async fn take_from(&self, queue: Selector, query: &str, order: Order, wait_ms: u64) -> Option<Delivery> {
        let (query, lease_ms) = (query.parse().unwrap(), Some(3_600_000));
        deliveries(self.shop.run(Dequeue { queue, query, order, lease_ms, ..dequeue(wait_ms) }).await).pop()
    }

    async fn hold(&self, keys: &str, amount: u32, wait_ms: u64) -> Option<Outcome> {
        let increment = Increment { key_values: key_values(keys), amount: amount.into(), ..hold(0, wait_ms) };
        self.shop.try_run(increment).await.ok()
    }

    /// Counts under a limit while the job runs.
    async fn using(&self, pool: usize, amount: u32, job: impl Future) {
        {
            let seen = &mut self.seen.lock()[pool];
            *seen = Seen { running: seen.running + amount, starts: seen.starts + 1, last_start_ms: now_ms() };
            assert!(seen.running <= LIMIT || self.load.pools[pool].window_ms.is_some(), "exceeded: {:?}", self.load);
        }
        job.await;
        self.seen.lock()[pool].running -= amount;
    }

    async fn run_hold(&self, (pool, tenant): (usize, u32), wait_ms: u64, job_ms: u64) -> bool {
        let tenant = if self.load.pools[pool].is_local { 0 } else { tenant };
        let Some(held) = self.hold(&format!("tenant=t{tenant} p{pool}=1"), 1, wait_ms).await else { return false };
        self.using(pool, 1, sleep_ms(job_ms)).await;
        self.shop.run(release_hold(&held)).await;
        true
    }

    async fn run_item(&self, (pool, tenant): (usize, u32), wait_ms: u64, job: impl Future) -> bool {
        let query = format!("tenant = \"t{tenant}\" and rival = {pool}");
        let Some(delivery) = self.take(&query, Order::Priority, wait_ms).await else { return false };
        self.enqueue([format!("tenant=t{tenant} rival={pool} p{pool}=1")], self.load.pools[pool].rivals.weight()).await;
        self.using(pool, self.load.pools[pool].rivals.weight(), job).await;
        self.shop.run(ack(&delivery)).await;
        true
    }

    /// Never returns.
    async fn rival(&self, (pool, tenant): (usize, u32), number: u64) {
        let Pool { rivals, job_ms, .. } = self.load.pools[pool];
        self.enqueue([format!("tenant=t{tenant} rival={pool} p{pool}=1")], self.load.pools[pool].rivals.weight()).await;
        let (own, job_ms) = ((pool, tenant), job_ms + number * job_ms / 7);
        loop {
            let nested = async {
                sleep_ms(job_ms).await;
                while !self.run_hold(((pool + 1) % self.load.pools.len(), tenant), 20_000, 100).await {}
            };
            let has_run = match rivals {
                Rivals::Items { wait_ms, .. } => self.run_item(own, wait_ms, async { sleep_ms(job_ms).await }).await,
                Rivals::Holds { wait_ms } => self.run_hold(own, wait_ms, job_ms).await,
                Rivals::ItemsWithHolds => self.run_item(own, 20_000, nested).await,
            };
            sleep_ms(if has_run { 1 } else { 300 }).await;
        }
    }

    /// Never returns.
    async fn rivals(&self) {
        let rivals = self.load.pools.iter().enumerate().flat_map(|(at, pool)| {
            let count = if pool.rivals == Rivals::ItemsWithHolds { LIMIT - 1 } else { LIMIT + 1 };
            (0..count).map(move |number| self.rival((at, pool.tenant), number.into()))
        });
        join_all(rivals).await;
    }

    /// The starts under each limit from now on.
    async fn starts_in(&self, ms: u64) -> Vec<u32> {
        self.seen.lock().iter_mut().for_each(|seen| seen.starts = 0);
        sleep_ms(ms).await;
        self.seen.lock().iter().map(|seen| seen.starts).collect()
    }

    /// Returns when the work has run that needs all limits.
    async fn ask(&self) {
        let Load { ref pools, asker, weight, channels, ref order, names_tenant, .. } = self.load;
        let keys = (0..pools.len()).fold("tenant=t0 own=1".to_owned(), |keys, pool| format!("{keys} p{pool}=1"));
        let job = || join_all((0..pools.len()).map(|pool| self.using(pool, weight, sleep_ms(500))));
        let (wait_ms, pause_ms) = match asker {
            Asker::Waits => (30_000, 1),
            Asker::Polls { every_ms } | Asker::IsBusy { every_ms } => (0, every_ms),
            Asker::WaitsBriefly { every_ms } => (30_000, every_ms),
            Asker::WaitsLong { .. } => (30_000, 4_000),
            Asker::Hold => {
                let held = self.hold(&keys, weight, 3_600_000).await.unwrap();
                job().await;
                self.shop.run(release_hold(&held)).await;
                return;
            }
        };
        self.enqueue((0..channels).map(|number| format!("{keys} n={number}")), weight).await;
        let query = if names_tenant { "own = 1 and tenant = \"t0\"" } else { "own = 1" };
        loop {
            if matches!(asker, Asker::IsBusy { .. }) {
                self.enqueue((0..TENANTS).map(|tenant| format!("tenant=t{tenant} own=1")), 1).await;
            }
            let other_work = async {
                match asker {
                    Asker::WaitsBriefly { .. } => sleep_ms(100).await,
                    Asker::WaitsLong { for_ms } => sleep_ms(for_ms).await,
                    _ => return,
                }
                self.enqueue([format!("tenant=t{} own=1", u8::from(!names_tenant))], 1).await;
            };
            if let (Some(delivery), ()) = join(self.take(query, order.clone(), wait_ms), other_work).await {
                let is_limited = delivery.key_values.get("n").is_some();
                if is_limited {
                    job().await;
                }
                self.shop.run(ack(&delivery)).await;
                if is_limited {
                    return;
                }
            }
            sleep_ms(pause_ms).await;
        }
    }

    async fn cause_event(&self, cluster: &mut Cluster, after_ms: u64) {
        sleep_ms(if self.load.event == Some(Event::RulesChange) { 0 } else { after_ms }).await;
        match self.load.event {
            Some(Event::RulesChange) => loop {
                let (name, key_values) = ("other".into(), key_values("other=1"));
                self.shop.run(CreateRule { name, key_values, ..global(Limit::At(1)) }).await;
                sleep_ms(700).await;
                let rule = Selector::Name("other".into());
                self.shop.run(DeleteRule { rule, if_match: None, successor: None }).await;
                sleep_ms(700).await;
            },
            Some(Event::Move) => drop(self.shop.change(isolate(0)).await),
            Some(Event::LenderCrashes) => {
                let lender = cluster.leader(GroupId::DATA).unwrap();
                crash(cluster, &self.shop, lender).await;
            }
            Some(Event::Failovers { every_ms }) => loop {
                let (lender, next_ms) = (cluster.leader(GroupId::DATA).unwrap(), now_ms() + u128::from(every_ms));
                self.shop.crash(cluster, lender).await;
                sleep_ms(2_000).await;
                self.shop.restart(cluster, lender).await;
                while now_ms() < next_ms || cluster.leader(GroupId::DATA).is_none() {
                    sleep_ms(100).await;
                }
            },
            _ => {}
        }
    }

    /// How long the work has waited. The others must go on after its worker has left.
    async fn measure(&self) -> u128 {
        sleep_ms(2_000).await;
        let began_ms = now_ms();
        self.ask().await;
        let ended_ms = now_ms();
        while self.seen.lock().iter().any(|seen| seen.last_start_ms < ended_ms) {
            assert!(now_ms() < ended_ms + 60_000, "the others have stopped: {:?}", self.load);
            sleep_ms(500).await;
        }
        ended_ms - began_ms
    }
}

/// A space with the limits of a load.
async fn begin(load: Load) -> (Cluster, Run) {
    let has_failover = matches!(load.event, Some(Event::LenderCrashes | Event::Failovers { .. }));
    let cluster = Cluster::of(if has_failover { 3 } else { 1 }).await;
    let shop = Shop::create(&cluster).await;
    // Of equal turns, that of the first partition is served first. This must not help tenant 0.
    let isolated = (1..TENANTS).chain((load.event == Some(Event::RulesChange)).then_some(0));
    for change in [resize(1)].into_iter().chain(isolated.map(isolate)).filter(|_| load.event.is_some()) {
        shop.change(change).await;
    }
    for (number, pool) in load.pools.iter().enumerate() {
        let limit = match pool.window_ms {
            Some(HOUR_MS) => Limit::each(CalendarPeriod::Hour, Some(LIMIT.into())),
            window_ms => Limit::new(Some(LIMIT.into()), window_ms),
        };
        let flow = FlowControl { burst: pool.is_paced.then_some(1), ..FlowControl::OFF };
        let keys = format!("p{number}=1{}", if pool.is_local { " tenant=t0" } else { "" });
        let (name, key_values) = (format!("p{number}").into(), key_values(&keys));
        shop.run(CreateRule { name, key_values, flow, ..global(limit) }).await;
    }
    (cluster, Run { shop, seen: Mutex::new(vec![Seen::default(); load.pools.len()]), load })
}

/// `None` if the work starves.
async fn waited_ms(load: Load, deadline_ms: u64) -> Option<u128> {
    let (mut cluster, run) = begin(load).await;
    tokio::select! {
        biased;
        waited_ms = run.measure() => Some(waited_ms),
        _ = join(run.rivals(), run.cause_event(&mut cluster, 7_000)) => None,
        () = sleep_ms(deadline_ms) => None,
    }
}

#[test]
fn no_work_starves_under_global_limits() {
    let starves = |seed: &u64| {
        let load = Load::random(*seed);
        let waited_ms = SimRuntime::with_seed(*seed).block_on(Box::pin(waited_ms(load.clone(), DEADLINE_MS)));
        println!("seed {seed}: {waited_ms:?} ms, {load:?}");
        waited_ms.is_none()
    };
    let starved: Vec<u64> = seeds(24).filter(starves).collect();
    assert!(starved.is_empty(), "seeds: {starved:?}");
}

/// The starts per minute under each limit, before and after work has come that a long job blocks in the `stuck` one.
async fn starts_beside_long_job(load: Load, stuck: usize) -> [Vec<u32>; 2] {
    let (_cluster, run) = begin(load).await;
    let keys = format!("tenant=t{} p{stuck}=1 long=1", run.load.pools[stuck].tenant);
    run.enqueue([keys], 1).await;
    run.take("long = 1", Order::Priority, 20_000).await.expect("nothing else runs");
    let measure = async {
        let before = run.starts_in(60_000).await;
        let after = async {
            sleep_ms(150_000).await;
            run.starts_in(60_000).await
        };
        tokio::select! {
            biased;
            after = after => [before, after],
            () = run.ask() => unreachable!("it does not fit"),
        }
    };
    tokio::select! {
        biased;
        starts = measure => starts,
        () = run.rivals() => unreachable!("they never stop"),
    }
}

#[test]
fn failure_181_work_that_a_long_job_blocks_keeps_no_other_global_limit_idle() {
    let is_idle = |seed: &u64| {
        let (mut load, stuck) = (Load::random(*seed), *seed as usize % 2);
        load.pools.resize(load.pools.len().max(2), items_of(1));
        for pool in load.pools.iter_mut().filter(|pool| pool.rivals == Rivals::ItemsWithHolds) {
            pool.rivals = items_of(0).rivals;
        }
        (load.pools[stuck].window_ms, load.weight, load.event) = (None, LIMIT, Some(Event::Nothing));
        let [before, after] =
            SimRuntime::with_seed(*seed).block_on(Box::pin(starts_beside_long_job(load.clone(), stuck)));
        println!("seed {seed}: {before:?} and then {after:?} starts, {load:?}");
        (0..before.len()).any(|pool| pool != stuck && 4 * after[pool] < 3 * before[pool])
    };
    let idle: Vec<u64> = seeds(4).chain([52, 56]).filter(is_idle).collect();
    assert!(idle.is_empty(), "seeds: {idle:?}");
}

fn items_of(tenant: u32) -> Pool {
    Pool {
        window_ms: None,
        is_paced: false,
        is_local: false,
        rivals: Rivals::Items { wait_ms: 20_000, weight: 1 },
        tenant,
        job_ms: 3_000,
    }
}

/// Whether work that needs the whole of each limit starts in this time.
async fn starts_within(deadline_ms: u64, pools: Vec<Pool>, asker: Asker, event: Option<Event>) -> bool {
    let load = Load { pools, asker, weight: LIMIT, channels: 1, order: Order::Priority, names_tenant: false, event };
    Box::pin(waited_ms(load, deadline_ms)).await.is_some()
}

#[test]
fn failure_168_a_loan_lasts_until_the_next_poll() {
    let every_ms = 2_000;
    for asker in [Asker::Polls { every_ms }, Asker::IsBusy { every_ms }, Asker::WaitsBriefly { every_ms }] {
        catches(&[Bug::NothingKeptForPolls], || starts_within(60_000, vec![items_of(1)], asker, Some(Event::Nothing)));
    }
}

#[test]
fn failure_186_capacity_adds_up_across_the_waits_of_a_worker() {
    for for_ms in [4_000, 22_000] {
        let pools = || vec![Pool { job_ms: 40_000, ..items_of(1) }];
        let starts = || starts_within(200_000, pools(), Asker::WaitsLong { for_ms }, Some(Event::Nothing));
        catches(if for_ms > 10_000 { &[Bug::AnsweredWorkerLosesTurn] } else { &[] }, starts);
    }
}

#[test]
fn failure_169_work_gets_two_loans_at_once() {
    for asker in [Asker::Waits, Asker::Hold] {
        let pools = || vec![items_of(1), items_of(2)];
        catches(&[Bug::LoansNeverMeet], || starts_within(90_000, pools(), asker, Some(Event::Nothing)));
    }
}

#[test]
fn failure_169_holds_do_not_use_up_a_window_whenever_an_item_waits_for_a_slot() {
    for window_ms in [Some(3_000), Some(60_000)] {
        let holds = Pool { window_ms, rivals: Rivals::Holds { wait_ms: 20_000 }, ..items_of(2) };
        catches(&[Bug::LoansNeverMeet], || starts_within(1_200_000, vec![items_of(1), holds], Asker::Waits, None));
    }
}

#[test]
fn failure_170_a_reservation_outlasts_changes_of_other_rules() {
    for asker in [Asker::Waits, Asker::Hold, Asker::Polls { every_ms: 9_000 }] {
        let starts = || starts_within(60_000, vec![items_of(1)], asker, Some(Event::RulesChange));
        catches(&[Bug::LenderForgetsTurns], starts);
    }
}

#[test]
fn a_partition_that_needs_no_larger_loan_to_go_on_still_takes_turns() {
    catches(&[], || async {
        let (_cluster, shop) = &partitioned(1, 1).await;
        shop.change(isolate(0)).await;
        shop.run(global(Limit::At(5))).await;
        let light = shop.run(hold(0, 0)).await;
        let heavy = || Increment { amount: 3, ..hold(1, 60_000) };
        let first = shop.run(heavy()).await;
        sleep_ms(5_000).await;
        shop.run(release_hold(&shop.run(hold(0, 0)).await)).await;
        shop.run(release_hold(&light)).await;
        let others = join_all((0..3).map(|_| async {
            for _ in 0..20 {
                let held = shop.run(heavy()).await;
                sleep_ms(500).await;
                shop.run(release_hold(&held)).await;
            }
        }));
        let own = async {
            sleep_ms(1_000).await;
            shop.run(release_hold(&first)).await;
            shop.try_run(hold(0, 10_000)).await.is_ok()
        };
        join(others, own).await.1
    });
}
