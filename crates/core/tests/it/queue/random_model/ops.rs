//! The random operations for both queues.

use proptest::prelude::*;
use willow_core::queue::{Position, Settling};

use super::{BRANCHES, Channel, KEYS, ORDERS, QUERIES, RULES, SOURCES, SYSTEMS};

/// An item to add.
#[derive(Clone, Debug)]
pub(crate) struct New {
    pub(crate) channel: Channel,
    pub(crate) updatable: bool,
    pub(crate) priority: i32,
    pub(crate) weight: u32,
    pub(crate) delay_ms: u64,
    pub(crate) expires_in_ms: Option<u64>,
    /// Its idempotency key.
    pub(crate) key: Option<usize>,
    /// Whether it is added once in a period.
    pub(crate) once: bool,
    /// Whether it is done strictly in order. Version 1 does not have this.
    pub(crate) in_order: bool,
    /// The identity that adds it. Version 1 has none.
    pub(crate) by: Option<u32>,
    /// Its source, and how many positions it stands after the last one there. Only the newest version has this.
    pub(crate) from: Option<(usize, i64)>,
}

/// What to do with a delivery.
#[derive(Clone, Debug)]
pub(crate) struct Settlement {
    pub(crate) delivery: usize,
    pub(crate) how: Settling,
}

/// What to take after a settlement.
#[derive(Clone, Debug)]
pub(crate) struct Next {
    pub(crate) query: usize,
    pub(crate) order: usize,
    pub(crate) max_items: u32,
}

#[derive(Clone, Debug)]
pub(crate) enum Op {
    Enqueue(New),
    Dequeue {
        query: usize,
        tolerant: bool,
        order: usize,
        max_items: u32,
        wait_ms: u64,
        repeated: bool,
    },
    Ack(usize),
    Nack {
        delivery: usize,
        delay_ms: Option<u64>,
        front: bool,
    },
    Release(usize),
    Extend(usize),
    Stale(usize),
    Taint {
        channel: Channel,
        on: bool,
    },
    /// Taints all channels that match.
    TaintQuery {
        query: usize,
        on: bool,
    },
    Pause {
        query: usize,
        on: bool,
    },
    Limit {
        rule: usize,
        limit: u64,
    },
    /// Limits how many items of a branch wait.
    Backlog {
        limit: Option<u64>,
    },
    /// Gives one channel another limit of this kind.
    Exception {
        on: bool,
    },
    /// Settles a delivery, and takes the next items.
    Settle {
        settlement: Settlement,
        then: Option<Next>,
    },
    CancelItem(usize),
    Purge {
        query: usize,
        /// Whether items in flight are cancelled, too.
        running: bool,
    },
    DeleteChannel(Channel),
    Redrive,
    Cancel(usize),
    Undo(usize),
    /// The queue gets a Raft group of its own.
    Isolate,
    Pass {
        ms: u64,
    },
}

fn settling() -> impl Strategy<Value = Settling> {
    prop_oneof![
        3 => Just(Settling::Ack { again_in_ms: None, output: None }),
        2 => (0u64..800).prop_map(|ms| Settling::Ack { again_in_ms: Some(ms), output: None }),
        2 => (prop::option::of(0u64..500), prop::bool::weighted(0.2)).prop_map(|(delay_ms, gives_up)| {
            Settling::Nack { delay_ms, position: Some(Position::Back), reason: None, gives_up, output: None }
        }),
        1 => Just(Settling::Release),
        1 => Just(Settling::Extend { lease_ms: None, progress: None }),
    ]
}

pub(crate) fn op() -> impl Strategy<Value = Op> {
    let channel = || (0..BRANCHES.len(), 0..SYSTEMS.len());
    let expiry = prop::option::weighted(0.3, 1u64..1000);
    let key = prop::option::weighted(0.1, 0..KEYS);
    let once = prop::bool::weighted(0.1);
    let in_order = prop::bool::weighted(0.2);
    let by = prop::option::of(1u32..3);
    let from = prop::option::weighted(0.2, (0..SOURCES, -1i64..3));
    let wait = prop_oneof![Just(0), 1u64..2500];
    let delay = prop_oneof![4 => Just(0), 1 => 1u64..1500];
    prop_oneof![
        10 => (channel(), prop::bool::weighted(0.6), -1..2, 1u32..3, delay, expiry, (key, once), (in_order, by, from)).prop_map(
            |(channel, updatable, priority, weight, delay_ms, expiry, (key, once), (in_order, by, from))| Op::Enqueue(New {
                channel, updatable, priority, weight, delay_ms, key, once, in_order, by, from,
                // It cannot expire before it is due.
                expires_in_ms: expiry.map(|ms| delay_ms + ms),
            })
        ),
        10 => (0..QUERIES.len(), any::<bool>(), 0..ORDERS, 1u32..3, wait, prop::bool::weighted(0.2)).prop_map(
            |(query, tolerant, order, max_items, wait_ms, repeated)| Op::Dequeue {
                query, tolerant, order, max_items, wait_ms, repeated
            }
        ),
        6 => (0usize..8).prop_map(Op::Ack),
        3 => (0usize..8, prop::option::of(0u64..500), any::<bool>()).prop_map(|(delivery, delay_ms, front)| Op::Nack {
            delivery, delay_ms, front
        }),
        2 => (0usize..8).prop_map(Op::Release),
        1 => (0usize..8).prop_map(Op::Extend),
        1 => (0usize..8).prop_map(Op::Stale),
        2 => (channel(), any::<bool>()).prop_map(|(channel, on)| Op::Taint { channel, on }),
        2 => (0..QUERIES.len(), any::<bool>()).prop_map(|(query, on)| Op::TaintQuery { query, on }),
        2 => (0..QUERIES.len(), any::<bool>()).prop_map(|(query, on)| Op::Pause { query, on }),
        2 => (0..RULES.len(), 0u64..4).prop_map(|(rule, limit)| Op::Limit { rule, limit }),
        1 => prop::option::weighted(0.8, 0u64..5).prop_map(|limit| Op::Backlog { limit }),
        1 => any::<bool>().prop_map(|on| Op::Exception { on }),
        1 => (0..QUERIES.len(), any::<bool>()).prop_map(|(query, running)| Op::Purge { query, running }),
        6 => (0usize..8, settling(), prop::option::of((0..QUERIES.len(), 0..ORDERS, 1u32..3))).prop_map(
            |(delivery, how, then)| Op::Settle {
                settlement: Settlement { delivery, how },
                then: then.map(|(query, order, max_items)| Next { query, order, max_items }),
            }
        ),
        1 => (0usize..8).prop_map(Op::CancelItem),
        1 => channel().prop_map(Op::DeleteChannel),
        1 => Just(Op::Redrive),
        1 => (0usize..4).prop_map(Op::Cancel),
        1 => (0usize..3).prop_map(Op::Undo),
        1 => Just(Op::Isolate),
        4 => (1u64..700).prop_map(|ms| Op::Pass { ms }),
    ]
}
