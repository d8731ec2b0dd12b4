//! Runs servers as real processes, for tests, examples and benchmarks. Never part of the product.
//!
//! ```text
//!  start ─► program ARGUMENTS(data folder, free loopback address) ─► listens ─► in use ─► stop, or dropped
//!                    ▲                                                  │                 SIGTERM, then SIGKILL;
//!                    └──────────── restart: the same arguments ◄── kill ┘                 the folder goes too
//! ```
//! [`Server`] runs any program that listens on TCP, so benchmarks run Willow and other servers in the same way. A
//! [`Cluster`] is several Willow nodes on loopback.
//!
//! | Server | Address |
//! |---|---|
//! | [`Server::willow`], [`Server::start_willow`] | port 0 on an IP address of its own; the log names the port |
//! | [`Cluster`], [`Server::launch_at`] with [`private_address`] | a reserved port on an IP address of its own |
//! | [`Server::start`], [`Server::launch`], [`Server::willow_on_localhost`] | a reserved port on 127.0.0.1 |
#![warn(missing_docs)]

mod address;
mod cluster;
mod damage;
mod http;
mod os;
mod postgres;
pub mod promises;

pub use address::{free_address, private_address, private_ip};
pub use cluster::{Cluster, ClusterOptions, NodeState};
pub use damage::Damage;
pub use http::Connection;
pub use postgres::Postgres;

