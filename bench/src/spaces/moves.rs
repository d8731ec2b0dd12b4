//! The pause while a space moves to its own group, and the effect on its neighbours.

use std::time::{Duration, Instant};

use comfy_table::Table;
use tokio::task::JoinSet;
use willow_api::{
    item::{EnqueueBatchRequest, NewItem},
    queue::CreateQueueRequest,
};
use willow_client::Client;
use willow_harness::Cluster;

use super::{client, create, isolate, ms};
use crate::{
    calls::{Caller, percentile},
    willow,
};

/// Items per call.
const AT_ONCE: u64 = 500;
/// Concurrent calls while a space is filled.
const FILLERS: u64 = 4;
/// The pause between two calls of a client.
const PAUSE: Duration = Duration::from_millis(2);
/// How long the clients run before and after a move.
const AROUND: Duration = Duration::from_millis(700);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Numbers of items in a space that moves, one after the other
    #[arg(long, value_delimiter = ',', default_values_t = [0, 50_000])]
    rows: Vec<u64>,
    /// Number of moves for each
    #[arg(long, default_value_t = 20)]
    moves: u64,
}

/// Three nodes. While a space moves, one client counts in this space, and one in `default`.
pub(crate) async fn run(program: &str, Arguments { rows, moves }: &Arguments) -> anyhow::Result<()> {
    let mut table = Table::new();
    table.set_header(["items", "moves", "pause p50 ms", "pause p99 ms", "others p99 ms", "the same without moves"]);
    for rows in rows {
        let cluster = Cluster::start(program)?;
        let urls = cluster.urls();
        let (mut pauses, mut others, mut quiet) = (Vec::new(), Vec::new(), Vec::new());
        for number in 0..*moves {
            let name = format!("space-{number}");
            let (admin, space) = (client(&urls, "default")?, client(&urls, &name)?);
            create(&admin, &name).await?;
            fill(&space, *rows).await?;
            let neighbour = Caller::start(client(&urls, "default")?, PAUSE);
            tokio::time::sleep(2 * AROUND).await;
            quiet.extend(neighbour.end().await?.into_iter().map(|(_, took)| took));

            let (neighbour, moving) = (Caller::start(admin.clone(), PAUSE), Caller::start(space, PAUSE));
            tokio::time::sleep(AROUND).await;
            let began = Instant::now();
            isolate(&admin, &name, vec![]).await?;
            tokio::time::sleep(AROUND).await;
            let calls = moving.end().await?.into_iter().filter(|(at, took)| *at + *took >= began);
            let pause = calls.map(|(_, took)| took).max().unwrap_or_default();
            others.extend(neighbour.end().await?.into_iter().map(|(_, took)| took));
            eprintln!("{rows} items, move {}: {} ms", number + 1, ms(pause));
            pauses.push(pause);
            admin.delete_space(&name).await?;
        }
        table.add_row([
            rows.to_string(),
            moves.to_string(),
            ms(percentile(&mut pauses, 0.5)),
            ms(percentile(&mut pauses, 0.99)),
            ms(percentile(&mut others, 0.99)),
            ms(percentile(&mut quiet, 0.99)),
        ]);
    }
    crate::print(&table);
    Ok(())
}

/// Adds items to a queue of the space, ten to each channel.
async fn fill(space: &Client, rows: u64) -> anyhow::Result<()> {
    space.queues().create(&CreateQueueRequest::new(willow::QUEUE)).await?;
    let mut fillers = JoinSet::new();
    for filler in 0..FILLERS {
        let space = space.clone();
        fillers.spawn(async move {
            for first in (filler * AT_ONCE..rows).step_by((FILLERS * AT_ONCE) as usize) {
                let numbers = first..(first + AT_ONCE).min(rows);
                let item = |number: u64| {
                    anyhow::Ok(NewItem::new(willow::key_values(&format!("job={},repo=r{}", number / 10, number % 7))?))
                };
                let items = numbers.map(item).collect::<anyhow::Result<_>>()?;
                let batch = EnqueueBatchRequest { items, request_id: None };
                space.queue(willow::QUEUE).items().enqueue_batch(&batch).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(filler) = fillers.join_next().await {
        filler??;
    }
    Ok(())
}
