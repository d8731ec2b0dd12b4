//! Files with many items, lists for other programs, and values that a user has typed.

use std::{path::Path, process::Command};

use willow_harness::Server;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

/// Whether a command succeeds, and what it writes to stdout and stderr.
pub(crate) fn call(server: &Server, words: &[&str]) -> (bool, String, String) {
    let output = Command::new(PROGRAM).args(["--server", &server.url()]).args(words).output().expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.success(), text(output.stdout), text(output.stderr))
}

#[track_caller]
pub(crate) fn ok(server: &Server, words: &[&str]) -> (String, String) {
    let (succeeds, stdout, stderr) = call(server, words);
    assert!(succeeds, "{words:?}: {stderr}");
    (stdout, stderr)
}

pub(crate) fn write(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    std::fs::write(&path, text).expect("a file");
    path.display().to_string()
}

#[test]
fn failure_58_a_repeated_import_adds_only_what_is_missing() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    ok(&server, &["queue", "create", "q"]);
    let mut rows: Vec<String> = (0..2500).map(|number| format!("{{\"key_values\":{{\"n\":{number}}}}}")).collect();
    rows.extend(["{\"key_values\":{\"n\":1}}".to_owned(), "{\"key_values\":".to_owned()]);
    let file = write(folder.path(), "items.jsonl", &rows.join("\n"));
    let (succeeds, _, stderr) = call(&server, &["item", "import", "q", &file]);
    assert!(!succeeds && stderr.contains("line 2502: the JSON ends too early"), "{stderr}");
    let count = || ok(&server, &["item", "list", "q", "limit 1 count"]).1;
    assert!(count().contains("0 in all"), "nothing is added before all is checked");
    // Two equal rows are two items.
    rows[2501] = "{\"key_values\":{\"n\":1}}".to_owned();
    let file = write(folder.path(), "items.jsonl", &rows.join("\r\n"));
    assert!(ok(&server, &["item", "import", "q", &file]).1.contains("2502 added"));
    rows[0] = "{\"key_values\":{\"n\":\"new\"}}".to_owned();
    let file = write(folder.path(), "items.jsonl", &rows.join("\n"));
    let again = ok(&server, &["item", "import", "q", &file]).1;
    assert!(again.contains("1 added, 0 refused, 2501 were added in the last ten minutes"), "{again}");
    assert!(count().contains("2503 in all"));
}

#[test]
fn a_refusal_by_the_server_names_the_line_of_the_file() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    ok(&server, &["queue", "create", "q"]);
    // Three calls, and only the server knows time zones and numbers that are too large for other programs.
    let mut rows: Vec<String> = (0..2200).map(|number| format!("{{\"key_values\":{{\"n\":{number}}}}}")).collect();
    rows[1101] = r#"{"key_values":{"n":1},"due_at":"tomorrow"}"#.to_owned();
    let file = write(folder.path(), "items.jsonl", &rows.join("\n"));
    let (succeeds, _, stderr) = call(&server, &["item", "import", "q", &file]);
    assert!(!succeeds && stderr.contains("everything up to line 1000 was added; if you retry"), "{stderr}");
    assert!(stderr.contains("error: line 1102: ") && !stderr.contains("items["), "{stderr}");
    rows[1101] = r#"{"key_values":{"n":1},"delay_ms":99999999999999}"#.to_owned();
    let file = write(folder.path(), "items.jsonl", &rows.join("\n"));
    let stderr = call(&server, &["item", "import", "q", &file]).2;
    assert!(stderr.contains("line 1102 refused: delay_ms is out of bounds"), "{stderr}");
    let table = write(folder.path(), "items.csv", "app,size\nshop,1\n\nblog,{\"n\":1e999}\n");
    let stderr = call(&server, &["item", "import", "q", &table, "--keys", "app"]).2;
    assert!(stderr.contains("error: line 4: the column \"size\": some parsers cannot read this JSON"), "{stderr}");
}

