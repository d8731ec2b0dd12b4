//! The options of `willow rule` for adaptive limits and pacing.

use willow_api::{
    KeyValues,
    limiter::{CreateRuleRequest, ResetRuleRequest},
};
use willow_client::Client;
use willow_query::Query;

use super::isolated::note_isolated_queues;
use crate::{
    args::{probe, read_query},
    output::{Format, Output, failure::Failure, printable},
};

/// How a new rule admits work.
#[derive(clap::Args)]
pub(crate) struct FlowControl {
    /// Treat the limit as a ceiling: each bucket finds its capacity from the signals of its work, and has a circuit breaker
    #[arg(long, conflicts_with = "waiting")]
    adaptive: bool,
    /// Spread the starts of a rate limit evenly over its window
    #[arg(long, requires = "per")]
    pace: bool,
    /// How much of a paced limit may start at once after an idle time; implies --pace [default: 1]
    #[arg(long, value_name = "AMOUNT", requires = "per", value_parser = clap::value_parser!(u64).range(1..))]
    burst: Option<u64>,
}

impl FlowControl {
    pub(super) fn added_to(self, request: CreateRuleRequest) -> CreateRuleRequest {
        let Self { adaptive, pace, burst } = self;
        CreateRuleRequest { adaptive, pace, burst, ..request }
    }
}

/// The same for an existing rule, which keeps what is not given.
#[derive(clap::Args)]
pub(crate) struct FlowControlChange {
    /// Treat the limit as a ceiling: each bucket finds its capacity from the signals of its work, and has a circuit breaker
    #[arg(long)]
    adaptive: bool,
    /// Make the limit fixed again
    #[arg(long, conflicts_with = "adaptive")]
    no_adaptive: bool,
    /// Spread the starts of a rate limit evenly over its window
    #[arg(long)]
    pace: bool,
    /// Let the whole limit of a window start at once again
    #[arg(long, conflicts_with_all = ["pace", "burst"])]
    no_pace: bool,
    /// How much of a paced limit may start at once after an idle time; implies --pace
    #[arg(long, value_name = "AMOUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) burst: Option<u64>,
}

impl FlowControlChange {
    pub(super) fn adaptive(&self) -> Option<bool> {
        (self.adaptive || self.no_adaptive).then_some(self.adaptive)
    }

    pub(super) fn pace(&self) -> Option<bool> {
        (self.pace || self.no_pace).then_some(self.pace)
    }
}

#[derive(clap::Args)]
pub(crate) struct Reset {
    /// The rule's name or id
    rule: String,
    /// Key values of one bucket, as `willow bucket list` shows them [default: all buckets of the rule]
    #[arg(value_name = "KEY=VALUE")]
    key_values: Vec<String>,
}

pub(super) async fn reset(client: &Client, Reset { rule, key_values }: Reset, output: &Output) -> Result<(), Failure> {
    let bucket = (!key_values.is_empty()).then(|| probe(&key_values)).transpose()?;
    // Permission to reset does not imply permission to read.
    let had_adapted = has_adapted(client, &rule, bucket.as_ref()).await.ok();
    let request = ResetRuleRequest { key_values: bucket.clone().map(Into::into), request_id: None };
    let rule = client.rules().reset(&rule, &request).await?;
    if output.format() != Format::Table {
        output.one(&rule)?;
    }
    let name = &rule.name;
    let text = match (bucket, had_adapted) {
        _ if !rule.adaptive => format!("{name} is not adaptive, so only its pace is reset"),
        (Some(bucket), Some(false)) => format!(
            "note: {name} has no adapted bucket {bucket}; `willow bucket list '{ADAPTED}'` shows \
             those that have adapted"
        ),
        (None, Some(false)) => format!("note: no bucket of {name} had adapted"),
        (Some(bucket), _) => format!("the bucket {bucket} of {name} is back at its configured limit"),
        (None, _) => format!("all buckets of {name} are back at their configured limits"),
    };
    eprintln!("{}", printable(&text));
    note_isolated_queues(client).await;
    Ok(())
}

/// Selects the buckets that have adapted.
const ADAPTED: &str = "@current_limit >= 0";

/// Whether this bucket of the rule has adapted, or any. A typing mistake would otherwise pass for a success.
async fn has_adapted(client: &Client, rule: &str, bucket: Option<&KeyValues>) -> Result<bool, Failure> {
    let rule = client.rules().get(rule).await?.id;
    let mut adapted = client.buckets().query_all(Query { matching: bucket.cloned(), ..read_query(ADAPTED)? });
    while let Some(found) = adapted.next().await? {
        if found.rule == rule {
            return Ok(true);
        }
    }
    Ok(false)
}
