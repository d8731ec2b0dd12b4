//! `willow item work --url`, against receivers in this process.

mod receiver;

use std::{
    process::{Child, Command, Stdio},
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use parking_lot::Mutex;
use ring::hmac;
use rustix::process::Signal;
use serde_json::{Value, json};
use willow_api::{Id, item::ItemState};

use super::{Jobs, errors, signal};
use receiver::{Receiver, Reply, Request, reply};

/// A worker that does not outlive a failed test.
struct Running(Option<Child>);

impl Running {
    fn signal(&self, which: Signal) {
        signal(self.0.as_ref().expect("it runs"), which);
    }

    /// Sends SIGTERM, and returns what the worker has logged.
    fn stop(self) -> String {
        self.signal(Signal::TERM);
        self.wait()
    }

    fn wait(mut self) -> String {
        let output = self.0.take().expect("it runs").wait_with_output().expect("it ends");
        assert!(output.status.success(), "{}", errors(&output));
        errors(&output)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            drop((child.kill(), child.wait()));
        }
    }
}

impl Jobs {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("env");
        command.args(["--default-signal", env!("CARGO_BIN_EXE_willow"), "--server", &self.server.url()]);
        command.args(line.split_whitespace());
        command
    }

    /// Runs a command, and returns its output.
    fn willow(&self, line: &str) -> String {
        let output = self.command(line).output().expect("it runs");
        assert!(output.status.success(), "{line}: {}", errors(&output));
        String::from_utf8(output.stdout).expect("text")
    }

    fn push(&self, url: &str, options: &str) -> Running {
        let mut worker = self.command(&format!("item work jobs --url {url} {options}"));
        Running(Some(worker.stderr(Stdio::piped()).spawn().expect("it runs")))
    }

    async fn add_each(&self, behaviours: &[&str]) {
        for does in behaviours {
            self.add(&format!("does={does}"), "null").await;
        }
    }

    /// The item with this value of `does`, as JSON.
    async fn item(&self, does: &str) -> Value {
        let mut items = self.items().await.into_iter().map(|item| json!(item));
        items.find(|item| item["key_values"]["does"] == does).unwrap_or_else(|| panic!("{does} is gone"))
    }

    /// The state, the number of attempts and the reason of that item.
    async fn summary(&self, does: &str) -> String {
        let item = self.item(does).await;
        let text = |field: &str| item[field].as_str().unwrap_or("-").to_owned();
        format!("{} {} {}", text("state"), item["attempts"], text("reason"))
    }

    async fn result(&self, receiver: &Receiver, does: &str) -> Value {
        let request = receiver.requests().into_iter().find(|request| request.does() == does).expect("it was posted");
        json!(self.client.queue("jobs").items().result(id_of(&request), Duration::ZERO).await.expect("a result"))
    }
}

fn id_of(request: &Request) -> Id {
    serde_json::from_value(request.json()["item"].take()).expect("an id")
}

async fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_response_settles_its_item() {
    let jobs = Jobs::start().await;
    let receiver = Receiver::start(|request| match &*request.does() {
        "json" => reply(200, "", r#"{"sent": true}"#),
        "text" => reply(202, "", "sent\n"),
        "empty" => reply(204, "", ""),
        "busy" => reply(429, "Retry-After: 3000\r\n", ""),
        "unavailable" => reply(503, "Retry-After: 3000\r\n", ""),
        "snooze" => reply(200, "Willow-Snooze: 3000\r\n", ""),
        "gateway" => reply(502, "", "<html>"),
        "unauthorized" => reply(401, "", "bad signature"),
        "missing" => reply(404, "", ""),
        "crash" => reply(500, "", "boom\n  at main"),
        "hopeless" => reply(422, "Willow-Give-Up: true\r\n", "no such user"),
        "moved" => reply(307, "Location: /elsewhere\r\n", ""),
        "cut" => Reply::Cut("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"),
        _ => Reply::Cut(""),
    });
    let left = [
        ("busy", "delayed 0 -"),
        ("unavailable", "delayed 0 -"),
        ("snooze", "delayed 0 -"),
        ("gateway", "delayed 1 HTTP 502 Bad Gateway"),
        ("unauthorized", "delayed 1 HTTP 401: bad signature"),
        ("missing", "delayed 1 HTTP 404 Not Found"),
        ("crash", "delayed 1 HTTP 500: boom"),
        ("moved", "delayed 1 HTTP 307: redirects are not followed; this one leads to /elsewhere"),
        ("cut", "delayed 1 no complete response: "),
        ("closed", "delayed 1 no complete response: "),
    ];
    jobs.add_each(&["json", "text", "empty", "hopeless"]).await;
    jobs.add_each(&left.map(|(does, _)| does)).await;
    let log = jobs.push(&receiver.url(), "--until-empty -c 3").wait();
    has(&log, "3 done, 8 failed");
    has(&log, "HTTP 401: bad signature");
    assert_eq!(receiver.requests().len(), 14);
    for (does, summary) in left {
        has(&jobs.summary(does).await, summary);
    }
    assert!(jobs.item("busy").await["due_in_ms"].as_u64() > Some(2_000_000));
    for (does, output) in [("json", json!({"sent": true})), ("text", json!("sent")), ("empty", Value::Null)] {
        let result = jobs.result(&receiver, does).await;
        assert_eq!((&result["result"], &result["output"]), (&json!("done"), &output));
    }
    has(&jobs.willow("dead-letter list jobs"), "no such user");
    has(&jobs.willow("item logs jobs does=crash"), "  at main");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_has_the_delivery_and_goes_straight_to_its_url() {
    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let jobs = Jobs::start().await;
    let receiver = Receiver::start(|_| reply(200, "Willow-Used: tokens=212, nonsense\r\n", ""));
    let proxy = Receiver::start(|_| reply(200, "", ""));
    jobs.willow("rule create llm does=* --unit tokens --limit 1000 --per 365d");
    let mut enqueue = jobs.command(r#"item enqueue jobs does=it --cost tokens=5 --data {"z":1.10,"lease_token":1e2}"#);
    assert!(enqueue.env("TRACEPARENT", TRACE).output().expect("it runs").status.success());
    let mut worker = jobs.command(&format!("item work jobs --until-empty --url {}", receiver.url()));
    let proxies = ["http_proxy", "HTTP_PROXY", "ALL_PROXY"].map(|name| (name, format!("http://{}", proxy.address)));
    let output = worker.envs(proxies).env_remove("NO_PROXY").env_remove("no_proxy").output().expect("it runs");
    has(&errors(&output), "an entry of Willow-Used is ignored");
    let [request] = &receiver.requests()[..] else { panic!("{}", errors(&output)) };
    assert_eq!(request.line, "POST /jobs?v=1 HTTP/1.1");
    assert_eq!(request.headers["host"], receiver.address.to_string());
    assert_eq!(request.headers["content-type"], "application/json");
    assert_eq!(request.headers["traceparent"], TRACE);
    assert!(!request.headers.contains_key("webhook-signature"));
    for part in [r#""data":{"z":1.10,"lease_token":1e2}"#, r#""queue":"jobs""#, r#""attempt":1"#, r#""fencing_token":"#]
    {
        has(&request.body, part);
    }
    assert_eq!(request.body.matches("lease_token").count(), 1, "{}", request.body);
    assert_eq!(proxy.seen.lock().connections, 0);
    has(&jobs.willow("bucket list"), "212");
}

#[tokio::test(flavor = "multi_thread")]
async fn overload_lowers_an_adaptive_limit_and_a_refused_connection_opens_its_breaker() {
    let jobs = Jobs::start().await;
    jobs.willow("rule create app does=* --limit 8 --adaptive");
    let buckets = || serde_json::from_str::<Value>(&jobs.willow("bucket list --output jsonl")).unwrap_or_default();
    let receiver = Receiver::start(|_| reply(429, "Retry-After: 3000\r\n", ""));
    jobs.add_each(&["it"]).await;
    jobs.push(&receiver.url(), "--until-empty").wait();
    assert!((1..8).contains(&buckets()["adaptive"]["limit"].as_u64().expect("it has adapted")), "{}", buckets());

    for n in 0..8 {
        jobs.add(&format!("does=it n={n}"), "null").await;
    }
    jobs.willow("rule reset app");
    let nobody = willow_harness::private_address().expect("an address");
    let worker = jobs.push(&format!("http://{nobody}"), "");
    eventually("the breaker opens", || buckets()["adaptive"]["breaker"] == "open").await;
    has(&worker.stop(), &format!("cannot connect to {nobody}"));
    assert!(jobs.items().await.iter().all(|item| item.attempts == 0), "{:?}", jobs.items().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_handler_can_decline_and_release() {
    let jobs = Jobs::start().await;
    let is_first = Mutex::new(true);
    let receiver = Receiver::start(move |_| match std::mem::take(&mut *is_first.lock()) {
        true => reply(409, "Willow-Snooze: 0\r\n", ""),
        false => reply(422, "Willow-Decline: true\r\n", "unknown task"),
    });
    jobs.add_each(&["it"]).await;
    let worker = jobs.push(&receiver.url(), "--tasks");
    jobs.until("it is declined", |items| items[0].reason.is_some()).await;
    has(&worker.stop(), "0 done, 0 failed");
    has(&jobs.summary("it").await, " 0 no compatible worker: unknown task");
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_and_headers_rotate_while_the_worker_runs() {
    let (jobs, folder) = (Jobs::start().await, tempfile::tempdir().expect("a folder"));
    let (secrets, headers) = (folder.path().join("secrets"), folder.path().join("headers"));
    let (old, new) = ([1; 32], [2; 24]);
    let line = |key: &[u8]| format!("whsec_{}\r\n", BASE64.encode(key));
    let signature = |key: &[u8], request: &Request| {
        let Request { headers, body, .. } = request;
        let content = format!("{}.{}.{body}", headers["webhook-id"], headers["webhook-timestamp"]);
        format!("v1,{}", BASE64.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), content.as_bytes())))
    };
    std::fs::write(&secrets, line(&old)).expect("written");
    std::fs::write(&headers, "Authorization: Bearer old").expect("written");
    let receiver = Receiver::start(|_| reply(200, "Willow-Snooze: 0.05\r\n", ""));
    jobs.add_each(&["it"]).await;
    let files = format!("--secret-file {} --header-file {}", secrets.display(), headers.display());
    let worker = jobs.push(&receiver.url(), &files);
    eventually("a request comes", || !receiver.requests().is_empty()).await;
    let first = receiver.requests().remove(0);
    assert_eq!(first.headers["webhook-signature"], signature(&old, &first));
    assert_eq!(first.headers["authorization"], "Bearer old");

    std::fs::write(&secrets, line(&new) + &line(&old)).expect("written");
    std::fs::write(&headers, "Authorization: Bearer new").expect("written");
    let is_rotated = |request: &Request| {
        request.headers["webhook-signature"] == format!("{} {}", signature(&new, request), signature(&old, request))
            && request.headers["authorization"] == "Bearer new"
    };
    eventually("both files are reread", || receiver.requests().iter().any(is_rotated)).await;
    let log = worker.stop();
    assert!(!log.contains(&BASE64.encode(new)) && !log.contains("Bearer"), "{log}");
    assert!(receiver.requests().iter().all(|request| request.headers["webhook-id"] == id_of(&first).to_string()));
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_are_bounded_in_size() {
    const MIB: usize = 1 << 20;
    let jobs = Jobs::start().await;
    let receiver = Receiver::start(|request| match &*request.does() {
        "largest" => reply(200, "", &format!("\"{}\"", "x".repeat(MIB - 2))),
        "oversized" => reply(200, "", &"x".repeat(MIB + 1)),
        "endless" => Reply::Endless(200),
        _ => Reply::Endless(500),
    });
    jobs.add_each(&["largest", "oversized", "endless", "error"]).await;
    has(&jobs.push(&receiver.url(), "--until-empty").wait(), "3 done, 1 failed");
    assert_eq!(jobs.result(&receiver, "largest").await["output"].as_str().map(str::len), Some(MIB - 2));
    for does in ["oversized", "endless"] {
        has(&jobs.result(&receiver, does).await["output_error"].to_string(), "more than 1048576 bytes");
    }
    has(&jobs.summary("error").await, "delayed 1 HTTP 500: xxx");
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_are_bounded_in_time() {
    let jobs = Jobs::start().await;
    let receiver = Receiver::start(|request| match &*request.does() {
        "body" => Reply::Stalled("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"),
        _ => Reply::Stalled(""),
    });
    jobs.add_each(&["head", "body"]).await;
    let have_failed = |items: &[willow_api::item::Item]| items.iter().all(|item| item.reason.is_some());
    let worker = jobs.push(&receiver.url(), "-c 2 --request-timeout 500ms");
    jobs.until("both time out", have_failed).await;
    worker.stop();
    for does in ["head", "body"] {
        has(&jobs.summary(does).await, "delayed 1 timed out: no complete response within");
    }
    jobs.willow("item enqueue jobs does=long --max-runtime 500ms");
    let _worker = jobs.push(&receiver.url(), "");
    jobs.until("the maximum runtime ends", have_failed).await;
    has(&jobs.summary("long").await, "delayed 1 timed out");
    eventually("all are aborted", || receiver.has_aborted_all()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_or_the_end_of_the_lease_aborts_the_request() {
    let (jobs, receiver) = (Jobs::start().await, Receiver::start(|_| Reply::Stalled("")));
    jobs.add_each(&["cancelled"]).await;
    let worker = jobs.push(&receiver.url(), "--lease 1h");
    eventually("a request comes", || receiver.requests().len() == 1).await;
    jobs.willow("item cancel jobs does=cancelled");
    eventually("it is aborted", || receiver.seen.lock().aborted == 1).await;
    jobs.until("its capacity is free", <[_]>::is_empty).await;
    worker.stop();

    jobs.willow("item enqueue jobs does=lost --backoff 1ms --max-attempts 100");
    let _worker = jobs.push(&receiver.url(), "--lease 1s");
    eventually("a request comes", || receiver.requests().len() > 1).await;
    jobs.server.pause().expect("it runs");
    // Its own timeout is 5 minutes.
    eventually("it is aborted", || receiver.has_aborted_all()).await;
    jobs.server.resume().expect("it runs");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_lets_requests_finish_until_the_grace_period_ends() {
    let jobs = Jobs::start().await;
    let (finish, may_finish) = mpsc::channel::<()>();
    let may_finish = Mutex::new(may_finish);
    let receiver = Receiver::start(move |request| match &*request.does() {
        "slow" => may_finish.lock().recv().map_or(Reply::Cut(""), |()| reply(200, "", "")),
        _ => Reply::Stalled(""),
    });
    jobs.add_each(&["slow", "stuck"]).await;
    let mut worker = jobs.push(&receiver.url(), "--lease 1h");
    eventually("a request comes", || receiver.requests().len() == 1).await;
    worker.signal(Signal::TERM);
    let mut first = [0; 9];
    let log = worker.0.as_mut().and_then(|child| child.stderr.as_mut()).expect("piped");
    std::io::Read::read_exact(log, &mut first).expect("a line");
    assert_eq!(&first, b"finishing");
    finish.send(()).expect("the receiver waits");
    has(&worker.wait(), "1 done, 0 failed");
    assert_eq!(receiver.requests().len(), 1);

    let worker = jobs.push(&receiver.url(), "--lease 1h --grace 100ms");
    eventually("a request comes", || receiver.requests().len() == 2).await;
    has(&worker.stop(), "stopping the requests");
    let items = jobs.items().await;
    assert_eq!(items.iter().map(|item| (item.state, item.attempts)).collect::<Vec<_>>(), [(ItemState::Waiting, 0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn until_empty_drains_a_limited_queue_over_few_connections() {
    let (jobs, receiver) = (Jobs::start().await, Receiver::start(|_| reply(200, "", "")));
    jobs.willow("rule create two does=* --limit 2");
    futures_util::future::join_all((0..200).map(async |n| jobs.add(&format!("does=it n={n}"), "null").await)).await;
    has(&jobs.push(&receiver.url(), "--until-empty -c 50").wait(), "200 done, 0 failed");
    // Each stall of a second can cost two more.
    let connections = receiver.seen.lock().connections;
    assert!(connections < 100, "{connections}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_ca_is_trusted_only_if_it_is_named() {
    let (jobs, ca) = (Jobs::start().await, tempfile::NamedTempFile::new().expect("a file"));
    let receiver = |names: &str| {
        let rcgen::CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed([names.to_owned()]).unwrap();
        let key = willow_input::private_key(&signing_key.serialize_der()).unwrap();
        let config = rustls::ServerConfig::builder().with_no_client_auth();
        let config = config.with_single_cert(vec![cert.der().clone()], key).unwrap();
        (Receiver::with_tls(Some(Arc::new(config)), |_| reply(200, "", "")), cert.pem())
    };
    let ((trusted, pem), (other, _)) = (receiver("127.0.0.1"), receiver("127.0.0.1"));
    std::fs::write(&ca, pem).expect("written");
    let options = format!("--until-empty --url-ca-file {}", ca.path().display());
    jobs.add_each(&["it"]).await;
    has(&jobs.push(&format!("https://{}", other.address), &options).wait(), "invalid peer certificate");
    assert!(other.requests().is_empty());
    assert_eq!(jobs.item("it").await["attempts"], 0);
    let _worker = jobs.push(&format!("https://{}", trusted.address), &options.replace("--until-empty", ""));
    jobs.until("it is done", <[_]>::is_empty).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_options_are_refused_before_anything_is_dequeued() {
    let (jobs, receiver) = (Jobs::start().await, Receiver::start(|_| reply(200, "", "")));
    jobs.add_each(&["it"]).await;
    for (options, reason) in [
        ("", "<COMMAND>"),
        ("--url URL -- true", "cannot be used with"),
        ("--url URL --batch 5", "cannot be used with"),
        ("--tasks -- true", "cannot be used with"),
        ("--url URL --secret-file missing", "--secret-file missing: No such file"),
        ("--url URL --header-file /dev/null", "it has no header"),
        ("--url URL --url-ca-file ca.pem", "must start with https://"),
        ("--url URL --request-timeout 0s", "longer than 0"),
    ] {
        let line = format!("item work jobs --until-empty {}", options.replace("URL", &receiver.url()));
        let output = jobs.command(&line).output().expect("it runs");
        assert_eq!(output.status.code(), Some(2), "{options}");
        has(&errors(&output), reason);
    }
    assert_eq!(jobs.summary("it").await, "waiting 0 -");
    let output = jobs.command(&format!("item work other --url {}", receiver.url())).output().expect("it runs");
    assert_eq!(output.status.code(), Some(4), "{}", errors(&output));
}
