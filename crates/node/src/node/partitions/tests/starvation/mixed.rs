//! Clients that each need some of the limits, in any amount. All are rivals of each other, and none may starve.

use super::*;

/// Clients that ask for the same work again and again.
#[derive(Clone, Copy, Debug)]
struct Clients {
    asker: Asker,
    /// A bit for each limit.
    limits: u32,
    weight: u32,
    tenant: u32,
    count: u64,
    job_ms: u64,
    /// Older channels of the same workers that also need a limit which is [used up](use_up_limit).
    blocked: u32,
}

impl Clients {
    fn random(random: &mut StdRng, limits: usize) -> Self {
        let polls = Asker::Polls { every_ms: *[300, 4_000].choose(random).unwrap() };
        Self {
            asker: *[Asker::Hold, Asker::Hold, Asker::Waits, Asker::Waits, polls].choose(random).unwrap(),
            limits: random.random_range(1..1 << limits),
            weight: *[1, 1, 2, 3, LIMIT].choose(random).unwrap(),
            tenant: random.random_range(0..TENANTS),
            count: *[1, 3, 7].choose(random).unwrap(),
            job_ms: *[600, 3_000].choose(random).unwrap(),
            blocked: *[0, 0, 6, 40].choose(random).unwrap(),
        }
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
            loop {
                if self.asker == Asker::Hold {
                    let Some(held) = run.hold(&keys, self.weight, 3_600_000).await else { continue };
                    job().await;
                    run.shop.run(release_hold(&held)).await;
                } else {
                    run.enqueue([format!("{keys} n={number}")], self.weight).await;
                    let delivery = self.take(run, id).await;
                    job().await;
                    run.shop.run(ack(&delivery)).await;
                }
                jobs.lock()[id] += 1;
            }
        };
        sleep_ms(id as u64 * 1_000).await;
        if self.blocked > 0 {
            run.enqueue((0..self.blocked).map(|number| format!("{keys} spent=1 blocked={number}")), self.weight).await;
        }
        join_all((0..self.count).map(client)).await;
    }

    async fn take(self, run: &Run, id: usize) -> Delivery {
        let (wait_ms, pause_ms) = if let Asker::Polls { every_ms } = self.asker { (0, every_ms) } else { (30_000, 1) };
        loop {
            if let Some(delivery) = run.take(&format!("id = {id}"), run.load.order.clone(), wait_ms).await {
                return delivery;
            }
            sleep_ms(pause_ms).await;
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
        Spent::Quota => (LIMIT, Some(86_400_000)),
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
    use_up_limit(&run, spent).await;
    let jobs = Mutex::new(vec![0; clients.len()]);
    let measure = async {
        let mut slowest_ms = 0;
        for _ in 0..3 {
            let began_ms = now_ms();
            jobs.lock().fill(0);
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
        let count = random.random_range(3..7);
        let clients: Vec<_> = (0..count).map(|_| Clients::random(random, load.pools.len())).collect();
        let limits: Vec<_> = load.pools.iter().map(|it| (it.window_ms, it.is_local)).collect();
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

#[test]
fn failure_189_a_stream_of_starving_waiters_starves_no_other_partition() {
    let holds = Clients { asker: Asker::Hold, limits: 0b10, weight: 1, tenant: 1, count: 5, job_ms: 600, blocked: 0 };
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
    let holds = Clients { asker: Asker::Hold, limits: 0b10, weight: 1, tenant: 0, count: 3, job_ms: 600, blocked: 0 };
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
    let light = Clients { asker: Asker::Waits, limits: 0b01, weight: 1, tenant: 0, count: 5, job_ms: 600, blocked: 0 };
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
