//! Erases a value during faults and moves. Each step goes to another node.

use willow_core::erasure::Selection;
use willow_node::{EraseProgress, EraseRequest, EraseState, Node};

use crate::cluster::client::{Client, Verdict};
use crate::cluster::jobs;
use crate::cluster::scaling;
use crate::history::{Micros, Property};
use crate::time;

/// How long an erasure may take. It waits for moves, and this is longer than the random faults last.
const FINISH_US: Micros = 60_000_000;
/// How long one node works on it.
const STEP_MS: u64 = 200;

/// Erases a value from the space, and checks that no job of `queue` has it afterwards.
pub(super) async fn erase(client: &Client, key: &str, value: &str, queue: &str) -> Verdict {
    let ending = client.probing(Property::OperationsEnd);
    let selection = Selection { key: key.parse().expect("a short name is a key"), value: scaling::value(value) };
    let (space, give_up_us) = (client.world.space, time::now_us() + FINISH_US);
    let request =
        EraseRequest { space, selection: selection.clone(), is_dry_run: false, is_urgent: false, limit_ms: STEP_MS };
    let mut progress = EraseProgress::default();
    loop {
        let step = |node: Node| {
            let request = request.clone();
            async move { node.erase(request, progress).await }
        };
        let erased = ending.at_any_node("a step of an erasure", step).await?;
        if matches!(erased.state, EraseState::Done { .. }) {
            break;
        }
        ending.ensure(time::now_us() < give_up_us, || format!("an erasure does not end: {erased:?}"))?;
        progress = erased.progress;
    }
    let mut left = jobs::list(client, queue).await?;
    left.retain(|job| job.item.key_values.get(key) == Some(selection.value.as_ref()));
    client.probing(Property::Erasure).ensure(left.is_empty(), || format!("{value} is erased, but there is {left:?}"))
}
