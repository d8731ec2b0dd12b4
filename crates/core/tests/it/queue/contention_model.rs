//! No stream of items starves, whichever others share its limits. Only the order of its workers may hold it back for ever.

use willow_core::{
    LogVersion,
    limiter::{Limit, Selector},
    queue::{Ack, BatchOptions, CreateQueue, Dequeue, Enqueue, Order},
};

use super::contention::{Workers, add_share, dice, orders, worker};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, data, item, of, with},
};

const QUEUES: [&str; 2] = ["q", "other"];
/// Rare cases that longer runs have found.
const HAVE_STARVED: [u64; 6] = [261, 359, 462, 513, 730, 1206];
const FILL_MS: u64 = 10;
/// Steps after which only the streams' own rhythm is left.
const WARM_UP: u64 = 60;
/// A stream has starved if it does not start twice between those and these.
const STEPS: u64 = 600;

/// Workers with one query.
#[derive(Debug)]
struct Pool {
    queue: &'static str,
    order: Order,
    max_items: u32,
    takes_batches: bool,
    /// Whether they also get items that are under no limit, so that they never wait for long.
    has_other_work: bool,
}

/// A backlog that never ends. Its items are under a limit of 4, and may be under one of 3.
#[derive(Debug)]
struct Stream {
    pool: usize,
    weight: u32,
    priority: i32,
    has_second_limit: bool,
    channels: u64,
}

