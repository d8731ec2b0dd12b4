//! Spaces, with the real program: on the command line, through `kill -9`, and a thousand at once.

mod partitions;

use std::process::{Command, Output};

use willow_api::{lock::AcquireRequest, page::Query, queue::CreateQueueRequest, space::CreateSpaceRequest};
use willow_client::{Client, Options};
use willow_harness::Server;
use willow_model::{KeyValues, Origin};

/// Empty spaces in the test of their memory, and how much more a server may use with them.
const MANY: usize = 1000;
const MANY_BYTES: u64 = 200 << 20;

fn start() -> Server {
    Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts")
}

/// Runs the program in a space.
fn willow(server: &Server, space: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_willow"));
    command.args(["--server", &server.url()]).env("WILLOW_SPACE", space).args(arguments);
    command.output().expect("it runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn client(server: &Server, space: Option<&str>) -> Client {
    let space = space.map(str::to_owned);
    Client::with_options(&server.url(), Options { space, ..Options::default() }).expect("a URL")
}

async fn token(client: &Client) -> u64 {
    let key_values = KeyValues::parse(Origin::User, "deploy=api").expect("well-formed");
    let request =
        AcquireRequest { key_values: Some(key_values.into()), ttl_ms: Some(3_600_000), ..AcquireRequest::default() };
    client.locks().acquire(&request).await.expect("it is free in this space").locks[0].token.0
}

#[test]
fn a_space_is_one_option_and_a_missing_one_says_what_to_do() {
    let server = start();
    let missing = willow(&server, "team-a", &["queue", "create", "tests"]);
    assert!(!missing.status.success());
    assert!(text(&missing.stderr).contains("willow space create"), "{}", text(&missing.stderr));
    let run = |space: &str, arguments: &[&str]| {
        let output = willow(&server, space, arguments);
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        text(&output.stdout)
    };
    run("", &["space", "create", "team-a"]);
    run("team-a", &["queue", "create", "tests"]);
    assert!(run("team-a", &["queue", "list"]).contains("tests"));
    assert!(!run("", &["queue", "list"]).contains("tests"));
    assert!(run("", &["--space", "team-a", "queue", "list"]).contains("tests"));
    run("", &["queue", "create", "builds"]);
    let all = run("-", &["queue", "list", "order by _willow_queue_name", "--all"]);
    let rows: Vec<Vec<&str>> = all.lines().map(|line| line.split_whitespace().take(2).collect()).collect();
    assert_eq!(rows, [["space", "name"], ["default", "builds"], ["team-a", "tests"]], "{all}");
    let refused = willow(&server, "-", &["queue", "get", "tests"]);
    assert!(text(&refused.stderr).contains("name one space"), "{}", text(&refused.stderr));
    // Commands for the whole cluster work in every space.
    let spaces = run("team-a", &["space", "list"]);
    assert!(spaces.contains("default") && spaces.contains("team-a"), "{spaces}");
    let first = willow(&server, "", &["space", "list", "--limit", "1"]);
    assert!(!text(&first.stdout).contains("team-a"));
    let note = text(&first.stderr);
    let (_, token) = note.trim().split_once("--page-token ").expect("there are more");
    let rest = run("", &["space", "list", "--page-token", token]);
    assert!(rest.contains("team-a") && !rest.contains("default"), "{rest}");
    run("team-a", &["cluster", "status"]);
    run("", &["space", "delete", "team-a"]);
    assert!(!run("", &["space", "list"]).contains("team-a"));
    assert!(!willow(&server, "team-a", &["queue", "list"]).status.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn spaces_survive_kill_dash_nine_and_tokens_never_return() {
    let mut server = start();
    let create = CreateSpaceRequest { name: "a".to_owned(), request_id: None };
    client(&server, None).create_space(&create).await.expect("a new space");
    let first = token(&client(&server, Some("a"))).await;
    client(&server, Some("a")).queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    server.kill().expect("it runs");
    server.restart().expect("it starts again");
    client(&server, Some("a")).queue("q").get().await.expect("the queue is still there");
    assert!(client(&server, None).queue("q").get().await.is_err());

    client(&server, None).delete_space("a").await.expect("it is deleted");
    server.kill().expect("it runs");
    server.restart().expect("it starts again");
    assert!(client(&server, Some("a")).queue("q").get().await.is_err());
    client(&server, None).create_space(&create).await.expect("a new space");
    assert!(token(&client(&server, Some("a"))).await > first);
}

#[test]
fn chosen_spaces_are_backed_up_and_restored() {
    let server = start();
    for space in ["team-a", "team-b"] {
        assert!(willow(&server, "", &["space", "create", space]).status.success());
        assert!(willow(&server, space, &["queue", "create", "tests"]).status.success());
    }
    let file = server.dir().join("backup").display().to_string();
    let back_up = |space: &str, more: &[&str]| {
        let output = willow(&server, space, &[&["cluster", "backup", "--file", &file], more].concat());
        let first_word = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
        (text(&output.stdout).lines().map(first_word).collect::<Vec<_>>(), text(&output.stderr))
    };
    let (shown, error) = back_up("", &["--space", "team-a", "--space", "team-c"]);
    assert!(
        shown.is_empty() && error.contains("there is no space team-c") && error.contains("willow space list"),
        "{error}"
    );
    assert!(!std::path::Path::new(&file).exists());
    assert_eq!(back_up("", &["--space", "team-b", "--space", "default"]).0, ["name", "default", "team-b"]);
    // The variable chooses the space of other commands, but not of a backup.
    assert_eq!(back_up("team-a", &[]).0, ["name", "default", "team-a", "team-b"]);

    let restored = Server::start_willow(env!("CARGO_BIN_EXE_willow"), |dir, address| {
        let (data, listen) = (dir.join("data").display().to_string(), address.to_string());
        let options = ["--data-dir", &data, "--listen", &listen, "--restore", &file, "--restore-space", "team-a"];
        Ok(std::iter::once("server").chain(options).map(str::to_owned).collect())
    });
    let restored = restored.expect("the server starts");
    assert!(text(&willow(&restored, "team-a", &["queue", "list"]).stdout).contains("tests"));
    assert!(!willow(&restored, "team-b", &["queue", "list"]).status.success());
    while !restored.log().contains("willow listens") {
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    let log = restored.log();
    let table: Vec<&str> = log.lines().skip_while(|line| *line != "restored:").take(4).collect();
    assert!(matches!(&*table, [_, head, space, ""] if head.contains("time") && space.contains("team-a")), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_empty_spaces_take_little_memory() {
    let server = start();
    let client = client(&server, None);
    let memory = || server.resident_bytes().expect("it runs");
    let before = memory();
    let mut creating = tokio::task::JoinSet::new();
    for number in 0..MANY {
        let client = client.clone();
        let create = CreateSpaceRequest { name: format!("space-{number}"), request_id: None };
        creating.spawn(async move { client.create_space(&create).await });
    }
    while let Some(created) = creating.join_next().await {
        created.expect("no panic").expect("a new space");
    }
    assert_eq!(client.spaces().await.expect("a list").spaces.len(), MANY + 1);
    let in_all = self::client(&server, Some("-"));
    let everywhere = in_all.queues().query(&Query { count: true, ..Query::default() }).await.expect("a page");
    assert_eq!(everywhere.count.map(|count| (count.total, count.exact)), Some((0, true)));
    let more = memory().saturating_sub(before);
    assert!(more < MANY_BYTES, "{more} bytes for {MANY} spaces");
}

#[test]
fn the_queues_of_a_space_share_its_limit_on_data() {
    let mut server = start();
    let run = |server: &Server, line: &str| {
        let output = willow(server, "a", &line.split(' ').collect::<Vec<_>>());
        (output.status.success(), text(&output.stdout) + &text(&output.stderr))
    };
    let enqueue =
        |server: &Server, queue: &str| run(server, &format!("item enqueue {queue} n=1 --data \"{:x<1998}\"", ""));
    for line in ["space create a", "space update a --max-bytes 5000", "queue create x", "queue create y"] {
        assert!(run(&server, line).0, "{line}");
    }
    assert!(enqueue(&server, "x").0 && enqueue(&server, "y").0);
    // The backup writes a snapshot, so the limit does not come from the log after the restart.
    assert!(run(&server, "cluster backup --file -").0);
    server.kill().expect("it runs");
    server.restart().expect("it starts");
    let (is_added, said) = enqueue(&server, "y");
    assert!(!is_added && said.contains("the space is full"), "{said}");
    let listed: serde_json::Value = serde_json::from_str(&run(&server, "space list -o json").1).expect("JSON");
    assert_eq!((&listed[0]["data_bytes"], &listed[0]["max_bytes"]), (&4000.into(), &5000.into()));
    assert_eq!((&listed[1]["data_bytes"], listed[1].get("max_bytes")), (&0.into(), None));

    assert!(run(&server, "space update a --max-bytes unlimited").0 && enqueue(&server, "y").0);
    assert!(run(&server, "changes").1.contains("max_bytes"));

    assert!(run(&server, "queue isolate y").0 && run(&server, "space update a --max-bytes 4000").0);
    assert!(enqueue(&server, "y").1.contains("the space is full"), "the limit follows an isolated queue");
    assert!(run(&server, "space update y --max-bytes 9000").0 && run(&server, "space update a --max-bytes 1").0);
    assert!(enqueue(&server, "y").0, "unless it has its own");
}
