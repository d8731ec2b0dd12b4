//! What the operating system reports about this process. All Linux-only calls of the crate are here. On other systems,
//! the files in `/proc` do not exist, and the functions that read them return `None`.

mod cgroup;

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use cgroup::memory_limit;

/// macOS allows no more, although it says that there is no limit.
const MAX_ON_MACOS: u64 = 10_240;

/// The bytes that this process needs now.
pub(crate) fn resident_memory() -> Option<u64> {
    kilobytes(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// The memory of the machine, or what the container or the service may have of it.
pub(crate) fn available_memory() -> Option<u64> {
    let machine = kilobytes(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")?;
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    // Without a limit, cgroup v1 shows a huge number.
    Some(memory_limit(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo")).unwrap_or(u64::MAX).min(machine))
}

/// A value in a file of the kernel, in bytes.
fn kilobytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kilobytes| kilobytes * 1024)
}

/// Raises the soft limit, which is 1024 in most shells, to the hard one. The soft limit is for programs that use `select`.
pub(crate) fn raise_open_files_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if let Err(error) = raise(maximum).or_else(|_| raise(Some(MAX_ON_MACOS))) {
        tracing::warn!(%error, "the limit on open files cannot be raised, so there are fewer connections");
    }
}

/// The number of open files, if the system tells it.
pub(crate) fn open_files() -> Option<usize> {
    // The folder itself is open, too.
    Some(fs::read_dir("/dev/fd").ok()?.count().saturating_sub(1))
}

/// The most open files. `None` if there is no limit.
pub(crate) fn open_files_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}
