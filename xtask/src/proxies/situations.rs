//! What callers do behind a proxy, and what they must see.

use std::{
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{
        Mutex,
        mpsc::{self, Receiver},
    },
    thread::{scope, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use serde_json::json;

use super::{
    caller::{Call, Entrance, HOST, answer},
    proxy::ProxyKind,
    settings::Settings::{self, Bare, Page},
    things::{Thing, ThingKind},
};

/// Callers who make a single call, and close their connection.
const CALLERS: u64 = 40;
/// Callers who wait at the same time.
const CROWD: u64 = 200;
/// Callers who wait behind three nodes, so that several come to each.
const WAITING: usize = 12;
/// After this time, Willow has noticed everything that proxies do to their connections after a response.
const LATER: Duration = Duration::from_secs(3);
/// The timeout for something that should happen immediately. The machine may be busy.
const AT_ONCE: Duration = Duration::from_secs(4);
/// The timeout for something that only has to happen eventually.
const SOON: Duration = Duration::from_secs(30);
/// How long it may take until the next one of many callers comes through.
const NEXT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(100);
/// What Willow accepts for a batch of items.
const LARGEST_BODY: usize = 16 * 1024 * 1024;
/// Held during steps that would slow down everything else if they ran behind all proxies simultaneously.
static HARD_WORK: Mutex<()> = Mutex::new(());

/// A proxy in front of Willow.
#[derive(Clone, Debug)]
pub(super) struct Stage {
    /// Distinguishes what it creates from that of others on the same server.
    pub(super) name: String,
    pub(super) entrance: Entrance,
    /// The `willow` program.
    pub(super) willow: PathBuf,
    /// Whether the proxy has HTTP/2 for callers.
    pub(super) has_http2: bool,
    /// The idle timeout of the proxy.
    pub(super) timeout: Duration,
    /// After this time, callers expect a "still waiting" response.
    pub(super) wait_s: u64,
}

/// What a caller does, and must see.
pub(super) type Situation = fn(&Stage) -> anyhow::Result<()>;

/// A row of the table.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) title: &'static str,
    /// Where this does not work. The page says so, or has settings for it.
    pub(super) fails: &'static [(ProxyKind, Settings)],
}

const fn row(title: &'static str, fails: &'static [(ProxyKind, Settings)]) -> Row {
    Row { title, fails }
}

/// These take no time, so they run one after the other.
pub(super) const SHORT: &[(Row, Situation)] = &[
    (row("40 locks stay, though their callers hang up", &[]), locks_stay),
    (row("so do 40 holds, 40 increments and 40 items", &[]), others_stay),
    (row("the console works, and any name", &[(ProxyKind::Nginx, Bare), (ProxyKind::Apache, Bare)]), console),
    (
        row(
            "bodies of 16 MiB and headers of 30 kB",
            &[(ProxyKind::HaProxy, Bare), (ProxyKind::Nginx, Bare), (ProxyKind::Apache, Bare)],
        ),
        large_calls,
    ),
    (row("the command `willow` works", &[]), simple_command),
    (row("200 callers can wait at once", &[(ProxyKind::Nginx, Bare), (ProxyKind::Apache, Bare)]), crowd),
];

/// These wait most of the time, so they run side by side.
pub(super) const LONG: &[(Row, Situation)] = &[
    (row("a lock waits for long, and in order", &[]), |stage| in_line(stage, ThingKind::Lock)),
    (row("so does a hold", &[]), |stage| in_line(stage, ThingKind::Hold)),
    (row("so does an item", &[]), |stage| in_line(stage, ThingKind::Item)),
    (row("so does the command `willow lock run`", &[]), command),
    (row("a call that is cut off can be repeated", &[]), cut_off),
    (
        row(
            "Willow hears at once that a caller has gone",
            &[(ProxyKind::HaProxy, Bare), (ProxyKind::Apache, Bare), (ProxyKind::Apache, Page)],
        ),
        gone,
    ),
    (row("a caller who has gone blocks nobody", &[]), silently_gone),
    (row("events come at once, and after a silence", &[]), events),
];

/// With three nodes, a proxy can mistake a healthy node for a dead one.
pub(super) const THREE_NODES: &[(Row, Situation)] =
    &[(row("calls that are cut off do not disturb others", &[]), cut_off_beside_others)];

/// Callers continue after the only node was down.
pub(super) const NODE_AWAY: Row = row("callers go on when the node was away", &[(ProxyKind::Apache, Bare)]);
/// Callers continue when one of three nodes fails.
pub(super) const ONE_OF_THREE: Row = row("callers go on when one of three nodes fails", &[]);

fn locks_stay(stage: &Stage) -> anyhow::Result<()> {
    for number in 0..CALLERS {
        let lock = json!({"key_values": {"test": stage.name, "n": number}, "ttl_ms": 600_000});
        stage.caller(number).ask(&Call::post("/v1/locks", lock))?;
    }
    sleep(LATER);
    let query = json!({"where": {"test": {"eq": stage.name}}, "limit": 100});
    let locks = stage.entrance.ask(&Call::post("/v1/locks/query", query))?;
    let held = locks["items"].as_array().context("locks")?.iter().filter(|lock| lock["holding"] == 1).count();
    ensure!(held as u64 == CALLERS, "only {held} of {CALLERS} locks are still held");
    Ok(())
}

fn others_stay(stage: &Stage) -> anyhow::Result<()> {
    let name = &stage.name;
    stage.entrance.ask(&Call::post("/v1/queues", json!({"name": name})))?;
    let items: Vec<_> = (0..CALLERS).map(|number| json!({"key_values": {"n": number}})).collect();
    stage.entrance.ask(&Call::post(&format!("/v1/queues/{name}/items/batch"), json!({"items": items})))?;
    let [held, counted] = ["held", "counted"].map(|what| format!("{name}-{what}"));
    for number in 0..CALLERS {
        let caller = stage.caller(number);
        let hold = json!({"key_values": {"test": held}, "hold": {"ttl_ms": 600_000}});
        caller.ask(&Call::post("/v1/limiter/counters/increment", hold))?;
        caller.ask(&Call::post("/v1/limiter/counters/increment", json!({"key_values": {"test": counted}})))?;
        caller.ask(&Call::post(&format!("/v1/queues/{name}/dequeue"), json!({"lease_ms": 600_000})))?;
    }
    sleep(LATER);
    let queue = stage.entrance.ask(&Call::get(&format!("/v1/queues/{name}")))?;
    let left = [
        ("holds", stage.count(&held)?),
        ("increments", stage.count(&counted)?),
        ("items", queue["counts"]["in_flight"].as_u64().unwrap_or_default()),
    ];
    for (what, left) in left {
        ensure!(left == CALLERS, "only {left} of {CALLERS} {what} are left: {left:?}");
    }
    Ok(())
}

/// A page of the server calls it with the name in the browser's address bar.
fn console(stage: &Stage) -> anyhow::Result<()> {
    for caller in stage.callers() {
        let page = caller.call(&Call::get("/"))?.context("the connection broke")?;
        ensure!(page.status == 200 && page.text.contains("<html"), "the console answers {}", page.status);
        // The page names its files relative to its own address.
        ensure!(page.text.contains("\"./console.js\""), "the console has other files: {}", page.text);
        let script = caller.call(&Call::get("/console.js"))?.context("the connection broke")?;
        ensure!(script.status == 200, "the script of the console answers {}", script.status);
        if !caller.path.is_empty() {
            let without_slash = caller.call(&Call::get(""))?.context("the connection broke")?;
            ensure!((301..=308).contains(&without_slash.status), "{} answers {}", caller.path, without_slash.status);
        }
        ensure!(page.http == caller.http(), "the proxy speaks HTTP/{} instead of HTTP/{}", page.http, caller.http());
        let origin = format!("Origin: https://{HOST}:{}", caller.port);
        let same = "Sec-Fetch-Site: same-origin";
        caller.ask(&Call::post("/v1/locks/query", json!({})).with(origin).with(same)).context("the console's calls")?;
        let name = format!("{}/ü %{}", stage.name, caller.has_http2);
        caller.ask(&Call::post("/v1/queues", json!({"name": name})))?;
        let path = format!("/v1/queues/{}%2F%C3%BC%20%25{}", stage.name, caller.has_http2);
        let queue = caller.ask(&Call::get(&path)).context("a queue with an unusual name")?;
        ensure!(queue["name"] == json!(name), "this is another queue: {queue}");
    }
    Ok(())
}

fn large_calls(stage: &Stage) -> anyhow::Result<()> {
    let queue = format!("{}-large", stage.name);
    stage.entrance.ask(&Call::post("/v1/queues", json!({"name": queue})))?;
    for caller in stage.callers() {
        let _alone = HARD_WORK.lock();
        let items = json!({"items": [{"key_values": {"size": "large"}}]});
        let batch = Call::post(&format!("/v1/queues/{queue}/items/batch"), items).padded(LARGEST_BODY);
        caller.ask(&batch).context("a large body")?;
        let long = format!("X-Long: {}", "x".repeat(30_000));
        caller.ask(&Call::get("/v1/spaces").with(long)).context("a long header")?;
        let query = format!("/v1/locks/events?timeout_ms=1&query=test=%22{}%22", "x".repeat(4000));
        let query = format!("{query}{}", "%20or%20test=%22xxxxxxxxxxxxxxxxxxxx%22".repeat(14));
        let answer = caller.call(&Call::get(&query))?.context("a long query: the connection broke")?;
        ensure!(answer.status == 200, "a long query: {} {}", answer.status, answer.text);
    }
    Ok(())
}

/// Two callers wait for longer than the idle timeout of the proxy.
fn in_line(stage: &Stage, kind: ThingKind) -> anyhow::Result<()> {
    let thing = &Thing::new(&stage.entrance, kind, &format!("{}-line", stage.name))?;
    let entrance = &stage.entrance;
    let wait = |number| {
        let (caller, call) = (stage.caller(number), thing.take(stage.long_wait_ms()));
        move || caller.insist(&call, Some(stage.wait_s))
    };
    let held = entrance.insist(&thing.take(0), None)?;
    scope(|scope| {
        let first = scope.spawn(wait(0));
        until("the first caller waits", SOON, || Ok(thing.waiting(entrance)? == 1))?;
        let second = scope.spawn(wait(1));
        until("the second caller waits", SOON, || Ok(thing.waiting(entrance)? == 2))?;
        sleep(stage.timeout * 2 + LATER);
        ensure!(!first.is_finished() && !second.is_finished(), "a caller does not wait any more");
        thing.is_taken(entrance)?;
        thing.give_back(entrance, &held)?;
        until("the first caller has its turn", SOON, || Ok(first.is_finished() || second.is_finished()))?;
        ensure!(!second.is_finished(), "the second caller has overtaken the first");
        let held = first.join().map_err(|_| anyhow::anyhow!("panicked"))??;
        thing.is_taken(entrance)?;
        thing.give_back(entrance, &held)?;
        let held = second.join().map_err(|_| anyhow::anyhow!("panicked"))??;
        thing.give_back(entrance, &held)
    })
}

fn simple_command(stage: &Stage) -> anyhow::Result<()> {
    let ended = stage.command().args(["space", "list"]).output()?;
    ensure!(ended.status.success(), "{}: {}", ended.status, String::from_utf8_lossy(&ended.stderr));
    Ok(())
}

fn command(stage: &Stage) -> anyhow::Result<()> {
    let thing = Thing::new(&stage.entrance, ThingKind::Lock, &format!("{}-command", stage.name))?;
    let held = stage.entrance.insist(&thing.take(0), None)?;
    let mut willow = stage.command();
    willow.args(["lock", "run", &thing.key_value(), "--wait", "5m", "--", "true"]);
    let mut willow = willow.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let waited = until("the command waits", SOON, || Ok(thing.waiting(&stage.entrance)? == 1));
    sleep(stage.timeout * 2 + LATER);
    let is_early = willow.try_wait()?.is_some();
    thing.give_back(&stage.entrance, &held)?;
    let ended = willow.wait_with_output()?;
    ensure!(ended.status.success() && !is_early, "{}: {}", ended.status, String::from_utf8_lossy(&ended.stderr));
    waited
}

/// A caller without support for long polling simply retries its call.
fn cut_off(stage: &Stage) -> anyhow::Result<()> {
    let thing = &Thing::new(&stage.entrance, ThingKind::Lock, &format!("{}-cut", stage.name))?;
    let held = stage.entrance.insist(&thing.take(0), None)?;
    scope(|scope| {
        let waiting = scope.spawn(|| stage.entrance.insist(&thing.take(stage.long_wait_ms()), None));
        sleep(stage.timeout * 2 + LATER);
        ensure!(!waiting.is_finished(), "the caller does not wait any more");
        thing.give_back(&stage.entrance, &held)?;
        let held = waiting.join().map_err(|_| anyhow::anyhow!("panicked"))??;
        thing.give_back(&stage.entrance, &held)
    })
}

/// Some proxies believe that a node is down when a call has no response before the timeout.
fn cut_off_beside_others(stage: &Stage) -> anyhow::Result<()> {
    let caller = &stage.entrance;
    let thing = Thing::new(caller, ThingKind::Lock, &format!("{}-cut-beside", stage.name))?;
    let _held = caller.insist(&thing.take(0), None)?;
    let wait = thing.take(stage.long_wait_ms());
    let waiting: Vec<_> = (0..WAITING).map(|_| caller.begin(&wait)).collect::<anyhow::Result<_>>()?;
    sleep(stage.timeout + LATER);
    let others = (0..WAITING).try_for_each(|_| caller.ask(&Call::get("/v1/spaces")).map(drop));
    for mut curl in waiting {
        curl.kill()?;
        curl.wait()?;
    }
    others.context("another caller")
}

fn gone(stage: &Stage) -> anyhow::Result<()> {
    for caller in stage.callers() {
        let thing = Thing::new(&caller, ThingKind::Lock, &format!("{}-gone-{}", stage.name, caller.has_http2))?;
        let _held = caller.insist(&thing.take(0), None)?;
        let mut curl = caller.begin(&thing.take(stage.long_wait_ms()))?;
        until("the caller waits", SOON, || Ok(thing.waiting(&caller)? == 1))?;
        curl.kill()?;
        let _nothing = answer(curl);
        let what = format!("Willow hears that the caller with HTTP/{} has gone", caller.http());
        until(&what, AT_ONCE, || Ok(thing.waiting(&caller)? == 0))?;
    }
    Ok(())
}

/// If a proxy does not report that a caller has disconnected, Willow notices that the call is not resent.
fn silently_gone(stage: &Stage) -> anyhow::Result<()> {
    let caller = &stage.entrance;
    let thing = Thing::new(caller, ThingKind::Lock, &format!("{}-silently-gone", stage.name))?;
    let held = caller.insist(&thing.take(0), None)?;
    let wait = thing.take(stage.long_wait_ms()).with_key().with(format!("Prefer: wait={}", stage.wait_s));
    let mut curl = caller.begin(&wait)?;
    until("the caller waits", SOON, || Ok(thing.waiting(caller)? == 1))?;
    curl.kill()?;
    let _nothing = answer(curl);
    sleep(Duration::from_secs(stage.wait_s) + LATER);
    thing.give_back(caller, &held)?;
    let next = thing.take(stage.long_wait_ms());
    let began = Instant::now();
    let taken = caller.insist(&next, Some(stage.wait_s)).context("the next caller")?;
    ensure!(began.elapsed() < SOON, "the next caller had to wait for {:?}", began.elapsed());
    thing.give_back(caller, &taken)
}

/// Each call that waits needs a connection. Streams do, too, and no timeout ends them.
fn crowd(stage: &Stage) -> anyhow::Result<()> {
    let _alone = HARD_WORK.lock();
    let stream = Call::get(&format!("/v1/locks/events?query=test%3D%22{}-crowd%22", stage.name));
    let curl = stage.entrance.begin_many(&stream, CROWD)?;
    follow(curl, |lines| {
        for number in 0..CROWD {
            wait_for_line(lines, "ready", NEXT)
                .with_context(|| format!("only {number} of {CROWD} callers come through"))?;
        }
        stage.entrance.ask(&Call::get("/v1/spaces")).context("one more caller")?;
        Ok(())
    })
}

fn events(stage: &Stage) -> anyhow::Result<()> {
    for caller in stage.callers() {
        let name = format!("{}-events-{}", stage.name, caller.has_http2);
        let curl = caller.begin(&Call::get(&format!("/v1/locks/events?query=test%3D%22{name}%22")))?;
        follow(curl, |lines| see_events(stage, &caller, &name, lines))
            .with_context(|| format!("with HTTP/{}", caller.http()))?;
    }
    Ok(())
}

/// Gives `see` the lines that come, and then ends the call.
fn follow(mut curl: Child, see: impl FnOnce(&Receiver<String>) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let output = curl.stdout.take().context("the output of curl")?;
    let (sender, lines) = mpsc::channel();
    scope(|scope| {
        // This ends with the output.
        scope
            .spawn(move || BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let seen = see(&lines);
        curl.kill()?;
        curl.wait()?;
        seen
    })
}

fn see_events(stage: &Stage, caller: &Entrance, name: &str, lines: &Receiver<String>) -> anyhow::Result<()> {
    wait_for_line(lines, "ready", SOON)?;
    for number in [1, 2] {
        let lock = json!({"key_values": {"test": name, "n": number}, "ttl_ms": 600_000});
        caller.ask(&Call::post("/v1/locks", lock))?;
        wait_for_line(lines, &format!("\"n\":{number}"), AT_ONCE)?;
        if number == 1 {
            sleep(stage.timeout * 2);
        }
    }
    Ok(())
}

fn wait_for_line(lines: &Receiver<String>, part: &str, within: Duration) -> anyhow::Result<()> {
    let deadline = Instant::now() + within;
    loop {
        match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) if line.contains(part) => return Ok(()),
            Ok(_) => {}
            Err(mpsc::RecvTimeoutError::Timeout) => bail!("the event with `{part}` does not come within {within:?}"),
            Err(mpsc::RecvTimeoutError::Disconnected) => bail!("the stream has ended before the event with `{part}`"),
        }
    }
}

