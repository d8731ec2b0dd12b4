//! Pools with a match cache must find the same channels as a search through a plain list.

use std::collections::BTreeMap;

use proptest::prelude::*;
use willow_model::{Id, KeyValues, Origin, Revision, visits};
use willow_query::{Compiled, Index, Options, Query};

use super::{END, FirstMatch, MatchCache, Wanted, common_conditions, matches_max, queries_max};
use crate::{
    queue::{
        TaintEffect,
        dispatch::{
            channel_order::{ChannelOrder, Rank},
            picker::Pick,
            pool::Pools,
            pool_search::PoolContext,
        },
        state::rows::{BlockedBy, Channel, PoolEntry, PoolKey},
    },
    table::{Slot, Table},
    types::{
        dequeue::{Toleration, TolerationOperator},
        queue::Taint,
    },
};

const CHANNELS: u32 = 24;
const QUERIES: [&str; 8] = [
    "",
    "os = \"mac\"",
    "os = \"linux\" or repo = \"r2\"",
    "repo >= \"r2\"",
    "os = \"mac\" and repo >= \"r2\"",
    "os = \"mac\" and repo in [\"r0\", \"r1\"] and branch != \"b1\"",
    "repo = \"r2\"",
    "os = \"none\"",
];

fn slot(channel: u32) -> Slot<Channel> {
    Slot::of_doc(channel)
}

fn key_values(channel: u32) -> KeyValues {
    let os = ["linux", "mac"][channel as usize % 2];
    KeyValues::parse(Origin::User, &format!("os={os} repo=r{} branch=b{channel}", channel % 5)).unwrap()
}

fn index() -> Index {
    let mut index = Index::new(Options::default());
    for channel in 0..CHANNELS {
        index.insert(channel, Id::from_u128(channel.into()), &key_values(channel), &[]);
    }
    index
}

fn holds(query: usize, channel: u32) -> bool {
    match query {
        0 => true,
        1 => channel % 2 == 1,
        2 => channel.is_multiple_of(2) || channel % 5 == 2,
        3 => channel % 5 >= 2,
        4 => channel % 2 == 1 && channel % 5 >= 2,
        5 => channel % 2 == 1 && channel % 5 < 2 && channel != 1,
        6 => channel % 5 == 2,
        _ => false,
    }
}

fn taint(on: bool) -> Vec<Taint> {
    let taint = Taint { key: "k".into(), value: "v".into(), effect: TaintEffect::NoSchedule };
    if on { vec![taint] } else { vec![] }
}

#[derive(Clone, Debug)]
enum Op {
    /// Inserts or moves a channel.
    Place {
        channel: u32,
        priority: i32,
        delivered: u64,
        back: bool,
        tainted: bool,
        blocked_by: Option<u64>,
    },
    Remove(u32),
    Open {
        blocked_by: u64,
        open: bool,
    },
    /// Finds the first match, and sometimes removes it.
    Best {
        query: usize,
        order: usize,
        tolerant: bool,
        take: bool,
        /// Most channels to read.
        most: usize,
    },
}

fn op() -> impl Strategy<Value = Op> {
    // One query comes more often than the others, so that it stays in the cache.
    let asked = prop_oneof![2 => Just((1, 0)), 1 => (0..QUERIES.len(), 0usize..3)];
    let blocked_by = prop::option::weighted(0.3, 0u64..2);
    prop_oneof![
        6 => (0..CHANNELS, -1..2, 0u64..5, prop::bool::weighted(0.4), prop::bool::weighted(0.2), blocked_by).prop_map(
            |(channel, priority, delivered, back, tainted, blocked_by)| Op::Place {
                channel, priority, delivered, back, tainted, blocked_by
            }
        ),
        2 => (0..CHANNELS).prop_map(Op::Remove),
        1 => (0u64..2, any::<bool>()).prop_map(|(blocked_by, open)| Op::Open { blocked_by, open }),
        6 => (asked, any::<bool>(), any::<bool>(), prop_oneof![Just(1000), 1usize..8]).prop_map(
            |((query, order), tolerant, take, most)| Op::Best { query, order, tolerant, take, most }
        ),
    ]
}

#[derive(Clone, Copy)]
struct Member {
    entry: PoolEntry,
    tainted: bool,
    blocked_by: Option<u64>,
}

