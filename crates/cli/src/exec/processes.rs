//! Finds everything that a command has started, also what has left its process group or session.
//!
//! A process that adopts orphans gets each of its descendants as a child when the parents of this one have ended. So no process gets
//! away from it by becoming a daemon. Only Linux has this. Elsewhere, the process group stands for all.

use std::time::Duration;

use rustix::{
    io::Errno,
    process::{Pid, Signal, WaitOptions, getsid, kill_process, kill_process_group, test_kill_process_group, waitpid},
};

use crate::os;

/// How often to check whether signalled processes have exited.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    id: Pid,
    parent: i32,
    session: i32,
    /// It has ended, and waits for its parent to notice.
    has_ended: bool,
}

impl Process {
    /// Whether it belongs to the same session as this process. What is to run on its own has another one.
    pub(crate) fn is_in_our_session(self) -> bool {
        our_session() == Some(self.session)
    }
}

/// In a container, this is 0 for whatever was started from outside, for example by `docker exec`. `getsid` of `rustix` takes this
/// for impossible.
fn our_session() -> Option<i32> {
    if os::HAS_PROCESS_TREE {
        return parse(&os::own_stat()?).map(|process| process.session);
    }
    getsid(None).ok().map(Pid::as_raw_pid)
}

/// Reaps orphans that have exited, so that the system can forget them. `child` is not one of them.
pub(crate) fn reap_orphans(child: Pid) {
    let this = std::process::id().cast_signed();
    for orphan in all().iter().filter(|process| process.has_ended && process.parent == this && process.id != child) {
        let _status = waitpid(Some(orphan.id), WaitOptions::NOHANG);
    }
}

/// Everything that descends from this process and runs. `group` is the process group of its command.
pub(crate) fn descendants(group: Pid) -> Vec<Process> {
    if !os::HAS_PROCESS_TREE {
        let session = our_session().unwrap_or_default();
        let of_group = Process { id: group, parent: 0, session, has_ended: false };
        return test_kill_process_group(group).map_or_else(|_| Vec::new(), |()| vec![of_group]);
    }
    let (mut all, mut found) = (all(), Vec::new());
    all.retain(|process| !process.has_ended);
    let mut parents = vec![std::process::id().cast_signed()];
    while let Some(parent) = parents.pop() {
        let children = all.iter().filter(|process| process.parent == parent);
        parents.extend(children.clone().map(|child| child.id.as_raw_pid()));
        found.extend(children);
    }
    found
}

/// Sends a signal to all of them. Returns false if there is none that could get it. The processes of other users cannot.
pub(crate) fn signal(processes: &[Process], signal: Signal) -> bool {
    let send = if os::HAS_PROCESS_TREE { kill_process } else { kill_process_group };
    let is_refused = |process: &&Process| send(process.id, signal) == Err(Errno::PERM);
    processes.iter().filter(is_refused).count() < processes.len()
}

/// Asks all of them to end.
pub(crate) fn terminate(processes: &[Process]) {
    signal(processes, Signal::TERM);
    // A stopped process could not end.
    signal(processes, Signal::CONT);
}

/// All processes of this machine.
fn all() -> Vec<Process> {
    os::process_stats().filter_map(|stat| parse(&stat)).collect()
}

/// Reads `/proc/PID/stat` (see proc(5)).
fn parse(stat: &str) -> Option<Process> {
    // The name of the program is in parentheses, and can contain anything.
    let (id, _) = stat.split_once(" (")?;
    let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let [state, parent, _group, session, ..] = fields[..] else { return None };
    let threads: u32 = fields.get(17)?.parse().ok()?;
    // If only the first thread has ended, the others go on.
    let has_ended = ["Z", "X"].contains(&state) && threads <= 1;
    let id = Pid::from_raw(id.parse().ok()?)?;
    Some(Process { id, parent: parent.parse().ok()?, session: session.parse().ok()?, has_ended })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(state: &str, threads: u32) -> String {
        format!("4711 (a) Z 1 (b c) {state} 17 4700 12 34816 4711 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 99 1000 10")
    }

    #[test]
    fn a_process_runs_until_its_last_thread_has_ended() {
        let id = Pid::from_raw(4711).expect("not 0");
        for (state, threads, has_ended) in [("S", 1, false), ("Z", 2, false), ("Z", 1, true)] {
            let process = Process { id, parent: 17, session: 12, has_ended };
            assert_eq!(parse(&stat(state, threads)), Some(process));
        }
        assert_eq!(parse("4711 (a"), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn children_are_found() {
        let mut child = std::process::Command::new("sleep").arg("1000").spawn().expect("it starts");
        let id = child.id().cast_signed();
        let group = rustix::process::getpid();
        let found = descendants(group).into_iter().find(|process| process.id.as_raw_pid() == id).expect("it runs");
        assert!(found.is_in_our_session());
        assert!(signal(&[found], Signal::KILL));
        child.wait().expect("it has ended");
        assert!(descendants(group).iter().all(|process| process.id.as_raw_pid() != id));
    }
}
