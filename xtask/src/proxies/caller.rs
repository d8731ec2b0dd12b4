//! Callers, each of which is a `curl` of its own: it makes one call, and closes its connection.

use std::{
    io::Write as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use serde_json::Value;

/// The name of the server in the configurations.
pub(super) const HOST: &str = "willow.example";
/// No call takes longer. With `--long`, an event stream is followed for more than two minutes.
const PATIENCE: Duration = Duration::from_secs(300);
/// How long callers retry a call that gets no response. The machine may be busy while a node starts.
const REPEATING: Duration = Duration::from_secs(120);
/// A call that takes so long has reached Willow.
const LONG: Duration = Duration::from_secs(5);
/// The pause before a call is retried. Each call is a process, and there are many callers.
const PAUSE: Duration = Duration::from_secs(3);

/// How callers reach Willow.
#[derive(Clone, Debug)]
pub(super) struct Entrance {
    /// The port of the proxy on loopback.
    pub(super) port: u16,
    /// Where Willow is in the site of the proxy. Empty if it is the whole site.
    pub(super) path: &'static str,
    /// The CA of the certificate of the proxy.
    pub(super) ca: PathBuf,
    pub(super) token: Option<String>,
    /// Whether the caller uses HTTP/2.
    pub(super) has_http2: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) http: String,
    pub(super) text: String,
}

impl Answer {
    /// The body, if the call has succeeded.
    pub(super) fn ok(&self) -> anyhow::Result<Value> {
        ensure!((200..300).contains(&self.status), "the answer is {}: {}", self.status, self.start());
        if self.text.is_empty() { Ok(Value::Null) } else { Ok(serde_json::from_str(&self.text)?) }
    }

    fn start(&self) -> String {
        self.text.trim().chars().take(200).collect()
    }
}

/// A call that can be retried.
#[derive(Clone, Debug)]
pub(super) struct Call {
    path: String,
    body: Option<String>,
    headers: Vec<String>,
}

impl Call {
    pub(super) fn get(path: &str) -> Self {
        Self { path: path.to_owned(), body: None, headers: Vec::new() }
    }

    pub(super) fn post(path: &str, body: Value) -> Self {
        Self { body: Some(body.to_string()), ..Self::get(path) }
    }

    /// Makes the body so long, by spaces before the JSON.
    pub(super) fn padded(mut self, bytes: usize) -> Self {
        self.body = self.body.map(|body| " ".repeat(bytes.saturating_sub(body.len())) + &body);
        self
    }

    pub(super) fn with(mut self, header: impl Into<String>) -> Self {
        self.headers.push(header.into());
        self
    }

    /// Gives the call an idempotency key, so that it can be retried.
    pub(super) fn with_key(self) -> Self {
        static CALLS: AtomicU32 = AtomicU32::new(0);
        let number = CALLS.fetch_add(1, Relaxed);
        self.with(format!("Idempotency-Key: {}-{number}", std::process::id())).with("Willow-Client: proxies")
    }
}

impl Entrance {
    /// The version of HTTP between the caller and the proxy.
    pub(super) fn http(&self) -> &'static str {
        if self.has_http2 { "2" } else { "1.1" }
    }

    /// Makes one call, and closes the connection. `None` if there is no response.
    pub(super) fn call(&self, call: &Call) -> anyhow::Result<Option<Answer>> {
        answer(self.begin(call)?)
    }

    /// As [`Entrance::call`], for calls that must succeed immediately.
    pub(super) fn ask(&self, call: &Call) -> anyhow::Result<Value> {
        let answer = self.call(call)?.with_context(|| format!("{}: the connection broke", call.path))?;
        answer.ok().with_context(|| format!("with HTTP/{}", self.http()))
    }

    /// Starts a call, and returns its `curl`. Killing that process disconnects the caller.
    pub(super) fn begin(&self, call: &Call) -> anyhow::Result<Child> {
        let mut curl = self.curl(call);
        curl.arg(format!("https://{HOST}:{}{}{}", self.port, self.path, call.path));
        start(curl, call)
    }

    /// Starts this many copies of the call concurrently, each on its own connection.
    pub(super) fn begin_many(&self, call: &Call, times: u64) -> anyhow::Result<Child> {
        let mut curl = self.curl(call);
        // If the machine is busy, some connections come too late.
        curl.args(["--retry", "5", "--retry-all-errors"]);
        curl.args(["--parallel", "--parallel-immediate", "--parallel-max", &times.to_string()]);
        // The part after # is not sent. It only makes `curl` repeat the call.
        curl.arg(format!("https://{HOST}:{}{}{}#[1-{times}]", self.port, self.path, call.path));
        start(curl, call)
    }

    fn curl(&self, call: &Call) -> Command {
        let mut curl = Command::new("curl");
        // The user's settings must not lead the call elsewhere.
        curl.args(["--disable", "--noproxy", "*"]);
        curl.args(["--silent", "--no-progress-meter", "--no-buffer", "--write-out", "\n%{http_code} %{http_version}"]);
        curl.args(["--max-time", &PATIENCE.as_secs().to_string()]).arg("--cacert").arg(&self.ca);
        curl.args(["--resolve", &format!("{HOST}:{}:127.0.0.1", self.port)]);
        curl.arg(if self.has_http2 { "--http2" } else { "--http1.1" });
        if let Some(token) = &self.token {
            curl.args(["--oauth2-bearer", token]);
        }
        for header in &call.headers {
            curl.args(["--header", header]);
        }
        if call.body.is_some() {
            curl.args(["--header", "Content-Type: application/json", "--data-binary", "@-"]);
        }
        curl
    }

    /// Makes a call as Willow's clients do. They resend it if it is still waiting, and if a proxy responds instead of Willow.
    /// `wait_s` is how long the server may keep each call.
    pub(super) fn insist(&self, call: &Call, wait_s: Option<u64>) -> anyhow::Result<Value> {
        let mut call = call.clone().with_key();
        if let Some(wait_s) = wait_s {
            call = call.with(format!("Prefer: wait={wait_s}"));
        }
        let mut last_heard = Instant::now();
        loop {
            let began = Instant::now();
            let failed = match self.call(&call)? {
                Some(answer) if answer.status == 202 => None,
                Some(answer) if !matches!(answer.status, 502..=504) => return answer.ok(),
                failed => Some(failed),
            };
            // A call that was cut off after a long time has waited until then.
            if failed.is_none() || began.elapsed() > LONG {
                last_heard = Instant::now();
            } else {
                ensure!(last_heard.elapsed() < REPEATING, "no answer for {REPEATING:?}: {failed:?}");
                sleep(PAUSE);
            }
        }
    }
}

fn start(mut curl: Command, call: &Call) -> anyhow::Result<Child> {
    let mut curl = curl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start curl")?;
    if let (Some(mut input), Some(body)) = (curl.stdin.take(), &call.body) {
        // If the connection breaks, `curl` ends before it has read everything.
        let _all = input.write_all(body.as_bytes());
    }
    Ok(curl)
}

/// Waits for the response to a call that has started. `None` if there is none.
pub(super) fn answer(curl: Child) -> anyhow::Result<Option<Answer>> {
    let output = curl.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let (text, end) = text.rsplit_once('\n').context("curl says nothing")?;
    let (status, http) = end.split_once(' ').context("the status")?;
    let status = status.parse()?;
    let is_whole = output.status.success() && status != 0;
    Ok(is_whole.then(|| Answer { status, http: http.to_owned(), text: text.to_owned() }))
}
