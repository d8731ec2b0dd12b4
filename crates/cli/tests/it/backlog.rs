//! The short forms of `cargo xtask bench backlog` and `backlog-cluster`. The benchmarks themselves compare every payload.

use std::path::Path;

use willow_bench::backlog::{Options, cluster, run};

fn options() -> Options {
    Options {
        total_mb: 2,
        item_kib: 100,
        clients: 2,
        batch_kib: 300,
        wait_seconds: 0,
        nats_server: "/nonexistent/nats-server".into(),
        willow_only: false,
    }
}

/// The queue is large enough for its move to be prepared.
#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_is_isolated_while_it_is_used() {
    let options = Options { total_mb: 22, item_kib: 1, ..options() };
    cluster::run(Path::new(env!("CARGO_BIN_EXE_willow")), &options).await.expect("no item is lost or changed");
}

#[tokio::test]
async fn a_backlog_survives_kill_9_and_is_delivered_intact() {
    let measurements = run(Path::new(env!("CARGO_BIN_EXE_willow")), &options()).await.expect("the run succeeds");
    let [willow] = measurements.as_slice() else { panic!("a missing JetStream is skipped: {measurements:?}") };
    assert!(willow.disk_full_bytes > 0 && willow.locks_fill.is_some() && willow.locks_drain.is_some(), "{willow:?}");
}