use std::{
    fs::{File, OpenOptions},
    io::Write as _,
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// Longest wait until a server listens: the machine may be busy, or the log long.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Longest wait for a server to end after SIGTERM. Willow gives running requests 10 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A server process. Dropping it stops the process.
#[derive(Debug)]
pub struct Server {
    program: PathBuf,
    arguments: Vec<String>,
    address: SocketAddr,
    dir: TempDir,
    child: Child,
}

impl Server {
    /// Starts `program` on 127.0.0.1 and waits until it listens. `arguments` makes its arguments from its folder and its
    /// address. Its output goes to `log` in the folder.
    ///
    /// # Errors
    /// If the program cannot be started, ends, or does not listen in time. The error names the program.
    pub fn start(
        program: impl Into<PathBuf>,
        arguments: impl FnOnce(&Path, SocketAddr) -> anyhow::Result<Vec<String>>,
    ) -> anyhow::Result<Self> {
        let mut server = Self::launch(program, arguments)?;
        server.wait_until_it_listens()?;
        Ok(server)
    }

    /// As [`Server::start`], but does not wait, for servers that listen only after others have started.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn launch(
        program: impl Into<PathBuf>,
        arguments: impl FnOnce(&Path, SocketAddr) -> anyhow::Result<Vec<String>>,
    ) -> anyhow::Result<Self> {
        Self::launch_at(program, free_address()?, arguments)
    }

    /// As [`Server::launch`], at this address.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn launch_at(
        program: impl Into<PathBuf>,
        address: SocketAddr,
        arguments: impl FnOnce(&Path, SocketAddr) -> anyhow::Result<Vec<String>>,
    ) -> anyhow::Result<Self> {
        let program = program.into();
        let dir = tempfile::Builder::new().prefix("server-").tempdir_in(scratch()?)?;
        let arguments = arguments(dir.path(), address)?;
        let child = spawn(&program, &arguments, dir.path())?;
        Ok(Self { program, arguments, address, dir, child })
    }

    /// Starts `willow server` with default settings, and its data in `data` in the folder.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub fn willow(program: impl Into<PathBuf>) -> anyhow::Result<Self> {
        Self::start_willow(program, default_arguments)
    }

    /// As [`Server::willow`], on 127.0.0.1, for clients that accept no other host.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub fn willow_on_localhost(program: impl Into<PathBuf>) -> anyhow::Result<Self> {
        Self::start(program, default_arguments)
    }

    /// As [`Server::start`], for a program that runs `willow server`. The server listens on port 0 of an IP address of
    /// its own, and restarts on the port that it got.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub fn start_willow(
        program: impl Into<PathBuf>,
        arguments: impl FnOnce(&Path, SocketAddr) -> anyhow::Result<Vec<String>>,
    ) -> anyhow::Result<Self> {
        // On an IP address that tests share, only a reserved port is still free at a restart.
        let Some(ip) = private_ip() else { return Self::start(program, arguments) };
        let any_port = SocketAddr::from((ip, 0));
        let mut server = Self::launch_at(program, any_port, arguments)?;
        server.address = server.wait_for_start(|server| announced_address(&server.log()))?;
        for argument in &mut server.arguments {
            *argument = argument.replace(&any_port.to_string(), &server.address.to_string());
        }
        Ok(server)
    }

    /// The address at which the server listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address as a URL.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The server's folder. Dropping the server deletes it.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Whether the process is running.
    ///
    /// # Errors
    /// If the system cannot tell.
    pub fn is_running(&mut self) -> anyhow::Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Resident memory of the process, in bytes.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        os::resident_bytes(self.child.id())
    }

    /// The output so far, including that of earlier runs.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Kills the process with SIGKILL, whatever it is doing.
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Starts the server again with the same data and address, and kills it first if it still runs. Returns how long it
    /// took until the server listens.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub fn restart(&mut self) -> anyhow::Result<Duration> {
        let start = Instant::now();
        self.relaunch()?;
        self.wait_until_it_listens()?;
        Ok(start.elapsed())
    }

    /// As [`Server::restart`], but does not wait.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn relaunch(&mut self) -> anyhow::Result<()> {
        self.kill()?;
        self.child = spawn(&self.program, &self.arguments, self.dir.path())?;
        Ok(())
    }

    /// Changes the value that follows `option` in the arguments, from the next start on.
    ///
    /// # Errors
    /// If the server was started without this option.
    pub fn change_option(&mut self, option: &str, value: String) -> anyhow::Result<()> {
        let position = self.arguments.iter().position(|argument| argument == option);
        let argument = position.and_then(|position| self.arguments.get_mut(position + 1));
        *argument.with_context(|| format!("the server was started without {option}"))? = value;
        Ok(())
    }

    /// The arguments of the next start.
    pub fn arguments(&mut self) -> &mut Vec<String> {
        &mut self.arguments
    }

    /// Waits until the process has ended by itself, and returns whether it was successful.
    ///
    /// # Errors
    /// If it goes on.
    pub fn wait_until_it_ends(&mut self) -> anyhow::Result<bool> {
        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status.success());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        bail!("{} still runs after {START_TIMEOUT:?}:\n{}", self.program.display(), self.log())
    }

    /// Stops the server, and starts another program with the same data, address and arguments. Does not wait until it listens.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn run_instead(&mut self, program: impl Into<PathBuf>) -> anyhow::Result<()> {
        self.stop();
        self.program = program.into();
        self.relaunch()
    }

    /// The process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Pauses the process with SIGSTOP. Its sockets stay open.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes a paused process with SIGCONT.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    /// Lets the process write only so far into each of its files, as if its disk were full. `None` lifts the limit. A program
    /// that does not ignore SIGXFSZ ends at its next write.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn limit_file_size(&self, bytes: Option<u64>) -> anyhow::Result<()> {
        let pid = Pid::from_raw(self.child.id().cast_signed()).context("the process has no valid id")?;
        os::limit_file_size(pid, bytes)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_raw(self.child.id().cast_signed()).context("the process has no valid id")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Stops the process with SIGTERM, or with SIGKILL if it does not end in time.
    pub fn stop(&mut self) {
        if let Some(pid) = Pid::from_raw(self.child.id().cast_signed()).filter(|_| self.is_running().unwrap_or(true)) {
            // The signal fails if the process has ended already. The wait below finds out.
            let _ended = kill_process(pid, Signal::TERM);
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        // A paused process would not receive the signal.
        let _gone = self.resume();
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        if self.kill().is_err() {
            // The terminal may be closed. Then this cannot be reported.
            let _said = writeln!(std::io::stderr(), "process {} did not stop", self.child.id());
        }
    }

    /// Waits until the server listens.
    ///
    /// # Errors
    /// If the server ends, or does not listen in time.
    pub fn wait_until_it_listens(&mut self) -> anyhow::Result<()> {
        self.wait_for_start(|server| TcpStream::connect(server.address).ok().map(drop))
    }

    /// Waits until `check` returns a value, while the process runs.
    fn wait_for_start<T>(&mut self, check: impl Fn(&Self) -> Option<T>) -> anyhow::Result<T> {
        let program = self.program.display();
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let found = check(self);
            // Check the process afterwards: another program may have taken the address, and this server then ended.
            if let Some(status) = self.child.try_wait()? {
                bail!("{program} ended with {status}:\n{}", self.log());
            }
            if let Some(found) = found {
                return Ok(found);
            }
            if Instant::now() > deadline {
                bail!("{program} does not listen on {} within {START_TIMEOUT:?}", self.address);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

fn spawn(program: &Path, arguments: &[String], dir: &Path) -> anyhow::Result<Child> {
    let log: File = OpenOptions::new().create(true).append(true).open(dir.join("log"))?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.spawn().with_context(|| format!("start {}", program.display()))
}

#[expect(clippy::unnecessary_wraps, reason = "the signature that `Server::start` expects")]
fn default_arguments(dir: &Path, address: SocketAddr) -> anyhow::Result<Vec<String>> {
    let data = dir.join("data").display().to_string();
    Ok(vec!["server".into(), "--data-dir".into(), data, "--listen".into(), address.to_string()])
}

/// The address in the line `willow listens on URL`, once the server has written the whole line.
fn announced_address(log: &str) -> Option<SocketAddr> {
    let (url, _) = log.split_once("willow listens on ")?.1.split_once('\n')?;
    url.split_once("://")?.1.parse().ok()
}

/// A folder on the disk of the build, not in memory, so that fsync does real work.
fn scratch() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let dir = program.parent().context("the path of this program has no folder")?.join("servers");
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_read_only_from_a_whole_line() {
        assert_eq!(announced_address("starting\nwillow listens on http://127.1.2.3:40"), None);
        assert_eq!(
            announced_address("starting\nwillow listens on http://127.1.2.3:4000\n"),
            "127.1.2.3:4000".parse().ok()
        );
    }

    #[test]
    fn an_error_names_the_missing_program() {
        let error = Server::willow("/nonexistent/willow").expect_err("there is none");
        assert!(format!("{error:#}").contains("start /nonexistent/willow"), "{error:#}");
    }

    #[test]
    fn an_error_contains_the_output_of_a_server_that_ended() {
        let arguments = |_: &Path, _| Ok(vec!["-c".into(), "echo no such thing >&2; exit 3".into()]);
        let error = Server::start("sh", arguments).expect_err("it ends");
        let text = format!("{error:#}");
        assert!(text.contains("exit status: 3") && text.contains("no such thing"), "{text}");
    }
}
