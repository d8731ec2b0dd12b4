//! `willow item borrow`: nothing that was borrowed is ever lost.

use std::{
    io::{BufRead as _, BufReader},
    process::{Output, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use willow_harness::Server;

use super::{start, wait, willow};

/// The exit code, and what was written to stdout and stderr.
fn call(server: &Server, words: &[&str]) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = willow(server).args(words).output().expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.code(), text(stdout), text(stderr))
}

fn with_phones(options: &[&str]) -> Server {
    let server = start();
    assert_eq!(call(&server, &[&["queue", "create", "phones"], options].concat()).0, Some(0));
    for phone in [["name=pixel", "os=android"], ["name=iphone", "os=ios"]] {
        assert_eq!(call(&server, &[&["item", "enqueue", "phones"], &phone[..]].concat()).0, Some(0));
    }
    server
}

const SAFE: [&str; 10] = [
    "--max-attempts",
    "unlimited",
    "--updatable",
    "true",
    "--in-order",
    "true",
    "--backoff",
    "100ms",
    "--max-backoff",
    "100ms",
];

#[test]
fn a_thing_is_borrowed_for_a_command_and_comes_back() {
    let server = with_phones(&SAFE);
    let android = ["item", "borrow", "phones", "os = \"android\""];
    let borrow =
        |options: &[&str], script: &str| call(&server, &[&android[..], options, &["--", "sh", "-c", script]].concat());
    // It comes back however the command ends.
    for code in [7, 0] {
        let (ended, stdout, stderr) = borrow(&[], &format!("echo $WILLOW_KEY_name; exit {code}"));
        assert_eq!((ended, &*stdout), (Some(code), "pixel\n"), "{stderr}");
    }
    // Adding a borrowed phone again does not duplicate it.
    let inner = |options: &str| {
        let add = "\"$0\" item enqueue phones name=pixel os=android";
        format!("{add} >/dev/null && \"$0\" item borrow phones 'os = \"android\"' {options} -- true")
    };
    let program = env!("CARGO_BIN_EXE_willow");
    for (options, code, says) in [("", 3, "none is free; in use by others:"), ("--quiet -E 75", 75, "")] {
        let words = ["--consumer", "runner-3", "--", "sh", "-c", &inner(options), program];
        let mut outer = willow(&server);
        let ended = outer.env("WILLOW_SERVER", server.url()).args(android).args(words).output().expect("it runs");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(code), "{stderr}");
        assert!(stderr.contains(says) && stderr.contains("runner-3") != says.is_empty(), "{stderr}");
    }
    assert_eq!(call(&server, &["item", "list", "phones"]).1.matches("pixel").count(), 1);
    let (code, _, stderr) = call(&server, &["item", "borrow", "phones", "os = \"Android\"", "--", "true"]);
    assert!(code == Some(3) && stderr.contains("there is a channel with os = \"android\""), "{stderr}");
}

#[test]
fn borrowers_that_crash_lose_nothing() {
    let server = with_phones(&SAFE);
    // By default, an item would be a dead letter after five attempts.
    for _ in 0..6 {
        let words = ["item", "borrow", "phones", "os = \"ios\"", "--lease", "1h", "--wait", "1m", "--"];
        let mut borrower = willow(&server);
        borrower
            .args(words)
            .args(["sh", "-c", "echo $WILLOW_KEY_name $WILLOW_LEASE_TOKEN; sleep 600"])
            .stdout(Stdio::piped());
        let mut borrower = borrower.spawn().expect("it starts");
        let mut line = String::new();
        BufReader::new(borrower.stdout.take().expect("stdout")).read_line(&mut line).expect("a line");
        let token = line.trim_end().strip_prefix("iphone ").unwrap_or_else(|| panic!("not the iphone: {line:?}"));
        kill_process(Pid::from_child(&borrower), Signal::KILL).expect("it runs");
        assert_eq!(wait(&mut borrower), Some(137));
        // The lease is shortened only now, so that it cannot expire while the borrower runs.
        let (code, _, stderr) =
            call(&server, &["item", "extend", "phones", "name=iphone", "os=ios", token, "--lease", "100ms"]);
        assert_eq!(code, Some(0), "{stderr}");
    }
    let (code, _, stderr) = call(&server, &["item", "borrow", "phones", "os = \"ios\"", "--wait", "1m", "--", "true"]);
    assert_eq!(code, Some(0), "{stderr}");
}

#[test]
fn what_could_get_lost_is_not_lent() {
    let server = with_phones(&[]);
    let (code, _, stderr) = call(&server, &["item", "borrow", "phones", "--", "false"]);
    assert!(code == Some(2) && stderr.contains("willow queue update phones --max-attempts unlimited"), "{stderr}");
    let (_, stdout, _) = call(&server, &["item", "list", "phones", "--state", "waiting"]);
    assert!(stdout.contains("pixel") && stdout.contains("iphone"), "{stdout}");
}
