//! Clients that each need some of the limits, in any amount. All are rivals of each other, and none may starve.

use willow_core::limiter::CreateOverride;
use willow_core::queue::{Ack, CreateQueue, Pause, PauseKind, Purge};

use super::*;
use crate::testing::queue::create;

const QUEUES: u32 = 3;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Just long enough to count as a long window.
const WINDOW_MS: u64 = 61_000;

fn queue_name(number: u32) -> String {
    format!("q{number}")
}

/// What an operator keeps doing to the items of some clients. These may starve, but no others.
#[derive(Clone, Copy, Debug)]
enum Withdrawal {
    /// Adds items in new channels, and removes all that still wait after this time.
    Purges { after_ms: u64 },
    /// Pauses their channels for a moment.
    Pauses { every_ms: u64 },
}

/// Clients that ask for the same work again and again.
#[derive(Clone, Copy, Debug)]
struct Clients {
    asker: Asker,
    /// A bit for each limit.
    limits: u32,
    weight: u32,
    tenant: u32,
    queue: u32,
    count: u64,
    job_ms: u64,
    /// Items that wait in the channel of each client, beside the one that it has just added.
    backlog: usize,
    /// An index into [`Clients::order`].
    order: usize,
    /// Its holds do not wait, so they may starve.
    is_impatient: bool,
    /// That of its share of the first limit, or 0.
    guarantee: u32,
    /// Older channels of the same workers that also need a limit which is [used up](use_up_limit).
    blocked: u32,
    withdrawal: Option<Withdrawal>,
}

impl Clients {
    fn random(random: &mut StdRng, limits: usize) -> Self {
        let every_ms = *[300, 4_000].choose(random).unwrap();
        let pauses = *[Asker::WaitsBriefly { every_ms }, Asker::WaitsLong { for_ms: 22_000 }].choose(random).unwrap();
        let askers = [Asker::Hold, Asker::Hold, Asker::Waits, Asker::Waits, Asker::Polls { every_ms }, pauses];
        let asker = *askers.choose(random).unwrap();
        Self {
            asker,
            order: random.random_range(0..8),
            is_impatient: asker == Asker::Hold && random.random_ratio(1, 4),
            guarantee: 0,
            limits: random.random_range(1..1 << limits),
            weight: *[1, 1, 2, 3, LIMIT].choose(random).unwrap(),
            tenant: random.random_range(0..TENANTS),
            count: *[1, 3, 7].choose(random).unwrap(),
            job_ms: *[600, 3_000].choose(random).unwrap(),
            blocked: *[0, 0, 6, 40].choose(random).unwrap(),
            queue: random.random_range(0..QUEUES),
            backlog: *[0, 2].choose(random).unwrap(),
            withdrawal: random.random_ratio(1, 4).then(|| {
                let ms = *[400, 2_500, 20_000].choose(random).unwrap();
                *[Withdrawal::Purges { after_ms: ms }, Withdrawal::Pauses { every_ms: ms }].choose(random).unwrap()
            }),
        }
    }

    /// One worker that waits for light items.
    const fn under(limits: u32) -> Self {
        Self {
            asker: Asker::Waits,
            limits,
            weight: 1,
            tenant: 0,
            queue: 0,
            count: 1,
            job_ms: 600,
            backlog: 0,
            order: 0,
            is_impatient: false,
            guarantee: 0,
            blocked: 0,
            withdrawal: None,
        }
    }

    fn may_starve(self) -> bool {
        if self.asker == Asker::Hold { self.is_impatient } else { self.withdrawal.is_some() }
    }

    fn order(self, load: &Load) -> Order {
        match self.order {
            1 => Order::Oldest,
            2 => Order::RoundRobin { cursor: format!("t{}", self.tenant).into() },
            3 => Order::fair("n".parse().unwrap(), Vec::new()),
            _ => load.order.clone(),
        }
    }

    fn queue(self) -> Selector {
        Selector::Name(queue_name(self.queue).into())
    }

