//! `willow channel`.

use std::collections::BTreeMap;

use clap::Subcommand;
use willow_api::{
    ErrorCode, Id, Revision,
    channel::{PatchMetadataRequest, PrepareChannelRequest},
};
use willow_client::{Channels, Client};
use willow_model::fields;

use super::taint::TaintChange;
use crate::commands::{
    diagnose::{explain, keys::KeysArguments},
    id_of, print_query,
};
use crate::{
    args::{QueryArguments, key_values, metadata},
    output::{CHANNELS, Format, Output, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Show one channel
    Get(Which),
    /// List channels
    #[command(visible_alias = "list")]
    Query {
        /// Queue name
        queue: String,
        #[command(flatten)]
        query: QueryArguments,
    },
    /// Show the keys of channels, and the most frequent values of each key
    Keys {
        /// Queue name
        queue: String,
        #[command(flatten)]
        keys: KeysArguments,
    },
    /// Delete the waiting items and the metadata of a channel
    Delete(Which),
    /// Change the metadata of a channel
    Metadata {
        #[command(flatten)]
        which: Which,
        /// Key value to set, such as tier=1; can be repeated
        #[arg(long = "set")]
        set: Vec<String>,
        /// Key to remove; can be repeated
        #[arg(long = "remove")]
        remove: Vec<String>,
        /// Apply only if the channel has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// Change the taints of a channel, which need not exist yet; only workers that tolerate them receive its items
    Taint {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        taints: TaintChange,
    },
    /// Explain why a channel delivers no items, what uses its limits, and how many items are ahead of it
    Explain(Which),
}

#[derive(clap::Args)]
pub(crate) struct Which {
    /// Queue name
    queue: String,
    /// The channel's key values, such as repo=willow os=linux, or its id
    #[arg(required = true, value_name = "KEY=VALUE")]
    channel: Vec<String>,
}

impl Which {
    async fn find(&self, client: &Client) -> Result<(Channels, Id), Failure> {
        let channels = client.queue(&self.queue).channels();
        let pages = |query| channels.query_all(query);
        let missing = ErrorCode::ChannelNotFound;
        let id = id_of(&self.channel, pages, |channel| (channel.id, &channel.key_values), missing).await?;
        Ok((channels, id))
    }
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Get(which) => {
            let (channels, id) = which.find(client).await?;
            output.one(&channels.get(id).await?)
        }
        Verb::Query { queue, query } => {
            let channels = client.queue(&queue).channels();
            print_query(&query, |query| channels.query_all(query), output, ("channel", &fields::CHANNELS), CHANNELS)
                .await
        }
        Verb::Keys { queue, keys } => {
            keys.show(async |request| client.queue(&queue).channels().facets(request).await, output).await
        }
        Verb::Delete(which) => {
            let (channels, id) = which.find(client).await?;
            output.one(&channels.delete(id).await?)
        }
        Verb::Metadata { which, set, remove, if_match } => {
            let mut pairs: BTreeMap<_, _> = remove.into_iter().map(|key| (key, None)).collect();
            if !set.is_empty() {
                let set = metadata(&set)?;
                pairs.extend(set.iter().map(|(key, value)| (key.to_owned(), Some(value.to_value()))));
            }
            let request = PatchMetadataRequest { set: pairs, ..PatchMetadataRequest::default() };
            let (channels, id) = which.find(client).await?;
            output.one(&channels.patch_metadata(id, &request, if_match.map(Revision)).await?.channel)
        }
        Verb::Taint { which, taints } => {
            let (taints, keep_other_taints, remove_taints) = taints.parts()?;
            if let [id] = &*which.channel
                && let Ok(id) = id.parse()
            {
                let request = PatchMetadataRequest {
                    taints: Some(taints),
                    keep_other_taints,
                    remove_taints,
                    ..PatchMetadataRequest::default()
                };
                let channels = client.queue(&which.queue).channels();
                return output.one(&channels.patch_metadata(id, &request, None).await?.channel);
            }
            let request = PrepareChannelRequest {
                key_values: key_values(&which.channel)?.into(),
                set: BTreeMap::new(),
                taints: Some(taints),
                keep_other_taints,
                remove_taints,
                request_id: None,
            };
            output.one(&client.queue(&which.queue).channels().prepare(&request).await?.channel)
        }
        Verb::Explain(which) => {
            let (channels, id) = which.find(client).await?;
            let explanation = channels.explain(id).await?;
            if output.format() != Format::Table {
                return output.one(&explanation);
            }
            explain::print(client, &explanation, &which.queue, output).await?;
            explanation.ahead.into_iter().for_each(|ahead| eprintln!("{}", explain::ahead(ahead)));
            Ok(())
        }
    }
}
