//! What producers see: results, progress, delays and dependencies.

use std::{
    process::{Child, Command, Output, Stdio},
    thread,
    time::Duration,
};

use willow_harness::Server;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

struct Willow(Server);

impl Willow {
    fn start() -> Self {
        let willow = Self(Server::willow(PROGRAM).expect("the server starts"));
        willow.ok(&["queue", "create", "q", "--backoff", "0s"]);
        willow
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(PROGRAM);
        command.env("WILLOW_SERVER", self.0.url()).args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// The exit code, and what the command wrote to stdout and stderr.
    fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        said(self.command(arguments).output().expect("the program runs"))
    }

    /// What a command that succeeds writes to stdout.
    #[track_caller]
    fn ok(&self, arguments: &[&str]) -> String {
        let (code, stdout, stderr) = self.run(arguments);
        assert_eq!(code, 0, "{arguments:?}: {stderr}");
        stdout
    }

    fn start_command(&self, arguments: &[&str]) -> Child {
        self.command(arguments).spawn().expect("the program runs")
    }

    /// Runs this script for each item that is there.
    fn work(&self, script: &str) -> String {
        let give_up = ["item", "work", "q", "--until-empty", "--give-up-on", "65", "--", "sh", "-c", script];
        let (code, _, stderr) = self.run(&give_up);
        assert_eq!(code, 0, "{stderr}");
        stderr
    }
}

fn said(output: Output) -> (i32, String, String) {
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr))
}

#[test]
fn the_result_of_the_work_is_printed_and_is_the_exit_code() {
    let willow = Willow::start();
    for (script, code, printed, because) in [
        (r#"echo '{"pages": 3.10}' > "$WILLOW_OUTPUT""#, 0, "{\"pages\": 3.10}\n", ""),
        ("echo two words > $WILLOW_OUTPUT", 0, "two words\n", ""),
        ("true", 0, "", ""),
        ("echo log 7 > $WILLOW_OUTPUT; echo no such image >&2; exit 65", 65, "log 7\n", "exit code 65: no such image"),
    ] {
        let waiting = willow.start_command(&["item", "enqueue", "q", "job=report", "--wait", "5m"]);
        while !willow.ok(&["item", "list", "q"]).contains("job=report") {
            thread::sleep(Duration::from_millis(100));
        }
        willow.work(script);
        let (exit, stdout, stderr) = said(waiting.wait_with_output().expect("it ends"));
        assert_eq!((exit, &*stdout), (code, printed), "{stderr}");
        assert!(stderr.contains(because), "{stderr}");
        let (exit, stdout, _) = willow.run(&["item", "result", "q", "job=report"]);
        assert_eq!((exit, &*stdout), (code, printed), "later");
    }
    assert!(willow.ok(&["dead-letter", "list", "q"]).contains("given_up"));
    willow.ok(&["dead-letter", "redrive", "q", "job=report", "--data", "{\"image\": \"right\"}"]);
    assert!(willow.ok(&["item", "get", "q", "job=report"]).contains("right"));
}

#[test]
fn a_command_reports_how_far_it_is() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "job=a"]);
    let (code, _, stderr) = willow.run(&["item", "result", "q", "job=a"]);
    assert!(code == 3 && stderr.contains("no worker has started it yet"), "{stderr}");
    let report = format!("{PROGRAM} item progress 'step 2 of 5' && {PROGRAM} item result q job=a");
    let said = willow.work(&format!("({report}) >&2 || true"));
    assert!(said.contains("it is in flight, step 2 of 5"), "{said}");
    let (code, _, stderr) = willow.run(&["item", "progress", "half"]);
    assert!(code == 2 && stderr.contains("`willow item work`"), "{stderr}");
}

#[test]
fn a_cancelled_command_that_reports_progress_keeps_its_capacity() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "job=a"]);
    let clean_up = format!("{PROGRAM} item progress 'cleaning up' && {PROGRAM} item list q -o json");
    let said = willow.work(&format!("trap '' TERM; ({PROGRAM} item cancel q job=a && {clean_up}) >&2"));
    assert!(said.contains("\"in_flight\""), "{said}");
}

