//! Two programs that wait for each other, so that `willow dev` has a deadlock to show. A builder has the only slot of a branch and wants a
//! lock, and the holder of this lock wants the slot. When the user resolves the deadlock, both finish their work.

use std::time::Duration;

use willow_api::limiter::{CreateOverrideRequest, Limit};
use willow_client::{Client, HoldOptions, LockOptions, Options, within};
use willow_model::{KeyValues, Origin};

use crate::dev::{BRANCH_RULE, there};

const SLOT: &str = "repo=willow branch=fix-typo";
const LOCK: &str = "database=users";
const BUILDER: &str = "builder-3";
const MIGRATOR: &str = "migrator-1";
const OVERRIDE: &str = "two-for-a-moment";
const WAIT: Duration = Duration::from_secs(24 * 3600);
/// How long each one works once it has all that it needs.
const WORK: Duration = Duration::from_secs(5);
/// The time between two looks at whether both wait.
const PAUSE: Duration = Duration::from_millis(20);

/// Willow refuses a call that would deadlock. So this one comes about as real ones do: a limit is lowered while both wait.
pub(crate) async fn run(url: &str) -> anyhow::Result<()> {
    // By default, a client retries a long wait after some seconds. Willow would refuse the retry, and so resolve the deadlock.
    let client = Client::with_options(url, Options { wait_part: WAIT, ..Options::default() })?;
    let (slot, database) = (KeyValues::parse(Origin::User, SLOT)?, KeyValues::parse(Origin::User, LOCK)?);
    let hold = |owner: &str| {
        client.hold_with(slot.clone(), HoldOptions { wait: WAIT, owner: Some(owner.into()), ..HoldOptions::default() })
    };
    let lock = |owner: &str| {
        client.lock(database.clone(), LockOptions { wait: WAIT, owner: Some(owner.into()), ..LockOptions::default() })
    };

    let two = CreateOverrideRequest::new(OVERRIDE, KeyValues::parse(Origin::Pattern, SLOT)?, Limit::At(2));
    there(client.overrides(BRANCH_RULE).create(&two).await)?;
    let (first_place, second_place, held) = (hold(BUILDER).await?, hold("builder-4").await?, lock(MIGRATOR).await?);
    let id = held.grants()[0].lock;

    let builder = async {
        let _lock = within(first_place.holdings(), lock(BUILDER)).await?;
        tokio::time::sleep(WORK).await;
        first_place.release().await.map(drop)
    };
    let migrator = async {
        let _place = within(held.holdings(), hold(MIGRATOR)).await?;
        tokio::time::sleep(WORK).await;
        drop(held);
        Ok(())
    };
    let lower = async {
        while client.locks().get(id).await?.waiting == 0 || client.locks().chain(id).await?.links.len() < 2 {
            tokio::time::sleep(PAUSE).await;
        }
        client.overrides(BRANCH_RULE).delete(OVERRIDE, None).await?;
        second_place.release().await.map(drop)
    };
    tokio::try_join!(builder, migrator, lower)?;
    Ok(())
}
