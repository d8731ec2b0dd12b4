//! A client that applies the changes to the first list gets the present list.

use std::fmt::Debug;

use willow_model::{Origin, Revision};

use super::*;
use crate::SpaceNumber;
use crate::{
    Batch, Command, Envelope, Listing, LogVersion, Machine, Outcome, Reading, Reply,
    locker::{self, Acquire, Downgrade, HeartbeatSession, LockRequest, QueryLocks, Release},
    machine::snapshot::Restore,
    queue::{self, Ack, CreateQueue, Enqueue, ItemState, Nack, Position, Purge, QueryItems},
    read::ReadOperation,
    types::{
        dequeue::{Dequeue, Order},
        item::{Backoff, ItemOptions, NewItem},
        lock::{Acquired, Mode},
        queue::QueueConfig,
        queue_outcome::Delivered,
    },
};

/// A machine that is used at random.
struct World {
    machine: Machine,
    time_ms: u64,
    index: u64,
    random: u64,
    acquired: Vec<Acquired>,
    delivered: Vec<Delivered>,
}

impl World {
    fn new(seed: u64) -> Self {
        let (machine, random) = (Machine::new(LogVersion::NEWEST), 1 + 2 * seed);
        let mut world = Self { machine, time_ms: 1000, index: 0, random, acquired: vec![], delivered: vec![] };
        world.create_queue();
        world
    }

    fn create_queue(&mut self) {
        let defaults = ItemOptions {
            updatable: true,
            max_attempts: Some(3),
            backoff: Backoff { initial_ms: 5, factor_milli: 1000, max_ms: 5, jitter_milli: 0 },
            retry_position: Position::Back,
            lease_ms: 100,
            priority: 0,
            weight: 1,
            in_order: false,
            costs: Default::default(),
            max_runtime_ms: None,
            inherited: Default::default(),
            job: None,
        };
        let config = QueueConfig {
            max_bytes: None,
            max_items: None,
            max_dead_letters: 5,
            defaults,
            keep_results_ms: None,
            keep_records_ms: None,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        self.apply(CreateQueue { name: "q".into(), key_values: None, config }).unwrap();
    }

    /// A number below `end` (Knuth's MMIX generator).
    fn below(&mut self, end: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % end
    }

    fn apply(&mut self, command: impl Into<Command>) -> Reply {
        self.index += 1;
        self.machine.begin_entry(1, self.index);
        let (entropy, command) = (u128::from(self.below(1 << 30)), command.into());
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy, command };
        let applied = self.machine.apply(Batch { time_ms: self.time_ms, envelopes: vec![envelope] });
        applied.replies.into_iter().next().unwrap()
    }

    fn act(&mut self) {
        self.time_ms += self.below(20);
        match self.below(9) {
            0..3 => self.use_locks(),
            3..6 => {
                let items = (0..=self.below(3)).map(|_| NewItem::new(self.key_values(), b"x"[..].into(), "")).collect();
                self.apply(Enqueue { queue: q(), items }).unwrap();
            }
            6 => self.take(),
            7 => self.settle(),
            _ => {
                let query = (self.below(20) > 0).then(|| "n = 3".parse().unwrap());
                self.apply(Purge { queue: q(), query, operation: None, within: None }).unwrap();
            }
        }
    }

    fn use_locks(&mut self) {
        let held = self.acquired.len() as u64;
        if held > 0 && self.below(3) > 0 {
            let at = self.below(held) as usize;
            let (session, grant) = (self.acquired[at].session, self.acquired[at].locks[0].clone());
            let _ended = match self.below(4) {
                0 => self.apply(HeartbeatSession { session }),
                1 => self.apply(Downgrade { lock: grant.lock, session, token: None }),
                _ => {
                    self.acquired.remove(at);
                    self.apply(Release { lock: grant.lock, session, token: None })
                }
            };
            return;
        }
        let mode = if self.below(2) == 0 { Mode::Shared } else { Mode::Exclusive };
        let locks = vec![LockRequest { key_values: self.key_values(), mode }];
        let acquire = Acquire {
            locks,
            session: None,
            ttl_ms: Some(100),
            wait_ms: self.below(2) * 50,
            owner: None,
            within: Box::default(),
        };
        if let Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) = self.apply(acquire) {
            self.acquired.push(acquired);
        }
    }

    fn take(&mut self) {
        let (order, max_items) = (Order::Oldest, 1 + self.below(4) as u32);
        let (query, tolerations) = (Query::default(), vec![]);
        let take = Dequeue {
            queue: q(),
            query,
            order,
            tolerations,
            max_items,
            lease_ms: None,
            wait_ms: 0,
            consumer: None,
            is_prefetch: false,
            batch: None,
            version: None,
        };
        let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = self.apply(take) else { panic!("not refused") };
        self.delivered.extend(deliveries.iter().map(|one| Delivered { item: one.item, token: one.token }));
    }

    fn settle(&mut self) {
        let Some(delivered) = self.delivered.pop() else { return };
        // The lease may have ended.
        let _ended = match self.below(2) {
            0 => self.apply(Ack { queue: q(), items: vec![delivered] }),
            _ => self.apply(Nack { queue: q(), delivered, delay_ms: None, position: None, reason: None }),
        };
    }

    fn key_values(&mut self) -> KeyValues {
        KeyValues::parse(Origin::User, &format!("n={} os={}", self.below(6), self.below(2))).unwrap()
    }

    /// Goes on with a machine that has the same state, and does not know what has changed before.
    fn restart(&mut self) {
        let mut reader = self.machine.snapshot_begin();
        let mut restore = Restore::default();
        while let Some(chunk) = self.machine.snapshot_next(&mut reader, 10_000) {
            restore.push(&chunk).unwrap();
        }
        self.machine = restore.finish().unwrap();
        self.machine.restored_at(1, self.index);
    }

    fn read<R: ReadOperation>(&self, read: R) -> R::Reply {
        let mut reading = Reading::new(read.into(), 0);
        loop {
            match reading.step(&self.machine, self.time_ms).unwrap() {
                Step::Continue => {}
                Step::Done(reply) => return R::reply(reply).unwrap(),
                other => panic!("{other:?}"),
            }
        }
    }
}

