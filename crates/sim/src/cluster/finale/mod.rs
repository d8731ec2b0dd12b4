//! The last part of a run, after the cluster has recovered and its histories are complete. See [`Finale`].

mod idle;
mod lasting;
mod lost_majority;
mod lost_partition;
mod placement;

use rand::SeedableRng;
use rand::rngs::StdRng;
use willow_core::limiter::GetCounter;
use willow_core::partition::{PartitionIndex, PlanChange, ValueHash};
use willow_model::{Id, Kind};
use willow_node::Partitions;

use super::client::{self, Client, Verdict};
use super::endpoint::World;
use super::features::quotas;
use super::run::Options;
use super::scenario::{Finale, Scenario};
use super::{scaling, spaces};
use crate::history::{Micros, Property};
use crate::time;

/// The name of the partitioned space of a finale.
const SHOP: &str = "shop";
/// The global limit on its checks. It is never reached, but partitions have to borrow from it.
const CHECKS: u64 = 100_000;

pub(super) async fn run(scenario: Scenario, world: &World, options: &Options) -> Verdict {
    let rng = StdRng::seed_from_u64(scenario.seed ^ 0xf1_9a1e);
    options.say(|| format!("{} us: the finale begins: {:?}", time::now_us(), scenario.finale));
    match scenario.finale {
        // This comes earlier, because the final checks show that the cluster recovers from it.
        Finale::BadDisks => Ok(()),
        Finale::LastingFault => Box::pin(lasting::run(scenario, world, rng, options)).await,
        Finale::IdleDays => Box::pin(idle::run(world, rng)).await,
        Finale::LostMajority => Box::pin(lost_majority::run(world, rng, options)).await,
        Finale::LostPartition => Box::pin(lost_partition::run(world, rng, options)).await,
    }
}

/// Creates a space whose partitions have Raft groups of their own. Returns a client of it.
async fn open_shop(world: &World, property: Property, partitions: u32) -> Verdict<(Client, Partitions)> {
    let failed = || Client::new(world, Property::OperationsEnd).broken("the space cannot be created");
    let space = spaces::create(world, SHOP).await.ok_or_else(failed)?;
    let client = Client::new(&world.in_space(space), property);
    client.run(client::create_queue()).await?;
    scaling::change(&client, scaling::resize(partitions)).await?;
    let partitions = scaling::change(&client, PlanChange::Spread).await?;
    Ok((client, partitions))
}

/// Makes the checks of a shop depend on loans.
async fn limit_checks(shop: &Client) -> Verdict {
    shop.run(quotas::global_checks(CHECKS)).await.map(drop)
}

/// The partition that has a tenant.
fn partition_of(partitions: &Partitions, tenant: &str) -> PartitionIndex {
    partitions.state.map.owners.of(ValueHash::of(scaling::value(tenant).as_ref()))
}

fn get_counter(tenant: &str, probe: &str) -> GetCounter {
    GetCounter { counter: Id::derive(Kind::Counter, None, client::key_values(tenant, probe).as_bytes()) }
}

/// Sends a write and a read of a tenant to one node, once. Each must succeed within `bound_us`.
async fn is_served(client: &Client, place: usize, tenant: &str, bound_us: Micros) -> Result<(), String> {
    const PROBE: &str = "served";
    let write = client.attempt(place, client.new_request(), client::increment(tenant, PROBE));
    match time::within_us(bound_us, write).await {
        Some(Ok(_)) => {}
        failed => return Err(format!("a write of {tenant} at n{place} got {failed:?}")),
    }
    match time::within_us(bound_us, client.world.route_read(place, get_counter(tenant, PROBE).into())).await {
        Some(Ok(_)) => Ok(()),
        failed => Err(format!("a read of {tenant} at n{place} got {failed:?}")),
    }
}
