//! `willow share`: parts of a rule's limit that are guaranteed to some, and that others use while they are idle.
//!
//! The API has them among the overrides of the rule.

use clap::Subcommand;
use willow_api::{
    KeyValues, Revision,
    limiter::{CreateOverrideRequest, Limit, Override, UpdateOverrideRequest},
};
use willow_client::Client;
use willow_model::ValueRef;
use willow_query::Query;

use super::isolated::{note_isolated_queues, show_changed_override};
use super::rule::Which;
use crate::{
    args::pattern,
    output::{Output, SHARES, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Guarantee a part of a rule's limit, such as: willow share create llm team=search --guarantee 200
    Create {
        /// The rule's name or id
        rule: String,
        /// Key values of the tenant. All shares of a rule have the same keys
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Guaranteed part of the limit
        #[arg(long)]
        guarantee: u64,
        /// Share name [default: derived from the values, such as search]
        #[arg(long)]
        name: Option<String>,
    },
    /// Update the guarantee of a share
    Update {
        /// The rule's name or id
        rule: String,
        #[command(flatten)]
        which: Which,
        /// New guaranteed part of the limit
        #[arg(long)]
        guarantee: u64,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// Delete a share; the rule's limit is unchanged
    Delete {
        /// The rule's name or id
        rule: String,
        #[command(flatten)]
        which: Which,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// List the shares of a rule with their guaranteed, used and borrowed capacity
    List {
        /// The rule's name or id
        rule: String,
    },
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Create { rule, key_values, guarantee, name } => {
            let key_values = pattern(&key_values)?;
            let name = name.unwrap_or_else(|| name_of(&key_values));
            let request = CreateOverrideRequest::share(name, key_values, guarantee);
            show_changed_override(&client.overrides(&rule).create(&request).await?, output)
        }
        Verb::Update { rule, which, guarantee, if_match } => {
            let share = which.share(client, &rule).await?;
            let (limit, guarantee) = (Limit::Unlimited, Some(guarantee));
            let request = UpdateOverrideRequest {
                name: None,
                key_values: None,
                limit,
                guarantee,
                request_id: None,
                anchor_date: None,
            };
            let changed = client.overrides(&rule).update(&share, &request, if_match.map(Revision)).await?;
            show_changed_override(&changed, output)
        }
        Verb::Delete { rule, which, if_match } => {
            let share = which.share(client, &rule).await?;
            client.overrides(&rule).delete(&share, if_match.map(Revision)).await?;
            note_isolated_queues(client).await;
            Ok(())
        }
        Verb::List { rule } => {
            let mut all = client.overrides(&rule).query_all(Query::default());
            let mut shares: Vec<Override> = Vec::new();
            while let Some(next) = all.next().await? {
                shares.extend(Some(next).filter(|of| of.guarantee.is_some()));
            }
            output.list(&shares, SHARES)
        }
    }
}

/// `search` for `model=* team=search`, and `team` for `team=*`.
fn name_of(key_values: &KeyValues) -> String {
    let text = |value: ValueRef<'_>| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let named = key_values.iter().filter(|(_, value)| *value != ValueRef::Any);
    let values: Vec<_> = named.map(|(_, value)| text(value)).collect();
    if values.is_empty() {
        key_values.iter().map(|(key, _)| key).collect::<Vec<_>>().join("-")
    } else {
        values.join("-")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_named_after_those_who_have_it() {
        let name = |pairs: &[&str]| {
            name_of(&pattern(&pairs.iter().map(|pair| (*pair).to_owned()).collect::<Vec<_>>()).unwrap())
        };
        assert_eq!(name(&["model=*", "team=search"]), "search");
        assert_eq!(name(&["region=eu", "team=7"]), "eu-7");
        assert_eq!(name(&["team=*"]), "team");
    }
}
