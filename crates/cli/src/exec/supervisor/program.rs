//! The supervisor itself. It is small, and waits for a few things at once without a runtime.

use std::{
    ffi::{OsStr, OsString},
    io::{self, IoSliceMut, Read as _, Write as _},
    mem::MaybeUninit,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{
            net::UnixStream,
            process::{CommandExt as _, ExitStatusExt as _},
        },
    },
    process::{Child, Command, ExitCode, ExitStatus},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::sleep,
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{Errno, FdFlags, fcntl_setfd},
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
    process::{Pid, Signal, WaitId, WaitIdOptions, getppid, waitid},
};

use super::{Deadline, Event, Order, SUPERVISE, connect, line, this_program};
use crate::{
    exec::{
        boot_clock,
        processes::{self, POLL_INTERVAL, Process},
        signals::PASSED_ON,
    },
    os,
    output::failure::Failure,
};

/// The first argument of the program that becomes the command.
const END_WITH_PARENT: &str = "end-with-parent";

/// How often to look at the clock if the system has no timer for it.
const INTERVAL: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// How long processes that a command has left running may take to end after SIGTERM.
const GRACE: Duration = Duration::from_secs(2);

/// If this process is to be a supervisor, or to become a command, does so. Returns only then, with the exit code.
pub(crate) fn run_if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    let task = arguments.next()?;
    if task == OsStr::new(SUPERVISE) {
        let supervised = supervise(arguments);
        return Some(supervised.map_or_else(|error| Failure::Other(error.into()).report(), |()| ExitCode::SUCCESS));
    }
    if task == OsStr::new(END_WITH_PARENT) {
        let parent = arguments.next()?.to_str()?.parse().ok()?;
        return Some(become_command(parent, arguments.next()?, arguments).report());
    }
    None
}

/// Replaces this process by a command that the system ends together with its parent. Returns only if this fails.
fn become_command(parent: i32, program: OsString, arguments: impl Iterator<Item = OsString>) -> Failure {
    if os::die_with_parent() && getppid().map(Pid::as_raw_pid) != Some(parent) {
        return Failure::Other(anyhow::anyhow!("the parent process has ended"));
    }
    let (mut supervisor, stdin) = match Parent::take_over() {
        Ok(taken) => taken,
        Err(error) => return Failure::Other(error.into()),
    };
    // If this succeeds, it closes the connection.
    let error = Command::new(&program).args(arguments).stdin(stdin).exec();
    supervisor.send(&Event::NotExecuted);
    Failure::NotStarted(program, error)
}

fn supervise(command: impl Iterator<Item = OsString>) -> io::Result<()> {
    // `killall willow` must not kill the supervisor.
    os::set_process_name(c"supervisor")?;
    // `willow` decides which signals reach the command, so this process only reports that it has got SIGTERM.
    let is_terminated = Arc::<AtomicBool>::default();
    for signal in PASSED_ON.iter().filter(|signal| !willow_client::is_signal_ignored(signal.as_raw())) {
        let flag = if *signal == Signal::TERM { Arc::clone(&is_terminated) } else { Arc::default() };
        signal_hook::flag::register(signal.as_raw(), flag)?;
    }
    let (changes, of_handler) = UnixStream::pair()?;
    changes.set_nonblocking(true)?;
    signal_hook::low_level::pipe::register(Signal::CHILD.as_raw(), of_handler)?;

    let (mut willow, stdin) = Parent::take_over()?;
    // Without a deadline, nothing may run.
    let Some(Order::End(deadline)) = willow.first_order() else { return Ok(()) };
    os::adopt_orphans();
    let mut program = this_program()?;
    program.arg(END_WITH_PARENT).arg(std::process::id().to_string()).args(command);
    let (mut exec_errors, theirs) = connect(stdin.as_fd())?;
    let child = match program.stdin(theirs).process_group(0).spawn() {
        Ok(child) => child,
        Err(error) => {
            willow.send(&Event::NotStarted(error.raw_os_error().unwrap_or_default()));
            return Ok(());
        }
    };
    // Only the command has its standard input now.
    drop((program, stdin));
    let Some(id) = Pid::from_raw(child.id().cast_signed()) else { return Ok(()) };
    willow.send(&Event::Started(id.as_raw_pid()));
    let mut supervisor = Supervisor { child, id, changes, willow, deadline, is_ending: false };
    if let Err(error) = supervisor.watch() {
        eprintln!("the supervisor of the command has failed, so the command is stopped: {error}");
        supervisor.is_ending = true;
        supervisor.deadline.kill_at = Duration::ZERO;
        processes::signal(&processes::descendants(id), Signal::KILL);
    }
    let status = supervisor.finish()?;
    if let Ok(1..) = exec_errors.read(&mut [0]) {
        supervisor.willow.send(&Event::NotExecuted);
    }
    if is_terminated.load(Ordering::Relaxed) {
        supervisor.willow.send(&Event::AllTerminated);
    }
    supervisor.willow.send(&Event::Finished(status.into_raw()));
    Ok(())
}

/// The connection with the parent process. For the supervisor, that is `willow`.
struct Parent {
    connection: UnixStream,
    /// What has come of the next order.
    received: Vec<u8>,
    has_gone: bool,
}

