//! A tenant is isolated on one node, which is lost for ever, during the transfer or afterwards. The other tenants must go on, and an
//! operator must be able to give up the partition, or to delete the whole space. Fencing tokens never repeat after that.
//! The archived dead letters of the other tenants shared segments with those of the lost one, and must all come back.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::queue::GetQueue;
use willow_node::{GroupId, Node, Partitions};
use willow_storage::vfs::{OpenMode, Vfs as _};

use super::{SHOP, is_served, limit_checks, open_shop, partition_of};
use crate::cluster::client::{self, Client, Verdict};
use crate::cluster::endpoint::World;
use crate::cluster::features::dead_letters::Letters;
use crate::cluster::features::quotas;
use crate::cluster::host::Host;
use crate::cluster::run::Options;
use crate::cluster::{scaling, spaces};
use crate::faults::Crash;
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::TENANTS;

/// How long it may take until a transfer is aborted, and until the groups of a deleted space are gone.
const END_US: Micros = 45_000_000;
const CALL_US: Micros = 2_500_000;
/// A check waits up to five seconds for a loan.
const CHECK_US: Micros = 6_500_000;
/// The tenant that is lost.
const LOST: &str = TENANTS[0];

pub(super) async fn run(world: &World, mut rng: StdRng, options: &Options) -> Verdict {
    let (shop, _) = open_shop(world, Property::OperationsEnd, 2).await?;
    limit_checks(&shop).await?;
    let mut letters = Box::pin(Letters::of_all_tenants(shop.probing(Property::Records))).await?;
    let members = world.members();
    let victim = &members[rng.random_range(0..members.len())];
    let survivor = members.iter().find(|host| host.place() != victim.place()).unwrap_or(victim);
    let mut token = last_token(&shop).await?;
    let isolate = scaling::isolate(LOST, victim.id().iter().map(|id| id.0).collect());
    if rng.random_bool(0.5) {
        scaling::begin(&shop, isolate).await?;
        await_transfer(&shop, survivor).await;
        time::sleep_us(rng.random_range(0..25_000)).await;
    } else {
        scaling::change(&shop, isolate).await?;
        token = last_token(&shop).await?;
    }
    victim.crash(Crash::LoseUnsynced);
    options.say(|| format!("{} us: n{} is lost", time::now_us(), victim.place()));
    let partitions = others_go_on(&shop, survivor.place()).await?;
    Box::pin(letters.redrive_all_but(LOST)).await?;
    // After an aborted transfer, the tenant is where it was.
    let index = partition_of(&partitions, LOST);
    let shop = match partitions.state.isolated.iter().any(|isolated| isolated.index == index) {
        true if rng.random_bool(0.5) => {
            force_deletion(&shop, format!("{SHOP}/{index}")).await?;
            scaling::has_ended(&shop.world).await?;
            // This needs all partitions.
            shop.read(GetQueue { queue: client::queue() }).await?;
            Box::pin(letters.check()).await?;
            shop
        }
        _ => recreate(&shop, survivor).await?,
    };
    let next = next_token(&shop).await?;
    shop.probing(Property::Tokens).ensure(next > token, || format!("token {next} came after {token}"))
}

async fn next_token(shop: &Client) -> Verdict<u64> {
    shop.lock(LOST, &format!("lock-{}", shop.world.next_number()), 60_000).await
}

/// Takes locks until the tokens of the tenant are ahead of those of the home.
async fn last_token(shop: &Client) -> Verdict<u64> {
    for _ in 0..20 {
        next_token(shop).await?;
    }
    next_token(shop).await
}

/// Returns when a transfer has begun, or when it was missed.
async fn await_transfer(shop: &Client, host: &Host) {
    let (space, give_up_us) = (shop.world.space, time::now_us() + END_US);
    while let Some((node, life)) = host.node().filter(|_| time::now_us() < give_up_us) {
        let partitions = life.run(async move { node.partitions(space, true).await.ok().flatten() }).await.flatten();
        let has_begun = |it: Partitions| {
            !it.state.isolated.is_empty() && (it.state.transfer.is_some() || it.percent_done.is_none())
        };
        if partitions.is_some_and(has_begun) {
            return;
        }
        time::sleep_us(4_000).await;
    }
}

/// Waits until the other tenants are served. Their checks then get a response, too. Returns the partitions.
async fn others_go_on(shop: &Client, place: usize) -> Verdict<Partitions> {
    let give_up_us = time::now_us() + END_US;
    for tenant in &TENANTS[1..] {
        while let Err(what) = is_served(shop, place, tenant, CALL_US).await {
            shop.ensure(time::now_us() < give_up_us, || format!("the sender of a transfer stays paused: {what}"))?;
            time::sleep_us(CALL_US / 5).await;
        }
    }
    let partitions = shop.partitions().await?.ok_or_else(|| shop.broken("the space has no partitions"))?;
    let by_partition: BTreeMap<_, _> =
        TENANTS[1..].iter().map(|tenant| (partition_of(&partitions, tenant), tenant)).collect();
    for tenant in by_partition.into_values() {
        let checked = time::within_us(CHECK_US, shop.attempt(place, shop.new_request(), quotas::check(tenant))).await;
        let is_answered = matches!(checked, Some(Ok(_)));
        shop.probing(Property::Progress).ensure(is_answered, || format!("a check of {tenant} got {checked:?}"))?;
    }
    Ok(partitions)
}

async fn force_deletion(shop: &Client, name: String) -> Verdict {
    let request = shop.new_request();
    let delete = |node: Node| {
        let name = name.clone();
        async move { node.delete_lost_space(&name, request).await }
    };
    shop.at_any_node(&format!("the forced deletion of {name}"), delete).await.map(drop)
}

/// Deletes the space, checks that nothing of it remains on a node, and creates it again.
async fn recreate(shop: &Client, host: &Host) -> Verdict<Client> {
    let records = || shop.at_any_node("listing the spaces", |node: Node| async move { node.spaces().await });
    let own = records().await?.into_iter().filter(|record| record.name.starts_with(SHOP));
    let groups: BTreeSet<_> = own.map(|record| record.group).filter(|group| *group != GroupId::DATA.0).collect();
    let folders: Vec<_> = groups.iter().map(|group| PathBuf::from(format!("data/snapshots/{group}"))).collect();
    // A real disk has this file in each folder that was ever locked. The simulated one has no empty folders.
    let has = |folder: &&PathBuf| host.disk().paths().iter().any(|path| path.starts_with(folder));
    for folder in folders.iter().filter(has) {
        let created = host.disk().open(&folder.join("LOCK"), OpenMode::CreateNew);
        shop.ensure(created.is_ok(), || format!("{} takes no file", folder.display()))?;
    }
    force_deletion(shop, SHOP.to_owned()).await?;
    let give_up_us = time::now_us() + END_US;
    loop {
        let mut left: Vec<_> = records().await?.into_iter().map(|record| record.name.into_string()).collect();
        left.retain(|name| name.starts_with(SHOP));
        let paths = host.disk().paths().into_iter().filter(|path| folders.iter().any(|it| path.starts_with(it)));
        left.extend(paths.map(|path| path.display().to_string()));
        if left.is_empty() {
            break;
        }
        shop.ensure(time::now_us() < give_up_us, || format!("a deleted space has left {left:?}"))?;
        time::sleep_us(CALL_US / 5).await;
    }
    let space = spaces::create(&shop.world, SHOP).await.ok_or_else(|| shop.broken("its name stays taken"))?;
    Ok(Client::new(&shop.world.in_space(space), Property::OperationsEnd))
}
