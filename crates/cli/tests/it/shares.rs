//! A team gets back what others have borrowed from its share of a limit, and their work can save what it has done.

use std::{
    io::Read as _,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use willow_harness::Server;

/// Commands get this long. On a busy machine, everything takes time.
const PATIENCE: Duration = Duration::from_secs(120);

/// The lease of borrowed work. It survives a stall of 6 s. The first heartbeat, after 5 s, tells the work to stop.
const LEASE: &str = "15s";
/// Work that goes on until it is asked to stop. It then says that it has saved its state.
const WORK: &str = "trap 'echo saved; exit 3' TERM; echo started; while :; do sleep 0.1; done";

fn willow(server: &Server, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_willow"));
    command.args(["--server", &server.url()]).args(arguments);
    command
}

/// What a command writes to stdout. It must succeed.
fn ok(server: &Server, arguments: &[&str]) -> String {
    let output = willow(server, arguments).output().expect("the program runs");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn start(server: &Server, arguments: &[&str]) -> Child {
    let mut command = willow(server, arguments);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program runs")
}

/// Waits until the answer of a command contains a text.
fn wait_for(server: &Server, arguments: &[&str], text: &str) {
    let end = Instant::now() + PATIENCE;
    while !ok(server, arguments).contains(text) {
        assert!(Instant::now() < end, "{arguments:?} never says {text:?}");
        sleep(Duration::from_millis(200));
    }
}

/// Waits until [`WORK`] has set its signal handler.
fn wait_until_started(program: &mut Child) {
    let mut line = [0; 8];
    program.stdout.as_mut().expect("piped").read_exact(&mut line).expect("the work starts");
    assert_eq!(&line, b"started\n");
}

/// A worker goes on for ever, so it ends with the test, also if that fails.
struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn limit_one(server: &Server) {
    ok(server, &["rule", "create", "llm", "service=llm", "--limit", "1"]);
    ok(server, &["share", "create", "llm", "team=search", "--guarantee", "1"]);
}

#[test]
fn a_command_that_has_borrowed_capacity_is_asked_to_stop() {
    let server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
    limit_one(&server);
    let mut borrower =
        start(&server, &["hold", "run", "--ttl", LEASE, "service=llm", "team=ads", "--", "sh", "-c", WORK]);
    wait_until_started(&mut borrower);
    let owner = ok(&server, &["hold", "run", "--wait", "2m", "service=llm", "team=search", "--", "echo", "begins"]);
    assert_eq!(owner, "begins\n");
    let ended = borrower.wait_with_output().expect("it ends");
    assert_eq!((ended.status.code(), String::from_utf8_lossy(&ended.stdout).as_ref()), (Some(3), "saved\n"));
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(said.contains("others need the capacity that this hold has borrowed"), "{said}");
    let shares = ok(&server, &["share", "list", "llm"]);
    assert!(shares.contains("search  service=llm team=search  1"), "{shares}");
}

#[test]
fn borrowed_items_go_back_and_the_owner_goes_first() {
    let server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
    limit_one(&server);
    ok(&server, &["queue", "create", "jobs"]);
    ok(&server, &["item", "enqueue", "jobs", "service=llm", "team=ads"]);
    let work = format!("test $WILLOW_KEY_team = search && exit; {WORK}");
    let mut worker = Worker(start(&server, &["item", "work", "jobs", "--lease", LEASE, "--", "sh", "-c", &work]));
    wait_until_started(&mut worker.0);
    ok(&server, &["item", "enqueue", "jobs", "service=llm", "team=search"]);
    // The older item has come back, and is not delivered before this one is done.
    wait_for(&server, &["history", "list", "jobs"], "team=search");
    let items = ok(&server, &["item", "list", "jobs", "--output", "json"]);
    let items: serde_json::Value = serde_json::from_str(&items).expect("JSON");
    assert_eq!(items["items"].as_array().map(Vec::len), Some(1), "{items}");
    assert!(items["items"][0]["attempts"].as_u64() <= Some(1), "returning capacity is not a failed attempt: {items}");
}