    /// Begins after those with a lower id. Counts their jobs, and never returns.
    async fn run(self, run: &Run, id: usize, jobs: &Mutex<Vec<u32>>) {
        let pools = &run.load.pools;
        let needs = |at: &usize| self.limits >> at & 1 == 1 && (self.tenant == 0 || !pools[*at].is_local);
        let needed = (0..pools.len()).filter(needs);
        let keys =
            needed.clone().fold(format!("tenant=t{} id={id}", self.tenant), |keys, at| format!("{keys} p{at}=1"));
        let client = async |number: u64| {
            let job_ms = self.job_ms + number * self.job_ms / 7;
            let job = || {
                join(sleep_ms(job_ms), join_all(needed.clone().map(|at| run.using(at, self.weight, sleep_ms(job_ms)))))
            };
            let item = format!("{keys} n={number}");
            if self.asker != Asker::Hold && self.backlog > 0 {
                run.enqueue_in(self.queue(), vec![item.clone(); self.backlog], self.weight).await;
            }
            loop {
                if self.asker == Asker::Hold {
                    let Some(held) = run.hold(&keys, self.weight, if self.is_impatient { 0 } else { DAY_MS }).await
                    else {
                        sleep_ms(self.job_ms).await;
                        continue;
                    };
                    job().await;
                    run.shop.run(release_hold(&held)).await;
                } else {
                    run.enqueue_in(self.queue(), [item.clone()], self.weight).await;
                    let delivery = self.take(run, id).await;
                    job().await;
                    run.shop.run(Ack { queue: self.queue(), ..ack(&delivery) }).await;
                }
                jobs.lock()[id] += 1;
            }
        };
        if self.guarantee > 0 {
            let (rule, name, key_values) =
                (Selector::Name("p0".into()), "share".into(), key_values(&format!("id={id}")));
            let (limit, guarantee) = (Limit::Unlimited, Some(self.guarantee.into()));
            run.shop.run(CreateOverride { rule, name, key_values, limit, guarantee, anchor: None }).await;
        }
        sleep_ms(id as u64 * 1_000).await;
        if self.blocked > 0 {
            let blocked = (0..self.blocked).map(|number| format!("{keys} spent=1 blocked={number}"));
            run.enqueue_in(self.queue(), blocked, self.weight).await;
        }
        join(join_all((0..self.count).map(client)), self.withdraw(run, id, &keys)).await;
    }

    async fn withdraw(self, run: &Run, id: usize, keys: &str) {
        let Some(withdrawal) = self.withdrawal.filter(|_| self.asker != Asker::Hold) else { return };
        let query = || Some(format!("id = {id}").parse().unwrap());
        for number in 100.. {
            match withdrawal {
                Withdrawal::Purges { after_ms } => {
                    run.enqueue_in(self.queue(), [format!("{keys} n={number}")], self.weight).await;
                    sleep_ms(after_ms).await;
                    run.shop.run(Purge { queue: self.queue(), query: query(), operation: None, within: None }).await;
                }
                Withdrawal::Pauses { every_ms } => {
                    let (queue, kind) = (self.queue(), PauseKind::Dequeue);
                    run.shop.run(Pause { queue, query: query(), kind, for_ms: Some(100) }).await;
                    sleep_ms(every_ms).await;
                }
            }
        }
    }

    async fn take(self, run: &Run, id: usize) -> Delivery {
        let (wait_ms, pause_ms) = match self.asker {
            Asker::Polls { every_ms } | Asker::IsBusy { every_ms } => (0, every_ms),
            Asker::WaitsBriefly { every_ms } => (500, every_ms),
            Asker::WaitsLong { for_ms } => (for_ms, 4_000),
            Asker::Waits | Asker::Hold => (30_000, 1),
        };
        loop {
            if let Some(delivery) =
                run.take_from(self.queue(), &format!("id = {id}"), self.order(&run.load), wait_ms).await
            {
                return delivery;
            }
            sleep_ms(pause_ms).await;
        }
    }
}

/// Paces some limits that are not global, or gives the first clients a share. It could keep heavier work out for good.
fn add_local_features(load: &mut Load, clients: &mut [Clients], random: &mut StdRng) {
    for (at, pool) in load.pools.iter_mut().enumerate().filter(|(_, it)| it.is_local || load.event.is_none()) {
        pool.is_paced = pool.window_ms.is_some_and(|it| it < HOUR_MS) && random.random_ratio(1, 6);
        if at == 0 && !pool.is_paced && random.random_ratio(1, 4) {
            clients[0].guarantee = 1;
            clients.iter_mut().for_each(|it| it.weight = it.weight.min(LIMIT - 1));
        }
    }
}

