//! The costs and benefits of isolated spaces: the pause while a space moves, many idle groups, and the throughput of many busy
//! spaces on a growing number of nodes.

mod bad_neighbour;
mod cpu;
mod idle;
mod moves;
mod partitions;
mod plot;
mod scale;

use std::time::Duration;

use willow_api::space::{CreateSpaceRequest, IsolateSpaceRequest};
use willow_client::{Client, Options};

pub(crate) use bad_neighbour::{Arguments as BadNeighbour, run as bad_neighbour};
pub(crate) use idle::run as idle;
pub(crate) use moves::{Arguments as Moves, run as moves};
pub(crate) use scale::{Arguments as Scale, run as scale};

/// A client for one space, with all nodes of the cluster.
fn client(urls: &str, space: &str) -> anyhow::Result<Client> {
    let space = (space != "default").then(|| space.to_owned());
    Ok(Client::with_options(urls, Options { space, ..Options::default() })?)
}

async fn create(client: &Client, name: &str) -> anyhow::Result<()> {
    client.create_space(&CreateSpaceRequest { name: name.to_owned(), request_id: None }).await?;
    Ok(())
}

/// Isolates a space, and waits until it has arrived.
async fn isolate(client: &Client, name: &str, nodes: Vec<u64>) -> anyhow::Result<()> {
    client.isolate_space(name, &IsolateSpaceRequest { nodes, request_id: None }).await?;
    while client.space(name).await?.moving_to.is_some() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

fn ms(time: Duration) -> String {
    format!("{:.1}", time.as_secs_f64() * 1000.0)
}