#[derive(Debug)]
struct Scenario {
    pools: Vec<Pool>,
    streams: Vec<Stream>,
    /// The stream to which one unit of the first limit is guaranteed.
    owner: Option<usize>,
    /// Whether the first limit is a rate limit.
    is_rate: bool,
    /// How many each pool has.
    workers: usize,
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let mut draw = dice(seed);
        let pools = (0..=draw(3)).map(|_| Pool {
            queue: QUEUES[usize::from(draw(3) == 0)],
            order: orders()[draw(9).saturating_sub(3) as usize].clone(),
            max_items: [1, 1, 100][draw(3) as usize],
            takes_batches: draw(8) == 0,
            has_other_work: draw(4) == 0,
        });
        let pools: Vec<_> = pools.collect();
        let streams = (0..2 + draw(3)).map(|_| Stream {
            pool: draw(pools.len() as u64) as usize,
            weight: [1, 1, 2, 3][draw(4) as usize],
            priority: (draw(3) == 0).into(),
            has_second_limit: draw(2) == 0,
            channels: [1, u64::MAX][draw(2) as usize],
        });
        let streams: Vec<_> = streams.collect();
        let owner = (draw(4) == 0).then(|| draw(streams.len() as u64) as usize);
        Self { pools, streams, owner, is_rate: draw(4) == 0, workers: 1 + (draw(3) as usize) }
    }

    fn queue_of(&self, stream: usize) -> Selector {
        Selector::Name(self.pools[self.streams[stream].pool].queue.into())
    }

    fn workers(&self, version: LogVersion) -> Workers {
        let mut bench = Bench::with_version(version, config());
        bench.logged.call(CreateQueue { name: QUEUES[1].into(), key_values: None, config: config() });
        bench.rule_with("db", "pool=db", Limit::new(Some(4), self.is_rate.then_some(100)));
        bench.rule("api", "api=true", 3);
        self.owner.into_iter().for_each(|owner| add_share(&mut bench, &format!("tenant={owner}")));
        let requests = self.pools.iter().enumerate().map(|(number, pool)| Dequeue {
            queue: Selector::Name(pool.queue.into()),
            max_items: pool.max_items,
            lease_ms: Some(60_000),
            batch: pool.takes_batches.then(|| Box::new(BatchOptions { fill_ms: FILL_MS, key: None })),
            ..worker(&format!("workers = {number}"), pool.order.clone())
        });
        Workers::new(bench, requests.flat_map(|request| vec![request; self.workers]))
    }

    fn add(&self, workers: &mut Workers, stream: usize, number: u64) {
        let Stream { pool, weight, priority, has_second_limit, channels } = self.streams[stream];
        let keys = format!("pool=db api={has_second_limit} workers={pool} tenant={stream} n={}", number % channels);
        let new =
            with(item(&keys, &stream.to_string()), |it| (it.weight, it.priority) = (Some(weight), Some(priority)));
        workers.bench.logged.call(Enqueue { queue: self.queue_of(stream), items: vec![new] });
        workers.receive();
    }

    /// Whether the order puts another stream first, even without a limit: by its priority, or because its channels are all new.
    fn is_outranked(&self, stream: &Stream) -> bool {
        let own = &self.pools[stream.pool];
        self.streams.iter().any(|other| {
            let pool = &self.pools[other.pool];
            match own.order {
                Order::Priority => {
                    pool.order == own.order && pool.queue == own.queue && other.priority > stream.priority
                }
                Order::LongestIdle => other.pool == stream.pool && other.channels > stream.channels,
                _ => false,
            }
        })
    }

    /// The streams that have yet to start twice.
    fn waiting(&self, starts: &[String]) -> Vec<usize> {
        let has_started = |stream: usize| starts.iter().filter(|start| start.parse() == Ok(stream)).nth(1).is_some();
        (0..self.streams.len()).filter(|at| !has_started(*at) && !self.is_outranked(&self.streams[*at])).collect()
    }

    /// The streams that starve, and the last starts.
    fn run(&self, version: LogVersion, seed: u64) -> (Vec<usize>, String) {
        let (mut workers, mut draw, count) = (self.workers(version), dice(!seed), self.streams.len());
        (0..6 * count).for_each(|number| self.add(&mut workers, number % count, number as u64));
        for step in 0..STEPS {
            if step == WARM_UP {
                workers.starts.clear();
            } else if step > WARM_UP && self.waiting(&workers.starts).is_empty() {
                break;
            }
            for (number, pool) in self.pools.iter().enumerate().filter(|(_, pool)| pool.has_other_work) {
                let items = vec![item(&format!("workers={number} tenant=free"), "")];
                workers.bench.logged.call(Enqueue { queue: Selector::Name(pool.queue.into()), items });
                workers.receive();
            }
            workers.running.retain(|delivery| !data(delivery).is_empty());
            if !workers.running.is_empty() {
                let done = workers.running.remove(draw(workers.running.len().min(2) as u64) as usize);
                let stream = data(&done).parse().expect("a stream");
                workers.bench.logged.call(Ack { queue: self.queue_of(stream), items: vec![of(&done)] });
                workers.receive();
                self.add(&mut workers, stream, 100 + step);
            }
            for ms in [FILL_MS, 10 + draw(20)] {
                workers.bench.logged.pass(ms);
                workers.receive();
            }
        }
        if seed.is_multiple_of(50) {
            check_replay_and_restore(&mut workers.bench.logged, seed);
        }
        (self.waiting(&workers.starts), workers.starts.concat())
    }
}

#[test]
fn no_stream_starves() {
    let number = |name| std::env::var_os(name).map(|text| text.to_str().expect("text").parse().expect("a number"));
    let first: u64 = number("FIRST_CONTENTION_SEED").unwrap_or(0);
    let seeds = (first..first + number("CONTENTION_SEEDS").unwrap_or(200)).chain(HAVE_STARVED);
    let failures = seeds.filter_map(|seed| {
        let scenario = Scenario::draw(seed);
        let (starved, starts) = scenario.run(LogVersion::NEWEST, seed);
        (!starved.is_empty()).then(|| format!("seed {seed}: {starved:?} of {scenario:?}: {starts:.40}"))
    });
    let failures: Vec<_> = failures.collect();
    assert!(failures.is_empty(), "{} starve:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn the_model_catches_the_starvation_of_an_older_log() {
    assert!((0..200).any(|seed| !Scenario::draw(seed).run(LogVersion(22), seed).0.is_empty()));
}
