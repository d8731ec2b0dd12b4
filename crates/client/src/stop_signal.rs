//! When a program is to end.

use std::{io, process, time::Duration};

use tokio::{signal, time::timeout};

/// Some programs send SIGINT and SIGTERM together. This counts as one signal.
const SAME_SIGNAL: Duration = Duration::from_millis(500);

/// Resolves when the program is to end: at Ctrl-C, or when systemd, Kubernetes or a person sends it SIGTERM. A second
/// signal ends the program at once.
///
/// A signal that was ignored when the program started stays ignored. For example, scripts start their background jobs so that
/// Ctrl-C does not end them.
pub async fn stop_signal() {
    let mut signals = match Signals::new() {
        Ok(signals) => signals,
        Err(error) => {
            tracing::warn!(%error, "cannot install the shutdown signal handler");
            return std::future::pending().await;
        }
    };
    signals.next().await;
    tokio::spawn(async move {
        let others = async {
            loop {
                signals.next().await;
            }
        };
        let _all: Result<(), _> = timeout(SAME_SIGNAL, others).await;
        let signal = signals.next().await;
        // As if the signal had ended the program.
        process::exit(128 + signal);
    });
}

#[cfg(unix)]
struct Signals {
    /// `None` if it is ignored.
    interrupt: Option<signal::unix::Signal>,
    terminate: Option<signal::unix::Signal>,
}

#[cfg(unix)]
impl Signals {
    fn new() -> io::Result<Self> {
        use signal::unix::{SignalKind, signal};
        let listen = |kind: SignalKind| match crate::os::is_signal_ignored(kind.as_raw_value()) {
            true => Ok(None),
            false => signal(kind).map(Some),
        };
        Ok(Self { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    /// Waits for the next signal, and returns its number.
    async fn next(&mut self) -> i32 {
        use signal::unix::SignalKind;
        let kind = tokio::select! {
            Some(()) = next_of(&mut self.interrupt) => SignalKind::interrupt(),
            Some(()) = next_of(&mut self.terminate) => SignalKind::terminate(),
            else => return std::future::pending().await,
        };
        kind.as_raw_value()
    }
}

#[cfg(unix)]
async fn next_of(signal: &mut Option<signal::unix::Signal>) -> Option<()> {
    signal.as_mut()?.recv().await
}

#[cfg(not(unix))]
struct Signals;

#[cfg(not(unix))]
impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self)
    }

    /// Waits for the next Ctrl-C, and returns the number that this signal has elsewhere.
    async fn next(&mut self) -> i32 {
        let _pressed = signal::ctrl_c().await;
        2
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::{
        future::pending,
        io::{BufRead as _, BufReader, Write as _},
        pin::pin,
        process::{Command, Stdio},
    };

    use super::*;

    /// Makes this test the program that gets the signals.
    const IS_PROGRAM: &str = "WILLOW_TEST_STOP_SIGNAL";

    async fn program() {
        let say = |text: &str| writeln!(io::stderr(), "{text}").expect("the test listens");
        let mut stop = pin!(stop_signal());
        tokio::select! { biased; () = &mut stop => panic!("nobody asked"), () = async {} => say("it works") }
        stop.await;
        say("it cleans up");
        pending().await
    }

    #[tokio::test]
    async fn a_second_signal_exits_at_once() {
        if std::env::var_os(IS_PROGRAM).is_some() {
            return program().await;
        }
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command.args(["--exact", "stop_signal::tests::a_second_signal_exits_at_once"]).env(IS_PROGRAM, "1");
        let mut running = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts");
        let mut said = BufReader::new(running.stderr.take().expect("a pipe")).lines();
        let mut ask = |after: &str| {
            assert_eq!(said.next().expect("it runs").expect("text"), after);
            let process = running.id().to_string();
            // Both at once are like one.
            let sent = Command::new("kill").args([&process, &process]).status().expect("`kill` is there");
            assert!(sent.success());
        };
        let started = std::time::Instant::now();
        ask("it works");
        ask("it cleans up");
        // On a busy machine, the second pair can come late enough to count as a signal of its own.
        let is_running = running.try_wait().expect("a state").is_none();
        assert!(is_running || started.elapsed() >= SAME_SIGNAL, "it has some time to end");
        while running.try_wait().expect("a state").is_none() {
            let _sent = Command::new("kill").arg(running.id().to_string()).stderr(Stdio::null()).status();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(running.wait().expect("it ends").code(), Some(128 + 15));
    }
}