#[test]
fn work_starts_after_a_delay_or_a_dependency() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "build=main"]);
    willow.ok(&["item", "enqueue", "q", "deploy=main", "--priority", "9", "--after", "build=main"]);
    let explained = willow.ok(&["item", "explain", "q", "deploy=main"]);
    assert!(explained.contains("build=main must finish first; it is waiting"), "{explained}");
    let (code, _, stderr) = willow.run(&["item", "enqueue", "q", "a=b", "--at", "tomorrow"]);
    assert!(code == 2 && stderr.contains("08:00"), "{stderr}");
    willow.ok(&["item", "enqueue", "q", "late=1", "--delay", "3h"]);
    willow.ok(&["item", "change", "q", "late=1", "--delay", "0s", "--priority", "5"]);
    let done = willow.work("echo did $WILLOW_KEY_VALUES >&2");
    let done: Vec<&str> = done.lines().filter_map(|line| line.strip_prefix("did ")).collect();
    assert_eq!(done, ["late=1", "build=main", "deploy=main"]);
}

#[test]
fn among_many_items_the_next_and_the_newest_are_found() {
    let willow = Willow::start();
    let rows = "job\n".to_owned() + &"many\n".repeat(40);
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("many.csv");
    std::fs::write(&file, rows).expect("a file");
    willow.ok(&["item", "import", "q", file.to_str().expect("text")]);
    willow.ok(&["item", "enqueue", "q", "job=many", "--priority", "5"]);
    let (_, reasons, place) = willow.run(&["item", "explain", "q", "job=many"]);
    assert!(place.contains("no item is before it"), "{reasons}{place}");
    willow.ok(&["item", "enqueue", "q", "job=many", "--priority", "-5", "--delay", "1h"]);
    let (_, _, newest) = willow.run(&["item", "result", "q", "job=many"]);
    assert!(newest.contains("it waits for its due time or its dependencies"), "{newest}");
}

#[test]
fn the_line_for_a_failure_names_queue_keys_and_attempt() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "job=a"]);
    let said = willow.work("exit 65");
    assert!(said.contains("(job=a) has failed: exit code 65 (queue q, attempt 1)"), "{said}");
}

#[test]
fn a_time_without_a_zone_is_that_of_the_machine() {
    let willow = Willow::start();
    let mut command = willow.command(&["item", "enqueue", "q", "a=b", "--at", "2020-07-01 08:00"]);
    let (code, _, stderr) = said(command.env("TZ", "Asia/Tokyo").output().expect("the program runs"));
    assert!(code == 0 && stderr.contains("2020-07-01T08:00:00+09:00 has passed"), "{stderr}");
}

#[test]
fn the_result_is_that_of_the_same_key_values() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "report=sales"]);
    willow.work("echo good > $WILLOW_OUTPUT");
    willow.ok(&["item", "enqueue", "q", "report=sales", "region=eu"]);
    willow.work("exit 65");
    assert_eq!(willow.ok(&["item", "result", "q", "report=sales"]).trim(), "good");
    let (code, _, stderr) = willow.run(&["item", "enqueue", "q", "mail=1", "--after", "report=sales", "region=eu"]);
    assert!(code != 0 && stderr.contains("is a dead letter; redrive it first, or set --if-failed"), "{stderr}");
}

#[test]
fn a_result_that_is_not_kept_is_not_a_missing_item() {
    let willow = Willow::start();
    willow.ok(&["queue", "update", "q", "--history-bytes", "0", "--keep-results", "0s", "--keep-records", "0s"]);
    let producer = willow.start_command(&["item", "enqueue", "q", "a=b", "--wait", "1m"]);
    let mut worker = willow.start_command(&["item", "work", "q", "--", "true"]);
    let (code, _, stderr) = said(producer.wait_with_output().expect("it ends"));
    worker.kill().and_then(|()| worker.wait()).expect("it ends");
    assert!(code != 0 && stderr.contains("--keep-records"), "{stderr}");
}

#[test]
fn a_result_that_is_too_large_is_an_error_for_the_producer() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "a=1"]);
    willow.work("seq 200000 > $WILLOW_OUTPUT");
    let (code, stdout, stderr) = willow.run(&["item", "result", "q", "a=1"]);
    assert!(code != 0 && stdout.is_empty() && stderr.contains("its result was not stored: it has"), "{stderr}");
}

