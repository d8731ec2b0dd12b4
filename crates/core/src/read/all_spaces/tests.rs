//! Walks over all spaces while they change. In tests, parts end early after a few resources or a few KiB.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use willow_model::{Id, Key, KeyValues, Kind, Origin, Revision, Value};
use willow_query::{Pick, Position, Query};

use super::{Merge, Part, PartOf};
use crate::{
    Batch, Command, Envelope, LogVersion, Machine, SpaceNumber,
    command::machine::AddSpace,
    limiter::{Decrement, QueryCounters},
    machine::{self},
    types::limit::{CounterView, Increment},
};

/// Queries, and whether a counter matches. Some find the order in an index, and others sort.
type Filter = fn(&KeyValues) -> bool;
const QUERIES: [(&str, Filter); 6] = [
    ("", |_| true),
    ("order by a", |_| true),
    ("order by b desc missing first, a", |_| true),
    ("a = 1 order by b", |counter| is(counter, "a", 1)),
    ("not (a < 2) order by b desc", |counter| !(is(counter, "a", 0) || is(counter, "a", 1))),
    ("b exists order by a desc", |counter| counter.get("b").is_some()),
];

fn is(counter: &KeyValues, key: &str, value: i64) -> bool {
    counter.get(key).is_some_and(|found| found.to_value() == Value::I64(value))
}

/// Some counters are so large that only a few fit on a page.
fn key_values(number: u8) -> KeyValues {
    let a = number % 4;
    let b = if number.is_multiple_of(3) { format!(" b={}", number / 4 % 3) } else { String::new() };
    let size = if number.is_multiple_of(5) { 1500 } else { 1 };
    KeyValues::parse(Origin::User, &format!("a={a}{b} c=n{number}{}", "x".repeat(size))).unwrap()
}

/// Some spaces with counters, and those counters that were there since the start.
struct World {
    machine: Machine,
    counters: BTreeMap<SpaceNumber, BTreeMap<Id, KeyValues>>,
    throughout: BTreeSet<(SpaceNumber, Id)>,
    spaces: u64,
}

impl Default for World {
    fn default() -> Self {
        Self {
            machine: Machine::new(LogVersion::NEWEST),
            counters: BTreeMap::new(),
            throughout: BTreeSet::new(),
            spaces: 0,
        }
    }
}

impl World {
    fn apply(&mut self, space: SpaceNumber, command: Command) {
        let envelope = Envelope { space, request_id: None, entropy: 1, command };
        let applied = self.machine.apply(Batch { time_ms: 1, envelopes: vec![envelope] });
        assert!(applied.replies[0].is_ok(), "{:?}", applied.replies);
    }

    fn add_space(&mut self) {
        self.spaces += 1;
        let space = SpaceNumber(self.spaces);
        let add = AddSpace { space, name: format!("s{}", self.spaces).into(), after: Revision(0) };
        self.apply(SpaceNumber::DEFAULT, machine::Command::AddSpace(add).into());
        self.counters.insert(space, BTreeMap::new());
    }

    fn remove_space(&mut self, space: SpaceNumber) {
        self.apply(SpaceNumber::DEFAULT, machine::Command::RemoveSpace { space }.into());
        self.counters.remove(&space);
        self.throughout.retain(|(of, _)| *of != space);
    }

    /// Adds a counter to a space, or removes it if it is there.
    fn toggle(&mut self, space: SpaceNumber, key_values: &KeyValues) {
        let id = Id::derive(Kind::Counter, None, key_values.as_bytes());
        let key_values = key_values.clone();
        self.throughout.remove(&(space, id));
        if self.counters.get_mut(&space).unwrap().remove(&id).is_some() {
            return self.apply(space, Decrement { key_values, amount: 1, costs: Default::default() }.into());
        }
        self.counters.get_mut(&space).unwrap().insert(id, key_values.clone());
        self.apply(
            space,
            Increment {
                key_values,
                amount: 1,
                hold_ttl_ms: None,
                wait_ms: 0,
                owner: None,
                within: Box::default(),
                costs: Default::default(),
            }
            .into(),
        );
    }

    /// Changes anything, as two numbers say.
    fn change(&mut self, (what, number): (u8, u8)) {
        let spaces: Vec<SpaceNumber> = self.counters.keys().copied().collect();
        let space = spaces.get(usize::from(what) % spaces.len().max(1)).copied();
        match (space, what) {
            (_, 0..15) | (None, _) => self.add_space(),
            (Some(space), 15..25) => self.remove_space(space),
            (Some(space), _) => self.toggle(space, &key_values(number % 32)),
        }
    }

    fn part(&self, space: SpaceNumber, part: &PartOf<Query>) -> Option<Part<CounterView>> {
        self.machine.space(space).map(|space| space.read(&part.clone().map(|query| QueryCounters { query })).unwrap())
    }

