//! The CPU time, memory, writes and disk space of a server, as Linux reports them.

use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path};

use anyhow::Context as _;
use willow_harness::Server;

/// The figures of a process since its start.
#[derive(Debug)]
pub struct Usage {
    /// `VmRSS`.
    pub resident_bytes: u64,
    /// `VmHWM`.
    pub peak_resident_bytes: u64,
    /// Passed to `write` and similar system calls, also for sockets. `send` does not count.
    pub wchar_bytes: u64,
}

impl Usage {
    /// Fails if the server is not running.
    pub fn of(server: &Server) -> anyhow::Result<Self> {
        let field = |file: &str, name: &str| {
            let path = format!("/proc/{}/{file}", server.id());
            let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
            value.and_then(|value| value.parse::<u64>().ok()).with_context(|| format!("{path} has no {name}"))
        };
        Ok(Self {
            resident_bytes: field("status", "VmRSS:")? * 1024,
            peak_resident_bytes: field("status", "VmHWM:")? * 1024,
            wchar_bytes: field("io", "wchar:")?,
        })
    }
}

/// Ticks of the kernel's clock for processes, per second.
const TICKS: f64 = 100.0;

/// What a process has asked of the CPUs so far.
#[derive(Clone, Copy, Debug)]
pub struct Cpu {
    /// Time in its own code.
    pub user_seconds: f64,
    /// Time in the kernel.
    pub kernel_seconds: f64,
    /// How often its running threads have gone to sleep, and so had to be woken.
    pub wakeups: f64,
}

impl Cpu {
    /// Fails if the process is not running.
    pub fn of(pid: u32) -> anyhow::Result<Self> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
        // The name of the program is in brackets, and may contain spaces.
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let seconds = |at: usize| Some(fields.get(at)?.parse::<f64>().ok()? / TICKS);
        let (user_seconds, kernel_seconds) = seconds(11).zip(seconds(12)).context("stat")?;
        let wakeups = |thread: io::Result<fs::DirEntry>| {
            let status = fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
            status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:")?.trim().parse::<f64>().ok())
        };
        let wakeups = fs::read_dir(format!("/proc/{pid}/task"))?.filter_map(wakeups).sum();
        Ok(Self { user_seconds, kernel_seconds, wakeups })
    }

    /// The growth since an earlier reading, divided by `count`.
    #[must_use]
    pub fn since(self, earlier: Self, count: f64) -> Self {
        Self {
            user_seconds: (self.user_seconds - earlier.user_seconds) / count,
            kernel_seconds: (self.kernel_seconds - earlier.kernel_seconds) / count,
            wakeups: (self.wakeups - earlier.wakeups) / count,
        }
    }
}

/// The processor time that a process has used so far.
pub fn processor_seconds(pid: u32) -> anyhow::Result<f64> {
    Cpu::of(pid).map(|cpu| cpu.user_seconds + cpu.kernel_seconds)
}

/// The allocated space, as `du` counts it. Ignores files that the server deletes meanwhile.
pub fn disk_bytes(path: &Path) -> io::Result<u64> {
    let sum = || {
        let metadata = fs::symlink_metadata(path)?;
        let mut bytes = metadata.blocks() * 512;
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                bytes += disk_bytes(&entry?.path())?;
            }
        }
        Ok(bytes)
    };
    sum().or_else(|error: io::Error| if error.kind() == io::ErrorKind::NotFound { Ok(0) } else { Err(error) })
}
