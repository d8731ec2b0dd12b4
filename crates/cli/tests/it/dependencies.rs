//! Items with dependencies: in exports, and in `willow why`.

use serde_json::Value;
use willow_harness::Server;

use crate::import::{PROGRAM, call, ok, write};

#[track_caller]
fn run(server: &Server, line: &str) -> (String, String) {
    ok(server, &line.split(' ').collect::<Vec<_>>())
}

fn get(server: &Server, queue: &str, stage: &str) -> Value {
    serde_json::from_str(&run(server, &format!("item get {queue} stage={stage} -o json")).0).expect("JSON")
}

#[test]
fn an_export_keeps_the_delay_and_the_options_of_a_dependent() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    run(&server, "queue create old");
    run(&server, "item enqueue old stage=build");
    run(&server, "item enqueue old stage=test --after stage=build");
    run(
        &server,
        "item enqueue old stage=deploy --after stage=build --delay 5h --expires-in 9h --weight 3 --max-attempts 7",
    );
    assert!(get(&server, "old", "test")["due_in_ms"].is_null());
    assert!(ok(&server, &["item", "list", "old", "@due_in_ms > 1000"]).0.contains("stage=deploy"));
    for (queue, format) in [("a", "jsonl --all"), ("b", "json --all"), ("c", "json"), ("d", "csv --all")] {
        let file = write(folder.path(), queue, &run(&server, &format!("item list old --data -o {format}")).0);
        run(&server, &format!("queue create {queue} --in-order true"));
        ok(&server, &["item", "import", queue, &file]);
        let (old, new) = (get(&server, "old", "deploy"), get(&server, queue, "deploy"));
        assert_eq!(new["after"][0], get(&server, queue, "build")["id"], "{format}");
        assert!(new["due_in_ms"].as_u64() > Some(4 * 3_600_000) && new["expires_in_ms"].is_u64(), "{format}: {new}");
        for field in ["weight", "max_attempts", "backoff", "in_order", "content_type", "lease_ms"] {
            assert_eq!(new[field], old[field], "{field} as {format}");
        }
    }
    let part = ok(&server, &["item", "list", "old", "stage = \"test\"", "--data", "-o", "csv"]).0;
    let stderr = ok(&server, &["item", "import", "a", &write(folder.path(), "part", &part)]).1;
    assert!(stderr.contains("neither in the file nor in the queue: 1, the first in line 2"), "{stderr}");
}

#[test]
fn an_export_keeps_the_dependencies_of_dead_letters() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    run(&server, "queue create old");
    run(&server, "item enqueue old stage=build --max-attempts 1");
    run(&server, "item enqueue old stage=deploy --after stage=build --delay 5h");
    let taken: Value = serde_json::from_str(&run(&server, "item dequeue old --lease 1h -o jsonl").0).expect("JSON");
    let token = taken["lease_token"].to_string();
    run(&server, &format!("item nack old stage=build {}", token.trim_matches('"')));
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while !run(&server, "dlq list old").0.contains("stage=deploy") {
        assert!(std::time::Instant::now() < deadline, "the dependent is dead-lettered");
    }
    for format in ["jsonl", "json", "csv"] {
        let file = write(folder.path(), format, &run(&server, &format!("dlq list old --all --data -o {format}")).0);
        run(&server, &format!("queue create {format}"));
        ok(&server, &["item", "import", format, &file]);
        assert_eq!(get(&server, format, "deploy")["after"][0], get(&server, format, "build")["id"], "{format}");
        assert!(get(&server, format, "deploy")["due_in_ms"].as_u64() > Some(4 * 3_600_000), "{format}");
    }
}

#[test]
fn an_import_lets_no_item_overtake_a_refused_one() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    run(&server, "queue create q --in-order true");
    // The last two are in another request than the first.
    let lines = [
        r#"{"key_values": {"s": "deploy"}, "after": [{"item": "0190163d-8694-739b-aea5-966c26f8ad96"}]}"#,
        r#"{"key_values": {"s": "deploy"}}"#,
        r#"{"key_values": {"s": "other"}, "after": [{"key_values": {"s": "biuld"}}]}"#,
    ];
    let last = [lines[1], r#"{"key_values": {"s": "verify"}, "after": [{"key_values": {"s": "deploy"}}]}"#];
    let text = [&lines[..], &vec![r#"{"key_values": {"s": "filler"}}"#; 1000], &last].concat().join("\n");
    let (is_ok, _, stderr) = call(&server, &["item", "import", "q", &write(folder.path(), "items", &text)]);
    assert!(!is_ok && stderr.contains("1001 added, 4 refused"), "{stderr}");
    assert!(stderr.contains("line 1005 refused: it depends on the channel of the item in line 1,"), "{stderr}");
    assert!(stderr.contains("line 1004 refused: it is in strict order behind the item in line 1,"), "{stderr}");
    assert!(stderr.contains("nor in its history: 1, the first in line 3"), "{stderr}");
}

#[test]
fn an_export_keeps_an_item_at_the_front() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    run(&server, "queue create old");
    run(&server, "item enqueue old stage=urgent --priority 9");
    run(&server, "item enqueue old stage=moved");
    run(&server, "item front old stage=moved");
    for format in ["jsonl", "json", "csv"] {
        let file = write(folder.path(), format, &run(&server, &format!("item list old --all --data -o {format}")).0);
        run(&server, &format!("queue create {format}"));
        ok(&server, &["item", "import", format, &file]);
        assert!(run(&server, &format!("item dequeue {format}")).0.contains("stage=moved"), "{format}");
    }
}

#[test]
fn why_follows_dependencies_to_the_blocked_item() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    run(&server, "queue create q");
    run(&server, "rule create zero stage=build --limit 0");
    for item in ["lint", "build", "test --after stage=build", "deploy --after stage=lint --after stage=test"] {
        run(&server, &format!("item enqueue q stage={item}"));
    }
    let (stdout, stderr) = run(&server, "why q stage=deploy");
    let start = "stage=deploy waits for its dependency stage=test (1 of 2)\n\
                 stage=test waits for its dependency stage=build\n\
                 stage=build waits for the limit zero";
    assert!(stdout.starts_with(start) && stderr.is_empty(), "{stdout}{stderr}");
    let why: Value = serde_json::from_str(&run(&server, "why q stage=deploy -o json").0).expect("JSON");
    assert_eq!(why["blocked_dependency"]["links"][0]["limit"]["rule_name"], "zero");
    for (stage, can_start) in [("lint", true), ("build", false), ("deploy", false)] {
        let stderr = run(&server, &format!("item explain q stage={stage}")).1;
        assert_eq!(stderr.contains("starts a worker"), can_start, "{stage}: {stderr}");
    }
}
