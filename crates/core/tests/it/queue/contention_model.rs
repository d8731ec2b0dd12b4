//! Streams of items share limits. None starves, sides get equal turns, and no item starts before a better one that was there first.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    LogVersion, WaiterId,
    limiter::{Increment, Limit, Selector},
    queue::{Ack, BatchOptions, CreateQueue, Delivery, Dequeue, Enqueue, Order},
};

use super::contention::{Workers, add_share_of, dice, orders, worker};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, item, of, with},
};

const QUEUES: [&str; 4] = ["q", "b", "c", "d"];
/// Rare cases that longer runs have found.
const HAVE_FAILED: [u64; 16] =
    [252, 287, 430, 497, 555, 566, 754, 1014, 1045, 1065, 1391, 1670, 2009, 2273, 2489, 2630];
const FILL_MS: u64 = 10;
/// Steps after which only the streams' own rhythm is left.
const WARM_UP: u64 = 40;
/// A stream has starved if it does not start twice between those and these.
const STEPS: u64 = 1500;
/// So many workers of a pool are never all served at once.
const ALWAYS_WAITING: usize = 8;
const BACKLOG: usize = 8;
/// The starts between an urgent item and the next one. Every channel has had a turn by then.
const URGENT_AFTER: usize = 14;
/// About five steps.
const LIFE_MS: u64 = 150;

/// Workers with one query.
#[derive(Debug)]
struct Pool {
    queue: &'static str,
    order: Order,
    max_items: u32,
    takes_batches: bool,
    /// Whether they also get items that are under no limit, so that they never wait for long.
    has_other_work: bool,
    /// Whether they also want the items of the next pool, if that has the same queue.
    overlaps: bool,
}

/// A backlog that never ends. Its items are under one limit, and may be under a second one of 3 units.
#[derive(Debug)]
struct Stream {
    pool: usize,
    units: u32,
    priority: i32,
    has_second_limit: bool,
    channels: usize,
    twist: Twist,
}

/// What is unusual about a stream.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Twist {
    None,
    /// An item comes in each step, and lives for a few steps.
    Expires,
    StrictOrder,
    /// Now and then, its channel gets a light item that is more urgent.
    HasUrgentItems,
}

#[derive(Debug)]
struct Scenario {
    pools: Vec<Pool>,
    streams: Vec<Stream>,
    /// The first limit, in units.
    limit: u64,
    /// The weight of a unit. An item is up to half a unit lighter, so with a large one, there are many different weights.
    unit: u32,
    /// The streams that have a share of the first limit together.
    owners: Vec<usize>,
    /// Its guarantee, in units.
    guarantee: u64,
    is_rate: bool,
    /// Whether holds of one unit keep waiting for the first limit.
    has_holds: bool,
    /// How many each pool has.
    workers: usize,
    /// The pool whose workers never wait.
    polling: Option<usize>,
    /// Whether they would wait, but always find an item that is under no limit.
    is_busy: bool,
    /// Whether that item comes only after they have begun to wait.
    waits_briefly: bool,
    /// Whether the items that are only under the first limit need a hold under the second one to end.
    has_nested_holds: bool,
    /// The steps between two polls.
    poll_steps: u64,
    /// Whether another worker has reserved the first limit, and has not come back.
    has_overdue_poll: bool,
}

