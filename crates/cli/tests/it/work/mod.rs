//! `willow item work`, with real processes, and `Worker::run` of the client.

mod partitioned;
mod pipeline;
mod push;
mod run;
mod rust;
pub(crate) mod scripts;

use std::{
    io::{BufRead as _, BufReader},
    os::unix::fs::PermissionsExt as _,
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use willow_api::{
    item::{EnqueueRequest, Item, ItemState, NewItem, RawJson},
    limiter::Limit,
    queue::{Backoff, CreateQueueRequest, ItemDefaults},
};
use willow_client::Client;
use willow_harness::Server;
use willow_model::{KeyValues, Origin};
use willow_query::Query;

struct Jobs {
    server: Server,
    client: Client,
}

impl Jobs {
    async fn start() -> Self {
        let server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
        let client = Client::new(&server.url()).expect("a URL");
        // A failed item is not retried during a test, however long the test takes.
        let backoff = Backoff { initial_ms: Some(3_600_000), max_ms: Some(3_600_000), ..Backoff::default() };
        let defaults = ItemDefaults { backoff: Some(backoff), ..ItemDefaults::default() };
        let create = CreateQueueRequest { defaults: Some(defaults), ..CreateQueueRequest::new("jobs") };
        client.queues().create(&create).await.expect("a new queue");
        Self { server, client }
    }

    async fn add(&self, key_values: &str, data: &str) {
        let key_values = KeyValues::parse(Origin::User, key_values).expect("well-formed");
        let data = Some(RawJson(serde_json::from_str(data).expect("JSON")));
        let item: EnqueueRequest = NewItem { data, ..NewItem::new(key_values) }.into_request(None);
        self.client.queue("jobs").items().enqueue(&item).await.expect("it is added");
    }

    async fn items(&self) -> Vec<Item> {
        let items = self.client.queue("jobs").items();
        items.query_all(Query::default()).collect().await.expect("the items")
    }

    /// Waits until the items are as wanted.
    async fn until(&self, what: &str, is_so: impl Fn(&[Item]) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_so(&self.items().await) {
            assert!(Instant::now() < deadline, "{what}: {:?}", self.items().await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn work(&self, options: &[&str], command: &[&str]) -> Command {
        // A shell that runs the tests in the background may ignore SIGINT.
        let mut work = Command::new("env");
        work.args(["--default-signal", env!("CARGO_BIN_EXE_willow"), "--server", &self.server.url()]);
        work.args(["item", "work", "jobs"]).args(options).arg("--").args(command);
        work
    }

    /// Starts a worker, and waits until its command has written a line.
    fn started(&self, options: &[&str], script: &str) -> Child {
        let mut work = self.work(options, &["sh", "-c", script]);
        let mut work = work.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
        let mut line = String::new();
        BufReader::new(work.stdout.take().expect("piped")).read_line(&mut line).expect("a line");
        assert_eq!(line, "started\n");
        work
    }
}

fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).expect("it runs");
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_item_runs_its_command_and_the_exit_code_counts() {
    let jobs = Jobs::start().await;
    for branch in ["main", "dev", "bad"] {
        jobs.add(&format!("branch={branch}"), &format!("{{\"of\":\"{branch}\"}}")).await;
    }
    let script = r#"echo "$WILLOW_QUEUE $WILLOW_KEY_branch $(cat) $WILLOW_ATTEMPT"; test $WILLOW_KEY_branch != bad"#;
    let output = jobs.work(&["--until-empty", "-c", "2"], &["sh", "-c", script]).output().expect("it runs");
    assert!(output.status.success(), "{}", errors(&output));
    let text = String::from_utf8(output.stdout.clone()).expect("text");
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, [r#"jobs bad {"of":"bad"} 1"#, r#"jobs dev {"of":"dev"} 1"#, r#"jobs main {"of":"main"} 1"#]);
    assert!(errors(&output).contains("2 done, 1 failed"), "{}", errors(&output));
    let left = jobs.items().await;
    let [failed] = &left[..] else { panic!("{left:?}") };
    assert_eq!((failed.attempts, failed.reason.as_deref()), (1, Some("exit code 1")));
}

/// CI systems set the variable, whatever is in it. A worker does not pass on its own trace.
#[tokio::test(flavor = "multi_thread")]
async fn commands_continue_the_trace_of_their_item() {
    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let jobs = Jobs::start().await;
    for (n, trace) in [("n=1", TRACE), ("n=2", "nonsense"), ("n=3", "")] {
        let mut enqueue = Command::new(env!("CARGO_BIN_EXE_willow"));
        enqueue.args(["--server", &jobs.server.url(), "item", "enqueue", "jobs", n]).env("TRACEPARENT", trace);
        let output = enqueue.output().expect("it runs");
        assert!(output.status.success(), "{}", errors(&output));
    }
    let script = r#"echo "$WILLOW_KEY_n ${TRACEPARENT-none}""#;
    let mut work = jobs.work(&["--until-empty"], &["sh", "-c", script]);
    let output = work.env("TRACEPARENT", TRACE.replace("4bf", "111")).output().expect("it runs");
    let text = String::from_utf8(output.stdout).expect("text");
    assert_eq!(text, format!("1 {TRACE}\n2 none\n3 none\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn free_slots_take_new_items_while_a_command_runs() {
    let jobs = Jobs::start().await;
    jobs.add("a=first", "0").await;
    let other = jobs.server.dir().join("other");
    // The first command ends only after another one has run.
    let script = format!(
        "if test $WILLOW_KEY_a = first; then echo started; else touch '{0}'; fi; while ! test -e '{0}'; do sleep 0.02; done",
        other.display()
    );
    let work = jobs.started(&["--until-empty", "-c", "3"], &script);
    // Until then, the other slots have found nothing.
    tokio::time::sleep(Duration::from_millis(500)).await;
    jobs.add("a=second", "0").await;
    let output = work.wait_with_output().expect("it ends by itself");
    assert!(output.status.success(), "{}", errors(&output));
    assert!(errors(&output).contains("2 done, 0 failed"), "{}", errors(&output));
    assert!(jobs.items().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reason_of_a_failure_has_the_last_lines_of_stderr() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "0").await;
    let script = r"seq 1000 >&2; printf '\033[31mno network\033[0m\nexit at once\n' >&2; exit 3";
    let output = jobs.work(&["--until-empty"], &["sh", "-c", script]).output().expect("it runs");
    assert!(errors(&output).contains("\n1000\n\u{1b}[31mno network"), "{}", errors(&output));
    let reason = jobs.items().await[0].reason.clone().unwrap_or_default();
    assert!(reason.starts_with("exit code 3: …"), "{reason}");
    assert!(reason.ends_with(" | 999 | 1000 | no network | exit at once") && reason.len() <= 256, "{reason}");
}

/// Others may add items with key values that no command can get, or that look like others.
#[tokio::test(flavor = "multi_thread")]
async fn hostile_key_values_stop_no_worker_and_hide_nothing() {
    let jobs = Jobs::start().await;
    for key_values in [r#"{"a": "x\u0000"}"#, r#"{"a": "2", "b_c": "real", "b-c": "forged", "b.c": "forged"}"#] {
        let key_values: KeyValues = serde_json::from_str(key_values).expect("key values");
        let item = NewItem { max_attempts: Some(Limit::At(1)), ..NewItem::new(key_values) };
        jobs.client.queue("jobs").items().enqueue(&item.into_request(None)).await.expect("it is added");
    }
    let output = jobs.work(&["--until-empty"], &["sh", "-c", "echo $WILLOW_KEY_b_c"]).output().expect("it runs");
    assert!(output.status.success(), "{}", errors(&output));
    assert_eq!(String::from_utf8_lossy(&output.stdout), "real\n");
    assert!(errors(&output).contains("1 done, 1 failed"), "{}", errors(&output));
    let dead = jobs.client.queue("jobs").dead_letters().query(&Query::default()).await.expect("the dead letters");
    let reason = dead.items[0].reason.as_deref().unwrap_or_default();
    assert!(reason.starts_with("the command cannot get these key values"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_values_of_a_key_take_turns() {
    let jobs = Jobs::start().await;
    for (namespace, count) in [("a", 6), ("b", 2)] {
        for number in 0..count {
            jobs.add(&format!("namespace={namespace} number={number}"), "0").await;
        }
    }
    let options = ["--until-empty", "--fair", "namespace", "--fair-weight", "a=2"];
    let output = jobs.work(&options, &["sh", "-c", "echo $WILLOW_KEY_namespace"]).output().expect("it runs");
    assert!(output.status.success(), "{}", errors(&output));
    let turns = String::from_utf8(output.stdout).expect("text").replace('\n', "");
    assert!(["aabaabaa", "baabaaaa"].contains(&&*turns), "{turns}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_a_cancelled_item_is_stopped() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    // The test is over long before the first heartbeat is due.
    let work = jobs.started(&["--lease", "1h"], "echo started; exec sleep 1000");
    let item = jobs.items().await[0].id;
    jobs.client.queue("jobs").items().cancel(item).await.expect("it is there");
    jobs.until("nothing comes back", <[Item]>::is_empty).await;
    signal(&work, Signal::TERM);
    let output = work.wait_with_output().expect("it ends, because nothing runs any more");
    assert!(errors(&output).contains("was cancelled"), "{}", errors(&output));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_signal_finishes_what_runs_and_the_second_returns_it() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    jobs.add("a=2", "2").await;
    let go_on = jobs.server.dir().join("go on");
    let script = format!("echo started; while ! test -e '{}'; do sleep 0.02; done", go_on.display());
    let mut work = jobs.started(&[], &script);
    signal(&work, Signal::TERM);
    // The worker writes nothing more until its command ends, so the reader takes only this line.
    let mut note = String::new();
    BufReader::new(work.stderr.as_mut().expect("piped")).read_line(&mut note).expect("a line");
    assert!(note.contains("a second signal"), "{note}");
    std::fs::write(&go_on, "").expect("a file");
    let output = work.wait_with_output().expect("it runs");
    assert!(output.status.success() && errors(&output).contains("1 done, 0 failed"), "{}", errors(&output));
    jobs.until("the other one was not taken", |items| matches!(items, [item] if item.attempts == 0)).await;

    let mut work = jobs.started(&[], "echo started; exec sleep 1000");
    // Signals that come together count as one.
    while work.try_wait().expect("a state").is_none() {
        signal(&work, Signal::INT);
        std::thread::sleep(Duration::from_millis(100));
    }
    let output = work.wait_with_output().expect("it runs");
    assert!(errors(&output).contains("0 done, 0 failed"), "{}", errors(&output));
    jobs.until(
        "it waits again, and lost no attempt",
        |items| matches!(items, [item] if item.state == ItemState::Waiting && item.attempts == 0),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_cannot_start_costs_no_attempt() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    let output = jobs.work(&[], &["/nonexistent/program"]).output().expect("it runs");
    assert!(!output.status.success() && errors(&output).contains("cannot be started"), "{}", errors(&output));
    assert_eq!(jobs.items().await[0].attempts, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_end_of_a_command_ends_the_worker() {
    let jobs = Jobs::start().await;
    for (number, script) in ["exit 126", "exit 127", "kill -KILL $$", "kill -TERM $$", "true"].iter().enumerate() {
        jobs.add(&format!("n={number}"), &format!("\"{script}\"")).await;
    }
    let output = jobs.work(&["--until-empty"], &["sh", "-c", "eval eval $(cat)"]).output().expect("it runs");
    assert!(output.status.success() && errors(&output).contains("1 done, 4 failed"), "{}", errors(&output));
    let mut reasons: Vec<String> = jobs.items().await.into_iter().filter_map(|item| item.reason).collect();
    reasons.sort();
    assert_eq!(reasons, ["exit code 126", "exit code 127", "terminated by SIGKILL", "terminated by SIGTERM"]);
}

/// Sends SIGTERM to a worker that runs this script. When it has exited, the item must not have lost an attempt. If `signals_all`, the
/// supervisor and the command get the signal too, as under systemd.
async fn redeploy(options: &[&str], script: &str, signals_all: bool) {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    let ids = jobs.server.dir().join("ids");
    let mut work = jobs.started(options, &format!("echo $PPID $$ > '{}'; {script}", ids.display()));
    signal(&work, Signal::TERM);
    if signals_all {
        // The worker has noticed the signal when it says so.
        BufReader::new(work.stderr.as_mut().expect("piped")).read_line(&mut String::new()).expect("a line");
    }
    for id in std::fs::read_to_string(ids).expect("a file").split_whitespace().filter(|_| signals_all) {
        kill_process(Pid::from_raw(id.parse().expect("a number")).expect("an id"), Signal::TERM).expect("it runs");
    }
    let output = work.wait_with_output().expect("it runs");
    assert!(output.status.success() && errors(&output).contains("0 done, 0 failed"), "{script}: {}", errors(&output));
    let items = jobs.items().await;
    assert!(matches!(&items[..], [item] if item.state == ItemState::Waiting && item.attempts == 0), "{items:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_to_all_processes_costs_no_attempt() {
    redeploy(&[], "echo started; exec sleep 1000", true).await;
    redeploy(&[], "trap 'exit 1' TERM; echo started; while true; do sleep 0.02; done", true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_the_grace_period_costs_no_attempt() {
    redeploy(&["--grace", "100ms"], "echo started; exec sleep 1000", false).await;
    redeploy(&["--grace", "100ms"], "trap '' TERM; echo started; exec sleep 1000", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_during_a_shutdown_counts() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    let go_on = jobs.server.dir().join("go on");
    let script = format!("echo started; while ! test -e '{}'; do sleep 0.02; done; exit 3", go_on.display());
    let mut work = jobs.started(&["--grace", "1h"], &script);
    signal(&work, Signal::TERM);
    BufReader::new(work.stderr.as_mut().expect("piped")).read_line(&mut String::new()).expect("a line");
    std::fs::write(&go_on, "").expect("a file");
    assert!(work.wait_with_output().expect("it runs").status.success());
    assert_eq!(jobs.items().await[0].reason.as_deref(), Some("exit code 3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_done_before_an_error_counts() {
    let jobs = Jobs::start().await;
    jobs.add("a=1", "1").await;
    jobs.add("a=2", "2").await;
    let script = jobs.server.dir().join("script");
    std::fs::write(&script, "#!/bin/sh\nrm \"$0\"\n").expect("a file");
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    let output = jobs.work(&[], &[script.to_str().expect("text")]).output().expect("it runs");
    assert!(!output.status.success() && errors(&output).contains("1 done, 0 failed"), "{}", errors(&output));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_shows_what_ran_lately() {
    let jobs = Jobs::start().await;
    let willow = |arguments: &[&str]| {
        let mut willow = Command::new(env!("CARGO_BIN_EXE_willow"));
        let output = willow.args(["--server", &jobs.server.url()]).args(arguments).output().expect("it runs");
        assert!(output.status.success(), "{arguments:?}: {}", errors(&output));
        String::from_utf8(output.stdout).expect("text")
    };
    // This waits until the log can have histories.
    assert!(willow(&["queue", "update", "jobs", "--history-bytes", "1MiB"]).contains("1.00 MiB"));
    for branch in ["main", "dev", "bad"] {
        jobs.add(&format!("branch={branch}"), "1").await;
    }
    let script = "test $WILLOW_KEY_branch != bad";
    let output = jobs.work(&["--until-empty"], &["sh", "-c", script]).output().expect("it runs");
    assert!(output.status.success(), "{}", errors(&output));

    let lines = |arguments: &[&str]| willow(arguments).lines().map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(lines(&["history", "list", "jobs"]).len(), 4);
    let failed = lines(&["history", "list", "jobs", "branch prefix \"b\"", "--result", "failed,dead"]);
    assert!(
        failed.len() == 2 && failed[1].contains("branch=bad") && failed[1].ends_with(|id: char| id.is_alphanumeric())
    );
    assert!(failed[1].contains("exit code 1"), "{failed:?}");
    let slowest = lines(&["history", "list", "jobs", "order by _willow_worked_ms desc limit 1"]);
    assert_eq!(slowest.len(), 2);
    let counts = lines(&["history", "count", "jobs"]);
    let words = |line: &str| line.split_whitespace().take(3).collect::<Vec<_>>().join(" ");
    assert_eq!(
        counts.iter().map(|line| words(line)).collect::<Vec<_>>(),
        ["result reason count", "done - 2", "failed exit code"]
    );
    assert_eq!(lines(&["history", "count", "jobs", "--by", "branch", "--result", "done"]).len(), 3);
    let activity = willow(&["queue", "activity", "jobs"]);
    assert!(activity.contains("now") && activity.contains('█') && activity.contains('▒'), "{activity}");
}
