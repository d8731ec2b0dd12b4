//! `willow space`.

mod erase;
mod partitions;

use std::time::{Duration, Instant};

use clap::Subcommand;
use serde_json::{Value, json};
use willow_api::cluster::{Availability, Group};
use willow_api::limiter::Limit;
use willow_api::space::{CreateSpaceRequest, IsolateSpaceRequest, PatchSpaceRequest, Space, SpaceState};
use willow_client::Client;

use crate::args::size_limit;
use crate::output::{Columns, Format, Output, failure::Failure};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a space; use it with --space or WILLOW_SPACE
    Create {
        /// Space name: letters, digits, `-`, `_` and `.`
        name: String,
        /// Spread the space over many nodes by the value of this key, which all its locks, counters and items must have
        #[arg(long, value_name = "KEY", value_parser = partitions::key, requires = "partitions")]
        partition_by: Option<String>,
        /// Number of partitions, from 1 to 256; it can be raised later
        #[arg(long, value_name = "N", value_parser = partitions::count(), requires = "partition_by")]
        partitions: Option<u32>,
        /// Return immediately instead of waiting for the partitions
        #[arg(long, requires = "partition_by")]
        no_wait: bool,
    },
    /// List all spaces
    List {
        /// Maximum number of spaces to show
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: Option<u32>,
        /// Continue after the page that printed this token
        #[arg(long, value_name = "TOKEN")]
        page_token: Option<String>,
        /// Fetch all pages
        #[arg(long, conflicts_with = "limit")]
        all: bool,
    },
    /// Show one space
    Get {
        /// Space name
        name: String,
    },
    /// Change the settings of a space
    Update {
        /// Space name
        name: String,
        /// Maximum size of the data in all its queues (backpressure), such as 20GiB, or "unlimited"
        #[arg(long, value_parser = size_limit)]
        max_bytes: Limit,
    },
    /// Partition a space, or raise the number of its partitions; it stays available, and this cannot be undone
    Partition {
        /// Space name
        name: String,
        /// Partition key, which all locks, counters and items of the space must have; needed only the first time
        #[arg(long, alias = "partition-by", value_name = "KEY", value_parser = partitions::key)]
        by: Option<String>,
        /// Number of partitions, from 1 to 256
        #[arg(long, value_name = "N", value_parser = partitions::count())]
        partitions: u32,
        /// Return immediately instead of waiting for the move to finish
        #[arg(long)]
        no_wait: bool,
    },
    /// List the partitions of a space with their nodes
    Partitions {
        /// Space name
        name: String,
    },
    /// List the values of the partition key with the most writes and the largest backlogs
    Top {
        /// Space name
        name: String,
        /// Maximum number of values to show [default: 20]
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: Option<u32>,
    },
    /// Move a space, or one value of its partition key, to its own nodes to isolate its load; it stays available
    Isolate {
        /// Space name
        name: String,
        /// Isolate only this value of the partition key, such as tenant=acme
        #[arg(long = "where", value_name = "KEY=VALUE")]
        pair: Option<String>,
        #[command(flatten)]
        place: Place,
    },
    /// Return an isolated value to its hash partition, or take back an isolation that is under way
    Rejoin {
        /// Space name
        name: String,
        /// The value of the partition key, such as tenant=acme
        #[arg(long = "where", value_name = "KEY=VALUE")]
        pair: String,
        /// Return immediately instead of waiting for the move to finish
        #[arg(long)]
        no_wait: bool,
    },
    /// Erase all items, dead letters, results, logs and schedules that have one key value; this cannot be undone
    Erase(erase::Erase),
    /// Delete a space with all its locks, rules and queues, or give up a lost partition
    Delete {
        /// Space name, or a partition such as shop/3, whose values then start again empty
        name: String,
        /// Delete it even if nodes that store it are permanently lost; required for a partition
        #[arg(long)]
        force: bool,
    },
}

impl Verb {
    /// The space that replaces --space, because the calls about partitions are calls inside a space.
    pub(crate) fn runs_in(&self) -> Option<String> {
        match self {
            Self::Create { name, partition_by: Some(_), .. }
            | Self::Partition { name, .. }
            | Self::Partitions { name }
            | Self::Top { name, .. }
            | Self::Isolate { name, pair: Some(_), .. }
            | Self::Rejoin { name, .. } => Some(name.clone()),
            Self::Create { .. }
            | Self::Isolate { .. }
            | Self::List { .. }
            | Self::Get { .. }
            | Self::Update { .. }
            | Self::Erase(_)
            | Self::Delete { .. } => None,
        }
    }
}

/// Where something moves.
#[derive(clap::Args)]
pub(crate) struct Place {
    /// Node ids, as shown by `willow cluster status` [default: the three nodes with the fewest groups]
    #[arg(long, value_delimiter = ',')]
    pub(crate) nodes: Vec<u64>,
    /// Return immediately instead of waiting for the move to finish
    #[arg(long)]
    pub(crate) no_wait: bool,
}

