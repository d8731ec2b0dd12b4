//! Random queries over keys and fields, compared with a list of all items that is filtered and sorted.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{Id, Value, fields::field};
use willow_query::{Pick, Position, Query};

use super::{item, q};
use crate::{
    Batch, Command, Envelope, Listing, LogVersion, Machine, Outcome, ReadOperation, Reading, SpaceNumber,
    answer::Step,
    paging::draw::Draw,
    queue::{
        self, Ack, CreateQueue, Death, Enqueue, ItemState, ItemView, Nack, QueryChannels, QueryDeadLetters, QueryItems,
    },
    types::{
        dequeue::{Dequeue, Order},
        queue::{ChannelView, QueueConfig},
        queue_outcome::Delivered,
    },
};

/// A machine with a queue, and random numbers.
struct World {
    machine: Machine,
    random: Draw,
    time_ms: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let config = QueueConfig { max_dead_letters: 100, ..super::config() };
        let mut world = Self { machine: Machine::new(LogVersion::NEWEST), random: Draw::new(seed), time_ms: 1 };
        world.apply(queue::Command::CreateQueue(CreateQueue { name: "q".into(), key_values: None, config }));
        world
    }

    fn one<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.random.below(of.len() as u64) as usize]
    }

    fn apply(&mut self, command: queue::Command) -> Outcome {
        let envelope = Envelope {
            space: SpaceNumber::DEFAULT,
            request_id: None,
            entropy: u128::from(self.random.below(u64::MAX)),
            command: Command::Queue(command),
        };
        let batch = Batch { time_ms: self.time_ms, envelopes: vec![envelope] };
        self.machine.apply(batch).replies.pop().unwrap().unwrap()
    }

    fn enqueue(&mut self) {
        let key_values = self.one(&["repo=a", "repo=a n=1", "repo=b n=2", "repo=b n=3 os=mac", "n=3", "os=mac"]);
        let mut new = item(key_values);
        new.options.priority = Some(self.one(&[0, 0, 1, -7]));
        new.options.weight = Some(self.one(&[1, 1, 2, 3]));
        new.options.max_attempts = self.one(&[None, None, Some(Some(1)), Some(Some(2))]);
        new.delay_ms = self.one(&[0, 0, 0, 500, 1000]);
        new.expires_in_ms = self.one(&[None, None, Some(100_000), Some(200_000)]);
        self.apply(queue::Command::Enqueue(Enqueue { queue: q(), items: vec![new] }));
    }

    /// Takes some items. Some of them fail, and some are done.
    fn work(&mut self) {
        let dequeue = Dequeue {
            is_prefetch: false,
            queue: q(),
            query: Query::default(),
            order: Order::Random,
            tolerations: vec![],
            max_items: self.one(&[1, 2, 5]),
            lease_ms: Some(50_000),
            wait_ms: 0,
            consumer: self.one(&[None, Some("ann"), Some("bob")]).map(Into::into),
            batch: None,
            version: None,
        };
        let Outcome::Queue(queue::Outcome::Dequeued(deliveries)) = self.apply(queue::Command::Dequeue(dequeue)) else {
            panic!("a dequeue that does not wait");
        };
        for delivery in deliveries {
            let delivered = Delivered { item: delivery.item, token: delivery.token };
            match self.random.below(5) {
                0 => drop(self.apply(queue::Command::Ack(Ack { queue: q(), items: vec![delivered] }))),
                1 | 2 => {
                    let reason = self.one(&[None, Some("no disk"), Some("broken")]).map(Into::into);
                    let nack = Nack { queue: q(), delivered, delay_ms: None, position: None, reason };
                    self.apply(queue::Command::Nack(nack));
                }
                _ => {}
            }
        }
    }

    fn pass_time(&mut self) {
        self.time_ms += self.random.below(40);
        match self.random.below(3) {
            0 => self.work(),
            _ => self.enqueue(),
        }
    }

    fn filter(&mut self, tests: &[&str], depth: u32) -> String {
        if depth == 0 || self.random.below(3) == 0 {
            return self.one(tests).to_owned();
        }
        let (one, other) = (self.filter(tests, depth - 1), self.filter(tests, depth - 1));
        match self.random.below(5) {
            0 => format!("not ({one})"),
            1 | 2 => format!("({one} or {other})"),
            _ => format!("({one} and {other})"),
        }
    }

    fn query(&mut self, tests: &[&str], keys: &[&str]) -> Query {
        let mut text = self.filter(tests, 3);
        let first = self.random.below(keys.len() as u64) as usize;
        let order = (0..self.random.below(4)).map(|at| {
            let key = keys[(first + 2 * at as usize) % keys.len()];
            let missing = self.one(&["", "", " missing first", " missing exclude"]);
            format!("{key}{}{missing}", self.one(&["", " desc"]))
        });
        let order: Vec<String> = order.collect();
        if !order.is_empty() {
            text += &format!(" order by {}", order.join(", "));
        }
        let limit = self.one(&[1, 3, 7, 100]);
        text += &format!(" limit {limit} count");
        text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    /// Reads a page, and calls `between` between two steps.
    fn page<R: ReadOperation>(&mut self, read: R, between: impl Fn(&mut Self)) -> R::Reply {
        let mut reading = Reading::new(read.into(), self.random.below(u64::MAX));
        loop {
            match reading.step(&self.machine, self.time_ms).unwrap() {
                Step::Continue => between(self),
                Step::Done(reply) => return R::reply(reply).unwrap(),
                other => panic!("{other:?}"),
            }
        }
    }

    /// All pages, and the count on the first one.
    fn pages<V, R: ReadOperation<Reply = Listing<V>>>(
        &mut self,
        mut query: Query,
        read: impl Fn(Query) -> R,
        between: impl Fn(&mut Self) + Copy,
    ) -> (Vec<V>, Option<u64>) {
        let (mut found, mut count) = (Vec::new(), None);
        loop {
            let page = self.page(read(query.clone()), between);
            count = count.or_else(|| page.count.map(|count| count.value));
            assert!(page.items.len() <= query.page_limit());
            found.extend(page.items);
            query.page_token = page.next_page_token;
            if query.page_token.is_none() {
                return (found, count);
            }
            between(self);
        }
    }

    /// Compares the answers to random queries with a list of everything that is filtered.
    fn compare<V: Resource, R: ReadOperation<Reply = Listing<V>>>(
        &mut self,
        read: impl Fn(Query) -> R + Copy,
        tests: &[&str],
        keys: &[&str],
    ) -> usize {
        let (all, _) = self.pages(Query::default(), read, |_| {});
        let mut found_some = 0;
        for _ in 0..40 {
            let mut query = self.query(tests, keys);
            if self.random.below(5) == 0 && !all.is_empty() {
                query.ids = Some(all.iter().step_by(3).map(Resource::id).collect());
            }
            let expected = all.iter().filter(|one| one.matches(&query) && one.place(&query).is_some());
            let expected: BTreeSet<Id> = expected.map(Resource::id).collect();
            let (found, count) = self.pages(query.clone(), read, |_| {});
            assert_eq!(found.len(), expected.len(), "{query}");
            assert_eq!(ids(&found), expected, "{query}");
            assert_eq!(count, Some(expected.len() as u64), "{query}");
            let places: Vec<Position> = found.iter().filter_map(|one| one.place(&query)).collect();
            assert!(places.is_sorted_by(|one, next| one.compare(next, &query.order_by).is_le()), "{query}");
            found_some += usize::from(!found.is_empty());

            let query = Query { pick: Some(Pick::Random), order_by: vec![], ..query };
            let picked = self.page(read(query.clone()), |_| {}).items;
            let is_right = picked.iter().all(|one| one.matches(&query));
            assert!(is_right && picked.is_empty() != all.iter().any(|one| one.matches(&query)), "{query}");
        }
        found_some
    }
}

