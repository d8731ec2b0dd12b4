//! `willow bucket`.

use clap::Subcommand;
use serde::Serialize;
use willow_api::limiter::{BreakerState, Bucket};
use willow_client::Client;
use willow_model::fields;

use crate::commands::print_query_as;
use crate::{
    args::QueryArguments,
    output::{BUCKETS, Format, Output, adaptive::breaker_advice, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List the usage of each limit, fullest first
    #[command(visible_alias = "list")]
    Query(QueryArguments),
}

/// In CSV, the state of an adaptive limit has the columns that it has in queries.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    bucket: Bucket,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_limit: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker: Option<BreakerState>,
}

impl Row {
    fn new(bucket: Bucket, format: Format) -> Self {
        let adaptive = bucket.adaptive.as_ref().filter(|_| format == Format::Csv);
        let (current_limit, breaker) = adaptive.map(|adaptive| (adaptive.limit, adaptive.breaker)).unzip();
        Self { bucket, current_limit, breaker }
    }
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let Verb::Query(query) = verb;
    let (buckets, mut advice) = (client.buckets(), None);
    let rows = async |found: Vec<Bucket>| {
        // The copy of a rule for an isolated queue is in another space.
        let mut own = found.iter().filter(|bucket| bucket.isolated_queue.is_none());
        advice = own.find_map(|it| breaker_advice(&it.rule_name, Some(&it.key_values), it.adaptive.as_ref()));
        found.into_iter().map(|bucket| Row::new(bucket, output.format())).collect::<Vec<_>>()
    };
    print_query_as(&query, |query| buckets.query_all(query), output, ("bucket", &fields::BUCKETS), BUCKETS, rows)
        .await?;
    if let Some(advice) = advice.filter(|_| output.format() == Format::Table) {
        eprintln!("note: {advice}");
    }
    Ok(())
}
