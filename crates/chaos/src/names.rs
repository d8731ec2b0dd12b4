//! The resources that the clients of a round use. Each round has its own, so that remains of an earlier round cannot be
//! mistaken for them.

use willow_api::{
    Id,
    limiter::{CreateRuleRequest, Limit},
    queue::{Backoff, CreateQueueRequest, ItemDefaults},
};
use willow_client::{Client, Error};
use willow_model::{KeyValues, Kind, Value};
use willow_sim::{
    history::Setup,
    scripts::{self, Stage},
};

/// The resources for which a few clients compete with all operations.
pub(crate) const STAGE: Stage = Stage {
    exclusive: &["l0", "l1", "l2", "l3", "l4", "l5", "l6", "l7"],
    semaphores: &["s0", "s1"],
    counters: &["t0.j0", "t0.j1", "t1.j0", "t1.j1", "t2.j0", "t2.j1", "t3.j0", "t3.j1"],
    channels: &["t0.c0", "t0.c1", "t1.c0", "t1.c1", "t2.c0", "t2.c1", "t3.c0", "t3.c1"],
    updated: &["u0", "u1"],
};
/// Number of locks that many clients acquire and release as fast as possible.
pub(crate) const FLOODED: usize = 128;
/// Number of channels for batches, without limits.
pub(crate) const PIPES: usize = 16;
/// The limit of each team.
const LIMIT: u64 = 6;
/// In a partitioned space: the limit of all teams together.
const GLOBAL_LIMIT: u64 = 10;
/// The partition key, and its values.
pub(crate) const PARTITION_KEY: &str = "tenant";
pub(crate) const TENANTS: [&str; 6] = ["t0", "t1", "t2", "t3", "t4", "t5"];
/// How much faster than true time the log time may run: half a percent, in thousandths.
const FAST_MILLI: u64 = 5;

/// The names of a round's resources.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    round: String,
    /// The queue with few items, for all kinds of calls.
    pub(crate) work: String,
    /// The queue with many items, in batches.
    pub(crate) flood: String,
    /// In a partitioned space: a queue without workers, whose pages are checked.
    pub(crate) shelf: Option<String>,
    is_partitioned: bool,
}

impl Names {
    pub(crate) fn new(round: u32, is_partitioned: bool) -> Self {
        let shelf = is_partitioned.then(|| format!("shelf-{round}"));
        Self {
            round: round.to_string(),
            work: format!("work-{round}"),
            flood: format!("flood-{round}"),
            shelf,
            is_partitioned,
        }
    }

    /// All queues of the round.
    pub(crate) fn queues(&self) -> impl Iterator<Item = &String> {
        [&self.work, &self.flood].into_iter().chain(&self.shelf)
    }

    /// The setup for the checkers.
    pub(crate) fn setup(&self) -> Setup {
        let shelves = self.shelf.iter().cloned().collect();
        let mut setup = Setup { clock_fast_milli: FAST_MILLI, shelves, ..Setup::default() };
        for name in STAGE.counters.iter().chain(STAGE.channels) {
            let team = (name.split('.').next().unwrap_or_default(), LIMIT);
            for (bucket, limit) in [team].into_iter().chain(self.is_partitioned.then_some(("global", GLOBAL_LIMIT))) {
                setup.limits.insert(bucket.to_owned(), limit);
                setup.buckets.entry((*name).to_owned()).or_default().push(bucket.to_owned());
            }
        }
        setup
    }

    /// Key values of a lock, counter or channel: `t0.c1` is channel `c1` of team `t0`.
    pub(crate) fn key_values(&self, name: &str) -> KeyValues {
        let mut pairs = scripts::pairs(name);
        pairs.push(("round", &self.round));
        if self.is_partitioned {
            pairs.push((PARTITION_KEY, tenant_of(name)));
            // The global limit applies to the resources of teams.
            pairs.extend(name.contains('.').then_some(("pool", "teams")));
        }
        KeyValues::user(pairs).expect("short names are valid key values")
    }

    /// The query for all resources of this round.
    pub(crate) fn query(&self) -> willow_query::Query {
        format!("round = \"{}\"", self.round).parse().expect("a number in quotes is a valid value")
    }

    /// The id of a lock.
    pub(crate) fn lock(&self, name: &str) -> Id {
        Id::derive(Kind::Lock, None, self.key_values(name).as_bytes())
    }

    /// The id of a counter.
    pub(crate) fn counter(&self, name: &str) -> Id {
        Id::derive(Kind::Counter, None, self.key_values(name).as_bytes())
    }

    /// Creates the queues of the round. Does nothing if they exist.
    pub(crate) async fn prepare(&self, client: &Client) -> Result<(), Error> {
        let backoff = Backoff { initial_ms: Some(50), factor: Some(2.0), max_ms: Some(400), jitter: Some(0.2) };
        let defaults = ItemDefaults { lease_ms: Some(1000), backoff: Some(backoff), ..ItemDefaults::default() };
        for queue in self.queues() {
            let request = CreateQueueRequest {
                max_dead_letters: Some(100_000),
                defaults: Some(defaults),
                ..CreateQueueRequest::new(queue)
            };
            there(client.queues().create(&request).await.map(drop))?;
        }
        Ok(())
    }

    /// Deletes the queues with everything in them.
    pub(crate) async fn clear(&self, client: &Client) -> Result<(), Error> {
        for queue in self.queues() {
            client.queue(queue).delete(None).await?;
        }
        Ok(())
    }
}

/// Creates the limits for all rounds.
pub(crate) async fn prepare(client: &Client, is_partitioned: bool) -> Result<(), Error> {
    let create = async |name: &str, keys: &[&str], limit| {
        let pattern = KeyValues::pattern(keys.iter().map(|key| (*key, Value::Any))).expect("wildcards are a pattern");
        there(client.rules().create(&CreateRuleRequest::new(name, pattern, Limit::At(limit))).await.map(drop))
    };
    if is_partitioned {
        create("team", &["round", "team", PARTITION_KEY], LIMIT).await?;
        create("global", &["round", "pool"], GLOBAL_LIMIT).await
    } else {
        create("team", &["round", "team"], LIMIT).await
    }
}

fn there(outcome: Result<(), Error>) -> Result<(), Error> {
    match outcome {
        Err(error) if error.code() == Some(willow_api::ErrorCode::AlreadyExists) => Ok(()),
        outcome => outcome,
    }
}

/// The reverse of [`Names::key_values`]. Ignores reserved keys.
pub(crate) fn name(key_values: &KeyValues) -> String {
    let get = |key: &str| key_values.get(key).and_then(|value| value.as_str().map(str::to_owned));
    match (get("team"), get("job").or_else(|| get("channel"))) {
        (Some(team), Some(rest)) => format!("{team}.{rest}"),
        _ => get("name").unwrap_or_else(|| key_values.to_string()),
    }
}

/// The tenant of a lock, counter or channel. Each team is one.
pub(crate) fn tenant_of(name: &str) -> &'static str {
    let number: usize = name.split('.').next().and_then(|first| first.get(1..)?.parse().ok()).unwrap_or(0);
    // Clients acquire neighbouring locks together, which is refused across tenants.
    let number = if STAGE.exclusive.contains(&name) { number / 3 } else { number };
    TENANTS[number % TENANTS.len()]
}