    /// All counters in order that were there since the start.
    fn expected(&self, query: &Query, matches: Filter) -> Vec<(SpaceNumber, Id)> {
        let counters = self.counters.iter().flat_map(|(space, counters)| counters.iter().map(move |one| (*space, one)));
        let placed =
            counters.filter(|(_, (_, key_values))| matches(key_values)).filter_map(|(space, (id, counter))| {
                let position = Position::of(&query.order_by, *id, |key| counter.get_encoded(key))?;
                Some((position, space))
            });
        let mut places: Vec<(Position, SpaceNumber)> = placed.collect();
        places.sort_by(|one, other| one.0.compare(&other.0, &query.order_by).then(one.1.cmp(&other.1)));
        let ids = places.into_iter().map(|(position, space)| (space, position.id));
        ids.filter(|counter| self.throughout.contains(counter)).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// Counters and spaces come and go, also while a page is being read. Whatever stands throughout is returned exactly
    /// once, in order.
    #[test]
    fn a_walk_over_all_spaces_finds_everything_once_and_in_order(
        begin in prop::collection::vec(any::<(u8, u8)>(), 1..120),
        changes in prop::collection::vec(any::<(u8, u8)>(), 0..120),
        limits in prop::collection::vec(1..12_u32, 1..8),
        at_once in 1..4_usize,
        query in 0..QUERIES.len(),
    ) {
        let mut world = World::default();
        begin.into_iter().for_each(|change| world.change(change));
        world.throughout =
            world.counters.iter().flat_map(|(space, all)| all.keys().map(|id| (*space, *id))).collect();
        let (text, matches) = QUERIES[query];
        let query: Query = text.parse().unwrap();
        let (mut found, mut after, mut changes) = (Vec::new(), None, changes.into_iter());
        for limit in limits.into_iter().cycle().take(1000) {
            let spaces: Vec<SpaceNumber> = world.counters.keys().rev().copied().collect();
            let mut merge = Merge::new(Query { limit, ..query.clone() }, after, spaces.len());
            let mut unread = spaces.chunks(at_once);
            loop {
                // All are asked before the first one answers.
                let parts = match unread.next() {
                    Some(spaces) => spaces.iter().map(|space| (*space, merge.first_part(*space))).collect(),
                    None => merge.further_parts(at_once),
                };
                if parts.is_empty() {
                    break;
                }
                for (space, part) in parts {
                    changes.next().into_iter().for_each(|change| world.change(change));
                    match world.part(space, &part) {
                        Some(part) => merge.add(space, part),
                        None => merge.skip(space, false),
                    }
                }
            }
            let (page, next) = merge.finish();
            prop_assert!(page.items.len() <= limit as usize);
            found.extend(page.items.into_iter().map(|(space, counter)| (space, counter.view.id)));
            after = next;
            if after.is_none() {
                break;
            }
        }
        prop_assert_eq!(&after, &None, "the pages end");
        found.retain(|counter| world.throughout.contains(counter));
        prop_assert_eq!(found, world.expected(&query, matches));
    }
}

fn many_spaces() -> World {
    let mut world = World::default();
    for _ in 0..100 {
        world.add_space();
        for number in [1, 2, 3, 4, 6, 7, 8, 9] {
            world.toggle(SpaceNumber(world.spaces), &key_values(number));
        }
    }
    world
}

#[test]
fn a_page_asks_each_space_only_for_what_it_can_need() {
    let world = many_spaces();
    let mut merge = Merge::new("order by a limit 5 count explain".parse().unwrap(), None, world.counters.len());
    let mut sent = 0;
    for space in world.counters.keys() {
        let part = world.part(*space, &merge.first_part(*space)).unwrap();
        sent += part.items.len();
        merge.add(*space, part);
    }
    assert_eq!(merge.further_parts(8), [], "no space has more than its share");
    let page = merge.finish().0;
    assert_eq!(page.items.len(), 5);
    assert!(sent <= 20, "{sent} of 800 counters were sent for a page of 5");
    assert_eq!(page.count.unwrap().value, 800);
    let plan = page.plan.unwrap();
    assert_eq!((plan.found, plan.estimated_matches), (5, 800));
}

#[test]
fn a_key_is_unknown_only_if_no_space_has_it() {
    let mut world = World::default();
    for text in ["a=1", "b=1", ""] {
        world.add_space();
        if !text.is_empty() {
            world.toggle(SpaceNumber(world.spaces), &KeyValues::parse(Origin::User, text).unwrap());
        }
    }
    let mut merge = Merge::new("a = 1 or b = 1 or c = 1".parse().unwrap(), None, 3);
    for space in world.counters.keys() {
        merge.add(*space, world.part(*space, &merge.first_part(*space)).unwrap());
    }
    let unknown = merge.finish().0.unknown_keys;
    assert_eq!(unknown.iter().map(Key::as_str).collect::<Vec<_>>(), ["c"]);
}

#[test]
fn a_random_pick_counts_exactly_however_many_there_are() {
    let mut world = World::default();
    world.add_space();
    let space = SpaceNumber(1);
    (0..100).for_each(|number| world.toggle(space, &key_values(number)));
    let query: Query = "not (a < 2)".parse().unwrap();
    let query = Query { pick: Some(Pick::Random), count: true, ..query };
    let part = PartOf { query, after: None, until: None };
    let count = world.part(space, &part).unwrap().count.unwrap();
    assert_eq!((count.value, count.exact), (50, true));
}
