//! Disturbs nodes while they get a snapshot from their leader. This takes only a moment, so random faults rarely hit it.
//! - The node writes a snapshot of its own in the same moment. Its state is older than the one that it gets.
//! - The node crashes.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::endpoint::World;
use super::nemesis;
use crate::faults::Crash;
use crate::history::Micros;
use crate::time;

/// One in this many parts of a snapshot is followed by a crash.
const PARTS_PER_CRASH: u32 = 16;

/// Runs until all faults end.
pub(super) async fn disturb(world: World, seed: u64, until_us: Micros) {
    let (mut rng, mut parts) = (StdRng::seed_from_u64(seed ^ 0x1057_a115), world.net.snapshot_parts());
    while let Some(place) = parts.recv().await {
        if time::now_us() >= until_us {
            return;
        }
        let Some(host) = world.host(place) else { continue };
        let (after_us, is_crash) = (rng.random_range(0..3_000), rng.random_range(0..PARTS_PER_CRASH) == 0);
        let (mode, down_us) = ([Crash::KeepAll, Crash::LoseUnsynced, Crash::Torn][rng.random_range(0..3)], 300_000);
        time::spawn(async move {
            time::sleep_us(after_us).await;
            if is_crash && time::now_us() < until_us {
                nemesis::crash(&host, mode, down_us);
            } else if let Some((node, life)) = host.node() {
                let _over = life.run(async move { node.snapshot().await }).await;
            }
        });
    }
}
