//! A tenant is isolated on two nodes, and one of them is lost. The other has every acknowledged change, even if it has not applied
//! it. So after a restart of the group, nothing may be missing, also when the lost node returns with its old history.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use willow_core::Refusal;
use willow_core::locker::Error::Held;
use willow_node::{GroupId, Node, RestartError};

use super::{SHOP, open_shop, partition_of};
use crate::cluster::client::{self, Verdict};
use crate::cluster::endpoint::World;
use crate::cluster::features::dead_letters::Letters;
use crate::cluster::nemesis::role;
use crate::cluster::run::Options;
use crate::cluster::scaling;
use crate::faults::Crash;
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::TENANTS;

const TENANT: &str = TENANTS[0];
/// Longer than the finale.
const TTL_MS: u64 = 600_000;
/// How long the group may take to get its replicas.
const PLACED_US: Micros = 45_000_000;

pub(super) async fn run(world: &World, mut rng: StdRng, options: &Options) -> Verdict {
    let (shop, _) = open_shop(world, Property::OperationsEnd, 2).await?;
    let letters = Box::pin(Letters::of_all_tenants(shop.probing(Property::Records))).await?;
    let mut members = world.members();
    members.shuffle(&mut rng);
    let nodes = members.iter().take(2).filter_map(|host| Some(host.id()?.0)).collect();
    let partitions = scaling::change(&shop, scaling::isolate(TENANT, nodes)).await?;
    let name = format!("{SHOP}/{}", partition_of(&partitions, TENANT));
    let spaces = shop.at_any_node("listing the spaces", |node: Node| async move { node.spaces().await }).await?;
    let record = spaces.into_iter().find(|record| *record.name == *name);
    let group = GroupId(record.ok_or_else(|| shop.broken(format!("{name} is not listed")))?.group);
    let give_up_us = time::now_us() + PLACED_US;
    let votes = |node: &Node| role(node, group).is_some_and(|role| role != willow_node::Role::Learner);
    while !members.iter().take(2).all(|host| host.node().is_some_and(|(node, _)| votes(&node))) {
        shop.ensure(time::now_us() < give_up_us, || format!("group {group} does not get its replicas"))?;
        time::sleep_us(100_000).await;
    }
    time::sleep_us(rng.random_range(1_000_000..2_000_000)).await;

    let token = shop.lock(TENANT, "before", TTL_MS).await?;
    let victim = &members[0];
    victim.crash(Crash::LoseUnsynced);
    options.say(|| format!("{} us: n{} is lost", time::now_us(), victim.place()));
    let restart = |node: Node| async move {
        match node.restart_group(group).await {
            // An earlier attempt has succeeded.
            Ok(_) | Err(RestartError::NoSuchGroup(_)) => Ok(()),
            Err(error) => Err(error),
        }
    };
    shop.at_any_node("the restart of a group", restart).await?;
    victim.start();

    let again = shop.send(shop.new_request(), client::acquire(TENANT, "before", TTL_MS)).await?.reply;
    let is_held = matches!(again, Err(Refusal::Lock(Held { .. })));
    shop.probing(Property::Tokens).ensure(is_held, || format!("a lock that is held gets {again:?}"))?;
    let next = shop.lock(TENANT, "after", TTL_MS).await?;
    shop.probing(Property::Tokens).ensure(next > token, || format!("token {next} came after {token}"))?;
    Box::pin(letters.check()).await
}
