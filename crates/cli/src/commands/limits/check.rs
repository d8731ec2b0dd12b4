//! `willow limit check`.

use serde_json::{Value, json};
use willow_api::{
    KeyValues,
    check::{CheckEntry, CheckReply, CheckRequest, CheckStatus, CheckedLimit},
};
use willow_client::Client;

use crate::{
    args::{costs::Cost, groups::AlsoChecked},
    commands::diagnose::lookalikes,
    output::{
        Columns, Format, Output,
        failure::{Failure, code},
        human_ms, printable,
    },
    quote,
};

const LIMITS: Columns = &[
    "rule_name",
    "override_name",
    "bucket",
    "limit",
    "unit",
    "per_ms",
    "each",
    "requested",
    "remaining",
    "reset_ms",
    "status",
    "shadow",
];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Key values of the request
    #[arg(required = true, value_name = "KEY=VALUE")]
    key_values: Vec<String>,
    #[command(flatten)]
    also: AlsoChecked,
    /// Amount to count under rules without a unit; 0 counts nothing there, and passes if 1 would [default: 1; with
    /// --already-used and --cost, 0]
    #[arg(long)]
    amount: Option<u64>,
    #[command(flatten)]
    cost: Cost,
    /// The amount and costs have already been used: count them even beyond the limits, and refuse nothing
    #[arg(long)]
    already_used: bool,
    /// Idempotency key, such as a UUID: a retry with the same id is counted only once
    #[arg(long)]
    request_id: Option<String>,
}

pub(super) async fn run(client: &Client, arguments: Arguments, output: &Output) -> Result<(), Failure> {
    let Arguments { key_values, also, amount, cost, already_used, request_id } = arguments;
    let (sets, mut costs) = (also.with(&key_values)?, cost.amounts()?);
    let entry =
        |set: &KeyValues| CheckEntry { key_values: set.clone().into(), amount, costs: costs.clone(), already_used };
    let reply = client.check(&CheckRequest { entries: sets.iter().map(entry).collect(), request_id }).await?;
    match output.format() {
        Format::Table if reply.limits.is_empty() => {}
        Format::Table => output.list(&reply.limits.iter().map(row).collect::<Vec<_>>(), LIMITS)?,
        Format::Csv => output.list(&reply.limits, LIMITS)?,
        Format::Json | Format::Jsonl => output.one(&reply)?,
    }
    if !reply.allowed {
        eprintln!("{}", printable(&refusal(&reply)));
        return Err(Failure::Silent(code::REFUSED));
    }
    // A misspelled key or unit would otherwise pass unnoticed.
    for (position, set) in (0..).zip(&sets) {
        if !reply.limits.iter().any(|limit| limit.entries.contains(&position)) {
            eprintln!(
                "note: no rate limit applies to {set}, or none that you may see; checks skip rules without --per, \
                 and rules with a unit that has no --cost; see `willow limit explain {}`",
                quote::arguments(set)
            );
        }
    }
    costs.retain(|unit, _| !reply.limits.iter().any(|limit| limit.unit.as_ref() == Some(unit)));
    lookalikes::note_unknown_units(client, &costs).await;
    Ok(())
}

fn row(limit: &CheckedLimit) -> Value {
    let mut row = json!(limit);
    if limit.each.is_some() {
        row["per_ms"] = row["each"].take();
    }
    if limit.partial {
        row["remaining"] = format!("at least {}", limit.remaining).into();
    }
    if row["shadow"].take() == true {
        row["status"] = format!("{} (shadow)", row["status"].as_str().unwrap_or_default()).into();
    }
    row
}

/// Which rule has refused the request, and what helps.
fn refusal(reply: &CheckReply) -> String {
    let limit = CheckedLimit::deciding(&reply.limits).filter(|limit| limit.refuses());
    let advice = match (limit, reply.retry_after_ms) {
        (Some(limit), _) if limit.status == CheckStatus::MemoryFull => {
            "there is no memory for a new bucket; retry later, or raise the server's max_window_bytes".to_owned()
        }
        (Some(CheckedLimit { requested, limit, .. }), _) if requested > limit => {
            format!(
                "the request needs {requested}, more than the whole limit of {limit}; request less, or raise the limit"
            )
        }
        (_, Some(ms @ 1..)) => format!("retry in {}", human_ms(ms)),
        _ => "retry later".to_owned(),
    };
    format!("refused by {}: {advice}", limit.map_or("a rule that you may not see", |limit| &limit.rule_name))
}
