//! The behaviour of the clients. A few compete for a few resources and use all operations, with the scripts of the
//! simulation. Many others acquire and release resources as fast as possible, so that a run has millions of operations.

mod flood;
mod pages;

use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinSet;
use willow_sim::scripts::{limits, locks, queue, reads};

use crate::caller::{Caller, Shared};

/// Number of clients of each kind.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct LoadOptions {
    /// Clients that compete for a few locks
    #[arg(long, default_value_t = 6)]
    pub lockers: u32,
    /// Clients that use counters with limits
    #[arg(long, default_value_t = 4)]
    pub counters: u32,
    /// Producers of single items, and the same number of consumers
    #[arg(long, default_value_t = 3)]
    pub producers: u32,
    /// Clients that read
    #[arg(long, default_value_t = 3)]
    pub readers: u32,
    /// Clients that acquire and release locks as fast as possible
    #[arg(long, default_value_t = 24)]
    pub flood_lockers: u32,
    /// Producers of batches, and the same number of consumers
    #[arg(long, default_value_t = 2)]
    pub flood_producers: u32,
    /// Number of items in a batch
    #[arg(long, default_value_t = 50)]
    pub batch: u32,
}

/// Runs all clients until the end of the round.
pub(crate) async fn run(load: LoadOptions, shared: &Arc<Shared>, seed: u64) -> anyhow::Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut clients = JoinSet::new();
    let mut client = 0;
    let mut next = |shared: &Arc<Shared>| {
        client += 1;
        Caller::new(client, Arc::clone(shared), rng.random())
    };
    for _ in 0..load.lockers {
        clients.spawn(locks::run(next(shared)?));
    }
    for _ in 0..load.counters {
        clients.spawn(limits::run(next(shared)?));
    }
    for _ in 0..load.producers {
        clients.spawn(queue::produce(next(shared)?));
        clients.spawn(queue::consume(next(shared)?));
    }
    for _ in 0..load.readers {
        clients.spawn(reads::run(next(shared)?));
        if let Some(shelf) = &shared.names.shelf {
            clients.spawn(pages::run(next(shared)?, shelf.clone()));
        }
    }
    for _ in 0..load.flood_lockers {
        clients.spawn(flood::locks(next(shared)?));
    }
    for _ in 0..load.flood_producers {
        clients.spawn(flood::produce(next(shared)?, load.batch));
        clients.spawn(flood::consume(next(shared)?, load.batch));
    }
    while let Some(ended) = clients.join_next().await {
        ended?;
    }
    Ok(())
}