const SPACES: Columns = &[
    "name",
    "number",
    "group",
    "moving_to",
    "state",
    "data_bytes",
    "max_bytes",
    "queue",
    "?partition_by",
    "?partitions",
    "?scaling.percent",
];
/// The pause between two looks at a space that moves.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// After this time, the command says that it waits.
const PATIENCE: Duration = Duration::from_secs(5);

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Create { name, partition_by: Some(key), partitions: Some(count), no_wait } => {
            partitions::create(client, &name, key, count).await?;
            show_scaled(client, &name, no_wait, output).await
        }
        Verb::Create { name, .. } => {
            output.one(&client.create_space(&CreateSpaceRequest { name, request_id: None }).await?)
        }
        Verb::List { limit, page_token, all } => {
            let mut page = client.page_of_spaces(limit, page_token.as_deref()).await?;
            while let Some(token) = page.next_page_token.take_if(|_| all) {
                let mut next = client.page_of_spaces(limit, Some(&token)).await?;
                page.spaces.append(&mut next.spaces);
                page.next_page_token = next.next_page_token;
            }
            match output.format() {
                Format::Table => output.list(&page.spaces.iter().map(row).collect::<Vec<_>>(), SPACES)?,
                _ => output.list(&page.spaces, SPACES)?,
            }
            if page.spaces.iter().any(|space| space.availability == Some(Availability::Unavailable)) {
                eprintln!("note: a space or some of its partitions cannot commit; `willow cluster status` says why");
            }
            if let Some(token) = page.next_page_token {
                eprintln!("note: there are more; add --page-token {token}");
            }
            Ok(())
        }
        Verb::Get { name } => show(&client.space(&name).await?, output),
        Verb::Update { name, max_bytes } => {
            show(&client.update_space(&name, &PatchSpaceRequest { max_bytes, request_id: None }).await?, output)
        }
        Verb::Partition { name, by, partitions, no_wait } => {
            partitions::set(client, by, partitions).await?;
            show_scaled(client, &name, no_wait, output).await
        }
        Verb::Partitions { name } => partitions::list(client, &name, output).await,
        Verb::Top { limit, .. } => partitions::top(client, limit, output).await,
        Verb::Rejoin { name, pair, no_wait } => {
            partitions::rejoin(client, partitions::value(&pair)?, no_wait).await?;
            show_scaled(client, &name, no_wait, output).await
        }
        Verb::Isolate { name, pair: Some(pair), place } => {
            partitions::isolate(client, partitions::value(&pair)?, place).await?;
            show(&client.space(&name).await?, output)
        }
        Verb::Isolate { name, pair: None, place } => {
            let space = client
                .isolate_space(&name, &IsolateSpaceRequest { nodes: place.nodes.clone(), request_id: None })
                .await?;
            if space.partition_by.is_some() {
                return show_scaled(client, &name, place.no_wait, output).await;
            }
            arrived(client, space, &place, output).await
        }
        Verb::Erase(erase) => erase::run(client, erase, output).await,
        Verb::Delete { name, force: false } => output.one(&client.delete_space(&name).await?),
        Verb::Delete { name, force: true } => {
            output.one(&client.delete_lost_space(&name).await?)?;
            if let Some((space, index)) = name.split_once('/') {
                eprintln!(
                    "partition {index} is given up. In a moment, `willow space partitions {space}` shows its empty \
                     replacement, which has a new index"
                );
            }
            Ok(())
        }
    }
}

/// A space in a table, where `unavailable`, `scaling 40%` or `degraded` replaces the state `active`.
fn row(space: &Space) -> Value {
    let mut row = json!(Space { scaling: None, availability: None, ..space.clone() });
    match (space.availability, space.scaling) {
        _ if space.state != SpaceState::Active => {}
        (Some(Availability::Unavailable), _) => row["state"] = "unavailable".into(),
        (_, Some(scaling)) => row["state"] = format!("scaling {}%", scaling.percent).into(),
        (Some(Availability::Degraded), None) => row["state"] = "degraded".into(),
        (Some(Availability::Available | Availability::Starting) | None, None) => {}
    }
    row
}

fn show(space: &Space, output: &Output) -> Result<(), Failure> {
    if output.format() == Format::Table { output.one(&row(space)) } else { output.one(space) }
}

/// Shows a partitioned space when it has finished scaling.
async fn show_scaled(client: &Client, name: &str, no_wait: bool, output: &Output) -> Result<(), Failure> {
    let mut progress = partitions::Progress::new();
    loop {
        let space = client.space(name).await?;
        // A server that cannot read the partition map in time omits both fields.
        if no_wait || space.partition_by.is_some() && space.scaling.is_none() {
            drop(progress);
            return show(&space, output);
        }
        progress.pause(space.scaling).await;
    }
}

/// Waits until a space has arrived at its nodes, and shows it.
pub(crate) async fn arrived(client: &Client, mut space: Space, place: &Place, output: &Output) -> Result<(), Failure> {
    let (started, mut has_warned) = (Instant::now(), false);
    let mut wanted = place.nodes.clone();
    wanted.sort_unstable();
    let group = loop {
        let groups = client.cluster().await?.groups;
        let group = groups.into_iter().find(|group| group.id == space.moving_to.unwrap_or(space.group));
        let has_arrived = |group: &Group| {
            let mut voters = group.voters.clone();
            voters.sort_unstable();
            group.leader.is_some() && (wanted.is_empty() || voters == wanted)
        };
        if place.no_wait || space.moving_to.is_none() && group.as_ref().is_some_and(has_arrived) {
            break group;
        }
        if !has_warned && started.elapsed() > PATIENCE {
            has_warned = true;
            eprintln!(
                "still moving; check with `willow cluster status` that the nodes work. Ctrl-C ends only this command"
            );
        }
        tokio::time::sleep(LOOK_AGAIN).await;
        space = client.space(&space.name).await?;
    };
    show(&space, output)?;
    if let Some(Group { id, leader: Some(leader), voters, .. }) = group.filter(|_| !place.no_wait) {
        let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
        eprintln!("it is on the nodes {} (group {id}); node {leader} leads", voters.join(", "));
    }
    Ok(())
}
