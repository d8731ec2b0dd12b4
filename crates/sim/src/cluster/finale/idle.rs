//! Days without a request, and then rolling restarts and moves. Wall-clock times keep their meaning, and durations their length.
//!
//! Idle time is skipped ([`Host::skip`]), so a day costs as much as a few seconds. The clocks still differ by up to hours.

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::partition::PlanChange;
use willow_core::queue::{GetItem, ItemState, NewItem, Timing};
use willow_core::{RequestId, SpaceNumber, locker};
use willow_model::Id;
use willow_node::Partitions;

use super::{get_counter, open_shop};
use crate::cluster::client::{self, Client, Verdict, queue};
use crate::cluster::endpoint::World;
use crate::cluster::host::Host;
use crate::cluster::run::OTHER;
use crate::cluster::{clock, lifecycle, scaling, spaces};
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::TENANTS;

const HOUR_MS: u64 = 3_600_000;
/// The time for all nodes to handle the deadlines that have passed.
const NOTICE_US: Micros = 1_500_000;
/// How much a restart may set the clock of a group back. A leader writes the time at least once a minute.
const SET_BACK_MS: i64 = 120_000;
/// The length of the durations. It is less than the time for which responses are recorded.
const DURATION_MS: u64 = 300_000;
/// How much before and after their end durations are checked. Log time may run 0.5% too fast.
const MARGIN_MS: u64 = 5_000;

/// True time, including what was skipped.
struct Calendar {
    world: World,
    skipped_ms: u64,
}

impl Calendar {
    fn now_ms(&self) -> u64 {
        clock::now_ms() + self.skipped_ms
    }

    async fn skip_to(&mut self, at_ms: u64) {
        let ms = at_ms.saturating_sub(self.now_ms());
        self.skipped_ms += ms;
        self.world.hosts().iter().for_each(|host| host.skip(ms));
        time::sleep_us(NOTICE_US).await;
    }

    /// The smallest and the largest error of all wall clocks, and of the log clocks of `default` and of these partitions.
    fn errors_ms(&self, partitions: &Partitions) -> [i64; 2] {
        let hosts = self.world.members();
        let mut errors: Vec<i64> = hosts.iter().map(Host::skew_ms).collect();
        for space in partitions.state.map.partitions.values().map(|it| it.space).chain([SpaceNumber::DEFAULT]) {
            let times = hosts.iter().filter_map(|host| host.node()?.0.now_ms_in(space));
            errors.extend(times.map(|log_ms| log_ms.cast_signed() - self.now_ms().cast_signed()));
        }
        [errors.iter().min(), errors.iter().max()].map(|error| error.copied().unwrap_or(0))
    }
}

pub(super) async fn run(world: &World, mut rng: StdRng) -> Verdict {
    let default = Client::new(world, Property::Time);
    // Its schedule would add an item for each second.
    let is_deleted = spaces::delete(world, OTHER).await;
    default.probing(Property::OperationsEnd).ensure(is_deleted, || "a space cannot be deleted".to_owned())?;
    default.run(client::create_queue()).await?;
    let (shop, _) = open_shop(world, Property::Time, 2).await?;
    let [rejoins, leaves, stays, ..] = TENANTS;
    let partitions = scaling::change(&shop, scaling::isolate(rejoins, Vec::new())).await?;
    let mut calendar = Calendar { world: world.clone(), skipped_ms: 0 };
    let errors_ms = calendar.errors_ms(&partitions);
    // First all leases and recorded responses expire. Then the groups have no deadline.
    for idle_ms in [HOUR_MS, rng.random_range(24 * HOUR_MS..200 * HOUR_MS)] {
        calendar.skip_to(calendar.now_ms() + idle_ms).await;
        time::sleep_us(2 * NOTICE_US).await;
    }
    if rng.random_bool(0.8) {
        lifecycle::restart_all(world.clone(), Micros::MAX).await;
    }
    let probes = [(&default, stays), (&shop, rejoins), (&shop, leaves), (&shop, stays)];
    for (client, tenant) in probes {
        due_times_hold(client, tenant, calendar.now_ms(), errors_ms).await?;
    }
    // Due times also follow the wall clock, so they do not show a log clock that was set back.
    time::sleep_us(NOTICE_US).await;
    let set_back_ms = errors_ms[0] - calendar.errors_ms(&partitions)[0];
    default.ensure(set_back_ms < SET_BACK_MS, || format!("the clock of a group was set back by {set_back_ms} ms"))?;
    let (begun_ms, mut durations) = (calendar.now_ms(), Vec::new());
    for (client, tenant) in probes {
        durations.push(Durations::begin(client, tenant).await?);
    }
    scaling::change(&shop, PlanChange::Rejoin(scaling::value(rejoins))).await?;
    scaling::change(&shop, scaling::isolate(leaves, Vec::new())).await?;
    if rng.random_bool(0.4) {
        lifecycle::restart_all(world.clone(), Micros::MAX).await;
    }
    // Log time may have stood still for all this time.
    let disturbed_ms = calendar.now_ms() - begun_ms;
    for (at_ms, have_ended) in [(DURATION_MS - MARGIN_MS, false), (DURATION_MS + disturbed_ms + MARGIN_MS, true)] {
        calendar.skip_to(begun_ms + at_ms).await;
        futures_util::future::try_join_all(durations.iter().map(|durations| durations.check(have_ended))).await?;
    }
    Ok(())
}

