//! `willow bucket`.

use clap::Subcommand;
use willow_client::Client;
use willow_model::fields;

use crate::commands::print_query;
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
    print_query(&query, |query| buckets.query_all(query), output, ("bucket", &fields::BUCKETS), BUCKETS).await
}