#[test]
fn all_pages_end_at_the_limit_and_are_counted() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    ok(&server, &["queue", "create", "q"]);
    let rows: String = (0..1203).map(|number| format!("{{\"key_values\":{{\"n\":{number}}}}}\n")).collect();
    ok(&server, &["item", "import", "q", &write(folder.path(), "items.jsonl", &rows)]);
    let list = |query: &str, output: &str| ok(&server, &["item", "list", "q", query, "--all", "--output", output]);
    for (output, results) in [("table", "n="), ("json", "\"state\""), ("jsonl", "\"state\""), ("csv", ",waiting,")] {
        for (query, expected, count) in [("limit 2", 2, ""), ("count limit 1101", 1101, "1203 in all"), ("", 1203, "")]
        {
            let (stdout, stderr) = list(query, output);
            assert_eq!(stdout.matches(results).count(), expected, "{query} as {output}");
            assert!(stderr.contains(count) && !stderr.contains("there are more"), "{query} as {output}: {stderr}");
        }
    }
    let query = r#"{"limit": 2, "count": true}"#;
    let (stdout, stderr) = ok(&server, &["item", "list", "q", "--json", query, "--all"]);
    assert!(stdout.matches("n=").count() == 2 && stderr.contains("1203 in all"), "{stdout}{stderr}");
    // `--all` does not override an explicit limit.
    assert!(ok(&server, &["item", "list", "q", "limit 2"]).1.contains("or use --all without `limit`"));
    for job in ["a", "b", "c"] {
        ok(&server, &["rule", "create", job, &format!("job={job}"), "--limit", "1"]);
    }
    let (stdout, stderr) = ok(&server, &["rule", "list", "count limit 2", "--all"]);
    assert!(stdout.matches("job=").count() == 2 && stderr.contains("3 in all"), "{stdout}{stderr}");
}

#[test]
fn an_exported_list_can_be_imported() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    for queue in ["old", "lines", "table"] {
        ok(&server, &["queue", "create", queue]);
    }
    let data = r#"{"wei":1000000000000000000001,"note":"=1+1"}"#;
    ok(&server, &["item", "enqueue", "old", "version=3.10", "note=-x", "--priority", "7", "--data", data]);
    ok(
        &server,
        &[
            "item",
            "enqueue",
            "old",
            r#"version="3.1""#,
            "--if-failed",
            "continue",
            "--after",
            "version=3.10",
            "note=-x",
        ],
    );
    ok(&server, &["item", "enqueue", "old", "version=3.1", "state=new", "--delay", "1h"]);
    let list = |queue: &str, query: &str, output: &str| {
        ok(&server, &["item", "list", queue, query, "--all", "--data", "--output", output]).0
    };
    // The item that waits comes first in the file.
    let exported = |output| list("old", "order by version", output);
    let lines = write(folder.path(), "items.jsonl", &exported("jsonl"));
    ok(&server, &["item", "import", "lines", &lines]);
    let again = ok(&server, &["item", "import", "old", &lines]).1;
    assert!(again.contains("3 items are still in the queue") && again.contains("0 added, 0 refused"), "{again}");
    let table = write(folder.path(), "items.csv", &exported("csv"));
    ok(&server, &["item", "import", "table", &table]);
    for queue in ["lines", "table"] {
        let copied = list(queue, "order by version", "csv");
        let (header, rows) = copied.split_once('\n').expect("a header");
        assert!(header.starts_with("id,") && header.contains("key_values.state,"), "{header}");
        for part in ["3.10", "'-x", "1000000000000000000001", "\"\"\"3.1\"\"\"", ",0,7,"] {
            assert!(rows.contains(part), "{part} in {queue}: {rows}");
        }
        assert_eq!(rows.lines().count(), 3, "{rows}");
        // It waits for the copy, and not for the old item.
        let copy = rows.lines().find(|row| row.contains("wei")).and_then(|row| row.split(',').next()).expect("an id");
        assert!(
            rows.lines().any(|row| row.contains("\"\"\"3.1\"\"\"") && row.contains(&format!("{copy},continue"))),
            "{rows}"
        );
        assert!(list(queue, "version = 3.1", "table").contains("59m"), "{}", list(queue, "", "table"));
    }
}

