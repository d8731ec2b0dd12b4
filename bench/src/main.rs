//! Benchmarks of the whole server, compared with similar servers. `cargo xtask bench …` builds and runs this program.

mod access;
mod calls;
mod checks;
#[cfg(feature = "postgres")]
mod database;
mod history;
mod jobs;
#[cfg(feature = "peers")]
mod peers;
#[cfg(feature = "postgres")]
mod query;
#[cfg(feature = "postgres")]
mod random;
#[cfg(feature = "postgres")]
mod records;
mod restart;
mod spaces;
mod versions;
mod willow;

use clap::{Parser, Subcommand};
use willow_bench::{backlog, neighbours};

/// The system's allocator has locks. A load thread of low priority that holds one would stop the thread that measures latency.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(about = "Benchmarks that compare Willow with similar servers")]
struct Args {
    /// The willow program to test
    #[arg(long, global = true, default_value = "target/release/willow")]
    willow: String,
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Locks, queues and limits. Client and server share the cores, and every write is synced
    #[cfg(feature = "peers")]
    Peers {
        /// Duration of each measurement in seconds
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// Number of rounds. Each server is measured once in each round, and the table has its median
        #[arg(long, default_value = "1")]
        rounds: std::num::NonZero<usize>,
        /// Numbers of concurrent clients, one after the other
        #[arg(long, value_delimiter = ',', default_values_t = [1, 32])]
        clients: Vec<usize>,
        /// Run only jobs whose name contains this text
        #[arg(long)]
        only: Option<String>,
    },
    /// Lock and unlock on three nodes, compared with three nodes of etcd on the same machine
    #[cfg(feature = "peers")]
    Cluster(peers::cluster::Arguments),
    /// The jobs of `peers`, compared with another version of Willow by turns
    Versions(versions::Arguments),
    /// The query engine in process, compared with PostgreSQL on the same data
    #[cfg(feature = "postgres")]
    Query(query::Arguments),
    /// Time of lock calls while others make expensive, legal calls
    Neighbours(neighbours::Options),
    /// Fill, restart and drain a large backlog, compared with NATS JetStream
    Backlog(backlog::Options),
    /// A large backlog on three nodes: a follower catches up, and the queue is isolated
    BacklogCluster(backlog::Options),
    /// Rate limit checks: their speed compared with a script on Redis, and the memory of a million callers
    Checks(checks::Arguments),
    /// What TLS and tokens cost, and what others notice of an identity over its quota
    Access(access::Arguments),
    /// What a queue's history costs at 1,000 items a second, and how fast it answers
    History(history::Arguments),
    /// The records of many finished jobs: memory, disk, queries and restart, compared with PostgreSQL
    #[cfg(feature = "postgres")]
    Records(records::Arguments),
    /// Time to recover from `kill -9` with many counters
    Restart {
        /// Number of counters
        #[arg(long, default_value_t = 1_000_000)]
        counters: u64,
    },
    /// The pause of a space that gets nodes of its own, and what others notice
    Moves(spaces::Moves),
    /// What others notice of a queue that takes all it can get, before and after it is isolated. Needs root
    BadNeighbour(spaces::BadNeighbour),
    /// What a node needs for many groups with little to do
    Idle {
        /// Number of groups
        #[arg(long, default_value_t = 32)]
        groups: usize,
    },
    /// The rate of many busy spaces, or of one partitioned space, on more and more nodes with a small CPU quota. Needs root
    Scale(spaces::Scale),
    /// Resident bytes per lock, counter and waiting item
    Memory {
        /// Number of resources of each kind that are measured, after as many others
        #[arg(long, default_value_t = 1_000_000)]
        count: u64,
    },
}

// A single thread leaves the other core to the server.
#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    match args.task {
        #[cfg(feature = "peers")]
        Task::Peers { seconds, rounds, clients, only } => {
            let span = willow_load::Span {
                warm_up: std::time::Duration::from_secs(1),
                measured: std::time::Duration::from_secs(seconds),
            };
            peers::run(&args.willow, &clients, span, rounds.get(), only.as_deref()).await
        }
        #[cfg(feature = "peers")]
        Task::Cluster(arguments) => peers::cluster::run(&args.willow, &arguments).await,
        Task::Versions(arguments) => versions::run(&args.willow, &arguments).await,
        #[cfg(feature = "postgres")]
        Task::Query(arguments) => tokio::task::spawn_blocking(move || query::run(&arguments)).await?,
        Task::Neighbours(options) => {
            let rows = tokio::task::spawn_blocking(move || neighbours::run(args.willow.as_ref(), &options)).await??;
            print(&neighbours::table(&rows));
            Ok(())
        }
        Task::Backlog(options) => {
            print(&backlog::table(&options, &backlog::run(args.willow.as_ref(), &options).await?));
            Ok(())
        }
        Task::BacklogCluster(options) => {
            print(&backlog::cluster::table(&options, &backlog::cluster::run(args.willow.as_ref(), &options).await?));
            Ok(())
        }
        Task::Checks(arguments) => checks::run(&args.willow, &arguments).await,
        Task::Access(arguments) => access::run(&args.willow, &arguments).await,
        Task::History(arguments) => history::run(&args.willow, &arguments).await,
        #[cfg(feature = "postgres")]
        Task::Records(arguments) => records::run(args.willow, arguments).await,
        Task::Restart { counters } => restart::run(&args.willow, counters).await,
        Task::Moves(arguments) => spaces::moves(&args.willow, &arguments).await,
        Task::BadNeighbour(arguments) => spaces::bad_neighbour(&args.willow, &arguments).await,
        Task::Idle { groups } => spaces::idle(&args.willow, groups).await,
        Task::Scale(arguments) => spaces::scale(&args.willow, &arguments).await,
        Task::Memory { count } => restart::memory(&args.willow, count).await,
    }
}

/// The tables are the result of this program, so they go to stdout.
#[expect(clippy::print_stdout, reason = "a program's result")]
fn print(table: &comfy_table::Table) {
    println!("{table}");
}

/// The median round by this figure. There is always at least one round.
fn median<T>(rounds: impl IntoIterator<Item = T>, figure: impl Fn(&T) -> f64) -> T {
    let mut rounds: Vec<T> = rounds.into_iter().collect();
    rounds.sort_by(|one, other| figure(one).total_cmp(&figure(other)));
    rounds.swap_remove(rounds.len() / 2)
}
