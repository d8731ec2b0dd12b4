//! A quota whose capacity comes back rarely, and all at once. Each lost turn then costs a whole window.

use std::ops::Range;

use super::*;

const WINDOW_MS: u64 = 70_000;

/// The work begins to wait for a spent quota.
#[derive(Clone, Debug)]
struct Quota {
    load: Load,
    spender: u32,
    spent: u32,
    /// The tenants of the rivals under the quota.
    tenants: Range<u32>,
    rivals_come_first: bool,
}

impl Quota {
    fn random(seed: u64) -> Self {
        let mut load = Load::random(seed);
        let random = &mut StdRng::seed_from_u64(!seed);
        load.pools.truncate(if random.random_ratio(1, 2) { 2 } else { 1 });
        for pool in load.pools.iter_mut().filter(|pool| pool.rivals == Rivals::ItemsWithHolds) {
            pool.rivals = items_of(0).rivals;
        }
        let pool = &mut load.pools[0];
        (pool.window_ms, pool.job_ms) = (Some(WINDOW_MS), 100);
        if let Rivals::Items { weight, .. } = &mut pool.rivals {
            *weight = 1;
        }
        let spender = if pool.is_local { 0 } else { random.random_range(0..TENANTS) };
        let spent = random.random_range(LIMIT + 1 - load.weight..=LIMIT);
        let tenants = if load.pools[0].is_local { 0..1 } else { random.random_range(0..TENANTS)..TENANTS };
        Self { load, spender, spent, tenants, rivals_come_first: random.random_ratio(1, 3) }
    }

    /// Work that waits gets the first window, or the second after earlier rivals. An item loses one if it moves, and up to three to a second limit. If its worker does not wait,
    /// it loses one before it reserves, and then another to the partitions that have asked earlier.
    fn windows_allowed(&self) -> u64 {
        let Load { asker, event, ref pools, .. } = self.load;
        let polls = !matches!(asker, Asker::Waits | Asker::Hold);
        1 + u64::from(self.rivals_come_first)
            + u64::from(polls)
            + u64::from(polls && event.is_some())
            + u64::from(event == Some(Event::Move))
            + 3 * (pools.len() as u64 - 1)
    }

    /// The window in which the work starts.
    async fn window_of_start(self) -> Option<u64> {
        let (mut cluster, run) = begin(self.load).await;
        run.hold(&format!("tenant=t{} p0=1", self.spender), self.spent, 20_000).await.expect("nothing else runs");
        let began_ms = now_ms();
        let rivals = async {
            sleep_ms(if self.rivals_come_first { 0 } else { 12_000 }).await;
            let tenants = self.tenants.cycle().take(LIMIT as usize + 1);
            let of_quota = tenants.zip(0..).map(|(tenant, number)| run.rival((0, tenant), number));
            let others = run.load.pools.get(1).into_iter().flat_map(|pool| (0..=LIMIT).map(|it| (pool.tenant, it)));
            join_all(of_quota.chain(others.map(|(tenant, number)| run.rival((1, tenant), number.into())))).await
        };
        let work = async {
            sleep_ms(if self.rivals_come_first { 12_000 } else { 0 }).await;
            run.ask().await;
        };
        tokio::select! {
            biased;
            () = work => Some((now_ms() - began_ms + 1_000) as u64 / WINDOW_MS),
            _ = join(rivals, run.cause_event(&mut cluster, 30_000)) => None,
            () = sleep_ms(15 * WINDOW_MS) => None,
        }
    }
}

#[test]
fn later_work_takes_no_window_from_work_that_waits_and_few_from_other_work() {
    let is_late = |seed: &u64| {
        let quota = Quota::random(*seed);
        let window = SimRuntime::with_seed(*seed).block_on(Box::pin(quota.clone().window_of_start()));
        let is_late = window.is_none_or(|window| window > quota.windows_allowed());
        println!("seed {seed}: window {window:?}{}, {quota:?}", if is_late { " is late" } else { "" });
        is_late
    };
    let late: Vec<u64> = seeds(6).chain([66, 98, 99]).filter(is_late).collect();
    assert!(late.is_empty(), "seeds: {late:?}");
}

/// The window in which an item starts that needs all of the quota, and whose worker waits.
async fn window_of_heavy_item(pools: Vec<Pool>, event: Option<Event>) -> Option<u64> {
    let (asker, order) = (Asker::Waits, Order::Priority);
    let load = Load { pools, asker, weight: LIMIT, channels: 1, order, names_tenant: false, event };
    Box::pin(Quota { load, spender: 0, spent: LIMIT, tenants: 0..TENANTS, rivals_come_first: false }.window_of_start())
        .await
}

fn quota() -> Pool {
    Pool { window_ms: Some(WINDOW_MS), job_ms: 100, ..items_of(1) }
}

#[test]
fn failure_184_an_item_under_a_second_limit_loses_few_windows() {
    let window = || window_of_heavy_item(vec![quota(), items_of(1)], None);
    catches(&[Bug::WholeWindowsLost], || async { window().await.is_some_and(|window| window <= 3) });
}

#[test]
fn failure_185_partitions_that_ask_later_take_no_window_from_a_heavy_item() {
    for event in [Event::Nothing, Event::RulesChange, Event::LenderCrashes] {
        let window = || window_of_heavy_item(vec![quota()], Some(event));
        catches(&[Bug::NewcomerTakesLoan], || async { window().await == Some(1) });
    }
}

#[test]
fn failure_187_other_partitions_take_few_windows_from_a_polled_item() {
    for rivals in [items_of(1).rivals, Rivals::Holds { wait_ms: 20_000 }] {
        catches(&[Bug::IncrementsTakeEachPeriod], || async {
            let (asker, order, event) = (Asker::Polls { every_ms: 7_000 }, Order::Priority, Some(Event::Nothing));
            let pools = vec![Pool { rivals, ..quota() }];
            let load = Load { pools, asker, weight: 1, channels: 1, order, names_tenant: false, event };
            let window = Box::pin(
                Quota { load, spender: 1, spent: LIMIT, tenants: 1..2, rivals_come_first: true }.window_of_start(),
            )
            .await;
            window.is_some_and(|window| window <= 3)
        });
    }
}

#[test]
fn a_polled_item_that_was_passed_before_the_window_ends_gets_the_next_one() {
    for names_tenant in [false, true] {
        catches(&[], || async {
            let (asker, order, event) = (Asker::Polls { every_ms: 3_000 }, Order::Priority, Some(Event::Nothing));
            let load = Load { pools: vec![quota()], asker, weight: LIMIT, channels: 1, order, names_tenant, event };
            let (_cluster, run) = begin(load).await;
            run.hold("tenant=t0 p0=1", 1, 20_000).await.expect("nothing else runs");
            let rivals = async {
                sleep_ms(8_000).await;
                join_all((0..2).map(|number| run.rival((0, 1), number))).await
            };
            tokio::select! {
                biased;
                () = run.ask() => true,
                _ = rivals => false,
                () = sleep_ms(WINDOW_MS + 20_000) => false,
            }
        });
    }
}