#[test]
fn a_list_whose_values_all_have_a_comma_is_not_read_as_a_table() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    ok(&server, &["queue", "create", "q"]);
    let file = write(folder.path(), "list.csv", "Customer\nSmith, Jones\nMiller, Inc.\nAcme, Ltd\n");
    let (is_ok, _, stderr) = call(&server, &["item", "import", "q", &file]);
    assert!(!is_ok && stderr.contains("use --header 1"), "{stderr}");
    assert!(ok(&server, &["item", "import", "q", &file, "--keys", "customer"]).1.contains("3 added"));
    assert!(ok(&server, &["item", "list", "q"]).0.contains(r#"customer="Smith, Jones""#));
}

#[test]
fn exported_items_keep_their_order() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    let worked =
        |queue: &str| ok(&server, &["item", "work", queue, "--until-empty", "--", "printenv", "WILLOW_KEY_n"]).0;
    let list = |output| ok(&server, &["item", "list", "old", "--all", "--data", "--output", output]).0;
    let rows: String = (0..12).map(|number| format!("{{\"key_values\":{{\"n\":{number}}}}}\n")).collect();
    for queue in ["old", "jsonl", "csv"] {
        ok(&server, &["queue", "create", queue]);
    }
    ok(&server, &["item", "import", "old", &write(folder.path(), "items.jsonl", &rows)]);
    for output in ["jsonl", "csv"] {
        ok(&server, &["item", "import", output, &write(folder.path(), "exported", &list(output))]);
    }
    let order = worked("old");
    assert!(order.starts_with("0\n1\n2\n") && order.lines().count() == 12, "{order}");
    assert_eq!((worked("jsonl"), worked("csv")), (order.clone(), order));
}