/// A run of a scenario. The data of an item is its number.
struct Run<'a> {
    scenario: &'a Scenario,
    workers: Workers,
    /// The stream of each item.
    streams: Vec<usize>,
    /// The streams of the items that have yet to start.
    waiting: BTreeMap<usize, usize>,
    /// The items of [`Twist::HasUrgentItems`] that have yet to start. Their starts do not count.
    urgent: BTreeSet<usize>,
    /// The starts since that of an urgent item.
    since_urgent: usize,
    /// The streams that have started since the warm-up.
    starts: Vec<usize>,
    /// The running items that wait for their holds.
    nested: Vec<(Delivery, Option<WaiterId>)>,
    faults: Vec<String>,
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let mut draw = dice(seed);
        let pools = (0..=draw(5)).map(|_| Pool {
            queue: QUEUES[draw(7).saturating_sub(3) as usize],
            order: orders()[draw(10).saturating_sub(4) as usize].clone(),
            max_items: [1, 1, 100][draw(3) as usize],
            takes_batches: draw(12) == 0,
            has_other_work: draw(4) == 0,
            overlaps: draw(8) == 0,
        });
        let pools: Vec<_> = pools.collect();
        let (limit, has_second_limit) = (4 + draw(3), draw(2) == 0);
        let streams = (0..2 + draw(5)).map(|_| Stream {
            pool: draw(pools.len() as u64) as usize,
            units: [1, 1, 2, 3, 3][draw(5) as usize],
            priority: (draw(3) == 0).into(),
            has_second_limit: has_second_limit && draw(2) == 0,
            channels: [1, usize::MAX][draw(2) as usize],
            twist: Twist::None,
        });
        let streams: Vec<_> = streams.collect();
        let owner = (draw(4) == 0).then(|| draw(streams.len() as u64) as usize);
        let (unit, workers) = ([1, 1, 100][draw(3) as usize], [1, 2, ALWAYS_WAITING, ALWAYS_WAITING][draw(4) as usize]);
        let (is_rate, has_holds) = (draw(4) == 0, draw(6) == 0);
        let is_owner = |stream: &usize| owner.is_some_and(|owner| owner == *stream || draw(2) == 0);
        let owners = (0..streams.len()).filter(is_owner).collect();
        let (guarantee, polling) = (1 + draw(limit - 3), (draw(4) == 0).then(|| streams[0].pool));
        let is_alone = |pool: usize| pool.checked_sub(1).is_none_or(|previous| !pools[previous].overlaps);
        let (is_busy, has_nested_holds) =
            (polling.is_some_and(is_alone) && draw(3) == 0, has_second_limit && draw(3) == 0);
        Self {
            pools,
            streams,
            limit,
            unit,
            owners,
            guarantee,
            is_rate,
            has_holds,
            workers,
            polling,
            is_busy,
            waits_briefly: draw(2) == 0,
            has_nested_holds,
            poll_steps: 1,
            has_overdue_poll: false,
        }
    }

    fn with_twists(mut self, seed: u64) -> Self {
        let mut draw = dice(seed.rotate_left(32));
        for stream in &mut self.streams {
            let twists = [Twist::None, Twist::None, Twist::Expires, Twist::StrictOrder, Twist::HasUrgentItems];
            stream.twist = twists[draw(5) as usize];
            // Otherwise, its channel may be served so rarely that there is always an urgent item.
            if stream.twist == Twist::HasUrgentItems && (stream.units == 1 || stream.has_second_limit) {
                stream.twist = Twist::None;
            }
            stream.channels = if stream.twist == Twist::HasUrgentItems { 1 } else { stream.channels };
        }
        Self { poll_steps: [1, 1, 10][draw(3) as usize], has_overdue_poll: draw(2) == 0, ..self }
    }

    fn pool_of(&self, stream: usize) -> &Pool {
        &self.pools[self.streams[stream].pool]
    }

    fn workers(&self, version: LogVersion) -> Workers {
        let (mut bench, unit) = (Bench::with_version(version, config()), u64::from(self.unit));
        for name in &QUEUES[1..] {
            bench.logged.call(CreateQueue { name: (*name).into(), key_values: None, config: config() });
        }
        bench.rule_with("db", "pool=db", Limit::new(Some(self.limit * unit), self.is_rate.then_some(100)));
        bench.rule("api", "api=true", 3 * unit);
        if !self.owners.is_empty() {
            add_share_of(&mut bench, "own=true", self.guarantee * unit);
        }
        if self.has_overdue_poll {
            leave_overdue_poll(&mut bench, self.limit * unit);
        }
        let waiting = (0..self.pools.len()).filter(|pool| self.polling != Some(*pool));
        Workers::new(bench, waiting.flat_map(|pool| vec![self.request(pool); self.workers]))
    }

    fn request(&self, number: usize) -> Dequeue {
        let (pool, polls) = (&self.pools[number], self.polling == Some(number));
        Dequeue {
            queue: Selector::Name(pool.queue.into()),
            max_items: pool.max_items,
            lease_ms: Some(3_600_000),
            wait_ms: if polls { 0 } else { 3_600_000 },
            batch: (pool.takes_batches && !polls).then(|| Box::new(BatchOptions { fill_ms: FILL_MS, key: None })),
            ..worker(&format!("workers in [{number}, {}]", number + usize::from(pool.overlaps)), pool.order.clone())
        }
    }

    /// The first pool of the side that gets the items of a stream.
    fn side_of(&self, stream: usize) -> usize {
        let own = self.pool_of(stream);
        let is_ranked_with =
            |pool: &Pool| pool.queue == own.queue && [&pool.order, &own.order] == [&Order::Priority; 2];
        self.pools.iter().position(is_ranked_with).unwrap_or(self.streams[stream].pool)
    }

    fn has_overlap(&self, stream: usize) -> bool {
        self.pools.iter().any(|pool| pool.overlaps && pool.queue == self.pool_of(stream).queue)
    }

    /// Whether the order puts another stream first, even without a limit: by its priority, or because its channels are all new.
    fn is_outranked(&self, stream: usize) -> bool {
        let (own, pool) = (&self.streams[stream], self.pool_of(stream));
        self.streams.iter().enumerate().any(|(number, other)| {
            let is_compared = self.side_of(number) == self.side_of(stream)
                || self.has_overlap(stream) && self.pool_of(number).queue == pool.queue;
            let is_passed_unseen = self.polling == Some(own.pool)
                && (self.pool_of(number).queue, &self.pool_of(number).order) == (pool.queue, &Order::Priority);
            is_passed_unseen && other.priority > own.priority
                || is_compared
                    && (pool.order == Order::Priority && other.priority > own.priority
                        || pool.order == Order::LongestIdle && other.channels > own.channels)
        })
    }

    /// Whether the order may always put another item first, because of a twist.
    fn is_outranked_by_twist(&self, stream: usize) -> bool {
        let (pool, is_polled) = (self.pool_of(stream), self.polling == Some(self.streams[stream].pool));
        let is_older = |other: usize| {
            self.pool_of(other).queue == pool.queue && (other < stream || self.streams[other].twist != Twist::Expires)
        };
        let has_urgent =
            |other: &Stream| other.twist == Twist::HasUrgentItems && other.pool == self.streams[stream].pool;
        // Its worker has a turn so rarely that an urgent item is there each time.
        if is_polled && self.streams.iter().any(has_urgent) {
            return true;
        }
        match self.streams[stream].twist {
            // The items under no limit may pile up, too.
            Twist::Expires => {
                (0..self.streams.len()).any(is_older)
                    || is_polled && self.is_busy && matches!(pool.order, Order::Priority | Order::Oldest)
            }
            // So may its channel.
            Twist::HasUrgentItems => matches!(pool.order, Order::RoundRobin { .. }),
            Twist::None | Twist::StrictOrder => false,
        }
    }

    /// Whether the only worker of a stream may always have just got an item of the share when others are served.
    fn may_be_away(&self, stream: usize) -> bool {
        let has_same_pool = |owner: &usize| *owner != stream && self.streams[*owner].pool == self.streams[stream].pool;
        let asks_rarely = self.is_busy && self.poll_steps > 1 && self.polling == Some(self.streams[stream].pool);
        (self.workers == 1 || asks_rarely) && self.owners.iter().any(has_same_pool)
    }

    /// Whether its workers poll, and waiting ones want its items too, so that their order decides.
    fn is_left_to_others(&self, stream: usize) -> bool {
        let (own, queue) = (self.streams[stream].pool, self.pool_of(stream).queue);
        let previous = own.checked_sub(1).map(|previous| &self.pools[previous]);
        self.polling == Some(own) && previous.is_some_and(|pool| pool.overlaps && pool.queue == queue)
    }

    /// Whether only the first limit and the order decide when the items of this stream's side start.
    fn is_plain(&self, stream: usize) -> bool {
        let is_plain = |other: usize| {
            !self.streams[other].has_second_limit && !self.pool_of(other).takes_batches && !self.owners.contains(&other)
        };
        self.workers == ALWAYS_WAITING
            && !self.has_holds
            && self.streams.iter().all(|stream| stream.twist == Twist::None)
            && self.polling.is_none()
            && !self.has_overlap(stream)
            && (0..self.streams.len()).filter(|other| self.side_of(*other) == self.side_of(stream)).all(is_plain)
    }

    /// What has gone wrong in a run.
    fn faults(&self, version: LogVersion, seed: u64) -> Vec<String> {
        let (streams, waiting, urgent, since_urgent, starts, nested, faults) = Default::default();
        let mut run = Run {
            scenario: self,
            workers: self.workers(version),
            streams,
            waiting,
            urgent,
            since_urgent,
            starts,
            nested,
            faults,
        };
        let mut draw = dice(!seed);
        (0..BACKLOG * self.streams.len()).for_each(|number| run.add(number % self.streams.len()));
        for step in 0..STEPS {
            if step == WARM_UP {
                run.starts.clear();
            } else if step > 2 * WARM_UP && run.starved().is_empty() {
                break;
            }
            run.step(step, &mut draw);
        }
        if seed.is_multiple_of(50) {
            check_replay_and_restore(&mut run.workers.bench.logged, seed);
        }
        run.finish()
    }
}

