//! Gives each node the same small CPU quota, as if it ran on its own small machine.

use std::{fs, path::PathBuf};

use anyhow::Context as _;

/// Where the kernel limits the processor time of groups of processes (cgroups, version 1).
const CPU: &str = "/sys/fs/cgroup/cpu";
/// A node may use its share once in this time, in µs. It is short, so that a node never sleeps as long as an election.
const PERIOD_US: u64 = 10_000;

/// Limits a process, and everything that it starts.
pub(super) struct Limited(PathBuf);

impl Limited {
    pub(super) fn new(pid: u32, percent: u64) -> anyhow::Result<Self> {
        let group = PathBuf::from(CPU).join(format!("willow-bench-{pid}"));
        fs::create_dir(&group).with_context(|| format!("{}: this needs root and cgroups v1", group.display()))?;
        let limited = Self(group);
        fs::write(limited.0.join("cpu.cfs_period_us"), PERIOD_US.to_string())?;
        fs::write(limited.0.join("cpu.cfs_quota_us"), (PERIOD_US * percent / 100).to_string())?;
        fs::write(limited.0.join("cgroup.procs"), pid.to_string())?;
        Ok(limited)
    }
}

/// The kernel removes the group only when its process has ended, so this must be dropped after the cluster.
impl Drop for Limited {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("{}: {error}", self.0.display());
        }
    }
}