/// Why a limit has no capacity for the rest of the run.
#[derive(Clone, Copy, Debug)]
enum Spent {
    LongJob,
    Quota,
    Zero,
}

/// Creates such a global limit for `spent=1`.
async fn use_up_limit(run: &Run, spent: Spent) {
    let (most, window_ms) = match spent {
        Spent::LongJob => (LIMIT, None),
        Spent::Quota => (LIMIT, Some(DAY_MS)),
        Spent::Zero => (0, None),
    };
    let limit = Limit::new(Some(most.into()), window_ms);
    run.shop.run(CreateRule { name: "spent".into(), key_values: key_values("spent=1"), ..global(limit) }).await;
    if most > 0 {
        let key_values = key_values("tenant=t1 spent=1");
        run.shop.run(Increment { key_values, amount: most.into(), hold_ttl_ms: None, ..hold(1, 20_000) }).await;
    }
}

/// The longest time until each kind of client had run another job, of three times. Or the jobs of each in the time that some starve.
async fn slowest_ms((load, spent): (Load, Spent), clients: &[Clients], deadline_ms: u64) -> Result<u128, Vec<u32>> {
    let (mut cluster, run) = begin(load).await;
    for number in 0..QUEUES {
        run.shop.run(CreateQueue { name: queue_name(number).into(), ..create() }).await;
    }
    use_up_limit(&run, spent).await;
    let jobs = Mutex::new(vec![0; clients.len()]);
    let measure = async {
        let mut slowest_ms = 0;
        for _ in 0..3 {
            let began_ms = now_ms();
            *jobs.lock() = clients.iter().map(|it| it.may_starve().into()).collect();
            while jobs.lock().contains(&0) {
                if now_ms() > began_ms + u128::from(deadline_ms) {
                    return Err(jobs.lock().clone());
                }
                sleep_ms(500).await;
            }
            slowest_ms = slowest_ms.max(now_ms() - began_ms);
        }
        Ok(slowest_ms)
    };
    let all = join_all(clients.iter().enumerate().map(|(id, it)| it.run(&run, id, &jobs)));
    tokio::select! {
        biased;
        slowest_ms = measure => slowest_ms,
        _ = join(all, run.cause_event(&mut cluster, 7_000)) => unreachable!("they never stop"),
    }
}

#[test]
fn no_client_starves_in_a_random_mix() {
    let starves = |seed: &u64| {
        let (mut load, random) = (Load::random(*seed), &mut StdRng::seed_from_u64(!*seed));
        load.pools.resize(load.pools.len().max(2), Pool { window_ms: Some(3_000), ..items_of(1) });
        if load.event == Some(Event::LenderCrashes) && seed.is_multiple_of(2) {
            load.event = Some(Event::Failovers { every_ms: 12_000 });
        }
        let count = random.random_range(3..7);
        let mut clients: Vec<_> = (0..count).map(|_| Clients::random(random, load.pools.len())).collect();
        add_local_features(&mut load, &mut clients, random);
        let limits: Vec<_> = load.pools.iter().map(|it| (it.window_ms, it.is_local, it.is_paced)).collect();
        let spent = *[Spent::LongJob, Spent::Quota, Spent::Zero].choose(random).unwrap();
        let setting = format!("{:?}, {:?}, {spent:?}, {limits:?}, {clients:?}", load.event, load.order);
        let slowest_ms =
            SimRuntime::with_seed(*seed).block_on(Box::pin(slowest_ms((load, spent), &clients, DEADLINE_MS)));
        println!("seed {seed}: {slowest_ms:?}, {setting}");
        slowest_ms.is_err()
    };
    let starved: Vec<u64> = seeds(8).filter(starves).collect();
    assert!(starved.is_empty(), "seeds: {starved:?}");
}

