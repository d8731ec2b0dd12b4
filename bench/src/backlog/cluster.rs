//! A large backlog on three nodes: what a follower needs to catch up, and how long the queue pauses when it is isolated.
//!
//! ```text
//!  fill one half ─► kill a follower ─► fill the rest ─► it catches up ─► isolate the queue, while a client uses it
//!                                                          └ memory          └ the longest call
//! ```

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use comfy_table::{CellAlignment, Table};
use willow_api::space::IsolateQueueRequest;
use willow_harness::{Cluster, ClusterOptions};

use super::{
    Options, Phase, QUEUE, Queue as _, RESTART_TIMEOUT, consume_exactly,
    payload::Payloads,
    transfer,
    willow::{Willow, client},
};
use crate::usage::Usage;

const NAME: &str = "Willow";
/// The pause between two looks at the cluster.
const POLL: Duration = Duration::from_millis(100);
/// The client goes on for so long after the move, while the old group removes its rows.
const AFTERWARDS: Duration = Duration::from_secs(3);
/// Payloads beyond the backlog, for the client.
const SPARE_ITEMS: u64 = 1_000_000;

/// The results.
#[derive(Clone, Debug)]
pub struct Measurement {
    leader_peak_bytes: u64,
    follower_peak_bytes: u64,
    catch_up: Duration,
    /// Otherwise, the leader still had the log.
    got_snapshot: bool,
    isolation: Duration,
    isolation_peak_bytes: u64,
    /// The longest call during the isolation.
    pause: Duration,
}

/// Runs the benchmark.
///
/// # Errors
/// If a node fails, or if an item is lost, changed or delivered twice.
pub async fn run(willow: &Path, options: &Options) -> anyhow::Result<Measurement> {
    // The client does not retry, so a machine that stalls must cause no election.
    let arguments = vec!["--election-timeout=5s".to_owned()];
    let mut cluster = Cluster::with(willow, ClusterOptions { arguments, ..ClusterOptions::default() })?;
    let (leader, items) = (cluster.leader()?, options.items());
    let follower = (leader + 1) % cluster.len();
    let payloads = Arc::new(Payloads::new(items + SPARE_ITEMS, options.item_bytes()));
    Willow::connect(cluster.node(leader)).await?.create().await?;
    transfer::<Willow>(Phase::Fill, 0..items / 2, NAME, cluster.node(leader), &payloads, options).await?;
    cluster.node(follower).kill()?;
    transfer::<Willow>(Phase::Fill, items / 2..items, NAME, cluster.node(leader), &payloads, options).await?;

    eprintln!("{NAME}: a follower catches up");
    let began = Instant::now();
    cluster.node(follower).relaunch()?;
    while !cluster.nodes().is_ok_and(|nodes| nodes.iter().all(|node| node.health == "ready" && node.lag == 0)) {
        ensure!(began.elapsed() < RESTART_TIMEOUT, "it does not catch up:\n{}", cluster.node(follower).log());
        tokio::time::sleep(POLL).await;
    }
    let catch_up = began.elapsed();
    let mut peak_of = |node| anyhow::Ok(Usage::of(cluster.node(node))?.peak_resident_bytes);
    let (leader_peak_bytes, follower_peak_bytes) = (peak_of(leader)?, peak_of(follower)?);

    eprintln!("{NAME}: isolating the queue");
    let (isolation, pause) = isolate(&mut cluster, &payloads, items).await.context("isolate")?;
    let left = Willow::connect(cluster.node(follower)).await?.count().await?;
    ensure!(left == items, "the queue has {left} of {items} items after its move");
    Ok(Measurement {
        leader_peak_bytes,
        follower_peak_bytes,
        catch_up,
        got_snapshot: cluster.node(follower).log().contains("installed a snapshot"),
        isolation,
        isolation_peak_bytes: Usage::of(cluster.node(leader))?.peak_resident_bytes,
        pause,
    })
}

/// Returns how long the move takes, and the longest call of a client that enqueues and consumes in turn.
async fn isolate(cluster: &mut Cluster, payloads: &Payloads, items: u64) -> anyhow::Result<(Duration, Duration)> {
    let (admin, mut queue) = (client(&cluster.url(0))?, Willow::connect(cluster.node(0)).await?);
    let (done, mut is_done) = tokio::sync::oneshot::channel();
    let moving = async {
        let began = Instant::now();
        let mut space = admin.queue(QUEUE).isolate(&IsolateQueueRequest::default()).await?;
        while space.moving_to.is_some() {
            ensure!(began.elapsed() < RESTART_TIMEOUT, "the queue does not move");
            tokio::time::sleep(POLL).await;
            space = admin.space(&space.name).await?;
        }
        let took = began.elapsed();
        tokio::time::sleep(AFTERWARDS).await;
        let _stopped = done.send(());
        Ok(took)
    };
    let using = async {
        let mut longest = Duration::ZERO;
        for number in (items..items + SPARE_ITEMS).take_while(|_| is_done.try_recv().is_err()) {
            let began = Instant::now();
            queue.enqueue(vec![payloads.generate(number)]).await?;
            let enqueued = Instant::now();
            consume_exactly(&mut queue, 1, payloads).await?;
            longest = longest.max(enqueued - began).max(enqueued.elapsed());
        }
        Ok(longest)
    };
    tokio::try_join!(moving, using)
}

/// The results as a table.
#[must_use]
pub fn table(options: &Options, measured: &Measurement) -> Table {
    let mb = |bytes: u64| format!("{:.0}", bytes as f64 / 1e6);
    let seconds = |time: Duration| format!("{:.2}", time.as_secs_f64());
    let way = if measured.got_snapshot { "a snapshot" } else { "the log" };
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header([format!("{} items of {} KiB, three nodes", options.items(), options.item_kib), NAME.into()]);
    table.add_rows([
        ["peak memory of the leader, MB".into(), mb(measured.leader_peak_bytes)],
        [format!("a follower catches up from {way}, s"), seconds(measured.catch_up)],
        ["its peak memory, MB".into(), mb(measured.follower_peak_bytes)],
        ["isolating the queue, s".into(), seconds(measured.isolation)],
        ["the longest call meanwhile, s".into(), seconds(measured.pause)],
        ["peak memory of the leader meanwhile, MB".into(), mb(measured.isolation_peak_bytes)],
    ]);
    table.column_iter_mut().skip(1).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    table
}
