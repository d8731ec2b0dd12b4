//! `willow lock run`: however it ends, nothing of its command goes on beside the next one that has the lock.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use willow_harness::Server;
use willow_query::Query;

use super::{client, kv, start, wait, willow};

/// The lease in tests that wait for a heartbeat or for the end of the lease. It is renewed after 5 s, and the command is
/// stopped after 11 s, so it survives a stall of 6 s.
const SHORT_TTL: &str = "15s";

#[test]
fn lock_run_gives_the_lock_back_when_its_command_does_not_start() {
    let server = start();
    let run = |command: &str| {
        willow(&server)
            .args(["lock", "run", "--key", "a=b", "--ttl", "1h", "--", command])
            .output()
            .expect("the program runs")
    };
    // As shells have it: 127 is not found, 126 is no program.
    for (program, code) in [("/nonexistent/program", 127), ("/dev/null", 126)] {
        let failed = run(program);
        assert_eq!(failed.status.code(), Some(code));
        assert!(String::from_utf8_lossy(&failed.stderr).contains(&format!("{program} cannot be started")));
    }
    assert_eq!(run("true").status.code(), Some(0), "the lock is free at once");
}

/// Else the next one would have to wait until the lease ends.
#[test]
fn lock_run_gives_the_lock_back_although_the_server_restarts() {
    let mut server = start();
    let mut run = willow(&server);
    run.args(["lock", "run", "a=b", "--ttl", "1h", "--", "sh", "-c", "echo has it; cat"]);
    let mut run = run.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program runs");
    let mut said = String::new();
    BufReader::new(run.stdout.take().expect("piped")).read_line(&mut said).expect("the command runs");
    server.kill().expect("it runs");
    // The command ends now.
    drop(run.stdin.take());
    std::thread::sleep(Duration::from_secs(1));
    server.restart().expect("it starts again");
    assert_eq!(wait(&mut run), Some(0));
    let next = willow(&server).args(["lock", "run", "a=b", "--", "true"]).output().expect("the program runs");
    assert_eq!(next.status.code(), Some(0), "{}", String::from_utf8_lossy(&next.stderr));
}

/// Else there would be two leaders: the command that runs on, and the next one that has the lock.
#[test]
fn failure_22_nothing_of_a_command_outlives_its_lock() {
    let server = start();
    let script = "sleep 1000 & echo $!; exit 3";
    let run = willow(&server).args(["lock", "run", "a=b", "--", "sh", "-c", script]).output().expect("it runs");
    assert_eq!(run.status.code(), Some(3));
    let left = String::from_utf8(run.stdout).expect("a number");
    assert!(!is_sleeping(left.trim()), "{left}");
}

/// Whether this process runs `sleep`. One that has ended, and was not reaped, has no command line; nor has one
/// that becomes another program, at that moment.
fn is_sleeping(process: &str) -> bool {
    std::fs::read(format!("/proc/{process}/cmdline")).is_ok_and(|line| line.starts_with(b"sleep"))
}

/// A command under the lock `a=b` that has started others in all ways.
struct Family {
    willow: Child,
    /// The process that looks after the command.
    supervisor: Pid,
    members: Vec<String>,
}

impl Family {
    /// `before` runs first.
    fn start(server: &Server, ttl: &str, before: &str) -> Self {
        let script = format!(
            r#"{before}; echo $PPID; sleep='echo $$; exec sleep 1000'
            sh -c "$sleep" &
            (sh -c "$sleep" &)                      # an orphan
            setsid sh -c "$sleep" &                 # in a session of its own
            setsid sh -c '(sh -c "$0" &)' "$sleep"  # a daemon
            set -m; sh -c "$sleep" &                # in a process group of its own
            sh -c "$sleep""#
        );
        let mut willow = willow(server);
        willow.args(["lock", "run", "a=b", "--ttl", ttl, "--", "sh", "-c", &script]).stdout(Stdio::piped());
        let mut willow = willow.spawn().expect("it runs");
        let mut said = BufReader::new(willow.stdout.take().expect("piped")).lines().map(|line| line.expect("a number"));
        let supervisor =
            said.next().and_then(|id| Pid::from_raw(id.parse().expect("a number"))).expect("it has started");
        let family = Self { willow, supervisor, members: said.take(6).collect() };
        family.until(6);
        family
    }