/// A worker polls for an item that needs the whole limit, until it reserves.
pub(super) fn leave_overdue_poll(bench: &mut Bench, limit: u64) {
    let poll = Dequeue { wait_ms: 0, ..worker("workers = 99", Order::Priority) };
    bench.enqueue(with(item("pool=db own=false workers=99", ""), |it| it.weight = u32::try_from(limit).ok()));
    for _ in 0..2 {
        let (owner, within, costs) = Default::default();
        let key_values = kv("pool=db own=false");
        bench.logged.call(Increment {
            key_values,
            amount: 1,
            hold_ttl_ms: Some(100),
            wait_ms: 0,
            owner,
            within,
            costs,
        });
        assert!(bench.take(poll.clone()).is_empty());
    }
    (0..25).for_each(|_| bench.logged.pass(1000));
}

impl Run<'_> {
    fn add(&mut self, stream: usize) {
        self.add_item(stream, false);
    }

    fn add_item(&mut self, stream: usize, is_urgent: bool) {
        let (number, unit) = (self.streams.len(), self.scenario.unit);
        let Stream { pool, units, priority, has_second_limit, channels, twist } = self.scenario.streams[stream];
        let own = self.scenario.owners.contains(&stream);
        let keys =
            format!("pool=db own={own} api={has_second_limit} workers={pool} tenant={stream} n={}", number % channels);
        let (units, priority) = if is_urgent { (1, priority + 1) } else { (units, priority) };
        let weight = units * unit - (number as u32 * 37) % unit.div_ceil(2);
        let mut new = with(item(&keys, &number.to_string()), |it| {
            (it.weight, it.priority) = (Some(weight), Some(priority));
            it.in_order = Some(twist == Twist::StrictOrder);
        });
        new.expires_in_ms = (twist == Twist::Expires).then_some(LIFE_MS);
        self.urgent.extend(is_urgent.then_some(number));
        self.streams.push(stream);
        self.waiting.insert(number, stream);
        let queue = Selector::Name(self.scenario.pool_of(stream).queue.into());
        self.workers.bench.logged.call(Enqueue { queue, items: vec![new] });
        self.workers.receive();
    }

    /// Adds an item that is under no limit.
    fn add_free(&mut self, number: usize, pool: &Pool) {
        let items = vec![item(&format!("workers={number} tenant=free"), "")];
        self.workers.bench.logged.call(Enqueue { queue: Selector::Name(pool.queue.into()), items });
        self.receive();
    }

    /// Asks for a hold of one unit.
    fn hold(&mut self, key_values: &str, ttl_ms: u64) -> Option<WaiterId> {
        let (key_values, amount, (owner, within, costs)) =
            (kv(key_values), self.scenario.unit.into(), Default::default());
        let hold = Increment { key_values, amount, hold_ttl_ms: Some(ttl_ms), wait_ms: 600_000, owner, within, costs };
        let waiter = self.workers.increment(hold);
        self.receive();
        waiter
    }

    fn stream_of(&self, delivery: &Delivery) -> usize {
        self.streams[data(delivery).parse::<usize>().expect("a number")]
    }

    fn add_arrivals(&mut self) {
        for (number, stream) in self.scenario.streams.iter().enumerate() {
            match stream.twist {
                Twist::Expires => self.add(number),
                Twist::HasUrgentItems if self.urgent.is_empty() && self.since_urgent >= URGENT_AFTER => {
                    self.add_item(number, true)
                }
                _ => {}
            }
        }
    }

    fn step(&mut self, step: u64, draw: &mut impl FnMut(u64) -> u64) {
        let scenario = self.scenario;
        self.add_arrivals();
        for (number, pool) in scenario.pools.iter().enumerate().filter(|(_, pool)| pool.has_other_work) {
            self.add_free(number, pool);
        }
        if scenario.has_holds && self.workers.waiting_increments() < 3 + self.nested.len() {
            self.hold("pool=db", 100);
        }
        self.workers.running.retain(|delivery| !data(delivery).is_empty());
        // Under a rate limit, more may start than one in a step. They must not run for longer and longer.
        for _ in 0..self.workers.running.len().div_ceil(16) {
            let running = &mut self.workers.running;
            let done = running.remove(draw(running.len().min(2) as u64) as usize);
            let needs_hold = scenario.has_nested_holds && !scenario.streams[self.stream_of(&done)].has_second_limit;
            let hold = needs_hold.then(|| self.hold("api=true", 100)).flatten();
            self.nested.push((done, hold));
        }
        while let Some(at) =
            self.nested.iter().position(|(_, hold)| !hold.is_some_and(|it| self.workers.is_waiting(it)))
        {
            let (done, _) = self.nested.remove(at);
            let queue = Selector::Name(scenario.pool_of(self.stream_of(&done)).queue.into());
            self.workers.bench.logged.call(Ack { queue, items: vec![of(&done)] });
            self.receive();
        }
        if let Some(pool) = scenario.polling.filter(|_| step.is_multiple_of(scenario.poll_steps)) {
            let request = scenario.request(pool);
            if scenario.is_busy {
                if !scenario.waits_briefly {
                    self.add_free(pool, &scenario.pools[pool]);
                }
                if self.workers.take_or_wait(Dequeue { max_items: 1, wait_ms: 60_000, ..request }) {
                    self.add_free(pool, &scenario.pools[pool]);
                }
            } else {
                self.workers.poll(&request);
            }
            self.receive();
        }
        for ms in [FILL_MS, 10 + draw(20)] {
            self.workers.bench.logged.pass(ms);
            self.receive();
        }
    }

    /// Checks and replaces the items that have started.
    fn receive(&mut self) {
        self.workers.bench.logged.finish_jobs();
        self.workers.receive();
        while !self.workers.starts.is_empty() {
            let Ok(number) = self.workers.starts.remove(0).parse() else { continue };
            let (scenario, stream) = (self.scenario, self.waiting.remove(&number).expect("it starts once"));
            let is_better = |other: usize| {
                let order = &scenario.pool_of(stream).order;
                scenario.side_of(other) == scenario.side_of(stream)
                    && (*order == Order::Oldest
                        || *order == Order::Priority
                            && scenario.streams[other].priority >= scenario.streams[stream].priority)
            };
            let overtaken = self.waiting.range(..number).find(|(_, other)| is_better(**other));
            if let Some((earlier, _)) = overtaken.filter(|_| scenario.is_plain(stream)) {
                self.faults.push(format!("item {number} of stream {stream} starts before item {earlier}"));
            }
            if self.urgent.remove(&number) {
                self.since_urgent = 0;
            } else {
                self.since_urgent += 1;
                self.starts.push(stream);
                if scenario.streams[stream].twist != Twist::Expires {
                    self.add(stream);
                }
            }
        }
    }

    /// The streams that have yet to start twice.
    fn starved(&self) -> Vec<usize> {
        let has_started = |stream: usize| self.starts.iter().filter(|start| **start == stream).nth(1).is_some();
        (0..self.scenario.streams.len())
            .filter(|at| !(has_started(*at) || self.scenario.is_outranked(*at) || self.scenario.may_be_away(*at)))
            .filter(|at| !(self.scenario.is_left_to_others(*at) || self.scenario.is_outranked_by_twist(*at)))
            .collect()
    }

    fn finish(mut self) -> Vec<String> {
        let scenario = self.scenario;
        self.faults.truncate(1);
        self.faults.extend(self.starved().iter().map(|stream| format!("stream {stream} starves")));
        let turns_of = |side| self.starts.iter().filter(|start| scenario.side_of(**start) == side).count();
        let plain = (0..scenario.streams.len()).filter(|stream| scenario.is_plain(*stream));
        let turns: Vec<_> = plain.map(|stream| turns_of(scenario.side_of(stream))).collect();
        if turns.iter().any(|one| turns.iter().any(|other| one.abs_diff(*other) > 2)) {
            self.faults.push(format!("sides have {turns:?} turns"));
        }
        if !self.faults.is_empty() {
            self.faults.push(self.starts.iter().take(60).map(usize::to_string).collect());
        }
        self.faults
    }
}