#[test]
fn failure_57_a_value_is_what_was_typed() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    for version in ["3.1", "3.10"] {
        let taken = ok(&server, &["lock", "acquire", &format!("version={version}")]);
        assert!(!taken.1.contains("is different from"), "{}", taken.1);
    }
    // Another program has sent the text.
    ok(&server, &["lock", "acquire", r#"pr="123""#]);
    let hint = ok(&server, &["lock", "acquire", "pr=123"]).1;
    assert!(hint.contains(r#"a client holds the lock 'pr="123"', which is different from pr=123"#), "{hint}");
    ok(&server, &["lock", "acquire", "build=7"]);
    let hint = ok(&server, &["lock", "list", r#"build = "7""#]).1;
    assert!(hint.contains("there is a lock with build = 7"), "{hint}");
    let hint = call(&server, &["lock", "get", r#"build="7""#]).2;
    assert!(hint.contains("there is one with build=7"), "{hint}");
}

#[test]
fn a_hold_without_a_matching_rule_is_explained() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    ok(&server, &["rule", "create", "one", "job=*", "--limit", "1"]);
    ok(&server, &["rule", "create", "pr", r#"pr="7""#, "--limit", "1"]);
    for (pair, says) in [
        ("job=b", ""),
        ("jbo=b", "no rule that you can see limits jbo=b, and none has the key jbo"),
        ("pr=7", r#"there is one for 'pr="7"', which is a different value"#),
    ] {
        let (_, stderr) = ok(&server, &["hold", "run", pair, "--", "true"]);
        assert!(stderr.contains(says) && stderr.is_empty() == says.is_empty(), "{pair}: {stderr}");
    }
}

#[test]
fn a_value_of_the_other_type_is_noted_by_every_command() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let says = |words: &[&str], text: &str| {
        let stderr = call(&server, words).2;
        assert!(stderr.contains(text), "{words:?}: {stderr}");
    };
    ok(&server, &["queue", "create", "q"]);
    ok(&server, &["rule", "create", "pr", "pr=*", "--limit", "1"]);
    ok(&server, &["rule", "create", "build", r#"build="7""#, "--limit", "1"]);
    ok(&server, &["schedule", "set", "q", r#"pr="7""#, "--cron", "0 2 * * *"]);
    ok(&server, &["item", "enqueue", "q", r#"pr="7""#]);
    ok(&server, &["counter", "increment", r#"pr="7""#]);
    let counts = r#"note: there is a counter for 'pr="7"', which is a different value"#;
    says(&["limit", "explain", "pr=7"], counts);
    says(&["limit", "explain", "build=7"], r#"there is one for 'build="7"'"#);
    says(&["counter", "increment", "pr=7"], counts);
    let other = r#"there is one with 'pr="7"', which is a different value"#;
    for command in ["get", "run", "delete"] {
        says(&["schedule", command, "q", "pr=7"], other);
    }
    says(&["rule", "get", "build=7"], r#"there is one with 'build="7"'"#);
    says(&["item", "enqueue", "q", "job=1", "--after", "pr=7"], other);
    says(&["item", "get", "q", "pr=7"], other);
}

#[test]
fn values_that_look_alike_are_named() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let same = "looks the same, but is written with other characters";
    for (held, wanted, says) in [
        ("env=Prod", "env=prod", "env=Prod"),
        ("printer=HP 400 ", "printer=HP 400", "'printer=\"HP 400 \"'"),
        ("city=Ko\u{308}ln", "city=K\u{f6}ln", same),
        ("town=K\u{f6}ln", "town=Ko\u{308}ln", same),
    ] {
        let get = call(&server, &["lock", "get", wanted]).2;
        assert!(get.contains("is not held") && !get.contains("there is one"), "{get}");
        ok(&server, &["lock", "acquire", held]);
        for command in ["get", "acquire"] {
            let stderr = call(&server, &["lock", command, wanted]).2;
            assert!(stderr.contains(says), "{command} {wanted}: {stderr}");
        }
    }
    let list = ok(&server, &["lock", "list", "env = \"PROD\""]).1;
    assert!(list.contains("there is a lock with env = "), "{list}");
}

#[test]
fn set_up_can_run_at_each_start() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let create = ["queue", "create", "q", "--if-missing", "--output", "json", "--max-items"];
    ok(&server, &[&create[..], &["5"]].concat());
    ok(&server, &["queue", "create", "q", "--if-missing", "--backoff", "1h", "--max-backoff", "2h"]);
    let queue = ok(&server, &[&create[..], &["6"]].concat()).0;
    assert!(queue.contains("\"max_items\": 6") && queue.contains("\"initial_ms\": 3600000"), "{queue}");
    ok(&server, &["rule", "create", "r", "job=*", "--limit", "1", "--if-missing"]);
    let rule = ok(&server, &["rule", "create", "r", "job=*", "--limit", "2", "--if-missing"]).0;
    assert!(rule.contains("limit           2"), "{rule}");
    assert!(!call(&server, &["rule", "create", "r", "team=*", "--limit", "2", "--if-missing"]).0);
}

#[test]
fn the_queue_has_what_the_newest_file_says() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    ok(&server, &["queue", "create", "previews", "--updatable", "true"]);
    let import = |version: &str| {
        let file = write(folder.path(), "apps.csv", &format!("app,version\nshop,{version}\nblog,v1\n"));
        ok(&server, &["item", "import", "previews", &file, "--keys", "app"]).1
    };
    let has = |version: &str| ok(&server, &["item", "list", "previews", "--data"]).0.contains(version);
    assert!(import("v1").contains("2 added"));
    assert!(import("v2").contains("1 updated") && has("v2"));
    let back = import("v1");
    assert!(back.contains("1 updated, 1 were added in the last ten minutes") && !has("v2"), "{back}");

    // An exported item that a user has corrected is still in the queue.
    let exported = ok(&server, &["item", "list", "previews", "--all", "--data", "--output", "csv"]).0;
    let file = write(folder.path(), "exported.csv", &exported.replacen("v1", "v3", 1));
    let again = ok(&server, &["item", "import", "previews", &file]).1;
    assert!(again.contains("2 items are still in the queue") && again.contains("1 of them differ"), "{again}");
}

#[test]
fn a_key_of_the_user_adds_an_item_once_and_refuses_other_data() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let folder = tempfile::tempdir().expect("a folder");
    for queue in ["imported", "batch"] {
        ok(&server, &["queue", "create", queue]);
        for data in ["first", "first", "second"] {
            let row = format!(r#"{{"key_values":{{"n":1}},"idempotency_key":"import-1","data":"{data}"}}"#);
            let file = write(folder.path(), "items.jsonl", &row);
            if queue == "imported" {
                let stderr = call(&server, &["item", "import", queue, &file]).2;
                assert_eq!(stderr.contains("has other key values or data"), data == "second", "{stderr}");
            } else {
                let mut command = Command::new(PROGRAM);
                command.args(["--server", &server.url(), "item", "enqueue-batch", queue]);
                let input = std::fs::File::open(&file).expect("the file");
                assert_eq!(command.stdin(input).output().expect("it runs").status.success(), data == "first");
            }
        }
        let listed = ok(&server, &["item", "list", queue, "--data", "--output", "csv"]).0;
        assert!(listed.lines().count() == 2 && listed.contains("first"), "{listed}");
    }
}
