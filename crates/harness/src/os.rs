//! The calls that only Linux has. On other systems, they fail.

use anyhow::Context as _;
use rustix::process::Pid;

pub(crate) fn resident_bytes(pid: u32) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).context("this needs /proc of Linux")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
}

#[cfg(target_os = "linux")]
pub(crate) fn limit_file_size(pid: Pid, bytes: Option<u64>) -> anyhow::Result<()> {
    use rustix::process::{Resource, Rlimit, prlimit};
    prlimit(Some(pid), Resource::Fsize, Rlimit { current: bytes, maximum: None })?;
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_file_size(_pid: Pid, _bytes: Option<u64>) -> anyhow::Result<()> {
    anyhow::bail!("only Linux can change the limits of another process")
}