struct World {
    index: Index,
    queries: Vec<(Query, Compiled)>,
    pools: Pools,
    match_caches: Table<MatchCache>,
    members: BTreeMap<u32, Member>,
    open: [bool; 2],
    sequence: u64,
}

impl World {
    fn new() -> Self {
        let index = index();
        let queries = QUERIES.map(|query| query.parse::<Query>().unwrap());
        let queries = queries.map(|query| (query.clone(), index.compile(&query))).into();
        let (pools, match_caches) = (Pools::default(), Table::default());
        Self { index, queries, pools, match_caches, members: BTreeMap::new(), open: [false; 2], sequence: 0 }
    }

    fn remove(&mut self, channel: u32) {
        if let Some(Member { entry, tainted, blocked_by }) = self.members.remove(&channel) {
            let (taints, set) = (taint(tainted), blocked_by.map(name));
            let emptied = self.pools.remove(slot(channel), &entry, &taints, set, &mut self.match_caches);
            if let Some(emptied) = emptied {
                self.pools.close(emptied);
            }
            if let (Some(_), Some(blocked_by)) = (emptied, blocked_by) {
                self.open[blocked_by as usize] = false;
            }
        }
    }

    fn step(&mut self, op: &Op) {
        match *op {
            Op::Place { channel, priority, delivered, back, tainted, blocked_by } => {
                self.remove(channel);
                self.sequence += 1;
                // Positions at the front must be unique, too.
                let place = (if back { 1000 + self.sequence } else { 1000 - self.sequence }, 0);
                let entry = PoolEntry {
                    priority,
                    place,
                    delivered: Revision(delivered),
                    weight: 1,
                    is_before_priorities: false,
                    is_oversized: false,
                };
                let context = (&mut self.match_caches, &self.index);
                self.pools.insert(slot(channel), &entry, &taint(tainted), blocked_by.map(name), context);
                self.members.insert(channel, Member { entry, tainted, blocked_by });
            }
            Op::Remove(channel) => self.remove(channel),
            Op::Open { blocked_by, open } => {
                if self.pools.blocked_set(name(blocked_by)).is_some() {
                    if open {
                        self.pools.open(name(blocked_by), false);
                    } else {
                        self.pools.close(name(blocked_by));
                    }
                    self.open[blocked_by as usize] = open;
                }
            }
            Op::Best { query, order, tolerant, take, most } => {
                let order = ChannelOrder::ALL[order];
                let members = &self.members;
                let rank = |channel: u32| order.rank(&members[&channel].entry, slot(channel));
                let wants = |(channel, member): (&u32, &Member)| {
                    let searched = member.blocked_by.is_none_or(|blocked_by| self.open[blocked_by as usize]);
                    (searched && (tolerant || !member.tainted) && holds(query, *channel)).then(|| rank(*channel))
                };
                let expected: Option<Rank> = members.iter().filter_map(wants).min();
                let (query, compiled) = &self.queries[query];
                let all = [Toleration { key: None, operator: TolerationOperator::Exists, effect: None }];
                let wanted = Wanted { order, query, compiled, tolerations: tolerant.then_some(&all) };
                let context = PoolContext {
                    queue: Slot::MIN,
                    index: &self.index,
                    match_caches: &mut self.match_caches,
                    taint_condition: None,
                };
                let (pick, _) = self.pools.first_in_order((&wanted, None), most, |_| true, context);
                let Some(pick) = pick else {
                    assert!(most < self.members.len(), "a search of all channels says what there is");
                    return;
                };
                assert_eq!(pick, expected.map_or(Pick::Nothing, |(.., channel)| Pick::Channel(channel)));
                if let Some((.., channel)) = expected.filter(|_| take) {
                    self.remove(channel.doc());
                }
            }
        }
    }
}

fn name(blocked_by: u64) -> BlockedBy {
    BlockedBy::Pause(Revision(blocked_by))
}

proptest! {
    #[test]
    fn agree_with_a_list(ops in prop::collection::vec(op(), 1..150)) {
        visits::use_small_bounds(true);
        let mut world = World::new();
        for op in &ops {
            world.step(op);
        }
    }
}

fn new_cache() -> MatchCache {
    MatchCache::new(Slot::MIN, PoolKey { blocked_by: None, tainted: false })
}

