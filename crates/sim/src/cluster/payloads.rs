//! Checks the payload stores of all nodes: none frees or loses a payload that an item needs, and none keeps one for ever.

use willow_core::limiter::Selector;
use willow_core::payload::PayloadRef;
use willow_core::queue::{QueryDeadLetters, QueryItems};
use willow_core::{Machine, Space};
use willow_node::PayloadError;
use willow_query::Query;

use super::endpoint::World;
use crate::history::Micros;
use crate::time;
use crate::workload::QUEUES;

/// How often the nodes are polled. A node needs longer to repair a payload.
const LOOK_US: Micros = 200_000;
/// How long work in progress may still hold a payload.
const RELEASE_US: Micros = 10_000_000;

/// Without damage on a disk, no node ever lacks the payload of one of its items. A repair from other nodes would hide this.
pub(super) async fn none_is_missing(world: &World, until_us: Micros) {
    while time::now_us() < until_us {
        time::sleep_us(LOOK_US).await;
        for host in world.members() {
            let missing = host.node().map_or(0, |(node, _)| node.stats().payloads.missing);
            if missing > 0 && world.damages.lock().damaged == 0 {
                return world.complain(format!("n{} lacks {missing} payloads, but no disk was damaged", host.place()));
            }
        }
    }
}

/// At the end of a run, each node has exactly the payloads that it needs.
pub(super) async fn are_exact(world: &World) {
    for host in world.members() {
        let Some((node, life)) = host.node() else { continue };
        let checked = life.run(async move {
            let mut leaked = node.leaked_payloads().await;
            if leaked != Ok(0) {
                time::sleep_us(RELEASE_US).await;
                leaked = node.leaked_payloads().await;
            }
            let loaded = node.load_payloads(&node.peek(of_items)).await;
            (leaked, loaded.iter().filter(|loaded| **loaded == Err(PayloadError::Lost)).count())
        });
        match checked.await {
            Some((Ok(0), 0)) | None => {}
            Some((leaked, lost)) => {
                world.complain(format!("n{} has lost {lost} payloads, and has leaked {leaked:?}", host.place()));
            }
        }
    }
}

/// The payloads of the first items of each queue.
fn of_items(machine: &Machine) -> Vec<PayloadRef> {
    let of_queue = |space: &Space, queue: &str| {
        let (queue, query) = (Selector::Name(queue.into()), Query::default());
        let live =
            space.read(&QueryItems { queue: queue.clone(), query: query.clone(), states: vec![], with_data: true });
        let dead = space.read(&QueryDeadLetters { queue, query, with_data: true });
        [live, dead]
            .into_iter()
            .flatten()
            .flat_map(|page| page.items)
            .filter_map(|item| item.payload)
            .collect::<Vec<_>>()
    };
    let default = machine.space(willow_core::SpaceNumber::DEFAULT);
    let spaces = default.into_iter().chain(machine.other_spaces().map(|(_, space)| space));
    spaces.flat_map(|space| QUEUES.into_iter().flat_map(move |queue| of_queue(space, queue))).collect()
}