/// An item is due if its time has come on all clocks, and delayed if it has come on none.
async fn due_times_hold(client: &Client, tenant: &str, now_ms: u64, [least_ms, most_ms]: [i64; 2]) -> Verdict {
    for (in_ms, expected) in [(least_ms - SET_BACK_MS, ItemState::Waiting), (most_ms + SET_BACK_MS, ItemState::Delayed)]
    {
        let timing = Some(Timing { due_ms: Some(now_ms.saturating_add_signed(in_ms)), ..Timing::default() }.into());
        let item = client.enqueue(NewItem { timing, ..client::item(tenant, "due", "") }).await?;
        let is_expected = async || Verdict::Ok(state_of(client, item).await? == expected);
        if !is_expected().await? {
            time::sleep_us(NOTICE_US).await;
            client.ensure(is_expected().await?, || {
                format!("an item of {tenant}, due in {in_ms} ms, is not {expected:?}")
            })?;
        }
    }
    Ok(())
}

async fn state_of(client: &Client, item: Id) -> Verdict<ItemState> {
    Ok(client.read(GetItem { queue: queue(), item }).await?.state)
}

/// A lease, a delay and an expiry of [`DURATION_MS`], and a recorded response and an idempotency key that outlast them.
struct Durations<'a> {
    client: &'a Client,
    tenant: &'a str,
    delayed: Id,
    expiring: Id,
    unique: Id,
    increment: Option<RequestId>,
}

impl<'a> Durations<'a> {
    const PROBE: &'static str = "duration";

    async fn begin(client: &'a Client, tenant: &'a str) -> Verdict<Self> {
        let item = |probe| client::item(tenant, probe, "");
        client.run(client::acquire(tenant, Self::PROBE, DURATION_MS)).await?;
        let delayed = client.enqueue(NewItem { delay_ms: DURATION_MS, ..item("delayed") }).await?;
        let expiring = client.enqueue(NewItem { expires_in_ms: Some(DURATION_MS), ..item("expiring") }).await?;
        let (unique, increment) = (client.enqueue(Self::unique_item(tenant)).await?, client.new_request());
        client.send(increment, client::increment(tenant, Self::PROBE)).await?;
        Ok(Self { client, tenant, delayed, expiring, unique, increment })
    }

    fn unique_item(tenant: &str) -> NewItem {
        NewItem { idempotency_key: Some(tenant.into()), ..client::item(tenant, "unique", "") }
    }

    async fn check(&self, have_ended: bool) -> Verdict {
        let Self { client, tenant, .. } = *self;
        let lock = locker::GetLock { lock: locker::id(&client::key_values(tenant, Self::PROBE)) };
        let expiring = client.try_read(GetItem { queue: queue(), item: self.expiring }).await?;
        let ended = [
            ("lease", !client.try_read(lock).await?.is_ok_and(|lock| !lock.holders.is_empty())),
            ("delay", state_of(client, self.delayed).await? != ItemState::Delayed),
            ("expiry", !expiring.is_ok_and(|item| item.state == ItemState::Waiting)),
        ];
        let (space, when) = (client.world.space, if have_ended { "after" } else { "before" });
        let are_right = ended.iter().all(|(_, has_ended)| *has_ended == have_ended);
        client.ensure(are_right, || format!("{tenant} in {space:?}, {when} their time, have ended: {ended:?}"))?;
        client.send(self.increment, client::increment(tenant, Self::PROBE)).await?;
        let amount = client.read(get_counter(tenant, Self::PROBE)).await?.amount;
        client.ensure(amount == 1, || format!("a retried increment of {tenant} counts {amount} times"))?;
        let again = client.enqueue(Self::unique_item(tenant)).await?;
        client.ensure(again == self.unique, || format!("an idempotency key of {tenant} has made two items"))
    }
}