/// Each client may use up a window, so a round of all takes as many. Holds get one between any two turns of items.
#[test]
fn no_client_loses_many_long_windows_in_a_random_mix() {
    let starves = |seed: &u64| {
        let (mut load, random) = (Load::random(*seed), &mut StdRng::seed_from_u64(!*seed));
        load.event = load.event.filter(|_| random.random());
        let window_ms = if load.event.is_none() && random.random_ratio(1, 40) { HOUR_MS } else { WINDOW_MS };
        load.pools[0].window_ms = Some(window_ms);
        let count = random.random_range(3..5);
        let client = |number| {
            let client = Clients::random(random, load.pools.len());
            let limits = client.limits | u32::from(number < 3);
            Clients { limits, count: 1, blocked: 0, ..client }
        };
        let mut clients: Vec<_> = (0..count).map(client).collect();
        add_local_features(&mut load, &mut clients, random);
        let limits: Vec<_> = load.pools.iter().map(|it| (it.window_ms, it.is_local, it.is_paced)).collect();
        let setting = format!("{:?}, {:?}, {limits:?}, {clients:?}", load.event, load.order);
        let slowest_ms =
            SimRuntime::with_seed(*seed).block_on(Box::pin(slowest_ms((load, Spent::Zero), &clients, 16 * window_ms)));
        let windows = slowest_ms.map(|ms| ms / u128::from(window_ms));
        println!("seed {seed}: {windows:?}, {setting}");
        windows.is_err()
    };
    let starved: Vec<u64> = seeds(8).filter(starves).collect();
    assert!(starved.is_empty(), "seeds: {starved:?}");
}

#[test]
fn failure_193_a_polled_item_does_not_take_each_turn_of_items_between_holds() {
    let polled = Clients { asker: Asker::Polls { every_ms: 300 }, weight: LIMIT, queue: 1, ..Clients::under(0b01) };
    let hold = Clients { asker: Asker::Hold, job_ms: 3_000, ..Clients::under(0b01) };
    let pools = vec![Pool { window_ms: Some(WINDOW_MS), ..items_of(0) }, items_of(0)];
    let load = Load { pools, event: None, order: Order::Priority, ..Load::random(0) };
    for limits in [0b01, 0b11] {
        let clients = [polled, Clients { weight: LIMIT, job_ms: 600, ..hold }, Clients::under(limits), hold];
        catches(&[Bug::AnyClaimTakesPosition], || async {
            Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 6 * WINDOW_MS)).await.is_ok()
        });
    }
}

#[test]
fn failure_194_a_partition_whose_poll_was_served_goes_to_the_back() {
    let waiting = Clients { weight: 3, tenant: 2, job_ms: 3_000, ..Clients::under(0b01) };
    let polled =
        Clients { asker: Asker::Polls { every_ms: 4_000 }, weight: 3, tenant: 1, queue: 1, ..Clients::under(0b11) };
    let hold = Clients { asker: Asker::Hold, weight: 2, tenant: 2, ..Clients::under(0b11) };
    let pools = [WINDOW_MS, 3_000].map(|window_ms| Pool { window_ms: Some(window_ms), ..items_of(0) }).into();
    let load = Load { pools, event: Some(Event::Move), order: Order::Priority, ..Load::random(0) };
    let clients = [waiting, hold, Clients { queue: 2, job_ms: 3_000, backlog: 2, ..Clients::under(0b11) }, polled];
    catches(&[Bug::PollKeepsPosition], || async {
        Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 8 * WINDOW_MS)).await.is_ok()
    });
}

#[test]
fn failure_195_a_claim_keeps_its_position_under_a_long_window_while_another_limit_blocks_it() {
    let hold = Clients { asker: Asker::Hold, weight: 3, job_ms: 3_000, ..Clients::under(0b11) };
    let clients = [Clients { asker: Asker::Polls { every_ms: 4_000 }, job_ms: 600, ..hold }, hold, hold];
    let pools = vec![Pool { window_ms: Some(WINDOW_MS), ..items_of(0) }, items_of(0)];
    for event in [None, Some(Event::Nothing)] {
        let load = Load { pools: pools.clone(), event, order: Order::Priority, ..Load::random(0) };
        catches(&[Bug::BlockedClaimLosesPosition], || async {
            Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 6 * WINDOW_MS)).await.is_ok()
        });
    }
}

#[test]
fn failure_196_partitions_take_turns_although_each_turn_has_another_lender() {
    let event = Some(Event::Failovers { every_ms: 14_000 });
    for (window_ms, job_ms, weights) in [(Some(14_000), 100, [LIMIT, 1, 3]), (None, 14_000, [LIMIT; 3])] {
        let pools = vec![Pool { window_ms, ..items_of(0) }];
        let load = Load { pools, event, order: Order::Priority, ..Load::random(0) };
        let of_tenant = |(tenant, weight)| Clients { tenant, weight, job_ms, count: 4, ..Clients::under(0b1) };
        let clients: Vec<_> = (0..).zip(weights).map(of_tenant).collect();
        catches(&[Bug::NewLenderHasNoTurns], || async {
            Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 120_000)).await.is_ok()
        });
    }
}