/// A resource with the values that its answers show.
trait Resource {
    fn id(&self) -> Id;

    /// The value of a key or a field.
    fn value(&self, key: &str) -> Option<Value>;

    fn matches(&self, query: &Query) -> bool {
        let values: BTreeMap<&str, Value> =
            query.keys().filter_map(|key| Some((key.as_str(), self.value(key)?))).collect();
        query.filter.matches(&|key: &str| values.get(key).map(Value::as_ref))
            && query.ids.as_ref().is_none_or(|ids| ids.contains(&self.id()))
    }

    /// Its position in the order, without its id. `None` if the order excludes it.
    fn place(&self, query: &Query) -> Option<Position> {
        let keys = query.order_by.iter().map(|order| order.key.as_str());
        let values: BTreeMap<&str, Vec<u8>> = keys.filter_map(|key| Some((key, self.value(key)?.encode()))).collect();
        Position::of(&query.order_by, Id::from_u128(0), |key| values.get(key).map(Vec::as_slice))
    }
}

impl Resource for ItemView {
    fn id(&self) -> Id {
        self.id
    }

    fn value(&self, key: &str) -> Option<Value> {
        let number = |number: u64| Some(Value::U64(number));
        let Some(field) = field(key) else { return self.key_values.get(key).map(|value| value.to_value()) };
        match field {
            "state" => Some(Value::from(match self.state {
                ItemState::Waiting => "waiting",
                ItemState::Delayed => "delayed",
                ItemState::InFlight | ItemState::Cancelled => "in_flight",
                ItemState::Dead => "dead",
            })),
            "death" => self.death.map(|death| match death {
                Death::AttemptsExhausted => Value::from("attempts_exhausted"),
                Death::Expired => Value::from("expired"),
                Death::GivenUp => Value::from("given_up"),
            }),
            "attempts" => number(self.attempts.into()),
            "max_attempts" => match self.options.max_attempts {
                Some(most) => number(most.into()),
                None => Some(Value::from("unlimited")),
            },
            "priority" => Some(Value::I64(self.options.priority.into())),
            "weight" => number(self.options.weight.into()),
            "updatable" => Some(Value::Bool(self.options.updatable)),
            "reason" => self.reason.as_deref().map(Value::from),
            "consumer" => self.consumer.as_deref().map(Value::from),
            "age_ms" => number(self.age_ms),
            "due_in_ms" => self.due_in_ms.and_then(number),
            "expires_in_ms" => self.expires_in_ms.and_then(number),
            "lease_expires_in_ms" => self.lease_expires_in_ms.and_then(number),
            "revision" => number(self.revision.0),
            "data_bytes" => number(self.data_bytes),
            other => panic!("{other}"),
        }
    }
}

