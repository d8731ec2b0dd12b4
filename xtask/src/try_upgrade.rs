//! Upgrades a cluster of an older version node by node, while programs of both versions use it.

use std::{path::Path, process::Command};

use anyhow::ensure;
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
    for node in 0..uses.cluster.len() {
        uses.upgrade(node, &new)?;
        if node + 1 < uses.cluster.len() {
            uses.upgrade(node, &old)?;
            uses.upgrade(node, &new)?;
        }
    }
    let again = uses.call(&new, &lock);
    ensure!(again.is_err(), "somebody else has got the lock: {again:?}");
    eprintln!("nothing was lost");
    Ok(())
}

struct Uses<'a> {
    cluster: Cluster,
    programs: [&'a Path; 2],
    items: u64,
}

impl Uses<'_> {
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
                let queue = call(program, &self.cluster.url(node), &["queue", "get", "upgrades", "--output", "json"])?;
                let waiting = serde_json::from_str::<serde_json::Value>(&queue)?["counts"]["waiting"].as_u64();
                ensure!(waiting == Some(self.items), "there must be {} items: {queue}", self.items);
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