    /// Waits until so many run.
    fn until(&self, running: usize) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.running() != running {
            assert!(Instant::now() < deadline, "{} of {:?} run, not {running}", self.running(), self.members);
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn running(&self) -> usize {
        self.members.iter().filter(|process| is_sleeping(process)).count()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.willow), signal).expect("it runs");
    }
}

/// Waits for the lock.
fn next_has_the_lock(server: &Server) {
    let next = willow(server).args(["lock", "run", "a=b", "--wait", "1m", "--", "true"]).status().expect("it runs");
    assert!(next.success());
}

/// And everything that the command has started.
#[cfg(target_os = "linux")]
#[test]
fn a_command_ends_with_lock_run_even_by_sigkill() {
    let server = start();
    let mut family = Family::start(&server, "1h", "true");
    family.signal(Signal::KILL);
    assert_eq!(wait(&mut family.willow), Some(137));
    family.until(0);

    let server = start();
    let mut family = Family::start(&server, "1h", "true");
    // The supervisor may be killed together with `willow`.
    kill_process(family.supervisor, Signal::KILL).expect("it runs");
    assert_eq!(wait(&mut family.willow), Some(137));
    assert_eq!(family.running(), 0);
}

/// Also what does not want to end.
#[cfg(target_os = "linux")]
#[test]
fn failure_32_everything_ends_before_the_lease_when_willow_is_killed_or_stands_still() {
    let check = |signal| {
        let server = start();
        let mut family = Family::start(&server, SHORT_TTL, "trap '' TERM");
        family.signal(signal);
        next_has_the_lock(&server);
        assert_eq!(family.running(), 0, "{signal:?}");
        if signal == Signal::STOP {
            family.signal(Signal::CONT);
            assert_eq!(wait(&mut family.willow), Some(6));
        }
    };
    // Both wait for the end of a lease.
    std::thread::scope(|scope| {
        scope.spawn(|| check(Signal::KILL));
        check(Signal::STOP);
    });
}

/// What is to run on its own has a session of its own.
#[cfg(target_os = "linux")]
#[test]
fn daemons_survive_a_command_that_ends_in_time() {
    let server = start();
    let mut family = Family::start(&server, "1h", "trap 'exit 3' TERM");
    family.signal(Signal::TERM);
    assert_eq!(wait(&mut family.willow), Some(3));
    assert_eq!(family.running(), 2);
    for process in family.members.iter().filter(|process| is_sleeping(process)) {
        let process = Pid::from_raw(process.parse().expect("a number")).expect("a process");
        kill_process(process, Signal::KILL).expect("it runs");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_run_stops_its_command_when_the_lock_is_taken_away_by_force() {
    let server = start();
    let mark = server.dir().join("alive");
    let mut run = lock_run_that_marks(&server, &mark);
    let lock = kv("a=b");
    let client = client(&server);
    let held = client.locks().query_all(Query::default()).collect().await.expect("locks");
    assert_eq!(held[0].key_values, lock);
    client.locks().force_release(held[0].id, None, None).await.expect("it is held");
    assert_eq!(wait(&mut run), Some(6));
    assert_no_writer(&mark);
}

/// `lock run` of a command that ignores SIGTERM and writes `mark` all the time; returns when it does.
fn lock_run_that_marks(server: &Server, mark: &Path) -> Child {
    let script =
        format!("trap '' TERM; (trap '' TERM; while :; do date +%s%N > {0}; sleep 0.05; done) & wait", mark.display());
    let run = willow(server)
        .args(["lock", "run", "--key", "a=b", "--ttl", SHORT_TTL, "--", "sh", "-c", &script])
        .spawn()
        .expect("the program runs");
    let deadline = Instant::now() + Duration::from_secs(60);
    while !mark.exists() {
        assert!(Instant::now() < deadline, "the command does not start");
        std::thread::sleep(Duration::from_millis(10));
    }
    run
}

/// Checks that no process of the stopped group is still running.
fn assert_no_writer(mark: &Path) {
    let last = std::fs::read(mark).expect("the mark");
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(std::fs::read(mark).expect("the mark"), last, "a grandchild lives on");
}

/// The server dies while a command runs under a lock: the whole group is gone before the lease ends.
#[test]
fn lock_run_stops_its_command_when_the_lock_is_lost() {
    let mut server = start();
    let mark = server.dir().join("alive");
    let mut run = lock_run_that_marks(&server, &mark);
    server.kill().expect("it runs");
    assert_eq!(wait(&mut run), Some(6));
    assert_no_writer(&mark);
}