#[test]
fn a_dead_letter_is_redriven_without_its_dependency_only_on_request() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "build=1"]);
    willow.ok(&["item", "enqueue", "q", "deploy=1", "--after", "build=1"]);
    willow.work("exit 65");
    let (code, _, stderr) = willow.run(&["dead-letter", "redrive", "q", "deploy=1"]);
    assert!(code != 0 && stderr.contains("is a dead letter; redrive it first, or set --if-failed"), "{stderr}");
    willow.ok(&["dead-letter", "redrive", "q", "deploy=1", "--if-failed", "continue"]);
    assert!(willow.work("echo did $WILLOW_KEY_VALUES >&2").contains("did deploy=1"));
}

#[test]
fn a_dequeue_follows_the_pick_and_the_limit_of_its_query() {
    let willow = Willow::start();
    for channel in ["n=a", "n=a", "n=a", "n=b"] {
        willow.ok(&["item", "enqueue", "q", channel]);
    }
    let taken = willow.ok(&["item", "dequeue", "q", "--query", "pick round robin \"c\" limit 2"]);
    assert_eq!((taken.matches("n=a").count(), taken.matches("n=b").count()), (1, 1), "{taken}");
    let (code, _, stderr) = willow.run(&["item", "dequeue", "q", "--query", "pick random", "--order", "priority"]);
    assert!(code == 2 && stderr.contains("two different orders"), "{stderr}");
}

#[test]
fn a_redrive_says_which_dead_letters_stay() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "build=1"]);
    willow.ok(&["item", "enqueue", "q", "deploy=1", "--after", "build=1"]);
    willow.ok(&["item", "cancel", "q", "build=1"]);
    willow.ok(&["item", "enqueue", "q", "other=1"]);
    willow.work("exit 65");
    let (_, _, stderr) = willow.run(&["dead-letter", "redrive", "q", "--dry-run"]);
    assert!(stderr.contains("would stay") && !stderr.contains("would happen"), "{stderr}");
    let (_, _, stderr) = willow.run(&["dead-letter", "redrive", "q"]);
    assert!(stderr.contains("1 dead letter stays") && !stderr.contains("there are more"), "{stderr}");
    let (code, _, stderr) = willow.run(&["dead-letter", "redrive", "q"]);
    assert!(code != 0 && stderr.contains("of the dead letter deploy=1"), "{stderr}");
}

#[test]
fn capacity_that_is_reserved_for_a_heavy_item_is_explained() {
    let willow = Willow::start();
    willow.ok(&["rule", "create", "conc", "tenant=*", "--limit", "3"]);
    for (job, weight) in [("job=first", "1"), ("job=heavy", "3"), ("job=light", "1")] {
        willow.ok(&["item", "enqueue", "q", "tenant=a", job, "--weight", weight]);
    }
    let taken = willow.ok(&["item", "dequeue", "q", "--max-items", "3", "--lease", "1h", "--output", "json"]);
    let taken: serde_json::Value = serde_json::from_str(&taken).unwrap();
    let reserved = "the rest is reserved for an earlier or more urgent request that needs more";
    let why = |job| willow.ok(&["why", "q", "tenant=a", job]);
    assert!(why("job=light").contains(&format!("(1 of 3 in use; {reserved})")), "{}", why("job=light"));
    assert!(why("job=heavy").contains("(1 of 3 in use)"), "{}", why("job=heavy"));
    let explained = willow.ok(&["channel", "explain", "q", "tenant=a", "job=light"]);
    assert!(explained.contains("the rest is reserved for 1 waiting ahead of it"), "{explained}");
    // An increment passes the reservation only while that waits for an item in flight.
    willow.ok(&["counter", "increment", "tenant=a"]);
    willow.ok(&["item", "ack", "q", "tenant=a", "job=first", taken["items"][0]["lease_token"].as_str().unwrap()]);
    let (code, _, stderr) = willow.run(&["counter", "increment", "tenant=a"]);
    assert!(code == 3 && stderr.contains(reserved), "{stderr}");
}

