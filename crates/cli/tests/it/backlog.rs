//! The short form of `cargo xtask bench backlog`. The benchmark itself compares every payload.

use std::path::Path;

use willow_bench::backlog::{Options, run};

#[tokio::test]
async fn a_backlog_survives_kill_9_and_is_delivered_intact() {
    let options = Options {
        total_mb: 2,
        item_kib: 100,
        clients: 2,
        batch_kib: 300,
        wait_seconds: 0,
        nats_server: "/nonexistent/nats-server".into(),
        willow_only: false,
    };
    let measurements = run(Path::new(env!("CARGO_BIN_EXE_willow")), &options).await.expect("the run succeeds");
    let [willow] = measurements.as_slice() else { panic!("a missing JetStream is skipped: {measurements:?}") };
    assert!(willow.disk_full_bytes > 0 && willow.locks_fill.is_some() && willow.locks_drain.is_some(), "{willow:?}");
}
