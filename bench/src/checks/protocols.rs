//! The same check in each protocol.

use std::net::SocketAddr;

use anyhow::{Context as _, bail};
use willow_api::check::{CheckEntry, CheckRequest};
use willow_client::Client;

use super::{Decision, Rule, envoy::Channel};
use crate::{
    jobs::socket::{Connection, find},
    willow::key_values,
};

/// What Caddy and Traefik send besides the URL: the headers of the original request, and its origin.
const PROXY_HEADERS: &str = "Host: localhost\r\nUser-Agent: curl/8.5.0\r\nAccept: */*\r\nAccept-Encoding: gzip\r\n\
    X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Host: api.example.com\r\nX-Forwarded-Method: GET\r\n\
    X-Forwarded-Proto: https\r\nX-Forwarded-Uri: /orders?page=2\r\n";

/// Sends the checks of one caller.
pub(super) enum Checker {
    Redis { connection: Connection, script_hash: String },
    Client(Client),
    ForwardAuth(Connection),
    Envoy(Channel),
}

impl Checker {
    pub(super) async fn redis(address: SocketAddr) -> anyhow::Result<Self> {
        let mut connection = Connection::open(address).await?;
        let [_, hash] = redis(&mut connection, &["SCRIPT", "LOAD", include_str!("sliding_window.lua")]).await?;
        Ok(Self::Redis { script_hash: hash.to_owned(), connection })
    }

    /// Counts one request in the bucket of `value`.
    pub(super) async fn check(&mut self, Rule { key, limit, window }: Rule, value: &str) -> anyhow::Result<Decision> {
        match self {
            Self::Redis { connection, script_hash } => {
                let (key, limit, window) =
                    (format!("{key}:{value}"), limit.to_string(), window.as_millis().to_string());
                let [_, allowed, remaining, _] =
                    redis(connection, &["EVALSHA", script_hash, "1", &key, &limit, &window]).await?;
                Ok(Decision { allowed: allowed == ":1", remaining: remaining.trim_start_matches(':').parse()? })
            }
            Self::Client(client) => through_client(client, key, [value]).await,
            Self::ForwardAuth(connection) => {
                let request = format!(
                    "GET /v1/limiter/check?_header.{key}=X-Tenant HTTP/1.1\r\n{PROXY_HEADERS}X-Tenant: {value}\r\n\r\n"
                );
                let (head, body) = connection.http_response(request.as_bytes()).await?;
                forward_auth_decision(head).with_context(|| {
                    format!("unexpected response: {}", String::from_utf8_lossy(&[head, body].concat()))
                })
            }
            Self::Envoy(channel) => channel.check(key, value).await,
        }
    }
}

/// One check with an entry for each value.
pub(super) async fn through_client(
    client: &Client,
    key: &str,
    values: impl IntoIterator<Item: std::fmt::Display>,
) -> anyhow::Result<Decision> {
    let entry = |value| {
        let key_values = key_values(&format!("{key}={value}"))?.into();
        Ok(CheckEntry { key_values, amount: None, costs: Default::default(), already_used: false })
    };
    let entries = values.into_iter().map(entry).collect::<anyhow::Result<_>>()?;
    let reply = client.check(&CheckRequest { entries, request_id: None }).await?;
    Ok(Decision { allowed: reply.allowed, remaining: reply.remaining.context("no rule applies")? })
}

fn forward_auth_decision(head: &[u8]) -> Option<Decision> {
    let allowed = match head.get(..12)? {
        b"HTTP/1.1 200" => true,
        b"HTTP/1.1 429" => false,
        _ => return None,
    };
    let header = str::from_utf8(&head[find(head, b"\r\nratelimit: ")? + 2..]).ok()?.lines().next()?;
    let remaining = header.split(';').find_map(|parameter| parameter.strip_prefix("r="))?.parse().ok()?;
    Some(Decision { allowed, remaining })
}

/// Sends a command whose reply has `LINES` lines.
async fn redis<'a, const LINES: usize>(
    connection: &'a mut Connection,
    words: &[&str],
) -> anyhow::Result<[&'a str; LINES]> {
    let mut command = format!("*{}\r\n", words.len());
    for word in words {
        command.extend(["$", &word.len().to_string(), "\r\n", word, "\r\n"]);
    }
    connection.send(command.as_bytes()).await?;
    while connection.received.iter().filter(|byte| **byte == b'\n').count() < LINES {
        connection.receive().await?;
        if let Some(error) = connection.received.strip_prefix(b"-") {
            bail!("Redis refused the command: {}", String::from_utf8_lossy(error));
        }
    }
    let mut lines = str::from_utf8(&connection.received)?.lines();
    Ok(std::array::from_fn(|_| lines.next().unwrap_or_default()))
}
