//! Adaptive and paced buckets keep their state across failovers, restores and moves.

use rand::RngExt;
use rand::rngs::StdRng;
use willow_core::limiter::{
    AdaptiveView, BreakerState, Costs, CreateRule, ExplainLimits, Feedback, FlowControl, Increment, Limit, ReleaseHold,
    Signal, Verdict as RuleVerdict,
};
use willow_core::queue::TASK_KEY;
use willow_model::{Id, KeyValues, Value};

use super::worker::{self, FINISH_US, PAUSE_US};
use crate::cluster::client::{self, Client, Verdict, WAIT_MS};
use crate::cluster::scaling::value;
use crate::history::Micros;
use crate::time;
use crate::workload::{PROBE, TENANT, rule};

const ADAPTIVE: &str = "adaptive";
const PACED: &str = "paced";
const CEILING: u64 = 8;
/// The reports that open a circuit breaker.
const DOWNS: usize = 5;

/// A new bucket of the adaptive rule.
struct Bucket<'a> {
    client: &'a Client,
    key_values: KeyValues,
}

impl Bucket<'_> {
    async fn try_hold(&self, wait_ms: u64) -> Verdict<Option<Id>> {
        let (key_values, plain) = (self.key_values.clone(), client::increment("", ADAPTIVE));
        let increment = Increment { key_values, hold_ttl_ms: Some(600_000), wait_ms, ..plain };
        let response = self.client.send(self.client.new_request(), increment).await?;
        Ok(response.reply.ok().and_then(|incremented| incremented.hold).map(|hold| hold.id))
    }

    async fn hold(&self) -> Verdict<Id> {
        let give_up_us = time::now_us() + FINISH_US;
        loop {
            if let Some(hold) = self.try_hold(WAIT_MS).await? {
                return Ok(hold);
            }
            self.client.ensure(time::now_us() < give_up_us, || format!("{} grants no hold", self.key_values))?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    async fn release(&self, hold: Id, signal: Option<Signal>) -> Verdict {
        let feedback =
            signal.map(|signal| Box::new(Feedback { signal, retry_after_ms: None, rule: None, within: None }));
        self.client.run(ReleaseHold { hold, used: Costs::NONE, feedback }).await.map(drop)
    }

    async fn expect(&self, what: &str, is_right: impl Fn(&AdaptiveView) -> bool) -> Verdict {
        let read = ExplainLimits { key_values: self.key_values.clone(), amount: 1, rules: vec![], costs: Costs::NONE };
        let own = self.client.read(read).await?.rules.into_iter().find(|rule| *rule.name == *ADAPTIVE);
        let view = own.and_then(|rule| match rule.verdict {
            RuleVerdict::Matched(mut limits) => limits.pop()?.adaptive,
            RuleVerdict::MissingKey { .. } | RuleVerdict::ValueDiffers { .. } => None,
        });
        self.client.ensure(view.as_deref().is_some_and(is_right), || format!("{what}, but the bucket is {view:?}"))
    }
}

/// Work that ran together lowers its limit once. After an outage, one probe runs at a time, and its success closes the breaker.
pub(super) async fn adaptive(client: &Client, mut rng: StdRng, healed_us: Micros) -> Verdict {
    let pattern = [(PROBE, value(ADAPTIVE)), (TENANT, Value::Any), (TASK_KEY, Value::Any)];
    let flow = FlowControl { is_adaptive: true, burst: None };
    client.run(CreateRule { flow, ..rule(ADAPTIVE, pattern, Limit::At(CEILING)) }).await?;
    while time::now_us() < healed_us {
        let round = client.world.next_number().to_string();
        let bucket = Bucket { client, key_values: worker::key_values(worker::any_tenant(&mut rng), ADAPTIVE, &round) };
        let mut holds = Vec::new();
        for _ in 0..4 {
            holds.push(bucket.hold().await?);
        }
        for hold in holds {
            time::sleep_us(rng.random_range(0..2 * PAUSE_US)).await;
            bucket.release(hold, Some(Signal::Overloaded)).await?;
        }
        // A grant whose response was lost may have counted, too.
        bucket.expect("four holds have halved the limit once", |it| (2..=CEILING / 2).contains(&it.limit)).await?;
        for _ in 0..DOWNS {
            bucket.release(bucket.hold().await?, Some(Signal::Down)).await?;
        }
        bucket.expect("the service is down", |it| it.breaker == BreakerState::Open).await?;
        let probe = bucket.hold().await?;
        time::sleep_us(rng.random_range(0..3 * PAUSE_US)).await;
        client.ensure(bucket.try_hold(0).await?.is_none(), || "two probes run at once".to_owned())?;
        bucket.release(probe, None).await?;
        bucket.expect("the probe has succeeded", |it| (it.breaker, it.limit) == (BreakerState::Closed, 1)).await?;
    }
    Ok(())
}

/// A rule that allows 3,600 starts in an hour admits one in each second, and no more after a failover or a move.
pub(super) async fn paced(client: &Client, mut rng: StdRng, healed_us: Micros) -> Verdict {
    let (pattern, limit) = ([(PROBE, value(PACED)), (TENANT, Value::Any)], Limit::new(Some(3600), Some(3_600_000)));
    let flow = FlowControl { is_adaptive: false, burst: Some(1) };
    client.run(CreateRule { flow, ..rule(PACED, pattern, limit) }).await?;
    let (increment, mut last_sent_us) = (client::increment(worker::any_tenant(&mut rng), PACED), None);
    while time::now_us() < healed_us {
        let sent_us = time::now_us();
        if client.send(client.new_request(), increment.clone()).await?.reply.is_ok() {
            let gap_us = last_sent_us.replace(sent_us).map(|earlier_us| time::now_us() - earlier_us);
            client.ensure(gap_us.is_none_or(|us| us > 850_000), || format!("two starts within {gap_us:?} us"))?;
        }
        time::sleep_us(rng.random_range(0..2 * PAUSE_US)).await;
    }
    Ok(())
}
