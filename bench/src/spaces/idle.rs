//! The resources that a node needs for many mostly idle groups.

use std::time::Duration;

use comfy_table::Table;
use willow_harness::Cluster;

use super::{client, create, isolate};
use willow_bench::usage::processor_seconds;

use crate::{calls::increment, willow};

/// Length of each measurement.
const MEASURED: Duration = Duration::from_secs(20);
/// Time for new groups to become quiescent.
const SETTLE: Duration = Duration::from_secs(8);

/// Three nodes. Measures the first one without additional groups, then with `groups` idle ones, then with one request per group
/// every ten seconds.
pub(crate) async fn run(program: &str, groups: usize) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(program)?;
    let urls = cluster.urls();
    let admin = client(&urls, "default")?;
    let mut table = Table::new();
    table.set_header(["groups", "calls", "processor, % of a core", "memory MiB"]);
    tokio::time::sleep(SETTLE).await;
    let mut measure = async |groups: usize, what: &str| {
        let pid = cluster.node(0).id();
        let before = processor_seconds(pid)?;
        tokio::time::sleep(MEASURED).await;
        let used = (processor_seconds(pid)? - before) / MEASURED.as_secs_f64() * 100.0;
        let memory = cluster.node(0).resident_bytes()? >> 20;
        eprintln!("{groups} groups, {what}: {used:.2} % of a core, {memory} MiB");
        table.add_row([groups.to_string(), what.to_owned(), format!("{used:.2}"), memory.to_string()]);
        anyhow::Ok(())
    };
    measure(0, "none").await?;
    let mut spaces = Vec::new();
    for number in 0..groups {
        let name = format!("space-{number}");
        create(&admin, &name).await?;
        isolate(&admin, &name, vec![]).await?;
        spaces.push(client(&urls, &name)?);
    }
    tokio::time::sleep(SETTLE).await;
    measure(groups, "none").await?;
    let calls = tokio::spawn(async move {
        let pause = Duration::from_secs(10) / u32::try_from(spaces.len().max(1)).unwrap_or(1);
        let key_values = willow::key_values("bench=1")?;
        loop {
            for space in &spaces {
                space.counters().increment(&increment(&key_values)).await?;
                tokio::time::sleep(pause).await;
            }
        }
        #[expect(unreachable_code, reason = "names the error type")]
        anyhow::Ok(())
    });
    measure(groups, "one in 10 s in each").await?;
    if calls.is_finished() {
        calls.await??;
    }
    crate::print(&table);
    Ok(())
}
