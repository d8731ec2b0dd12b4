//! Looks after a command. `willow` starts itself once more as the supervisor, which then starts the command.
//!
//! ```text
//!  willow ──── orders, events ────► supervisor ────► the command ────► whatever it starts
//!   renews the lease,                adopts orphans; ends all of them in time:
//!   has the terminal                 SIGTERM at `term_at`, SIGKILL at `kill_at`
//! ```
//! So everything ends before the lease does, also if `willow` is killed, stopped or hangs. If `willow` has gone, the supervisor
//! sends SIGTERM at once. It has a process group of its own, so that it survives when that of `willow` is killed. If it is
//! killed, too, the system still ends the command itself, but not what that has started.

mod program;

use std::{
    ffi::OsString,
    io::{self, IoSlice, Write as _},
    mem::MaybeUninit,
    os::{
        fd::{BorrowedFd, OwnedFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::Command,
    time::Duration,
};

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines},
    net,
    time::Instant,
};

pub(crate) use program::run_if_asked;

use super::boot_clock;

/// The first argument of the supervisor.
const SUPERVISE: &str = "supervise";

/// When the command and everything that it has started must end, by the time since the machine was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deadline {
    /// SIGTERM
    term_at: Duration,
    /// SIGKILL
    kill_at: Duration,
}

impl Deadline {
    /// Ends everything before a lease does. `margin` is the time for it.
    pub(crate) fn before(lease_end: Instant, margin: Duration) -> Self {
        let end = boot_clock::time_of(lease_end);
        Self { term_at: end.saturating_sub(margin), kill_at: end.saturating_sub(margin / 2) }
    }

    /// SIGTERM now, and SIGKILL after this time, but not later than planned.
    pub(crate) fn now(self, time_to_end: Duration) -> Self {
        let now = boot_clock::now();
        Self { term_at: now, kill_at: self.kill_at.min(now + time_to_end) }
    }
}

/// What `willow` tells the supervisor.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    /// Replaces the deadline.
    End(Deadline),
    /// The command has ended. End the rest of it, too.
    Finish,
}

/// What the supervisor tells `willow`.
#[derive(Serialize, Deserialize)]
pub(crate) enum Event {
    /// The process id of the command, which is that of its process group, too.
    Started(i32),
    /// The command could not be started. The number is that of the system's error.
    NotStarted(i32),
    /// This signal has stopped the command.
    Stopped(i32),
    /// The deadline has come.
    Ending,
    /// The command has ended. Its process group exists until the order to finish.
    Ended,
    /// The command has left processes running, and they are ended.
    Leftover,
    /// The program does not exist, or cannot be executed. An exit code could not tell this, because commands use all of them.
    NotExecuted,
    /// The supervisor has got SIGTERM too, as when systemd stops all processes of a service.
    AllTerminated,
    /// Everything has ended. The number is the status of the command.
    Finished(i32),
}

/// This program, also if the file was replaced or deleted in the meantime.
fn this_program() -> io::Result<Command> {
    let mut program = Command::new(crate::os::this_program()?);
    program.arg0("willow");
    Ok(program)
}

/// The command line of a supervisor for `command`.
pub(crate) fn of(command: &[OsString]) -> io::Result<tokio::process::Command> {
    let mut supervisor = this_program()?;
    supervisor.arg(SUPERVISE).args(command);
    Ok(supervisor.into())
}

/// The connection of `willow` with a supervisor.
pub(crate) struct Channel {
    received: Lines<BufReader<net::UnixStream>>,
    /// The same, without tokio.
    sending: UnixStream,
}

impl Channel {
    /// Makes a connection. The second result is the standard input of the supervisor. `stdin` is that of the command, which comes
    /// by way of the connection.
    pub(crate) fn open(stdin: BorrowedFd<'_>) -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = connect(stdin)?;
        let sending = ours.try_clone()?;
        Ok((Self { received: BufReader::new(net::UnixStream::from_std(ours)?).lines(), sending }, theirs))
    }

    /// Sends an order. If the supervisor has exited, it is not needed.
    pub(crate) fn send(&mut self, order: Order) {
        // It is short, and the supervisor reads all the time. So the socket buffer can hold it.
        let _sent = self.sending.write_all(&line(&order));
    }

    /// The next event. `None` if the supervisor has gone. If this future is dropped, no event is lost.
    pub(crate) async fn receive(&mut self) -> Option<Event> {
        serde_json::from_str(&self.received.next_line().await.ok()??).ok()
    }
}

/// A connection with a child, which gets the second result as its standard input, and `stdin` as the first message.
fn connect(stdin: BorrowedFd<'_>) -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = UnixStream::pair()?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let (mut files, stdin) = (SendAncillaryBuffer::new(&mut space), [stdin]);
    files.push(SendAncillaryMessage::ScmRights(&stdin));
    sendmsg(&ours, &[IoSlice::new(b"\n")], &mut files, SendFlags::empty())?;
    ours.set_nonblocking(true)?;
    Ok((ours, theirs.into()))
}

/// A message as a line.
fn line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}