fn q() -> Selector {
    Selector::Name("q".into())
}

/// What a follower shows of a resource.
trait Seen: Sized + Debug + PartialEq {
    const FOLLOWED: fn() -> Followed;
    fn list(world: &World, query: Query) -> BTreeMap<Id, Self>;
}

/// The tokens of the holders, the modes, and the number of waiters.
type SeenLock = (Vec<(Revision, Mode)>, u32);
type SeenItem = (ItemState, u32, Revision);

impl Seen for SeenLock {
    const FOLLOWED: fn() -> Followed = || Followed::Locks;

    fn list(world: &World, query: Query) -> BTreeMap<Id, Self> {
        let Listing { items, next_page_token, .. } = world.read(QueryLocks { query });
        assert_eq!(next_page_token, None);
        let holders = |view: &locker::View| view.holders.iter().map(|holder| (holder.token, holder.mode)).collect();
        items.iter().map(|view| (view.id, (holders(view), view.waiting))).collect()
    }
}

impl Seen for SeenItem {
    const FOLLOWED: fn() -> Followed = || Followed::Items(q());

    fn list(world: &World, query: Query) -> BTreeMap<Id, Self> {
        let page = world.read(QueryItems { queue: q(), query, states: vec![], with_data: false });
        assert_eq!(page.next_page_token, None);
        page.items.iter().map(|view| (view.id, (view.state, view.attempts, view.revision))).collect()
    }
}

struct Follower<T> {
    query: Query,
    place: Option<ChangePlace>,
    known: BTreeMap<Id, T>,
    resets: usize,
}

impl<T: Seen> Follower<T> {
    fn new(query: &str) -> Self {
        let query = Query { limit: 1000, ..query.parse().unwrap() };
        Self { query, place: None, known: BTreeMap::new(), resets: 0 }
    }

    /// Asks for changes once. The state may go on before the follower reads it. Returns whether there were any.
    fn step(&mut self, world: &mut World) -> bool {
        let (followed, after) = (T::FOLLOWED(), self.place);
        let found = world.read(FindChanges { followed, query: self.query.clone(), after, wait_ms: 0 });
        self.place = Some(found.next);
        if world.below(2) == 0 {
            world.act();
        }
        let Some(changed) = found.changed else {
            self.resets += 1;
            self.known = T::list(world, self.query.clone());
            return true;
        };
        let ids: Vec<_> = changed.into_keys().collect();
        let has_some = !ids.is_empty();
        let now = T::list(world, Query { ids: Some(ids.clone()), limit: 1000, ..Query::default() });
        ids.iter().for_each(|id| drop(self.known.remove(id)));
        self.known.extend(now);
        has_some
    }

    fn check(&mut self, world: &mut World) {
        while self.step(world) {}
        // The last step may have changed something.
        while self.place.is_some_and(|place| place.index < world.index) {
            self.step(world);
        }
        assert_eq!(self.known, T::list(world, self.query.clone()));
    }
}

