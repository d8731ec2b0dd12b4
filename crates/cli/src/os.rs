//! The calls that depend on the operating system. Each has a fallback for systems other than Linux.

use std::{io, os::fd::OwnedFd, path::PathBuf, time::Duration};

use rustix::time::ClockId;

/// Whether [`process_stats`] lists all processes, and [`adopt_orphans`] has an effect.
pub(crate) const HAS_PROCESS_TREE: bool = cfg!(target_os = "linux");

/// The program that opens a URL on a system that always has a desktop.
pub(crate) const URL_OPENER: Option<&str> = if cfg!(target_os = "macos") { Some("open") } else { None };

/// The clock that counts the time since boot, including system suspend.
#[cfg(target_os = "linux")]
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// On Apple's systems, the monotonic clock includes system suspend.
#[cfg(not(target_os = "linux"))]
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

/// A file that becomes readable at this time of [`BOOT_CLOCK`], or right after resume if the system is suspended then. `None`
/// if the system has no such timer.
#[cfg(target_os = "linux")]
pub(crate) fn boot_timer(time: Duration) -> io::Result<Option<OwnedFd>> {
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
    };
    let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
    // The time 0 would disarm the timer.
    let it_value = time.max(Duration::from_nanos(1)).try_into().map_err(io::Error::other)?;
    let it_interval = Timespec { tv_sec: 0, tv_nsec: 0 };
    timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME, &Itimerspec { it_interval, it_value })?;
    Ok(Some(timer))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn boot_timer(_time: Duration) -> io::Result<Option<OwnedFd>> {
    Ok(None)
}

/// Makes this process the parent of its orphaned descendants.
pub(crate) fn adopt_orphans() {
    // This can only fail with a kernel from before 2012.
    #[cfg(target_os = "linux")]
    let _adopts = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
}

/// Asks the kernel to kill this process when its parent exits. Returns whether it will.
#[cfg(target_os = "linux")]
pub(crate) fn die_with_parent() -> bool {
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)).is_ok()
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn die_with_parent() -> bool {
    false
}

/// Sets the name by which `killall` knows this process.
#[cfg(target_os = "linux")]
pub(crate) fn set_process_name(name: &std::ffi::CStr) -> io::Result<()> {
    Ok(rustix::thread::set_name(name)?)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn set_process_name(_name: &std::ffi::CStr) -> io::Result<()> {
    Ok(())
}

/// The path of this program. On Linux, it also works after the file was replaced or deleted.
pub(crate) fn this_program() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() }
}

/// The file `/proc/PID/stat` of this process.
pub(crate) fn own_stat() -> Option<String> {
    read_text("/proc/self/stat".into())
}

/// The file `/proc/PID/stat` of each process.
pub(crate) fn process_stats() -> impl Iterator<Item = String> {
    let folders = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    // The other entries have no such file.
    folders.filter_map(|folder| read_text(folder.path().join("stat")))
}

/// The name of a process need not be UTF-8.
fn read_text(path: PathBuf) -> Option<String> {
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned())
}

/// The allocator forbids transparent huge pages for the whole process, and the commands of users would inherit that.
pub(crate) fn allow_huge_pages() {
    #[cfg(target_os = "linux")]
    let _unsupported = rustix::thread::disable_transparent_huge_pages(false);
}

/// The resident memory of this process in kB, if the system reports it.
#[cfg(test)]
pub(crate) fn resident_kb() -> Option<u64> {
    let status = read_text("/proc/self/status".into())?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix(" kB")?.parse().ok()
}