pub(super) fn until(what: &str, within: Duration, is: impl Fn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let deadline = Instant::now() + within;
    while !is()? {
        ensure!(Instant::now() < deadline, "after {within:?}, this is still not so: {what}");
        sleep(PAUSE);
    }
    Ok(())
}

impl Stage {
    /// `willow`, with the address of the proxy.
    fn command(&self) -> Command {
        let mut willow = Command::new(&self.willow);
        let server = format!("https://localhost:{}{}", self.entrance.port, self.entrance.path);
        willow.args(["--server", &server, "--ca-file"]).arg(&self.entrance.ca);
        willow.env("WILLOW_TOKEN", self.entrance.token.as_deref().unwrap_or_default());
        willow
    }

    /// Every other caller uses HTTP/2, if the proxy has it.
    pub(super) fn caller(&self, number: u64) -> Entrance {
        Entrance { has_http2: self.has_http2 && number % 2 == 1, ..self.entrance.clone() }
    }

    /// One caller for each version of HTTP.
    fn callers(&self) -> Vec<Entrance> {
        (0..=u64::from(self.has_http2)).map(|number| self.caller(number)).collect()
    }

    /// Longer than the test needs, so that no wait ends by itself.
    pub(super) fn long_wait_ms(&self) -> u64 {
        u64::try_from((self.timeout * 2 + SOON * 5).as_millis()).unwrap_or(u64::MAX)
    }

    /// The amount of a counter.
    pub(super) fn count(&self, name: &str) -> anyhow::Result<u64> {
        let query = json!({"where": {"test": {"eq": name}}});
        let counters = self.entrance.insist(&Call::post("/v1/limiter/counters/query", query), None)?;
        Ok(counters["items"][0]["amount"].as_u64().unwrap_or_default())
    }
}