#[test]
fn failure_197_a_queue_whose_items_are_removed_does_not_keep_the_turn_of_items_between_holds() {
    let removed = Clients { withdrawal: Some(Withdrawal::Purges { after_ms: 400 }), ..Clients::under(0b1) };
    let holds = Clients { asker: Asker::Hold, count: 7, weight: LIMIT, job_ms: 600, ..Clients::under(0b1) };
    let load = Load { pools: vec![items_of(0)], event: None, order: Order::Priority, ..Load::random(0) };
    let clients = [holds, removed, Clients { queue: 1, ..Clients::under(0b1) }];
    catches(&[Bug::PositionKeepsTurn], || async {
        Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 30_000)).await.is_ok()
    });
}

#[test]
fn a_share_with_a_backlog_does_not_keep_the_turn_of_items_between_holds() {
    let owner = Clients { guarantee: 1, backlog: 2, job_ms: 100, ..Clients::under(0b1) };
    let holds = Clients { asker: Asker::Hold, count: 3, job_ms: 100, ..Clients::under(0b1) };
    let pools = vec![Pool { window_ms: Some(2_000), ..items_of(0) }];
    let load = Load { pools, event: None, order: Order::Priority, ..Load::random(0) };
    for weight in [1, 3] {
        let clients = [owner, holds, Clients { weight, queue: 1, ..Clients::under(0b1) }];
        catches(&[], || async { Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 20_000)).await.is_ok() });
    }
}

#[test]
fn failure_189_a_stream_of_starving_waiters_starves_no_other_partition() {
    let holds = Clients { asker: Asker::Hold, tenant: 1, count: 5, ..Clients::under(0b10) };
    let stream = Clients { limits: 0b11, tenant: 2, count: 8, ..holds };
    let pools = vec![Pool { window_ms: Some(3_000), ..items_of(1) }, items_of(1)];
    let load = Load { pools, event: Some(Event::Nothing), order: Order::Priority, ..Load::random(0) };
    for (asker, limits) in [(Asker::Hold, 0b11), (Asker::Waits, 0b11), (Asker::Hold, 0b01)] {
        let clients = [holds, stream, Clients { asker, limits, weight: LIMIT, tenant: 0, count: 1, ..holds }];
        catches(&[Bug::StarvingWaitersAlwaysFirst], || async {
            Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 60_000)).await.is_ok()
        });
    }
}

#[test]
fn failure_190_a_void_loan_is_renewed_for_a_starving_waiter() {
    let holds = Clients { asker: Asker::Hold, count: 3, ..Clients::under(0b10) };
    let pools = vec![items_of(1), Pool { window_ms: Some(3_000), ..items_of(1) }];
    let load = Load { pools, event: Some(Event::RulesChange), order: Order::Priority, ..Load::random(0) };
    for asker in [Asker::Waits, Asker::Polls { every_ms: 4_000 }] {
        let clients = [holds, Clients { asker, limits: 0b11, weight: LIMIT, count: 1, ..holds }];
        catches(&[Bug::ReservedLoanStaysVoid], || async {
            Box::pin(slowest_ms((load.clone(), Spent::Zero), &clients, 180_000)).await.is_ok()
        });
    }
}

#[test]
fn failure_192_channels_that_a_third_limit_blocks_do_not_hold_up_a_later_one() {
    let light = Clients { count: 5, ..Clients::under(0b01) };
    let heavy = Clients { limits: 0b11, weight: LIMIT, count: 1, blocked: 40, ..light };
    let clients = [light, Clients { limits: 0b10, tenant: 1, ..light }, heavy];
    let pools = vec![Pool { is_local: true, ..items_of(0) }, items_of(1)];
    let load = Load { pools, event: Some(Event::Nothing), order: Order::LongestIdle, ..Load::random(0) };
    for spent in [Spent::Quota, Spent::Zero] {
        catches(&[Bug::BlockedChannelsGoFirst], || async {
            Box::pin(slowest_ms((load.clone(), spent), &clients, 20_000)).await.is_ok()
        });
    }
}
