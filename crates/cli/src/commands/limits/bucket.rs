//! `willow bucket`.

use clap::Subcommand;
use willow_client::Client;
use willow_model::fields;

use crate::commands::answer;
use crate::{
    args::QueryArguments,
    output::{BUCKETS, Output, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List the usage of each limit, fullest first
    #[command(visible_alias = "list")]
    Query(QueryArguments),
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let Verb::Query(query) = verb;
    let buckets = client.buckets();
    answer(&query, |query| buckets.query_all(query), output, ("bucket", &fields::BUCKETS), BUCKETS).await
}
