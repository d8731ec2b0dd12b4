//! When a program is to end.

use std::{io, process, time::Duration};

use tokio::{signal, time::timeout};

/// Some programs send SIGINT and SIGTERM together. This counts as one signal.
const SAME_SIGNAL: Duration = Duration::from_millis(500);

/// Resolves when the program is to end: at Ctrl-C, or when systemd, Kubernetes or a person sends it SIGTERM. Whoever asks
/// again does not want to wait, so the program then ends at once.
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

/// Whether this program was started so that it ignores the signal with this number, for example by `nohup`. Only Linux tells.
#[doc(hidden)]
#[must_use]
pub fn is_signal_ignored(signal: i32) -> bool {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // A bit for each signal, beginning with 1.
    let ignored = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0);
    signal > 0 && ignored.checked_shr(signal.cast_unsigned() - 1).is_some_and(|bits| bits & 1 == 1)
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
        let listen = |kind: SignalKind| match is_signal_ignored(kind.as_raw_value()) {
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
    async fn whoever_asks_twice_does_not_wait() {
        if std::env::var_os(IS_PROGRAM).is_some() {
            return program().await;
        }
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command.args(["--exact", "stop_signal::tests::whoever_asks_twice_does_not_wait"]).env(IS_PROGRAM, "1");
        let mut running = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts");
        let mut said = BufReader::new(running.stderr.take().expect("a pipe")).lines();
        let mut ask = |after: &str| {
            assert_eq!(said.next().expect("it runs").expect("text"), after);
            let process = running.id().to_string();
            // Both at once are like one.
            let sent = Command::new("kill").args([&process, &process]).status().expect("`kill` is there");
            assert!(sent.success());
        };
        ask("it works");
        ask("it cleans up");
        assert!(running.try_wait().expect("a state").is_none(), "it has some time to end");
        while running.try_wait().expect("a state").is_none() {
            let _sent = Command::new("kill").arg(running.id().to_string()).stderr(Stdio::null()).status();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(running.wait().expect("it ends").code(), Some(128 + 15));
    }
}
