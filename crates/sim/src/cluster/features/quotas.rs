//! Checks and costs under rate limits whose window is longer than the run. So at the end, their remaining capacity is known.

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::limiter::{Check, CheckEntry, Costs, CreateRule, Increment, Limit, ReleaseHold, WindowBound};
use willow_model::{Id, Value};

use crate::cluster::client::{self, Client, Verdict, WAIT_MS};
use crate::cluster::scaling::value;
use crate::history::Micros;
use crate::time;
use crate::workload::{PROBE, TENANT, TENANTS, rule};

const WINDOW_MS: u64 = 3_600_000;
const GATEWAY: &str = "gateway";
/// The limits on the checks of all tenants, and on those of each.
const CHECKS: u64 = 20;
const CHECKS_PER_TENANT: u64 = 4;
/// The name of the probe for costs, and their unit.
const TOKENS: &str = "tokens";
const QUOTA: u64 = 10_000;
/// The cost of a hold, until its usage is reported.
const ESTIMATE: u64 = 50;
/// A node needs at least this long to retry a command.
const RETRY_US: Micros = 50_000;
const THINK_US: Micros = 1_000_000;

/// A global rate limit on [`check`].
pub(in crate::cluster) fn global_checks(limit: u64) -> CreateRule {
    rule("all-checks", [(PROBE, value(GATEWAY))], Limit::new(Some(limit), Some(WINDOW_MS)))
}

/// Its two entries fall into the same buckets, so it counts once.
pub(in crate::cluster) fn check(tenant: &str) -> Check {
    let entry =
        CheckEntry { key_values: client::key_values(tenant, GATEWAY), amount: 1, costs: Costs::NONE, is_used: false };
    Check { entries: vec![entry.clone(), entry], bound: WindowBound { max_bytes: u64::MAX, fails_open: false } }
}

/// A hold with a cost.
pub(super) fn hold(tenant: &str, unit: &str, cost: u64, wait_ms: u64) -> Increment {
    let costs = [(unit, cost)].into_iter().collect();
    Increment { hold_ttl_ms: Some(600_000), wait_ms, costs, ..client::increment(tenant, unit) }
}

/// Takes a hold that must be granted within [`WAIT_MS`].
pub(super) async fn take(client: &Client, tenant: &str, unit: &str, cost: u64) -> Verdict<Id> {
    let hold = client.run(hold(tenant, unit, cost, WAIT_MS)).await?.hold;
    hold.map(|hold| hold.id).ok_or_else(|| client.broken("an increment has no hold"))
}

/// No limit admits too many checks, and refused ones use up nothing.
pub(super) async fn checks(client: &Client, mut rng: StdRng, healed_us: Micros, calm_us: Micros) -> Verdict {
    let per_tenant = Limit::new(Some(CHECKS_PER_TENANT), Some(WINDOW_MS));
    client.run(global_checks(CHECKS)).await?;
    client.run(rule("own-checks", [(PROBE, value(GATEWAY)), (TENANT, Value::Any)], per_tenant)).await?;
    let (mut admitted, mut in_doubt) = ([0; TENANTS.len()], 0);
    while time::now_us() < healed_us {
        time::sleep_us(rng.random_range(0..THINK_US)).await;
        let tenant = rng.random_range(0..TENANTS.len());
        let response = client.send(client.new_request(), check(TENANTS[tenant])).await?;
        let is_allowed = response.reply.map_err(|refusal| client.broken(refusal))?.is_allowed();
        admitted[tenant] += u64::from(is_allowed);
        // An earlier attempt may still arrive, and count.
        in_doubt += u64::from(!is_allowed && response.unknown > 0);
    }
    time::sleep_until_us(calm_us).await;
    for (tenant, admitted) in TENANTS.into_iter().zip(&mut admitted) {
        while *admitted <= CHECKS_PER_TENANT && client.run(check(tenant)).await?.is_allowed() {
            *admitted += 1;
        }
    }
    let sum: u64 = admitted.iter().sum();
    let is_exact = (sum..=sum + in_doubt).contains(&CHECKS) && admitted.iter().all(|own| *own <= CHECKS_PER_TENANT);
    client.ensure(is_exact, || format!("{admitted:?} checks were admitted, and {in_doubt} more may have counted"))
}

/// A quota counts the reported usage instead of the estimate, also if the hold has moved in between.
pub(super) async fn costs(client: &Client, mut rng: StdRng, healed_us: Micros, calm_us: Micros) -> Verdict {
    let quota = rule(TOKENS, [(PROBE, value(TOKENS))], Limit::new(Some(QUOTA), Some(WINDOW_MS)));
    client.run(CreateRule { unit: Some(TOKENS.into()), ..quota }).await?;
    let (mut spent, mut in_doubt) = (0, 0);
    while time::now_us() < healed_us {
        let tenant = TENANTS[rng.random_range(0..TENANTS.len())];
        let sent_us = time::now_us();
        let response = client.send(client.new_request(), hold(tenant, TOKENS, ESTIMATE, 0)).await?;
        // A hold whose response was lost is released, but not refunded. That may also happen between two nodes.
        in_doubt += ESTIMATE * (response.unknown + u64::from(time::now_us() - sent_us > RETRY_US));
        time::sleep_us(rng.random_range(0..2 * THINK_US)).await;
        // While the lender is down, a partition gets no loan.
        let Some(hold) = response.reply.ok().and_then(|incremented| incremented.hold) else { continue };
        let used = rng.random_range(1..2 * ESTIMATE);
        client.run(ReleaseHold { hold: hold.id, used: [(TOKENS, used)].into_iter().collect(), feedback: None }).await?;
        spent += used;
    }
    time::sleep_until_us(calm_us).await;
    take(client, TENANTS[0], TOKENS, QUOTA - spent - in_doubt).await?;
    let excess = client.send(client.new_request(), hold(TENANTS[1], TOKENS, in_doubt + 1, 0)).await?.reply;
    client.ensure(excess.is_err(), || format!("the quota is exceeded after a usage of {spent}: {excess:?}"))
}