impl Resource for ChannelView {
    fn id(&self) -> Id {
        self.id
    }

    fn value(&self, key: &str) -> Option<Value> {
        let Some(field) = field(key) else { return self.key_values.get(key).map(|value| value.to_value()) };
        let number = match field {
            "waiting" => Some(self.counts.waiting),
            "delayed" => Some(self.counts.delayed),
            "in_flight" => Some(self.counts.in_flight),
            "oldest_waiting_ms" => self.oldest_waiting_ms,
            "idle_ms" => self.idle_ms,
            other => panic!("{other}"),
        };
        number.map(Value::U64)
    }
}

fn ids<V: Resource>(of: &[V]) -> BTreeSet<Id> {
    of.iter().map(Resource::id).collect()
}

/// Reads items in these states.
fn items(states: &[ItemState]) -> impl Fn(Query) -> QueryItems + Copy {
    move |query| QueryItems { queue: q(), query, states: states.to_vec(), with_data: false }
}

#[test]
fn random_queries_find_the_same_as_a_filtered_list() {
    let tests = [
        "repo = \"a\"",
        "n > 1",
        "n absent",
        "os exists",
        "@state = \"waiting\"",
        "@state != \"delayed\"",
        "@state in [\"in_flight\", \"delayed\"]",
        "@attempts > 0",
        "@attempts = 1",
        "@priority >= 0",
        "@weight < 3",
        "@reason exists",
        "@reason prefix \"no\"",
        "@consumer = \"ann\"",
        "@age_ms > 500",
        "@due_in_ms < 300",
        "@expires_in_ms exists",
        "@lease_expires_in_ms > 49000",
        "@max_attempts = \"unlimited\"",
        "@updatable = false",
        "@data_bytes = 0",
    ];
    let of_dead = ["@death = \"expired\"", "@reason exists", "@attempts > 1", "@age_ms > 900", "repo = \"a\"", "n > 1"];
    let of_channels = [
        "@waiting > 1",
        "@delayed = 0",
        "@in_flight exists",
        "@oldest_waiting_ms > 700",
        "@idle_ms < 500",
        "repo = \"a\"",
        "n absent",
    ];
    let keys = ["repo", "n", "@age_ms", "@priority", "@attempts", "@reason", "@due_in_ms", "@state", "@revision"];
    let channel_keys = ["repo", "n", "@waiting", "@in_flight", "@oldest_waiting_ms", "@idle_ms"];
    let (mut of_items, mut others) = (0, 0);
    for seed in 0..6 {
        let mut world = World::new(seed);
        (0..200).for_each(|_| world.pass_time());
        of_items += world.compare(items(&[]), &tests, &keys);
        of_items += world.compare(items(&[ItemState::Waiting, ItemState::InFlight]), &tests, &keys);
        let dead = |query| QueryDeadLetters { queue: q(), query, with_data: false };
        others += world.compare(dead, &of_dead, &["repo", "n", "@age_ms", "@death", "@attempts", "@reason"]);
        others += world.compare(|query| QueryChannels { queue: q(), query }, &of_channels, &channel_keys);
    }
    assert!(of_items > 150 && others > 150, "{of_items}, {others}");
}

/// Between the steps, items are added, taken, done, and put back after a failure.
#[test]
fn items_are_returned_once_while_others_change() {
    let sometimes_change = |world: &mut World| {
        if world.random.below(4) == 0 {
            world.pass_time();
        }
    };
    let mut checked = 0;
    for seed in 0..20 {
        let mut world = World::new(seed);
        (0..200).for_each(|_| world.pass_time());
        let query = world.one(&[
            "order by @age_ms desc limit 7",
            "order by @age_ms, repo limit 7",
            "@age_ms > 300 order by repo limit 7",
            "@weight < 3 order by @priority limit 7",
        ]);
        let query: Query = query.parse().unwrap();
        let (before, _) = world.pages(query.clone(), items(&[]), |_| {});
        let (found, _) = world.pages(query.clone(), items(&[]), sometimes_change);
        let (after, _) = world.pages(Query::default(), items(&[]), |_| {});
        let throughout: BTreeSet<Id> = ids(&before).intersection(&ids(&after)).copied().collect();
        checked += throughout.len();
        let different = ids(&found);
        let missed: Vec<_> = throughout.difference(&different).collect();
        assert!(missed.is_empty(), "seed {seed}, {query}: {missed:?}");
        assert_eq!(different.len(), found.len(), "seed {seed}, {query}: none twice");
    }
    assert!(checked > 300, "{checked}");
}
