//! Upgrades a cluster of an older version node by node, while programs of both versions use it.

use std::{
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use anyhow::{Context as _, ensure};
use willow_harness::Cluster;
use xshell::Shell;

use crate::demo;

/// The same `old` program has to work on a node that ran the new one, as long as another node is old.
pub(crate) fn run(sh: &Shell, old: &Path) -> anyhow::Result<()> {
    let (old, new) = (sh.current_dir().join(old), demo::willow(sh)?);
    let mut uses = Uses { cluster: Cluster::start(&old)?, programs: [&old, &new], items: 0 };
    uses.call(&old, &["queue", "create", "upgrades"])?;
    let lock = ["lock", "acquire", "deploy=web", "--ttl", "1h", "--output", "json"];
    uses.call(&old, &lock)?;
    uses.check("all nodes are old")?;
    uses.call(&old, &["queue", "create", "load"])?;
    let (servers, is_over) = (uses.cluster.urls(), AtomicBool::new(false));
    let (servers, is_over) = (&servers, &is_over);
    let enqueued = thread::scope(|scope| {
        let load = scope.spawn(|| load([&old, &new], servers, is_over));
        let upgraded = uses.upgrade_all(&old, &new);
        is_over.store(true, Ordering::Relaxed);
        let enqueued = load.join().expect("no panic");
        upgraded.and(enqueued)
    })?;
    let waiting = waiting(&new, servers, "load")?;
    ensure!(waiting == enqueued, "{enqueued} items were enqueued under load, but {waiting} are waiting");
    let again = uses.call(&new, &lock);
    ensure!(again.is_err(), "somebody else has got the lock: {again:?}");
    eprintln!("nothing was lost, and no call has failed in {enqueued} rounds of load");
    Ok(())
}

/// Runs `willow bench`, and enqueues an item, until the upgrade is over. Returns the number of these items.
fn load(programs: [&Path; 2], servers: &str, is_over: &AtomicBool) -> anyhow::Result<u64> {
    let mut enqueued = 0;
    while !is_over.load(Ordering::Relaxed) {
        // They take turns, because two benchmarks would use the same locks.
        let program = programs[enqueued as usize % 2];
        call(program, servers, &["bench", "lock", "counter", "queue", "--clients", "8", "--duration", "300ms"])?;
        call(program, servers, &["item", "enqueue", "load", "n=1", "--data", "1"])?;
        enqueued += 1;
    }
    Ok(enqueued)
}

fn waiting(program: &Path, server: &str, queue: &str) -> anyhow::Result<u64> {
    let queue = call(program, server, &["queue", "get", queue, "--output", "json"])?;
    serde_json::from_str::<serde_json::Value>(&queue)?["counts"]["waiting"].as_u64().context(queue)
}

struct Uses<'a> {
    cluster: Cluster,
    programs: [&'a Path; 2],
    items: u64,
}

impl Uses<'_> {
    /// Each node but the last is also rolled back once.
    fn upgrade_all(&mut self, old: &Path, new: &Path) -> anyhow::Result<()> {
        for node in 0..self.cluster.len() {
            self.upgrade(node, new)?;
            if node + 1 < self.cluster.len() {
                self.upgrade(node, old)?;
                self.upgrade(node, new)?;
            }
        }
        Ok(())
    }

    fn upgrade(&mut self, node: usize, program: &Path) -> anyhow::Result<()> {
        self.cluster.node(node).run_instead(program)?;
        self.cluster.wait_until_complete()?;
        self.check(&format!("node {} runs {}", node + 1, program.display()))
    }

    /// Adds an item with each program at each node, and checks that all items are there.
    fn check(&mut self, now: &str) -> anyhow::Result<()> {
        eprintln!("{now}");
        for program in self.programs {
            for node in 0..self.cluster.len() {
                self.items += 1;
                let number = format!("n={}", self.items);
                call(program, &self.cluster.url(node), &["item", "enqueue", "upgrades", &number, "--data", "1"])?;
                let waiting = waiting(program, &self.cluster.url(node), "upgrades")?;
                ensure!(waiting == self.items, "there must be {} items, but there are {waiting}", self.items);
            }
        }
        Ok(())
    }

    fn call(&self, program: &Path, arguments: &[&str]) -> anyhow::Result<String> {
        call(program, &self.cluster.urls(), arguments)
    }
}

fn call(program: &Path, server: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let said = Command::new(program).args(["--server", server]).args(arguments).output()?;
    let error = String::from_utf8_lossy(&said.stderr);
    ensure!(said.status.success(), "{} {}: {error}", program.display(), arguments.join(" "));
    Ok(String::from_utf8(said.stdout)?)
}
