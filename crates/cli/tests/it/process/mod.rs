//! The real program, real processes, real sockets: `kill -9` under load loses nothing acknowledged.

mod borrow;
mod chains;
mod check;
mod launch;
mod lock_run;

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use willow_api::{
    item::{EnqueueRequest, NewItem},
    limiter::SetCounterRequest,
    lock::AcquireRequest,
    queue::CreateQueueRequest,
};
use willow_client::{Client, LockOptions, Options};
use willow_harness::Server;
use willow_model::{KeyValues, Origin};
use willow_query::Query;

fn start() -> Server {
    Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts")
}

fn client(server: &Server) -> Client {
    let options = Options { request_ids: false, ..Options::default() };
    Client::with_options(&server.url(), options).expect("a URL")
}

/// The program, to talk to the server.
fn willow(server: &Server) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_willow"));
    command.args(["--server", &server.url()]);
    command
}

fn kv(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).expect("well-formed")
}

/// What one writer was told is done.
#[derive(Default)]
struct Acknowledged {
    counters: u64,
    items: u64,
    token: u64,
}

/// Writes until the server is gone.
async fn write(client: Client, writer: u64) -> Acknowledged {
    let mut acknowledged = Acknowledged::default();
    for round in 0u64.. {
        let counter = kv(&format!("writer={writer} round={round}")).into();
        let set = SetCounterRequest { key_values: counter, amount: 1, only_begun: None, unit: None, request_id: None };
        if client.counters().set(&set).await.is_err() {
            break;
        }
        acknowledged.counters += 1;
        let item: EnqueueRequest = NewItem::new(kv(&format!("writer={writer} round={round}"))).into_request(None);
        if client.queue("q").items().enqueue(&item).await.is_err() {
            break;
        }
        acknowledged.items += 1;
        let lock = AcquireRequest {
            key_values: Some(kv(&format!("writer={writer} round={round}")).into()),
            ttl_ms: Some(3_600_000),
            ..AcquireRequest::default()
        };
        let Ok(held) = client.locks().acquire(&lock).await else { break };
        let token = held.locks[0].token.0;
        assert!(token > acknowledged.token, "tokens only grow");
        acknowledged.token = token;
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_dash_nine_loses_nothing_acknowledged() {
    let mut server = start();
    client(&server).queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    let mut counters = 0;
    let mut items = 0;
    let mut token = 0;
    for life in 0..3u64 {
        server.restart().expect("it starts again");
        let writers: Vec<_> = (0..8).map(|writer| tokio::spawn(write(client(&server), life * 8 + writer))).collect();
        let asking = client(&server);
        while asking.queue("q").get().await.expect("it is there").counts.waiting < items + 50 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        server.kill().expect("it runs");
        let before = token;
        for writer in writers {
            let acknowledged = writer.await.expect("a writer ends with an error, not a panic");
            counters += acknowledged.counters;
            items += acknowledged.items;
            assert!(acknowledged.token == 0 || acknowledged.token > before, "a token of an earlier life came back");
            token = token.max(acknowledged.token);
        }
        assert!(counters > 0 && items > 0, "nothing was written: the test shows nothing");

        server.restart().expect("it starts again");
        let client = client(&server);
        let all = client.counters().query_all(Query::default()).collect().await.expect("counters");
        // What was not acknowledged may have been done: one call of each writer at most.
        let most = counters + 8 * (life + 1);
        assert!((counters..=most).contains(&(all.len() as u64)), "{} counters, {counters} acknowledged", all.len());
        let queue = client.queue("q").get().await.expect("the queue");
        let most = items + 8 * (life + 1);
        assert!((items..=most).contains(&queue.counts.waiting), "{} items, {items} acknowledged", queue.counts.waiting);
        let again =
            AcquireRequest { key_values: Some(kv(&format!("life={life}")).into()), ..AcquireRequest::default() };
        let held = client.locks().acquire(&again).await.expect("a free lock");
        assert!(held.locks[0].token.0 > token, "tokens never go back, also over a restart");
        token = held.locks[0].token.0;
    }
}

#[test]
fn commands_speak_to_a_real_server() {
    let server = start();
    let url = server.url();
    let willow = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_willow")).args(["--server", &url]).args(arguments).output();
        let output = output.expect("the program runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code().expect("an exit code"), text + &String::from_utf8_lossy(&output.stderr))
    };
    let ok = |arguments: &[&str]| {
        let (code, text) = willow(arguments);
        assert_eq!(code, 0, "{arguments:?}: {text}");
        text
    };
    ok(&["rule", "create", "one-per-branch", "repo=*", "branch=*", "--limit", "1"]);
    ok(&["override", "create", "one-per-branch", "main-is-free", "repo=*", "branch=main", "--limit", "unlimited"]);
    ok(&["counter", "increment", "repo=w", "branch=dev"]);
    let (code, text) = willow(&["counter", "increment", "repo=w", "branch=dev"]);
    assert_eq!(code, 3, "{text}");
    assert!(text.contains("LIMIT_REACHED") && text.contains("one-per-branch"), "{text}");
    assert!(!text.contains("denied_by"), "a field of the API: {text}");
    let (_, text) = willow(&["item", "enqueue", "builds", "os=linux"]);
    assert!(text.contains("`willow queue create`") && !text.contains("POST"), "{text}");
    ok(&["lock", "acquire", "deploy=db"]);
    let (_, text) = willow(&["lock", "acquire", "deploy=db"]);
    assert!(text.contains("--wait") && !text.contains("wait_ms"), "{text}");
    let owner = format!(":{}", std::process::id());
    assert!(text.contains(&owner), "who holds it: {text}");
    assert!(!text.contains("waiting before you"), "no client does: {text}");
    let (code, text) = willow(&["lock", "acquire", "deploy=api", "--ttl", "1ms"]);
    assert_eq!(code, 2);
    assert!(text.contains("the lease is out of bounds: 100ms to "), "{text}");
    assert!(ok(&["limit", "explain", "repo=w", "branch=dev"]).contains("would be refused"));
    ok(&["rule", "update", "one-per-branch", "--mode", "shadow"]);
    let updated = ok(&["rule", "update", "one-per-branch", "--limit", "2"]);
    assert!(updated.contains("shadow"), "a new limit does not end a trial in the shadow: {updated}");
    let (code, text) = willow(&["rule", "update", "one-per-branch"]);
    assert!(code == 2 && !text.contains("--server"), "no option that was given is shown as required: {text}");
    ok(&["queue", "create", "builds"]);
    ok(&["item", "enqueue", "builds", "os=linux", "--data", "{\"commit\":\"4be2a1\"}"]);
    assert!(ok(&["channel", "query", "builds", "os = \"linux\""]).contains("os=linux"));
    assert!(ok(&["item", "dequeue", "builds", "--query", "os = \"linux\"", "-o", "json"]).contains("4be2a1"));
    let held =
        ok(&["lock", "run", "--key", "deploy=web", "--", "sh", "-c", "echo token=$WILLOW_FENCING_TOKEN; exit 0"]);
    assert!(held.contains("token=") && !held.contains("token=\n"), "{held}");
    assert_eq!(willow(&["lock", "run", "--key", "deploy=web", "--", "sh", "-c", "exit 7"]).0, 7);
    assert_eq!(willow(&["rule", "get", "nothing"]).0, 4);
    let (code, text) = willow(&["rule", "query", "os = "]);
    assert_eq!(code, 2);
    assert!(text.contains('^'), "a query error points at its place: {text}");
    drop(server);
    assert_eq!(willow(&["cluster", "status"]).0, 5, "no server listens");
}

#[test]
fn a_whole_queue_is_limited_as_the_documents_say() {
    let server = start();
    let page = include_str!("../../../../../docs/concepts/overview.md");
    let (_, section) = page.split_once("### Limit a whole queue").expect("the section");
    let (_, code) = section.split_once("```sh\n").expect("an example");
    let (code, _) = code.split_once("```").expect("its end");
    let folder = Path::new(env!("CARGO_BIN_EXE_willow")).parent().expect("a folder");
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-e", "-c", code]).env("PATH", path).env("WILLOW_SERVER", server.url());
    let output = shell.output().expect("a shell");
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("matched") && said.contains("would succeed"), "{said}");
}

#[test]
fn a_lock_goes_by_its_key_values() {
    let server = start();
    let ok = |arguments: &[&str]| {
        let output = willow(&server).args(arguments).output().expect("the program runs");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
    };
    ok(&["lock", "acquire", "a=1", "b=2"]);
    ok(&["lock", "acquire", "a=1", "--shared", "--owner", "ann"]);
    let said = ok(&["lock", "acquire", "a=1", "--shared", "--owner", "bob"]);
    let lock = ok(&["lock", "get", "a=1"]);
    assert!(lock.contains("ann") && lock.contains("bob"), "all who hold it, of this lock: {lock}");
    // What `acquire` says is what one has to type.
    let (_, release) = said.split_once("willow ").expect("how to give it back");
    ok(&release.split_whitespace().collect::<Vec<_>>());
    let lock = ok(&["lock", "get", "a=1"]);
    assert!(lock.contains("ann") && !lock.contains("bob"), "{lock}");
    ok(&["lock", "force-release", "a=1"]);
    assert_eq!(willow(&server).args(["lock", "get", "a=1"]).output().expect("it runs").status.code(), Some(4));
    ok(&["lock", "run", "a=1", "--", "true"]);
}

#[test]
fn channels_and_counters_go_by_their_key_values() {
    let server = start();
    let run = |arguments: &[&str]| {
        let output = willow(&server).args(arguments).output().expect("the program runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
        (output.status.code(), text)
    };
    let ok = |arguments: &[&str]| {
        let (code, text) = run(arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {text}");
        text
    };
    ok(&["queue", "create", "q", "--max-items", "9"]);
    for channel in [&["os=linux"][..], &["os=linux", "cpu=4"]] {
        ok(&[&["item", "enqueue", "q"], channel].concat());
    }
    // One field changes, and no other.
    assert!(ok(&["queue", "update", "q", "--lease", "1m"]).contains("max_items"));
    ok(&["channel", "metadata", "q", "os=linux", "--set", "tier=1"]);
    ok(&["channel", "taint", "q", "os=linux", "--with", "gpu=a100"]);
    let channel = ok(&["channel", "get", "q", "os=linux"]);
    assert!(channel.contains("tier=1") && !channel.contains("cpu"), "{channel}");
    let explained = ok(&["channel", "explain", "q", "os=linux"]);
    assert!(explained.contains("gpu=a100, effect NoSchedule") && explained.contains("only a worker"), "{explained}");
    ok(&["queue", "taint", "q", "--query", "os = \"linux\"", "--with", "frozen"]);
    assert!(ok(&["queue", "taints", "q"]).contains("frozen: channels with os = \"linux\""));
    let explained = ok(&["channel", "explain", "q", "os=linux", "cpu=4"]);
    assert!(explained.contains("willow queue taint q --query 'os = \"linux\"' --remove"), "{explained}");
    let (code, missing) = run(&["queue", "taint", "q", "--none"]);
    assert!(code != Some(0) && missing.contains("willow queue taints"), "{missing}");
    ok(&["queue", "taint", "q", "--query", "os = \"linux\"", "--none"]);
    ok(&["item", "dequeue", "q", "--query", "cpu = 4"]);
    ok(&["counter", "increment", "os=linux", "cpu=4", "--amount", "7"]);
    assert!(ok(&["counter", "get", "os=linux", "cpu=4"]).contains('7'), "not the counter of the queue");
    assert!(ok(&["counter", "get", "_willow_queue_name=q", "os=linux", "cpu=4"]).contains("held"));
    let found = ok(&["item", "query", "q", "state = \"waiting\" count"]);
    assert!(found.contains("write @state"), "{found}");
    assert!(ok(&["item", "query", "q", "count", "--state", "waiting"]).contains("1 in all"));
    ok(&["channel", "delete", "q", "cpu=4", "os=linux"]);
    assert_eq!(run(&["channel", "get", "q", "os=mac"]).0, Some(4));
}

#[test]
fn a_command_runs_while_it_holds_capacity_under_the_limits() {
    let server = start();
    let code = |arguments: &[&str]| willow(&server).args(arguments).output().expect("it runs").status.code();
    assert_eq!(code(&["rule", "create", "one-per-branch", "branch=*", "--limit", "1"]), Some(0));
    // While it runs, there is no capacity for another one.
    let inner = r#"test -n "$WILLOW_HOLD_ID" && "$0" hold run branch=main -E 75 -- true; exit $?"#;
    let mut outer = willow(&server);
    outer.env("WILLOW_SERVER", server.url());
    outer.args(["hold", "run", "branch=main", "--", "sh", "-c", inner, env!("CARGO_BIN_EXE_willow")]);
    assert_eq!(outer.output().expect("it runs").status.code(), Some(75));
    assert_eq!(code(&["hold", "run", "branch=main", "--", "sh", "-c", "exit 3"]), Some(3), "the command's own code");

    // A command can take the slot of an item.
    assert_eq!(code(&["queue", "create", "q"]), Some(0));
    assert_eq!(code(&["item", "enqueue", "q", "a=1"]), Some(0));
    assert_eq!(code(&["rule", "create", "one-item", "_willow_queue_name=q", "--limit", "1"]), Some(0));
    let mut outer = willow(&server);
    outer.env("WILLOW_SERVER", server.url());
    outer.args(["hold", "run", "_willow_queue_name=q", "--", env!("CARGO_BIN_EXE_willow"), "item", "dequeue", "q"]);
    let nothing = outer.output().expect("it runs");
    assert!(!String::from_utf8_lossy(&nothing.stdout).contains("a=1"), "{nothing:?}");
    assert_eq!(code(&["item", "dequeue", "q", "--query", "a = 1"]), Some(0));
    assert_eq!(code(&["counter", "get", "branch=main"]), Some(4), "all is given back");
    assert_eq!(code(&["lock", "acquire", "deploy=web"]), Some(0));
    assert_eq!(code(&["lock", "run", "deploy=web", "--", "true"]), Some(3));
    assert_eq!(code(&["lock", "run", "deploy=web", "--conflict-exit-code", "99", "--", "true"]), Some(99));
}

/// Measures for longer if the machine is too busy to do anything in a short time. Returns the rows, and what stderr says.
fn bench(mut willow: impl FnMut() -> Command, arguments: &[&str]) -> (Vec<serde_json::Value>, String) {
    for duration in ["200ms", "5s", "50s"] {
        let mut command = willow();
        command.env_remove("WILLOW_SERVER").args(["bench", "--output", "json", "--duration", duration]).args(arguments);
        let bench = command.output().expect("the program runs");
        let talk = String::from_utf8_lossy(&bench.stderr).into_owned();
        assert!(bench.status.success(), "{talk}");
        let rows: Vec<serde_json::Value> = serde_json::from_slice(&bench.stdout).expect("data alone on stdout");
        if rows.iter().all(|row| row["per_second"].as_u64() > Some(0)) {
            return (rows, talk);
        }
    }
    panic!("nothing was done in 50 s");
}

#[test]
fn bench_without_a_server_measures_one_of_its_own() {
    let (rows, talk) = bench(|| Command::new(env!("CARGO_BIN_EXE_willow")), &["lock", "batch", "--clients", "2"]);
    assert_eq!((rows[0]["work"].as_str(), rows[1]["work"].as_str()), (Some("lock"), Some("batch")));
    let folder = talk.split_once("its data in ").and_then(|(_, rest)| rest.split_once(' ')).expect("it says where").0;
    assert!(!Path::new(folder).exists(), "{folder} is left behind");
}

#[test]
fn bench_clients_can_share_one_connection() {
    let server = start();
    let (rows, _) = bench(|| willow(&server), &["lock", "queue", "--clients", "8", "--connections", "1"]);
    assert_eq!(rows.len(), 2);
}

#[test]
fn dev_has_sample_data_at_once_and_leaves_nothing_behind() {
    let folder = tempfile::tempdir().expect("a folder");
    let program = env!("CARGO_BIN_EXE_willow");
    let arguments = |_: &Path, address: std::net::SocketAddr| {
        // By way of `env`, so that its temporary folder is where the test can look.
        let set = format!("TMPDIR={}", folder.path().display());
        let listen = format!("--listen={address}");
        Ok(vec![set, program.to_owned(), "dev".to_owned(), listen])
    };
    let mut server = Server::start("env", arguments).expect("it starts");
    let deadline = Instant::now() + Duration::from_secs(60);
    let log = server.dir().join("log");
    while !std::fs::read_to_string(&log).expect("the log").contains("Ctrl-C ends it") {
        assert!(Instant::now() < deadline, "it does not get ready");
        std::thread::sleep(Duration::from_millis(10));
    }
    let said = std::fs::read_to_string(&log).expect("the log");
    assert!(said.contains(&format!("export WILLOW_SERVER={}", server.url())), "not the default address: {said}");
    for (noun, sample) in [("lock", "deploy=web"), ("rule", "one-build-per-branch"), ("queue", "builds")] {
        let list = willow(&server).args([noun, "list"]).output().expect("the program runs");
        assert!(String::from_utf8_lossy(&list.stdout).contains(sample), "{noun}");
    }
    server.stop();
    assert!(std::fs::read_to_string(&log).expect("the log").contains("stopped"));
    assert_eq!(std::fs::read_dir(folder.path()).expect("the folder").count(), 0, "data is left behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guard_is_lost_when_any_of_its_locks_is_taken_away_by_force() {
    let server = start();
    let client = client(&server);
    let options = LockOptions { ttl: Duration::from_secs(15), ..LockOptions::default() };
    let guard = client.lock_all(vec![kv("a=1"), kv("a=2")], options).await.expect("free locks");
    let second = guard.grants()[1].lock;
    client.locks().force_release(second, None, None).await.expect("it is held");
    // The session lives on: without the lock's own heartbeat this would never end.
    tokio::time::timeout(Duration::from_secs(60), guard.lost()).await.expect("the guard notices");
    assert_eq!(guard.lease().valid_until(), None);
}

/// The exit code, or 128 + the signal, as shells have it; within a minute.
fn wait(child: &mut Child) -> Option<i32> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(status) = child.try_wait().expect("it was started") {
            return status.code().or_else(|| status.signal().map(|signal| 128 + signal));
        }
        if Instant::now() > deadline {
            child.kill().expect("it runs");
            panic!("it does not end");
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Ctrl-C, SIGTERM and the end of a terminal end a wait: what it waited for goes to the next client.
#[tokio::test(flavor = "multi_thread")]
async fn a_signal_removes_a_waiting_program_from_the_wait_queue() {
    let server = start();
    let client = client(&server);
    let ok = |arguments: &[&str]| {
        let output = willow(&server).args(arguments).output().expect("the program runs");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    ok(&["queue", "create", "q"]);
    ok(&["rule", "create", "one", "z=*", "--limit", "1"]);
    ok(&["counter", "increment", "z=1"]);
    let held = client.lock(kv("a=b"), LockOptions::default()).await.expect("a free lock");
    let waits: [&[&str]; 3] = [
        &["lock", "run", "--key", "a=b", "--wait", "5m", "--", "true"],
        &["counter", "increment", "z=1", "--wait", "5m"],
        &["item", "dequeue", "q", "--wait", "5m"],
    ];
    for (arguments, (signal, code)) in
        waits.into_iter().zip([(Signal::INT, 130), (Signal::TERM, 143), (Signal::HUP, 129)])
    {
        // A shell that runs the tests in the background may ignore SIGINT.
        let mut program = Command::new("env");
        program.args(["--default-signal", env!("CARGO_BIN_EXE_willow"), "--server", &server.url()]).args(arguments);
        let mut program = program.spawn().expect("the program runs");
        until_one_waits(&server);
        let pid = Pid::from_raw(program.id().cast_signed()).expect("it runs");
        kill_process(pid, signal).expect("it runs");
        assert_eq!(wait(&mut program), Some(code), "{arguments:?}");
    }
    held.release().await.expect("it is held");
    client.lock(kv("a=b"), LockOptions::default()).await.expect("no waiter got it");
    ok(&["counter", "decrement", "z=1"]);
    ok(&["counter", "increment", "z=1"]);
    ok(&["item", "enqueue", "q", "a=b"]);
    let taken = ok(&["item", "dequeue", "q", "-o", "json"]);
    assert!(taken.contains("\"attempt\": 1") || taken.contains("\"attempt\":1"), "{taken}");
}

fn until_one_waits(server: &Server) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let mut stream = TcpStream::connect(server.address()).expect("the server listens");
        write!(stream, "GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").expect("it reads");
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).expect("it answers");
        if metrics.contains("\nwillow_node_waiters 1\n") {
            return;
        }
        assert!(Instant::now() < deadline, "no client waits");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_closed_stdout_ends_the_program_quietly() {
    let server = start();
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    for arguments in [["queue", "create", "q"].as_slice(), &["completion", "bash"]] {
        let writer = writer.try_clone().expect("a pipe");
        let ended = willow(&server).args(arguments).stdout(writer).output().expect("it runs");
        assert_eq!((ended.status.signal(), String::from_utf8_lossy(&ended.stderr).as_ref()), (Some(13), ""));
    }
}

#[test]
fn what_is_granted_to_a_program_that_cannot_say_so_is_given_back() {
    let server = start();
    let run = |arguments: &[&str], stdout: Stdio| {
        willow(&server).args(arguments).stdout(stdout).output().expect("the program runs")
    };
    let ok = |arguments: &[&str]| {
        let output = run(arguments, Stdio::piped());
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    ok(&["queue", "create", "q"]);
    ok(&["item", "enqueue", "q", "a=b"]);
    ok(&["rule", "create", "one", "z=*", "--limit", "1"]);
    let session = ok(&["session", "create", "--ttl", "1h", "-o", "json"]);
    let session: serde_json::Value = serde_json::from_str(&session).expect("JSON");
    let session = session["session"].as_str().expect("an id");
    let grants: [&[&str]; 5] = [
        &["item", "dequeue", "q"],
        &["lock", "acquire", "a=b"],
        &["lock", "acquire", "a=b", "--session", session],
        &["counter", "increment", "z=1"],
        &["counter", "increment", "z=1", "--hold", "1h"],
    ];
    for arguments in grants {
        let full = run(arguments, File::create("/dev/full").expect("Linux").into());
        let (_, closed) = std::io::pipe().expect("a pipe");
        let closed = run(arguments, closed.into());
        assert_eq!((full.status.code(), closed.status.signal()), (Some(1), Some(13)), "{arguments:?}");
    }
    let taken = ok(&["item", "dequeue", "q", "-o", "json"]);
    assert!(taken.contains("\"attempt\": 1"), "{taken}");
    ok(&["lock", "acquire", "a=b"]);
    ok(&["counter", "increment", "z=1"]);
}

#[test]
fn a_call_that_waits_outlasts_a_restart_of_its_server() {
    let mut server = start();
    let created =
        willow(&server).args(["queue", "create", "q"]).stdout(Stdio::null()).status().expect("the program runs");
    assert!(created.success());
    let mut dequeue = willow(&server)
        .args(["item", "dequeue", "q", "--wait", "5m"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program runs");
    until_one_waits(&server);
    server.kill().expect("it runs");
    // The client itself gives up before that.
    let mut talk = BufReader::new(dequeue.stderr.take().expect("piped")).lines();
    assert!(talk.any(|line| line.expect("text").contains("retrying")), "it has ended without a retry");
    server.restart().expect("it starts again");
    let added =
        willow(&server).args(["item", "enqueue", "q", "a=b"]).stdout(Stdio::null()).status().expect("the program runs");
    assert!(added.success());
    let output = dequeue.wait_with_output().expect("it was started");
    assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("a=b"));
}
