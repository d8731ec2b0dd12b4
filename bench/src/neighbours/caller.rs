//! A client with its own connection, which makes one call at a time.

use std::{
    io::Write,
    net::SocketAddr,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use willow_harness::Connection;

/// Longest wait for a response. Longer pauses are not measured exactly.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// Longest wait until a new server is ready. It must read a million resources.
const START: Duration = Duration::from_secs(120);
/// The status if another call has changed the same resource.
const CONFLICT: u16 = 409;

pub(super) struct Caller {
    address: SocketAddr,
    /// `None` before the first call, and after a call that broke the connection.
    connection: Option<Connection>,
    /// The number of this client among its kind, from 0.
    pub(super) number: u64,
    /// Number of rounds so far.
    pub(super) round: u64,
    /// Number of requests that got a response.
    pub(super) calls: u64,
}

impl Caller {
    pub(super) fn new(address: SocketAddr, number: u64) -> Self {
        Self { address, connection: None, number, round: 0, calls: 0 }
    }

    /// Connects to a new server, and waits until it is ready.
    pub(super) fn of_new_server(address: SocketAddr) -> anyhow::Result<Self> {
        let mut caller = Self::new(address, 0);
        let deadline = Instant::now() + START;
        while let Err(error) = caller.call("GET", "/readyz", b"") {
            ensure!(Instant::now() < deadline, error.context("the server does not get ready"));
            sleep(Duration::from_millis(10));
        }
        Ok(caller)
    }

    pub(super) fn post(&mut self, path: &str, body: &Value) -> anyhow::Result<Vec<u8>> {
        self.call("POST", path, &serde_json::to_vec(body)?)
    }

    /// Sends a POST request, and returns the response as JSON.
    pub(super) fn ask(&mut self, path: &str, body: &Value) -> anyhow::Result<Value> {
        Ok(serde_json::from_slice(&self.post(path, body)?)?)
    }

    /// Returns the body of the response. Conflicts are not errors, but other rejections are.
    pub(super) fn call(&mut self, method: &str, path: &str, body: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut answer = Vec::new();
        let status = self.exchange(method, path, body, &mut answer)?;
        if status >= 400 && status != CONFLICT {
            bail!("{method} {path}: {status}: {}", String::from_utf8_lossy(&answer));
        }
        Ok(answer)
    }

    /// Returns the status of the response, and writes its body to `answer`.
    pub(super) fn exchange(
        &mut self,
        method: &str,
        path: &str,
        body: &[u8],
        answer: &mut dyn Write,
    ) -> anyhow::Result<u16> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.address, PATIENCE)?,
        };
        let status = connection.call(method, path, body, answer)?;
        self.connection = Some(connection);
        self.calls += 1;
        Ok(status)
    }

    /// Starts a session that lasts longer than the run.
    pub(super) fn session(&mut self) -> anyhow::Result<String> {
        let session = self.ask("/v1/sessions", &serde_json::json!({"ttl_ms": 3_600_000}))?;
        Ok(session["session"].as_str().context("a session has an id")?.to_owned())
    }

    pub(super) fn end_session(&mut self, session: &str) -> anyhow::Result<()> {
        let body = serde_json::to_vec(&serde_json::json!({"session": session}))?;
        let status = self.exchange("POST", "/v1/sessions/end", &body, &mut std::io::sink())?;
        // Willow 0.1 expects the id in the path. It is supported for comparisons.
        if status == 405 {
            self.call("DELETE", &format!("/v1/sessions/{session}"), b"")?;
        }
        Ok(())
    }
}
