//! `willow space`.

use std::time::{Duration, Instant};

use clap::Subcommand;
use willow_api::cluster::Group;
use willow_api::limiter::Limit;
use willow_api::space::{CreateSpaceRequest, IsolateSpaceRequest, PatchSpaceRequest, Space};
use willow_client::Client;

use crate::args::size_limit;
use crate::output::{Columns, Output, failure::Failure};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a space; use it with --space or WILLOW_SPACE
    Create {
        /// Space name: letters, digits, `-`, `_` and `.`
        name: String,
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
    /// Move a space to its own nodes to isolate its load; it stays available during the move
    Isolate {
        /// Space name
        name: String,
        #[command(flatten)]
        place: Place,
    },
    /// Delete a space with all its locks, rules and queues
    Delete {
        /// Space name
        name: String,
        /// Delete it even if its nodes are permanently lost
        #[arg(long)]
        force: bool,
    },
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

const SPACES: Columns = &["name", "number", "group", "moving_to", "state", "data_bytes", "max_bytes", "queue"];
/// The pause between two looks at a space that moves.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// After this time, the command says that it waits.
const PATIENCE: Duration = Duration::from_secs(5);

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    match verb {
        Verb::Create { name } => {
            output.one(&client.create_space(&CreateSpaceRequest { name, request_id: None }).await?)
        }
        Verb::List { limit, page_token, all } => {
            let mut page = client.page_of_spaces(limit, page_token.as_deref()).await?;
            while let Some(token) = page.next_page_token.take_if(|_| all) {
                let mut next = client.page_of_spaces(limit, Some(&token)).await?;
                page.spaces.append(&mut next.spaces);
                page.next_page_token = next.next_page_token;
            }
            output.list(&page.spaces, SPACES)?;
            if let Some(token) = page.next_page_token {
                eprintln!("note: there are more; add --page-token {token}");
            }
            Ok(())
        }
        Verb::Get { name } => output.one(&client.space(&name).await?),
        Verb::Update { name, max_bytes } => {
            output.one(&client.update_space(&name, &PatchSpaceRequest { max_bytes, request_id: None }).await?)
        }
        Verb::Isolate { name, place } => {
            let space = client
                .isolate_space(&name, &IsolateSpaceRequest { nodes: place.nodes.clone(), request_id: None })
                .await?;
            arrived(client, space, &place, output).await
        }
        Verb::Delete { name, force: false } => output.one(&client.delete_space(&name).await?),
        Verb::Delete { name, force: true } => output.one(&client.delete_lost_space(&name).await?),
    }
}

/// Waits until a space has arrived at its nodes, and shows it.
pub(crate) async fn arrived(client: &Client, mut space: Space, place: &Place, output: &Output) -> Result<(), Failure> {
    let (started, mut is_told) = (Instant::now(), false);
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
        if !is_told && started.elapsed() > PATIENCE {
            is_told = true;
            eprintln!(
                "still moving; check with `willow cluster status` that the nodes work. Ctrl-C ends only this command"
            );
        }
        tokio::time::sleep(LOOK_AGAIN).await;
        space = client.space(&space.name).await?;
    };
    output.one(&space)?;
    if let Some(Group { id, leader: Some(leader), voters, .. }) = group.filter(|_| !place.no_wait) {
        let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
        eprintln!("it is on the nodes {} (group {id}); node {leader} leads", voters.join(", "));
    }
    Ok(())
}
