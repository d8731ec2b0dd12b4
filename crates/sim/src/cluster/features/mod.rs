//! Probes of item groups, results, costs, checks, dead letters, apps, failure handlers, maps and flow control. They run beside the other
//! clients of a space, while it moves or gets partitions.

mod apps;
pub(super) mod dead_letters;
mod erasure;
mod failure_handlers;
mod fan_out;
mod flow_control;
mod maps;
pub(super) mod quotas;
mod worker;

use futures_util::future::{join, join3, join4};
use rand::SeedableRng;
use rand::rngs::StdRng;
use willow_core::Feature;

use super::client::{self, Client, Verdict};
use super::endpoint::World;
use super::lifecycle;
use crate::history::{Micros, Property};
use crate::workload::Recorder;

/// The probes start nothing new after `healed_us`. From `calm_us` on, they check what is promised only without an outage.
pub(super) async fn run(world: World, recorder: Recorder, seed: u64, healed_us: Micros, calm_us: Micros) {
    // During an upgrade, each group gets the version at its own time, and drops dead letters until then.
    let records_us = if lifecycle::has_version(&world, Feature::Records.since(), 0).await { 0 } else { calm_us };
    if !lifecycle::has_version(&world, Feature::Checks.since(), calm_us).await {
        return;
    }
    let rng = |stream| rng(seed, stream);
    let quotas = Client::new(&world, Property::Quotas);
    let verdicts = join4(
        Box::pin(fan_out::run(Client::new(&world, Property::ItemGroups), rng(1), healed_us, calm_us)),
        Box::pin(quotas::checks(&quotas, rng(2), healed_us, calm_us)),
        Box::pin(quotas::costs(&quotas, rng(3), healed_us, calm_us)),
        Box::pin(dead_letters::run(Client::new(&world, Property::Records), rng(4), records_us, healed_us)),
    );
    let (tasks, flow) = (of_tasks(&world, seed, healed_us, calm_us), of_flow_control(&world, seed, healed_us, calm_us));
    let (verdicts, tasks, flow) = join3(verdicts, tasks, flow).await;
    for verdict in <[_; 4]>::from(verdicts).into_iter().chain(tasks).chain(flow) {
        client::record(&recorder, verdict);
    }
}

/// During an upgrade, these start as soon as the first group has the version.
async fn of_tasks(world: &World, seed: u64, healed_us: Micros, calm_us: Micros) -> Vec<Verdict> {
    if !lifecycle::has_version(world, Feature::Declarations.since(), calm_us).await {
        return Vec::new();
    }
    let client = |property| Client::new(world, property);
    let verdicts = join3(
        Box::pin(apps::with_jobs(client(Property::Declarations), rng(seed, 5), healed_us, calm_us)),
        Box::pin(failure_handlers::run(client(Property::FailureHandlers), rng(seed, 6), healed_us)),
        Box::pin(maps::run(client(Property::Maps), rng(seed, 7), healed_us)),
    );
    <[_; 3]>::from(verdicts.await).into()
}

async fn of_flow_control(world: &World, seed: u64, healed_us: Micros, calm_us: Micros) -> Vec<Verdict> {
    if !lifecycle::has_version(world, Feature::FlowControl.since(), calm_us).await {
        return Vec::new();
    }
    let client = Client::new(world, Property::FlowControl);
    let adaptive = Box::pin(flow_control::adaptive(&client, rng(seed, 9), healed_us));
    <[_; 2]>::from(join(adaptive, Box::pin(flow_control::paced(&client, rng(seed, 10), healed_us))).await).into()
}

/// The probe for the space in which a queue gets isolated. `ends_us` are `healed_us` and `calm_us` of [`run`].
pub(super) async fn beside_isolation(world: World, recorder: Recorder, seed: u64, ends_us: [Micros; 2]) {
    let Some(queue) = recorder.isolated_queue() else { return };
    if lifecycle::has_version(&world, Feature::Declarations.since(), ends_us[1]).await {
        let client = Client::new(&world, Property::Declarations);
        client::record(&recorder, Box::pin(apps::with_isolation(client, queue, rng(seed, 8), ends_us)).await);
    }
}

fn rng(seed: u64, stream: u64) -> StdRng {
    StdRng::seed_from_u64(seed ^ (stream << 56))
}