impl Parent {
    /// Takes the connection from our standard input. Also returns the standard input for the command.
    fn take_over() -> io::Result<(Self, OwnedFd)> {
        let connection = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut files = RecvAncillaryBuffer::new(&mut space);
        recvmsg(&connection, &mut [IoSliceMut::new(&mut [0])], &mut files, RecvFlags::empty())?;
        let stdin = files.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut files) => files.next(),
            _ => None,
        });
        let stdin = stdin.ok_or(io::ErrorKind::InvalidData)?;
        // Not every system has `MSG_CMSG_CLOEXEC`. No child can have inherited the file yet.
        fcntl_setfd(&stdin, FdFlags::CLOEXEC)?;
        connection.set_nonblocking(true)?;
        Ok((Self { connection, received: Vec::new(), has_gone: false }, stdin))
    }

    fn first_order(&mut self) -> Option<Order> {
        while !self.has_gone {
            if let Some(order) = self.next_order() {
                return Some(order);
            }
            // An error only means that we look once more.
            let _ready = poll(&mut [PollFd::new(&self.connection, PollFlags::IN)], None);
        }
        None
    }

    /// The next order, if one has come.
    fn next_order(&mut self) -> Option<Order> {
        let mut part = [0; 1024];
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let order: Vec<u8> = self.received.drain(..=end).collect();
                return serde_json::from_slice(&order).ok();
            }
            match self.connection.read(&mut part) {
                Ok(length @ 1..) => self.received.extend_from_slice(&part[..length]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(_) | Err(_) => {
                    self.has_gone = true;
                    return None;
                }
            }
        }
    }

    fn send(&mut self, event: &Event) {
        // If the parent has exited, it is not needed.
        let _sent = self.connection.write_all(&line(event));
    }
}

struct Supervisor {
    child: Child,
    id: Pid,
    /// Becomes readable at SIGCHLD.
    changes: UnixStream,
    willow: Parent,
    deadline: Deadline,
    /// Whether the deadline has come.
    is_ending: bool,
}

impl Supervisor {
    /// Waits until the command has ended, and `willow` knows it or has gone.
    fn watch(&mut self) -> io::Result<()> {
        let (mut is_alone, mut has_ended, mut next_kill) = (false, false, Duration::ZERO);
        while !(is_alone && has_ended) {
            let alarm = if self.is_ending { self.deadline.kill_at.max(next_kill) } else { self.deadline.term_at };
            self.pause_until(alarm)?;
            while let Some(order) = self.willow.next_order() {
                match order {
                    Order::End(deadline) => self.deadline = deadline,
                    Order::Finish => return Ok(()),
                }
            }
            if self.willow.has_gone && !is_alone {
                is_alone = true;
                if !has_ended {
                    eprintln!("`willow` has exited unexpectedly: stopping its command");
                }
                self.deadline.term_at = boot_clock::now();
            }
            if self.has_changes() && !has_ended && self.check()? {
                has_ended = true;
                self.willow.send(&Event::Ended);
            }
            let now = boot_clock::now();
            if !self.is_ending && now >= self.deadline.term_at {
                self.is_ending = true;
                self.willow.send(&Event::Ending);
                processes::terminate(&processes::descendants(self.id));
            }
            if self.is_ending && now >= self.deadline.kill_at.max(next_kill) {
                let has_effect = processes::signal(&processes::descendants(self.id), Signal::KILL);
                // What has started in the meantime is next.
                next_kill = now + if has_effect { POLL_INTERVAL } else { GRACE };
            }
        }
        Ok(())
    }

    /// Waits for an order, a change or this time.
    fn pause_until(&self, time: Duration) -> io::Result<()> {
        let mut awaited = vec![PollFd::new(&self.changes, PollFlags::IN)];
        // After its end, a connection would wake us all the time.
        if !self.willow.has_gone {
            awaited.push(PollFd::new(&self.willow.connection, PollFlags::IN));
        }
        let timer = os::boot_timer(time)?;
        awaited.extend(timer.iter().map(|timer| PollFd::new(timer, PollFlags::IN)));
        // Without a timer, poll the clock every second.
        let timeout = (timer.is_none() && time > boot_clock::now()).then_some(INTERVAL);
        match poll(&mut awaited, timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether there was a SIGCHLD.
    fn has_changes(&mut self) -> bool {
        let (mut has_changes, mut part) = (false, [0; 64]);
        while let Ok(1..) = self.changes.read(&mut part) {
            has_changes = true;
        }
        has_changes
    }

    /// Looks what has happened to our children. Returns whether the command has ended.
    fn check(&mut self) -> io::Result<bool> {
        processes::reap_orphans(self.id);
        let check = |what| waitid(WaitId::Pid(self.id), what | WaitIdOptions::NOHANG);
        if check(WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?.is_some() {
            return Ok(true);
        }
        // An error means that the command has ended just now, which is the next change.
        if let Ok(Some(status)) = check(WaitIdOptions::STOPPED)
            && let Some(signal) = status.stopping_signal()
        {
            self.willow.send(&Event::Stopped(signal));
        }
        Ok(false)
    }

    /// Ends what the command has left running. If it has ended in time, what has a session of its own goes on.
    fn finish(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait()?;
        let mut kill_at = self.deadline.kill_at;
        let leftover = self.leftover();
        if !self.is_ending && !leftover.is_empty() {
            self.willow.send(&Event::Leftover);
            processes::terminate(&leftover);
            kill_at = kill_at.min(boot_clock::now() + GRACE);
        }
        loop {
            let leftover = self.leftover();
            let is_late = boot_clock::now() >= kill_at;
            if leftover.is_empty() || is_late && !processes::signal(&leftover, Signal::KILL) {
                return Ok(status);
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// What must not go on now that the command has ended.
    fn leftover(&self) -> Vec<Process> {
        let mut leftover = processes::descendants(self.id);
        leftover.retain(|process| self.is_ending || process.is_in_our_session());
        leftover
    }
}