fn entry(sequence: u64) -> PoolEntry {
    PoolEntry {
        priority: 0,
        place: (sequence, 0),
        delivered: Revision(0),
        weight: 1,
        is_before_priorities: false,
        is_oversized: false,
    }
}

#[test]
fn a_long_search_is_remembered_and_so_are_later_matches_before_its_end() {
    let index = index();
    let mut cache = new_cache();
    let query: Query = "os = \"mac\"".parse().unwrap();
    let compiled = index.compile(&query);
    let wanted = Wanted { order: ChannelOrder::Oldest, query: &query, compiled: &compiled, tolerations: None };
    cache.record(&wanted, (50, 0, slot(1)), 1);
    assert_eq!(cache.first_match(&wanted), FirstMatch::Unknown, "a short search is not remembered");
    cache.record(&wanted, (50, 0, slot(1)), 1000);
    assert_eq!(cache.first_match(&wanted), FirstMatch::NotBefore((50, 0, slot(1))));
    cache.insert(slot(3), &entry(60), &[], &index);
    cache.insert(slot(4), &entry(40), &[], &index);
    assert_eq!(
        cache.first_match(&wanted),
        FirstMatch::NotBefore((50, 0, slot(1))),
        "one comes later, the other does not match"
    );
    cache.insert(slot(5), &entry(40), &[], &index);
    assert_eq!(cache.first_match(&wanted), FirstMatch::At((40, 0, slot(5))));
    cache.remove(slot(5), &entry(40));
    assert_eq!(cache.first_match(&wanted), FirstMatch::NotBefore((50, 0, slot(1))));
    let other = Wanted { order: ChannelOrder::LongestIdle, ..wanted };
    assert_eq!(cache.first_match(&other), FirstMatch::Unknown, "each order has its own");
}

#[test]
fn equalities_are_shared() {
    let index = index();
    let mut cache = new_cache();
    let query = |text: &str| text.parse::<Query>().map(|query| Query { limit: 1, ..query }).unwrap();
    let found_once = query("os = \"mac\" and repo >= \"r2\"");
    let [equality] = &common_conditions(&found_once, None)[..] else { panic!("a range is no equality") };
    assert_eq!(*equality, query("os = \"mac\""), "as if somebody had asked for just that");
    let compiled = index.compile(equality);
    let wanted = Wanted { order: ChannelOrder::Oldest, query: equality, compiled: &compiled, tolerations: None };
    cache.record(&wanted, (50, 0, slot(1)), 1000);
    let other = query("repo = \"r1\" and os = \"mac\"");
    assert_eq!(cache.first_match(&Wanted { query: &other, ..wanted }), FirstMatch::NotBefore((50, 0, slot(1))));
    cache.insert(slot(5), &entry(40), &[], &index);
    assert_eq!(
        cache.first_match(&Wanted { query: &other, ..wanted }),
        FirstMatch::NotBefore((40, 0, slot(5))),
        "it may want that"
    );
    for other in ["repo = \"r1\" or os = \"mac\"", "repo = \"r1\" and not os = \"mac\""] {
        assert_eq!(cache.first_match(&Wanted { query: &query(other), ..wanted }), FirstMatch::Unknown);
    }
}

#[test]
fn memory_is_bounded() {
    let index = index();
    let mut cache = new_cache();
    let query: Query = "os = \"mac\"".parse().unwrap();
    let compiled = index.compile(&query);
    let wanted = Wanted { order: ChannelOrder::Oldest, query: &query, compiled: &compiled, tolerations: None };
    cache.record(&wanted, END, 1000);
    for at in 0..2 * matches_max() as u64 {
        cache.insert(slot(1), &entry(at), &[], &index);
    }
    assert_eq!(cache.queries[0].matches.len(), matches_max());
    assert_eq!(
        cache.queries[0].searched_to,
        (matches_max() as u64, 0, slot(1)),
        "it counts as searched up to the last match that is remembered"
    );
    for kind in 0..2 * queries_max() {
        let query: Query = format!("repo = \"r{kind}\"").parse().unwrap();
        cache.first_match(&wanted);
        cache.record(&Wanted { query: &query, ..wanted }, END, 1000);
    }
    assert_eq!(cache.queries.len(), queries_max());
    assert_ne!(cache.first_match(&wanted), FirstMatch::Unknown, "what is used stays");
}
