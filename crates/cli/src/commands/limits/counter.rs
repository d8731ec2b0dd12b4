//! `willow counter` and `willow hold`.

use std::time::Duration;

use clap::Subcommand;
use willow_api::{
    Costs, ErrorCode, Id, KeyValues,
    limiter::{DecrementRequest, ExplainRequest, HeartbeatHoldRequest, HoldSpec, IncrementRequest, SetCounterRequest},
};
use willow_client::Client;
use willow_model::fields;

use crate::commands::{
    diagnose::{keys::KeysArguments, lookalikes},
    id_of, print_query,
};
use crate::{
    args::{
        self, QueryArguments,
        costs::{Cost, Used},
        duration, ms,
        signal::SignalOptions,
    },
    commands::{interrupt, run_command},
    output::{COUNTERS, HOLDS, Output, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Increment a counter if every limit allows it
    Increment {
        /// Key values of the counter
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Amount to add
        #[arg(long, default_value_t = 1)]
        amount: u64,
        #[command(flatten)]
        cost: Cost,
        /// Create a hold: the amount is released when this lease expires
        #[arg(long, value_parser = duration)]
        hold: Option<Duration>,
        /// Timeout for waiting for capacity
        #[arg(long, value_parser = duration, default_value = "0s")]
        wait: Duration,
        /// Idempotency key: a retry with the same id returns the recorded response
        #[arg(long)]
        request_id: Option<String>,
    },
    /// Decrement a counter
    Decrement {
        /// Key values of the counter
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Amount to subtract
        #[arg(long, default_value_t = 1)]
        amount: u64,
        #[command(flatten)]
        cost: Cost,
    },
    /// Set a counter without checking limits, to repair it or reset a quota
    Set {
        /// Key values of the counter
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// New amount; 0 removes the counter
        #[arg(long, required_unless_present = "begun")]
        amount: Option<u64>,
        /// Set only the usage in its rate limit windows; 0 resets the whole quota
        #[arg(long, value_name = "AMOUNT", conflicts_with = "amount")]
        begun: Option<u64>,
        /// With --begun: set the windows that count this unit
        #[arg(long, conflicts_with = "amount")]
        unit: Option<String>,
    },
    /// Show one counter
    Get {
        /// Its key values, such as repo=willow branch=main, or its id
        #[arg(required = true, value_name = "KEY=VALUE")]
        counter: Vec<String>,
    },
    /// List counters
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Show the keys of counters, and the most frequent values of each key
    Keys(KeysArguments),
}

#[derive(Subcommand)]
pub(crate) enum HoldVerb {
    /// Run a command that counts against the limits; the command is stopped before the lease can expire
    Run(run_command::HoldArguments),
    /// List holds, without their secret ids
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Renew a hold's lease
    Heartbeat {
        /// Hold id
        hold: Id,
        /// New lease duration
        #[arg(long, value_parser = duration)]
        ttl: Option<Duration>,
    },
    /// Release a hold
    Release {
        /// Hold id
        hold: Id,
        #[command(flatten)]
        used: Used,
        #[command(flatten)]
        signal: SignalOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let counters = client.counters();
    match verb {
        Verb::Increment { key_values: pairs, amount, cost, hold, wait, request_id } => {
            let key_values = args::counter(&pairs)?;
            let request = IncrementRequest {
                key_values: key_values.clone().into(),
                amount: Some(amount),
                costs: cost.amounts()?,
                hold: hold.map(|ttl| HoldSpec { ttl_ms: ms(ttl) }),
                wait_ms: Some(ms(wait)),
                request_id,
                owner: hold.map(|_| args::owner(std::process::id())),
            };
            let costs = request.costs.clone();
            let limits = async || interrupt::limits(client, key_values.clone(), amount, costs.clone()).await;
            increment(client, request, wait, limits, output).await?;
            lookalikes::note_other_counter(client, &key_values).await;
            Ok(())
        }
        Verb::Decrement { key_values: pairs, amount, cost } => {
            let key_values = args::counter(&pairs)?.into();
            let request =
                DecrementRequest { key_values, amount: Some(amount), costs: cost.amounts()?, request_id: None };
            output.one(&counters.decrement(&request).await?)
        }
        Verb::Set { key_values: pairs, amount, begun, unit } => {
            let request = SetCounterRequest {
                key_values: args::counter(&pairs)?.into(),
                amount: begun.or(amount).unwrap_or(0),
                unit: unit.clone(),
                only_begun: begun.map(|_| true),
                request_id: None,
            };
            if begun.is_none() {
                return output.one(&counters.set(&request).await?);
            }
            let key_values = args::counter(&pairs)?;
            let before = windows(client, &key_values, unit.clone()).await;
            output.one(&counters.set(&request).await?)?;
            if let (Ok(before), Ok(after)) = (before, windows(client, &key_values, unit.clone()).await) {
                note_change(&key_values, &before, &after);
            }
            super::isolated::note_isolated_queues(client).await;
            Ok(())
        }
        Verb::Get { counter } => {
            let pages = |query| counters.query_all(query);
            let missing = ErrorCode::CounterNotFound;
            let id = id_of(&counter, pages, |counter| (counter.id, &counter.key_values), missing).await?;
            output.one(&counters.get(id).await?)
        }
        Verb::Keys(keys) => keys.show(async |request| counters.facets(request).await, output).await,
        Verb::Query(query) => {
            print_query(&query, |query| counters.query_all(query), output, ("counter", &fields::COUNTERS), COUNTERS)
                .await
        }
    }
}

/// What has started in the windows that apply to a counter, by the name of the rule or override.
async fn windows(client: &Client, key_values: &KeyValues, unit: Option<String>) -> Result<Vec<(String, u64)>, Failure> {
    let costs: Costs = unit.into_iter().map(|unit| (unit, 1)).collect();
    let request = ExplainRequest { key_values: key_values.clone().into(), amount: None, costs, rules: Vec::new() };
    let rules = client.rules().explain(&request).await?.rules;
    let windows = rules.into_iter().flat_map(|rule| {
        let limits = rule.limits.into_iter().filter(|limit| limit.per_ms.is_some() || limit.each.is_some());
        limits.map(move |limit| (limit.override_name.unwrap_or_else(|| rule.name.clone()), limit.used))
    });
    Ok(windows.collect())
}

/// Says under which limits something has changed. A typing mistake changes nothing.
fn note_change(key_values: &KeyValues, before: &[(String, u64)], after: &[(String, u64)]) {
    let changed = before.iter().zip(after).filter(|(before, after)| before != after);
    let changed: Vec<_> = changed.map(|((name, from), (_, to))| format!("{name} from {from} to {to}")).collect();
    if before.is_empty() {
        eprintln!("note: this changes nothing, because no rate limit applies to {key_values}");
    } else if changed.is_empty() && before.iter().all(|(_, used)| *used == 0) {
        eprintln!(
            "note: this has changed nothing, and {key_values} has no usage; `willow bucket list` shows the keys and values that have some"
        );
    } else if changed.is_empty() {
        eprintln!(
            "note: this has changed nothing; give exactly the keys of the rule, because its window is shared by all counters with their values"
        );
    } else {
        eprintln!("note: this has changed what counts under {}", changed.join(", and "));
    }
}

async fn increment(
    client: &Client,
    request: IncrementRequest,
    wait: Duration,
    reason: impl AsyncFn() -> Result<String, Failure>,
    output: &Output,
) -> Result<(), Failure> {
    let counters = client.counters();
    let has_id = request.request_id.is_some();
    let call = async |left| {
        // If the request has an id, another client may retry it, and it must be the same then.
        let wait_ms = if has_id { request.wait_ms } else { Some(ms(left)) };
        counters.increment(&IncrementRequest { wait_ms, ..request.clone() }).await
    };
    let reply = interrupt::wait(client, wait, call, reason).await?;
    let Err(failure) = output.one(&reply) else { return Ok(()) };
    if has_id {
        return Err(failure);
    }
    let give_back = async {
        if let Some(hold) = &reply.hold {
            return client.holds().release(hold.id).await.map(drop);
        }
        let (key_values, amount) = (request.key_values.clone(), request.amount);
        counters
            .decrement(&DecrementRequest { key_values, amount, costs: request.costs.clone(), request_id: None })
            .await
            .map(drop)
    };
    Err(interrupt::give_back(failure, give_back).await)
}

pub(crate) async fn run_hold(client: &Client, verb: HoldVerb, output: &Output) -> Result<(), Failure> {
    match verb {
        HoldVerb::Run(_) => unreachable!("the caller handles it, because it has its own exit codes"),
        HoldVerb::Query(query) => {
            let holds = client.holds();
            print_query(&query, |query| holds.query_all(query), output, ("hold", &fields::HOLDS), HOLDS).await
        }
        HoldVerb::Heartbeat { hold, ttl } => {
            let request = HeartbeatHoldRequest { hold, ttl_ms: ttl.map(ms), request_id: None };
            output.one(&client.holds().heartbeat(&request).await?)
        }
        HoldVerb::Release { hold, used, signal } => {
            output.one(&run_command::release_hold(client, hold, signal.report(), used.amounts()?).await?)
        }
    }
}
