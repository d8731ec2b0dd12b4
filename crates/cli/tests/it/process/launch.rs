//! `willow` as others start, stop and replace it: by `nohup`, in scripts, with odd names, and during an upgrade.

use std::{
    ffi::OsStr,
    fs::File,
    io::{BufRead as _, BufReader},
    os::unix::ffi::OsStrExt as _,
    process::{Child, Command, Output, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{start, until_one_waits, wait, willow};

/// `café` in Latin-1.
const ODD: &[u8] = b"caf\xe9";

fn odd() -> &'static OsStr {
    OsStr::from_bytes(ODD)
}

fn send(process: &Child, signal: Signal) {
    kill_process(Pid::from_child(process), signal).expect("it runs");
}

/// Starts a command, and returns it with the lines that it writes, when it has written the first one.
fn started(command: &mut Command) -> (Child, impl Iterator<Item = String> + use<>) {
    let mut running = command.stdout(Stdio::piped()).spawn().expect("it runs");
    let mut lines = BufReader::new(running.stdout.take().expect("piped")).lines().map(|line| line.expect("text"));
    assert_eq!(lines.next().as_deref(), Some("started"));
    (running, lines)
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn failure_33_what_was_ignored_at_the_start_stays_ignored() {
    let server = start();
    let go_on = server.dir().join("go on");
    let script = format!("echo started; until test -e '{}'; do sleep 0.02; done; echo done", go_on.display());
    let program = env!("CARGO_BIN_EXE_willow");
    for verb in [["lock", "run"], ["hold", "run"]] {
        // `nohup` ignores SIGHUP, and a script SIGINT and SIGQUIT of its background jobs.
        let mut command = Command::new("env");
        command.args(["--ignore-signal=HUP,INT,QUIT", program, "--server", &server.url()]).args(verb);
        let (mut running, mut lines) = started(command.args(["a=b", "--", "sh", "-c", &script]));
        for signal in [Signal::HUP, Signal::INT, Signal::QUIT] {
            send(&running, signal);
        }
        // Longer than a signal takes.
        std::thread::sleep(Duration::from_millis(300));
        std::fs::write(&go_on, "").expect("a file");
        assert_eq!((lines.next().as_deref(), wait(&mut running)), (Some("done"), Some(0)), "{verb:?}");
        std::fs::remove_file(&go_on).expect("a file");
    }
}

#[test]
fn failure_33_signals_reach_only_the_command() {
    let server = start();
    // SIGUSR1 would end `sleep`.
    let script = "use POSIX; $| = 1; my $sleep = fork // die; exec 'sleep', 1000 unless $sleep; \
        $SIG{$_} = sub { print \"$_[0] \", waitpid($sleep, WNOHANG) ? 'alone' : 'both', \"\\n\" } \
            for qw(USR1 USR2 ALRM WINCH CONT); \
        $SIG{TERM} = sub { exit 3 }; print \"started\\n\"; sleep 1 while 1;";
    let (mut running, mut lines) = started(willow(&server).args(["lock", "run", "a=b", "--", "perl", "-e", script]));
    let signals = [Signal::USR1, Signal::USR2, Signal::ALARM, Signal::WINCH, Signal::CONT];
    for (signal, name) in signals.into_iter().zip(["USR1", "USR2", "ALRM", "WINCH", "CONT"]) {
        send(&running, signal);
        assert_eq!(lines.next(), Some(format!("{name} both")));
    }
    send(&running, Signal::TERM);
    assert_eq!(wait(&mut running), Some(3));
}

/// As `dpkg` and `rpm` do it.
#[cfg(target_os = "linux")]
#[test]
fn failure_33_workers_and_waiters_continue_when_the_program_is_replaced() {
    let server = start();
    let installed = server.dir().join("willow");
    std::fs::hard_link(env!("CARGO_BIN_EXE_willow"), &installed).expect("the same disk");
    let ok = |arguments: &[&str]| {
        let output = willow(&server).args(arguments).output().expect("it runs");
        assert!(output.status.success(), "{arguments:?}: {}", errors(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    ok(&["queue", "create", "q"]);
    ok(&["item", "enqueue", "q", "a=1"]);
    let held = ok(&["lock", "acquire", "a=b", "--ttl", "1h", "-o", "json"]);
    let held: serde_json::Value = serde_json::from_str(&held).expect("JSON");
    let command = || {
        let mut command = Command::new(&installed);
        command.args(["--server", &server.url()]);
        command
    };
    let mut waiting = command();
    let mut waiting = waiting.args(["lock", "run", "a=b", "--wait", "5m", "--", "true"]).spawn().expect("it runs");
    until_one_waits(&server);
    let work = ["item", "work", "q", "--", "echo", "started"];
    let (mut working, mut lines) = started(command().args(work));

    let new = server.dir().join("new");
    std::fs::write(&new, "#!/bin/false\n").expect("a file");
    std::fs::rename(new, &installed).expect("the same disk");
    ok(&["item", "enqueue", "q", "a=2"]);
    assert_eq!(lines.next().as_deref(), Some("started"));
    ok(&["lock", "release", "a=b", "--session", held["session"].as_str().expect("an id")]);
    assert_eq!(wait(&mut waiting), Some(0));
    send(&working, Signal::TERM);
    assert_eq!(wait(&mut working), Some(0));
}

#[test]
fn names_that_are_not_utf8_reach_the_command_and_the_disk() {
    let server = start();
    let run = |arguments: &[&str]| {
        let mut command = willow(&server);
        command.args(arguments).arg(odd()).env("ODD", odd());
        command.output().expect("it runs")
    };
    let show = ["--", "sh", "-c", r#"printf %s "$0$ODD""#];
    for verb in [["lock", "run", "a=b"], ["hold", "run", "a=b"]] {
        let output = run(&[&verb[..], &show].concat());
        assert_eq!((output.status.code(), output.stdout), (Some(0), [ODD, ODD].concat()), "{verb:?}");
    }
    let missing = run(&["lock", "run", "a=b", "--"]);
    assert_eq!(missing.status.code(), Some(127), "{}", errors(&missing));
    for arguments in [&["lock", "get"][..], &["lock", "run", "a=b", "--also"], &["item", "list"]] {
        let refused = run(arguments);
        assert!(refused.status.code() == Some(2) && errors(&refused).contains("is not UTF-8"), "{}", errors(&refused));
    }
    for variable in ["WILLOW_SPACE", "WILLOW_TOKEN", "WILLOW_SERVER"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_willow"));
        let refused = command.args(["lock", "list"]).env(variable, odd()).output().expect("it runs");
        assert!(refused.status.code() == Some(2) && errors(&refused).contains(variable), "{}", errors(&refused));
    }

    let folder = server.dir().join(odd());
    let mut command = Command::new(env!("CARGO_BIN_EXE_willow"));
    command.args(["server", "--listen", "127.0.0.1:0", "--data-dir"]).arg(&folder).stderr(Stdio::piped());
    let mut odd_server = command.spawn().expect("it runs");
    let mut log = BufReader::new(odd_server.stderr.take().expect("piped")).split(b'\n').map_while(Result::ok);
    assert!(log.any(|line| line.starts_with(b"willow listens on")), "it does not start");
    assert!(folder.is_dir());
    send(&odd_server, Signal::TERM);
    assert_eq!(wait(&mut odd_server), Some(0));
}

/// The terminal of a command in the background may be closed, and a log may be on a full disk.
#[test]
fn an_unwritable_stderr_does_not_change_the_exit_code() {
    let server = start();
    let held = willow(&server).args(["lock", "acquire", "a=b", "--ttl", "3s"]).output().expect("it runs");
    assert!(held.status.success());
    let run = |stderr: Stdio| {
        let mut command = willow(&server);
        // It says for whom it waits, and what the command has left running.
        command.args(["lock", "run", "a=b", "--wait", "1m", "--", "sh", "-c", "sleep 1000 & exit 3"]);
        command.stderr(stderr).status().expect("it runs").code()
    };
    assert_eq!(run(File::create("/dev/full").expect("Linux").into()), Some(3));
    let (_, closed) = std::io::pipe().expect("a pipe");
    assert_eq!(run(closed.into()), Some(3));
}

/// As with `docker exec`. Some machines do not let their users make containers.
#[cfg(target_os = "linux")]
#[test]
fn a_container_can_be_entered_from_outside() {
    let server = start();
    let enter = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--pid", "--fork", "--mount-proc"]);
        command
    };
    if !enter().arg("true").status().is_ok_and(|status| status.success()) {
        eprintln!("this user cannot make a container");
        return;
    }
    let mut command = enter();
    command.args([env!("CARGO_BIN_EXE_willow"), "--server", &server.url(), "lock", "run", "a=b", "--"]);
    let output = command.args(["sh", "-c", "sleep 1000 & exit 3"]).output().expect("it runs");
    assert_eq!(output.status.code(), Some(3), "{}", errors(&output));
    assert!(errors(&output).contains("left running"), "{}", errors(&output));
}

/// A script that has a lock calls another one that takes the same lock.
#[test]
fn failure_34_a_command_that_would_wait_for_itself_fails_at_once() {
    let server = start();
    let created = willow(&server).args(["rule", "create", "few", "a=*", "--limit", "2"]).status().expect("it runs");
    assert!(created.success());
    let nested = |outer: &[&str], inner: &[&str]| {
        let mut command = willow(&server);
        command.env("WILLOW_SERVER", server.url()).args(outer).arg("--").arg(env!("CARGO_BIN_EXE_willow")).args(inner);
        let output = command.args(["--wait", "5m", "--", "echo", "inner"]).output().expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned() + &errors(&output))
    };
    let refused: [(&[&str], &[&str]); 4] = [
        (&["lock", "run", "a=1"], &["lock", "run", "a=1"]),
        (&["lock", "run", "a=1", "--also", "a=2"], &["lock", "run", "a=3", "--also", "a=2"]),
        (&["lock", "run", "a=1", "--shared"], &["lock", "run", "a=1"]),
        (&["hold", "run", "a=1", "--amount", "2"], &["hold", "run", "a=1"]),
    ];
    for (outer, inner) in refused {
        let (code, said) = nested(outer, inner);
        assert!(code == Some(3) && said.contains("inside a command"), "{outer:?}, {inner:?}: {said}");
    }
    let allowed: [(&[&str], &[&str]); 3] = [
        (&["lock", "run", "a=1"], &["lock", "run", "a=2"]),
        (&["lock", "run", "a=1", "--shared"], &["lock", "run", "a=1", "--shared"]),
        (&["hold", "run", "a=1"], &["hold", "run", "a=1"]),
    ];
    for (outer, inner) in allowed {
        assert_eq!(nested(outer, inner), (Some(0), "inner\n".to_owned()), "{outer:?}, {inner:?}");
    }
}

#[test]
fn several_locks_are_taken_together_or_not_at_all() {
    let server = start();
    let run = |arguments: &[&str]| willow(&server).args(arguments).output().expect("it runs");
    let all = ["lock", "run", "a=1", "b=1", "--also", "a=2", "b=2", "--also", "a=3", "--ttl", "1h", "--"];
    let script = r#"echo $WILLOW_FENCING_TOKENS $WILLOW_LOCK_IDS; "$0" lock list; test "$WILLOW_FENCING_TOKEN" "#;
    let mut command = willow(&server);
    command.env("WILLOW_SERVER", server.url()).args(all).args(["sh", "-c", script, env!("CARGO_BIN_EXE_willow")]);
    let output = command.output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", errors(&output));
    assert_eq!(said.lines().next().expect("a line").split(' ').count(), 6, "{said}");
    assert!(["a=1 b=1", "a=2 b=2", "a=3"].iter().all(|lock| said.contains(lock)), "{said}");

    assert!(run(&["lock", "acquire", "a=3"]).status.success());
    assert_eq!(run(&[&all[..], &["true"]].concat()).status.code(), Some(3));
    let taken = run(&["lock", "acquire", "a=1", "b=1", "--also", "a=2", "b=2"]);
    assert!(
        taken.status.success() && String::from_utf8_lossy(&taken.stdout).lines().count() == 3,
        "{}",
        errors(&taken)
    );
}