#[test]
fn streams_start_in_their_turns() {
    check_seeds(&HAVE_FAILED, Scenario::draw);
}

#[test]
fn streams_with_twists_do_not_starve() {
    check_seeds(&[1379], |seed| Scenario::draw(seed).with_twists(seed));
}

fn check_seeds(have_failed: &[u64], draw: impl Fn(u64) -> Scenario) {
    let number = |name| std::env::var_os(name).map(|text| text.to_str().expect("text").parse().expect("a number"));
    let first: u64 = number("FIRST_CONTENTION_SEED").unwrap_or(0);
    let failures = (first..first + number("CONTENTION_SEEDS").unwrap_or(200))
        .chain(have_failed.iter().copied())
        .filter_map(|seed| {
            let scenario = draw(seed);
            let faults = scenario.faults(LogVersion::NEWEST, seed);
            (!faults.is_empty()).then(|| format!("seed {seed}: {faults:?} in {scenario:?}"))
        });
    let failures: Vec<_> = failures.collect();
    assert!(failures.is_empty(), "{} fail:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn the_model_catches_each_kind_of_fault_in_an_older_log() {
    let mut missing = vec!["starves", "starts before", "turns"];
    for seed in 0..200 {
        let faults = Scenario::draw(seed).faults(LogVersion(22), seed).concat();
        missing.retain(|kind| !faults.contains(kind));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has {missing:?}");
}