#[test]
fn changes_lead_from_the_first_list_to_the_present_one() {
    let mut resets = (0, 0);
    for seed in 0..12 {
        let mut world = World::new(seed);
        let mut locks = [Follower::<SeenLock>::new("os = 1"), Follower::new("")];
        let mut items = [Follower::<SeenItem>::new("os = 1 and n > 2"), Follower::new("")];
        for round in 0..40 {
            // The first ones are slow: they miss some rounds, and then more changes than are remembered.
            for _ in 0..world.below(40) {
                world.act();
            }
            if round == 30 {
                world.restart();
            }
            let from = usize::from(round % 8 != 0);
            locks[from..].iter_mut().for_each(|follower| follower.check(&mut world));
            items[from..].iter_mut().for_each(|follower| follower.check(&mut world));
        }
        assert_eq!(locks[1].resets, 2, "at the beginning, and after the restart");
        resets.0 += locks[0].resets + items[0].resets;
        resets.1 += items[1].resets;
    }
    assert!(resets.0 > resets.1 + 24, "{resets:?}: slow followers have missed some changes");
}

#[test]
fn a_place_is_valid_only_where_it_comes_from() {
    let mut world = World::new(0);
    let begin = |world: &World, followed, after| {
        world.read(FindChanges { followed, query: Query::default(), after, wait_ms: 0 })
    };
    let items = begin(&world, Followed::Items(q()), None).next;
    let is_known = |world: &World, after| begin(world, Followed::Items(q()), Some(after)).changed.is_some();
    assert!(is_known(&world, items));
    assert!(!is_known(&world, begin(&world, Followed::Locks, None).next), "it is for locks");
    assert!(!is_known(&world, ChangePlace { index: items.index + 1, ..items }), "it is in the future");
    world.apply(queue::DeleteQueue { queue: q(), if_match: None }).unwrap();
    while world.machine.has_jobs() {
        world.machine.apply(Batch { time_ms: world.time_ms, envelopes: vec![] });
    }
    world.create_queue();
    assert!(!is_known(&world, items), "this queue is a new one");
    let now = begin(&world, Followed::Items(q()), None).next;
    world.machine.begin_entry(2, world.index);
    assert!(!is_known(&world, now), "the log of another group has other numbers");
}

#[test]
fn a_caller_waits_until_something_matches() {
    let mut world = World::new(0);
    let query: Query = "n = 1".parse().unwrap();
    let find = |after, wait_ms| FindChanges { followed: Followed::Locks, query: query.clone(), after, wait_ms };
    let place = world.read(find(None, 0)).next;
    let mut reading = Reading::new(find(Some(place), 100).into(), 0);
    let mut step = |world: &World| reading.step(&world.machine, world.time_ms).unwrap();
    assert_eq!(step(&world), Step::Wait { ms: 100 });
    let lock = |world: &mut World, text| {
        let locks = vec![LockRequest { key_values: KeyValues::parse(Origin::User, text).unwrap(), mode: Mode::Shared }];
        world
            .apply(Acquire {
                locks,
                session: None,
                ttl_ms: Some(1000),
                wait_ms: 0,
                owner: None,
                within: Box::default(),
            })
            .unwrap();
    };
    assert!(!world.machine.take_has_changes());
    lock(&mut world, "n=2");
    assert!(world.machine.take_has_changes() && !world.machine.take_has_changes());
    assert_eq!(step(&world), Step::Wait { ms: 100 });
    lock(&mut world, "n=1");
    let Step::Done(reply) = step(&world) else { panic!("it has changed") };
    let found = FindChanges::reply(reply).unwrap();
    assert_eq!((found.changed.unwrap().len(), found.next.index), (1, world.index));

    let mut reading = Reading::new(find(Some(found.next), 100).into(), 0);
    assert_eq!(reading.step(&world.machine, world.time_ms).unwrap(), Step::Wait { ms: 100 });
    reading.stop_waiting();
    let Step::Done(reply) = reading.step(&world.machine, world.time_ms).unwrap() else { panic!("the time is over") };
    assert_eq!(FindChanges::reply(reply).unwrap().changed, Some(BTreeMap::new()));

    let mut reading = Reading::new(find(Some(found.next), 100).into(), 0);
    assert_eq!(reading.step(&world.machine, world.time_ms).unwrap(), Step::Wait { ms: 100 });
    lock(&mut world, "n=1");
    world.restart();
    let Step::Done(reply) = reading.step(&world.machine, world.time_ms).unwrap() else { panic!("it may have changed") };
    assert_eq!(FindChanges::reply(reply).unwrap().changed, None, "the machine is another one");
}

#[test]
fn the_node_hears_once_of_each_changed_item() {
    let mut world = World::new(0);
    let changed = |world: &mut World| world.machine.take_changed_items().unwrap().collect::<Vec<_>>();
    let items = vec![NewItem::new(world.key_values(), b"x"[..].into(), "")];
    world.apply(Enqueue { queue: q(), items }).unwrap();
    world.take();
    let item = world.delivered[0].item;
    assert!(changed(&mut world).contains(&item));
    assert_eq!(changed(&mut world), []);
    world.apply(queue::CancelItem { queue: q(), item, within: None }).unwrap();
    assert_eq!(changed(&mut world), [item]);
}