#[test]
fn deleting_a_limit_names_the_isolated_queues() {
    let willow = Willow::start();
    willow.ok(&["rule", "create", "conc", "tenant=*", "--limit", "3"]);
    willow.ok(&["override", "create", "conc", "small", "tenant=a", "--limit", "1"]);
    willow.ok(&["queue", "isolate", "q", "--copy-rules"]);
    willow.ok(&["queue", "create", "other"]);
    for command in [&["override", "delete", "conc", "small"][..], &["rule", "delete", "conc"]] {
        let (code, _, stderr) = willow.run(command);
        assert!(code == 0 && stderr.contains("which this does not change: q\n"), "{stderr}");
    }
}

#[test]
fn replacing_a_rule_of_another_name_is_noted() {
    let willow = Willow::start();
    let ensure = |name| willow.run(&["rule", "create", name, "tenant=*", "--limit", "3", "--if-missing"]).2;
    assert_eq!([ensure("first"), ensure("first")], ["", ""]);
    assert!(ensure("second").contains("the rule \"first\" had these key values and this window"));
}

#[test]
fn a_misspelt_dependency_is_noted_beside_a_valid_one() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "stage=deploy"]);
    let (code, _, stderr) =
        willow.run(&["item", "enqueue", "q", "a=1", "--after", "stage=deploy", "--after", "stage=biuld"]);
    assert!(code == 0 && stderr.contains("does not wait for stage=biuld") && !stderr.contains("deploy"), "{stderr}");
}

#[test]
fn the_latest_time_also_bounds_the_first_debounce_delay() {
    let willow = Willow::start();
    willow.ok(&["item", "enqueue", "q", "a=1", "--debounce", "5d", "--at-the-latest", "3h"]);
    let due = |query: &str| willow.ok(&["item", "list", "q", query, "--output", "jsonl"]).lines().count();
    assert_eq!((due("@due_in_ms > 7200000"), due("@due_in_ms > 10800000")), (1, 0));
}

#[test]
fn an_item_that_exceeds_a_limit_is_reported_and_blocks_nothing() {
    let willow = Willow::start();
    willow.ok(&["rule", "create", "db", "pool=db", "--limit", "2"]);
    let (code, _, stderr) = willow.run(&["item", "enqueue", "q", "pool=db", "--weight", "5"]);
    assert!(code == 0 && stderr.contains("exceeds a limit of 2"), "{stderr}");
    willow.ok(&["item", "enqueue", "q", "pool=db", "--data", "\"light\""]);
    assert!(willow.ok(&["item", "dequeue", "q", "--output", "json"]).contains("light"));
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("heavy.csv");
    std::fs::write(&file, "pool\ndb\n").expect("a file");
    let (_, _, stderr) = willow.run(&["item", "import", "q", file.to_str().expect("text"), "--weight", "9"]);
    assert!(stderr.contains("cannot start until it is raised: 1, the first in line 2"), "{stderr}");
}

#[test]
fn buckets_show_long_values() {
    let willow = Willow::start();
    willow.ok(&["rule", "create", "running", "sha=*", "--limit", "1"]);
    willow.ok(&["rule", "create", "hourly", "url=*", "--limit", "1", "--per", "1h"]);
    willow.ok(&["rule", "create", "stopped", "branch=*", "--limit", "0"]);
    let (sha, url, branch) = ("a".repeat(64), "b".repeat(4096), "c".repeat(200));
    willow.ok(&["counter", "increment", &format!("sha={sha}"), "--hold", "1h"]);
    willow.ok(&["item", "enqueue", "q", &format!("url={url}")]);
    willow.ok(&["item", "enqueue", "q", &format!("branch={branch}")]);
    willow.ok(&["item", "dequeue", "q"]);
    willow.ok(&["item", "cancel", "q", &format!("url={url}")]);
    let buckets = willow.ok(&["bucket", "list", "--output", "json"]);
    assert!(buckets.contains(&sha) && buckets.contains(&url), "{buckets}");
    assert_eq!(willow.ok(&["bucket", "list", &format!("sha = \"{sha}\""), "--output", "jsonl"]).lines().count(), 1);
    let overview = willow.ok(&["overview", "--output", "json"]);
    assert!(overview.contains(&sha) && overview.contains(&branch) && !overview.contains('…'), "{overview}");
    willow.ok(&["overview"]);
}
