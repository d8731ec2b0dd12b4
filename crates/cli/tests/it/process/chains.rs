//! Commands pass on what they run within, so that the server sees who waits for whom.

use std::{
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use willow_harness::Server;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

fn shell(server: &Server, script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script]).env("willow", PROGRAM).env("WILLOW_SERVER", server.url()).current_dir(server.dir());
    command
}

fn said(server: &Server, script: &str) -> String {
    String::from_utf8_lossy(&shell(server, script).output().expect("a shell").stdout).into_owned()
}

fn wait_for(server: &Server, script: &str, text: &str) -> String {
    let end = Instant::now() + Duration::from_secs(120);
    loop {
        let said = said(server, script);
        if said.contains(text) {
            return said;
        }
        assert!(Instant::now() < end, "`{script}` never says {text:?}, but:\n{said}");
        sleep(Duration::from_millis(50));
    }
}

/// Ends with the test, also if that fails.
struct Job(Child);

impl Drop for Job {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_script_that_would_deadlock_is_refused_and_the_others_continue() {
    let server = Server::willow(PROGRAM).expect("a server");
    let start = |script| Job(shell(&server, script).stdout(Stdio::null()).spawn().expect("a shell"));
    said(&server, "$willow rule create gpu 'pool=*' --limit 1; $willow queue create builds");
    said(&server, "$willow item enqueue builds pool=a job=1; $willow item enqueue builds pool=a job=2");
    let mut ci = start(
        "exec $willow lock run deploy=prod --owner ci-7 -- \
         sh -c 'until [ -e go ]; do sleep 0.05; done; $willow hold run pool=a --wait 1h -- true 2> refusal'",
    );
    wait_for(&server, "$willow lock list", "ci-7");
    let _worker =
        start("exec $willow item work builds --consumer worker-3 -- $willow lock run deploy=prod --wait 1h -- true");
    let chain = wait_for(&server, "$willow why builds job=2", "ci-7");
    assert!(
        chain.contains("worker-3 with the item job=1 pool=a") && chain.contains("waits for the lock deploy=prod"),
        "{chain}"
    );

    said(&server, "touch go");
    assert_eq!(ci.0.wait().expect("it ends").code(), Some(3));
    let refusal = said(&server, "cat refusal");
    assert!(refusal.contains("would deadlock") && refusal.contains("← ci-7 (that is you)"), "{refusal}");
    wait_for(&server, "$willow history list builds", "job=2");
    let history = said(&server, "$willow lock history deploy=prod");
    assert!(history.contains("ci-7") && history.contains("released"), "{history}");
    assert!(history.contains("worker-3 ("), "a lock has the name of its worker: {history}");
}

#[test]
fn work_in_the_background_may_wait_for_the_lock_of_its_parent() {
    let server = Server::willow(PROGRAM).expect("a server");
    let inner = "WILLOW_WITHIN= setsid $willow lock run a=1 --owner inner --wait 2m -- touch got > /dev/null 2>&1 &";
    let until_it_waits = "for try in $(seq 1000); do $willow lock get a=1 | grep -q inner && break; sleep 0.1; done";
    said(&server, &format!("$willow lock run a=1 -- sh -c '{inner} {until_it_waits}'"));
    wait_for(&server, "ls", "got");
}

#[test]
fn a_limit_hides_no_other_reason() {
    let server = Server::willow(PROGRAM).expect("a server");
    said(&server, "$willow rule create gpu 'team=*' --limit 2; $willow queue create builds");
    said(&server, "$willow item enqueue builds team=heavy --weight 5; $willow item enqueue builds team=ads");
    let heavy = said(&server, "$willow why builds team=heavy");
    assert!(heavy.contains("with the weight 5") && heavy.contains("limited"), "{heavy}");

    said(&server, "$willow counter increment team=ads --amount 2; $willow queue pause builds");
    let both = said(&server, "$willow why builds team=ads");
    assert!(both.contains("waits for the limit gpu") && both.contains("willow queue resume builds"), "{both}");
    let json = said(&server, "$willow why builds team=ads --output json");
    assert!(json.contains(r#""links""#) && json.contains(r#""paused""#), "{json}");
}

#[test]
fn the_history_of_locks_takes_what_people_type() {
    let server = Server::willow(PROGRAM).expect("a server");
    said(&server, "$willow lock run db=1 --owner anna -- true");
    for (arguments, answer) in [
        ("'db=*'", "anna"),
        ("@owner=anna", r#"write --query '@owner = "anna"'"#),
        ("--at 2020-12-24 15:00", "--at '2020-12-24 15:00'"),
        ("--at '2020-12-24 9:00' --time-zone UTC", "no holder is recorded at 2020-12-24 09:0"),
    ] {
        let said = said(&server, &format!("$willow lock history {arguments} 2>&1"));
        assert!(said.contains(answer), "{arguments}: {said}");
    }
}

#[test]
fn a_question_about_several_items_or_an_ended_one_says_so() {
    let server = Server::willow(PROGRAM).expect("a server");
    said(
        &server,
        "$willow queue create builds; for at in 1 2; do $willow item enqueue builds branch=main commit=$at; done",
    );
    let several = said(&server, "$willow why builds branch=main 2>&1");
    assert!(several.contains("several items") && several.contains("branch=main commit=2  (waiting)"), "{several}");
    said(&server, "$willow item work builds --until-empty -- true");
    let ended = said(&server, "$willow item when builds commit=1 2>&1");
    assert!(ended.contains("the item branch=main commit=1 has finished"), "{ended}");
}

#[test]
fn a_worker_that_waits_for_a_result_under_its_own_limit_is_shown_as_a_deadlock() {
    let server = Server::willow(PROGRAM).expect("a server");
    said(&server, "$willow rule create gpu 'pool=*' --limit 1; $willow queue create builds");
    said(&server, "$willow item enqueue builds pool=a job=parent --max-attempts 1");
    let work = "exec $willow item work builds --consumer worker-3 --query 'job = \"parent\"' -- \
                $willow item enqueue builds pool=a job=child --wait 1h";
    let _worker = Job(shell(&server, work).stdout(Stdio::null()).spawn().expect("a shell"));
    let chain = wait_for(&server, "$willow why builds job=parent", "deadlock");
    assert!(chain.contains("the result of job=child pool=a in builds, which waits for the limit gpu"), "{chain}");
    let listed = wait_for(&server, "$willow deadlock list", "willow item cancel builds");
    assert!(listed.contains("worker-3 with the item job=parent"), "{listed}");
    said(&server, "$willow item cancel builds job=child pool=a");
    wait_for(&server, "$willow deadlock list 2>&1", "no deadlocks");
}
