//! Sends JSON over pooled HTTP connections.

pub(crate) mod batching;
pub(crate) mod connection;
mod connector;
mod http2;
mod lineage;
mod partitions;

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, StatusCode, Uri, Version, header,
    uri::{Authority, Scheme},
};
use http_body_util::Full;
use rustls::ClientConfig;
use serde::{Serialize, de::DeserializeOwned};
use willow_api::chain::{Holding, WITHIN_HEADER};
use willow_api::{
    ErrorCode, Problem,
    cluster::CLUSTER_HEADER,
    code::Retry,
    path::{segment, unescaped},
};

use crate::{BackupError, Error, Options, tls, token::Authorization};
use connection::{Download, Pool, Reply};
use connector::Connector;
use http2::Connections;
use lineage::Lineage;
use partitions::Routing;

/// Sends calls to the server that responded last, and to the next one if that server fails.
#[derive(Debug)]
pub(crate) struct Transport {
    servers: Vec<Arc<Server>>,
    /// Index of the server in use.
    current: AtomicUsize,
    /// `None` with one server, or with a space that cannot be partitioned.
    routing: Option<Routing>,
}

/// One server.
#[derive(Debug)]
struct Server {
    /// Its URL without the space, as a partition map names it.
    url: String,
    /// Whether it is skipped as the leader of a partition, until it answers a probe.
    has_failed: AtomicBool,
    /// HTTP/1.1 connections, for one call at a time.
    pool: Pool,
    /// HTTP/2 connections, if calls are to share them.
    shared: Option<Connections>,
    batcher: batching::Batcher,
    scheme: Scheme,
    authority: Authority,
    host: HeaderValue,
    /// The name that the user gave this client.
    name: Option<HeaderValue>,
    /// A random name, used for request ids that the client makes itself.
    random_name: HeaderValue,
    /// Path before the paths of the API; usually empty.
    prefix: Box<str>,
    authorization: Option<Arc<Authorization>>,
    traceparent: Option<fn() -> Option<String>>,
    /// After what time the server is to say that a call still waits.
    prefer: HeaderValue,
    lineage: Arc<Lineage>,
}

/// What the servers of a client share.
struct Shared<'a> {
    options: &'a Options,
    random_name: String,
    authorization: Option<Arc<Authorization>>,
    /// `None` if no URL needs TLS. Then the client need not read the CAs of the system.
    tls: Option<ClientConfig>,
    lineage: Arc<Lineage>,
}

/// A failed attempt.
#[derive(Clone, Debug)]
pub(crate) struct Failed {
    pub(crate) error: Error,
    /// Nothing was sent, so the call had no effect.
    pub(crate) is_unsent: bool,
    /// The next attempt goes to another server.
    pub(crate) fails_over: bool,
}

/// A request that can be sent any number of times.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) body: Bytes,
    pub(crate) if_match: Option<u64>,
    pub(crate) idempotency_key: Option<uuid::Uuid>,
    /// How long the call asks the server to wait. Added to the client's own timeout.
    pub(crate) wait: Duration,
    /// The call may be granted something, which must be given back if the response is lost.
    pub(crate) is_grant: bool,
    /// The user chose the request id, and may retry the call from elsewhere.
    pub(crate) has_own_id: bool,
    /// Once the call is in the wait queue, it is retried until its time is over.
    pub(crate) keeps_waiting: bool,
    /// Where to continue a stream of events.
    pub(crate) last_event_id: Option<String>,
    /// What the caller does not give back while the call waits, as text.
    pub(crate) within: Option<String>,
}

impl Call {
    pub(crate) fn new(method: Method, path: String) -> Self {
        Self {
            method,
            path,
            body: Bytes::new(),
            if_match: None,
            idempotency_key: None,
            wait: Duration::ZERO,
            is_grant: false,
            has_own_id: false,
            keeps_waiting: false,
            last_event_id: None,
            within: None,
        }
    }

    /// Says within which work the call waits, if it does.
    pub(crate) fn within(self) -> Self {
        let holdings = if self.wait.is_zero() { Vec::new() } else { crate::holdings() };
        Self { within: (!holdings.is_empty()).then(|| Holding::write_list(&holdings)), ..self }
    }

    /// # Errors
    /// Never for the types of the API, because none has a map with keys other than strings.
    pub(crate) fn json<T: Serialize>(mut self, body: &T) -> Result<Self, Error> {
        self.body = serde_json::to_vec(body).map_err(|error| Error::Protocol(error.to_string()))?.into();
        Ok(self)
    }

    /// Marks a call that may be granted something, and may wait for it.
    pub(crate) fn waits_ms(mut self, wait_ms: Option<u64>) -> Self {
        self.wait = Duration::from_millis(wait_ms.unwrap_or(0));
        self.is_grant = true;
        self
    }

    /// Whether the server may say in between that the call still waits. The client then sends the same call again. The server
    /// recognizes it by its request id, so it keeps its position in the wait queue.
    pub(crate) fn waits_in_parts(&self) -> bool {
        !self.wait.is_zero() && (self.idempotency_key.is_some() || self.has_own_id)
    }
}

impl Transport {
    /// `bases` are `https://host[:port][/prefix]` or `http://…`, separated by commas.
    pub(crate) fn new(bases: &str, options: &Options) -> Result<Self, Error> {
        let parse = |base: &str| base.parse().map_err(|error| Error::BadUrl(format!("{base}: {error}")));
        let bases = bases.split(',').map(str::trim).filter(|base| !base.is_empty());
        let bases = bases.map(parse).collect::<Result<Vec<Uri>, _>>()?;
        if bases.is_empty() {
            return Err(Error::BadUrl(format!("it is empty; {WRITE_URL}")));
        }
        let needs_tls = bases.iter().any(|base| base.scheme() == Some(&Scheme::HTTPS));
        let shared = Shared {
            options,
            random_name: uuid::Uuid::new_v4().to_string(),
            authorization: options.token.as_ref().map(Authorization::new).transpose()?.map(Arc::new),
            tls: needs_tls.then(|| tls::config(options)).transpose()?,
            lineage: Arc::default(),
        };
        let servers =
            bases.iter().map(|base| Server::new(base, &shared).map(Arc::new)).collect::<Result<Vec<_>, _>>()?;
        let space = servers[0].prefix.split_once(SPACES).map_or("default", |(_, space)| space);
        let routing = (servers.len() > 1 && !matches!(space, "default" | "-")).then(Routing::default);
        Ok(Self { servers, current: AtomicUsize::new(0), routing })
    }

    /// The number of servers.
    pub(crate) fn servers(&self) -> usize {
        self.servers.len()
    }

    /// Sends the call once, and waits for the reply for at most `limit`. `None` means that the call still is in the wait queue.
    pub(crate) async fn send(self: &Arc<Self>, call: &Call, limit: Duration) -> Result<Option<Bytes>, Failed> {
        let index = self.leader_for(call).unwrap_or_else(|| self.current.load(Ordering::Relaxed));
        self.send_to(index, call, limit).await
    }

    async fn send_to(&self, index: usize, call: &Call, limit: Duration) -> Result<Option<Bytes>, Failed> {
        let Some(server) = self.servers.get(index) else { return Err(Error::BadUrl(String::new()).into()) };
        let sent = tokio::time::timeout(limit, server.send(call)).await;
        let replied = sent.unwrap_or_else(|_| Err(Error::TimedOut.into()));
        let accepted = replied.and_then(|(status, body)| {
            let still_waits = call.waits_in_parts() && status == StatusCode::ACCEPTED;
            if still_waits {
                Ok(None)
            } else {
                Ok(Some(accept(status, body).map_err(|error| with_queue(error, &call.path))?))
            }
        });
        accepted.map_err(|failed| self.switch_server(index, failed))
    }

    /// Sends the call once, and passes the body on as it arrives.
    pub(crate) async fn download(
        &self,
        call: &Call,
        sink: impl FnMut(&[u8]) -> std::io::Result<()> + Send,
    ) -> Result<(), BackupError> {
        let index = self.current.load(Ordering::Relaxed);
        let Some(server) = self.servers.get(index) else { return Err(Error::BadUrl(String::new()).into()) };
        let downloaded = match server.pool.download(server.request(call, Version::HTTP_11)?.map(Full::new), sink).await
        {
            Ok((status, _)) if status.is_success() => return Ok(()),
            Ok((status, body)) => accept(status, body).map(drop),
            Err(BackupError::Call(error)) => Err(error),
            Err(error) => return Err(error),
        };
        downloaded.map_err(|error| BackupError::Call(self.switch_server(index, error.into()).error))
    }

    /// Sends the call once, and hands out the reply before its body has arrived. `limit` is for the beginning of the reply.
    pub(crate) async fn open(&self, call: &Call, limit: Duration) -> Result<Download, Failed> {
        let index = self.current.load(Ordering::Relaxed);
        let Some(server) = self.servers.get(index) else { return Err(Error::BadUrl(String::new()).into()) };
        let request = server.request(call, Version::HTTP_11)?.map(Full::new);
        let opened = tokio::time::timeout(limit, server.pool.open(request)).await;
        let opened = opened
            .unwrap_or(Err(Error::TimedOut))
            .and_then(|opened| opened.map_err(|(status, body)| refusal(status, &body)));
        opened.map_err(|error| self.switch_server(index, error.into()))
    }

    /// Switches to the next server, if this one caused the failure.
    fn switch_server(&self, index: usize, failed: Failed) -> Failed {
        if self.servers.len() < 2 || !is_the_servers_fault(&failed.error) {
            return failed;
        }
        if let Some(routing) = &self.routing {
            self.servers[index].has_failed.store(true, Ordering::Relaxed);
            routing.refresh_soon();
        }
        let next = (index + 1) % self.servers.len();
        // Does nothing if another call has already switched.
        let _moved = self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        tracing::debug!(error = %failed.error, server = next, "switching to the next server");
        Failed { fails_over: true, ..failed }
    }
}

/// Whether another server of the cluster may succeed.
fn is_the_servers_fault(error: &Error) -> bool {
    match error {
        Error::Connection(_) | Error::TimedOut => true,
        Error::Refused(problem) => match problem.code.retry() {
            Retry::ElsewhereOrLater | Retry::Elsewhere | Retry::Restart | Retry::Election => true,
            Retry::Never | Retry::ByCaller | Retry::Soon => false,
        },
        Error::Protocol(_) | Error::BadOption(_) | Error::BadUrl(_) => false,
    }
}

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        Self { error, is_unsent: false, fails_over: false }
    }
}

impl Server {
    fn new(base: &Uri, shared: &Shared<'_>) -> Result<Self, Error> {
        let Shared { options, random_name, authorization, tls, lineage } = shared;
        let (Some(scheme), Some(authority)) = (base.scheme(), base.authority()) else {
            return Err(Error::BadUrl(format!("{base}; {WRITE_URL}")));
        };
        let (tls, port) = match scheme.as_str() {
            "https" => (tls.as_ref(), 443),
            "http" if authorization.is_some() && !is_loopback(authority.host()) => {
                return Err(Error::BadOption(format!(
                    "others could read the token on its way to {base}, so it is not sent; write the URL with https://"
                )));
            }
            "http" => (None, 80),
            _ => return Err(Error::BadUrl(format!("{base}; {WRITE_URL}"))),
        };
        let header_value =
            |text: &str| HeaderValue::from_str(text).map_err(|error| Error::BadUrl(format!("{text:?}: {error}")));
        check_port(authority).map_err(|reason| Error::BadUrl(format!("{base}: {reason}")))?;
        let host = header_value(authority.as_str())?;
        let address = format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(port));
        let connector = |protocol: &str| {
            let connector = Connector::new(&address, options.connect_timeout);
            match tls {
                Some(tls) => connector.with_tls(authority.host(), tls, protocol),
                None => Ok(connector),
            }
        };
        let root = base.path().split(SPACES).next().unwrap_or_default().trim_end_matches('/');
        Ok(Self {
            url: format!("{scheme}://{authority}{root}"),
            has_failed: AtomicBool::new(false),
            pool: Pool::new(connector("http/1.1")?, options.idle_connections).sharing(lineage),
            shared: options.http2.then(|| connector("h2")).transpose()?.map(|h2| Connections::new(h2).sharing(lineage)),
            batcher: batching::Batcher::default(),
            scheme: scheme.clone(),
            authority: authority.clone(),
            host,
            name: options.name.as_deref().map(header_value).transpose()?,
            random_name: header_value(random_name)?,
            prefix: prefix(base.path(), options.space.as_deref()).into(),
            authorization: authorization.clone(),
            traceparent: options.traceparent,
            prefer: header_value(&format!("wait={}", options.wait_part.as_secs().max(1)))?,
            lineage: Arc::clone(lineage),
        })
    }

    async fn send_alone(&self, call: &Call) -> Result<Reply, Failed> {
        match &self.shared {
            Some(shared) => shared.send(|| self.request(call, Version::HTTP_2)).await,
            None => self.pool.send(self.request(call, Version::HTTP_11)?.map(Full::new)).await,
        }
    }

    fn request(&self, call: &Call, version: Version) -> Result<Request<Bytes>, Error> {
        let path = format!("{}{}", self.prefix, call.path);
        let mut request = Request::builder().method(&call.method).version(version);
        if version == Version::HTTP_2 {
            let uri = Uri::builder().scheme(self.scheme.clone());
            let uri = uri.authority(self.authority.clone()).path_and_query(path);
            request = request.uri(uri.build().map_err(|error| Error::BadUrl(error.to_string()))?);
            if !call.body.is_empty() {
                request = request.header(header::CONTENT_LENGTH, call.body.len());
            }
        } else {
            request = request.uri(path).header(header::HOST, &self.host);
        }
        if let Some(name) = self.name.as_ref().or_else(|| (!call.has_own_id).then_some(&self.random_name)) {
            request = request.header("willow-client", name);
        }
        if let Some(cluster) = self.lineage.newest() {
            request = request.header(CLUSTER_HEADER, cluster);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization.header());
        }
        if let Some(trace) = self.traceparent.and_then(|current| HeaderValue::from_str(&current()?).ok()) {
            request = request.header("traceparent", trace);
        }
        if !call.body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if call.waits_in_parts() {
            request = request.header("prefer", &self.prefer);
        }
        if let Some(revision) = call.if_match {
            request = request.header(header::IF_MATCH, format!("\"{revision}\""));
        }
        if let Some(id) = &call.last_event_id {
            request = request.header("last-event-id", id);
        }
        if let Some(within) = &call.within {
            request = request.header(WITHIN_HEADER, within);
        }
        if let Some(key) = call.idempotency_key {
            let key = HeaderValue::from_str(key.as_hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()));
            let mut key = key.map_err(|error| Error::Protocol(error.to_string()))?;
            // No other request has the same one, so it should not push others out of the table of HTTP/2.
            key.set_sensitive(true);
            request = request.header("idempotency-key", key);
        }
        request.body(call.body.clone()).map_err(|error| Error::BadUrl(error.to_string()))
    }
}

/// What precedes the name of a space in a path.
const SPACES: &str = "/v1/spaces/";

/// How to write the URL of a server.
const WRITE_URL: &str = "write it as https://host:port, or as http://host:port if the server has no certificate";

/// The library ignores a port that is none, and the call would go to another one.
fn check_port(authority: &Authority) -> Result<(), &'static str> {
    let with_port = authority.as_str().rsplit('@').next().unwrap_or_default();
    let port = with_port.strip_prefix(authority.host()).and_then(|rest| rest.strip_prefix(':')).unwrap_or_default();
    let is_fine = port.is_empty() || port.parse::<u16>().is_ok_and(|port| port > 0);
    if is_fine { Ok(()) } else { Err("a port is a number from 1 to 65535") }
}

/// Names that always mean this machine, whatever DNS says (RFC 6761, 6.3).
fn is_loopback(host: &str) -> bool {
    let ip = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host).parse::<IpAddr>();
    match ip {
        Ok(ip) => ip.to_canonical().is_loopback(),
        Err(_) => host.rsplit('.').next().is_some_and(|label| label.eq_ignore_ascii_case("localhost")),
    }
}

/// The path before the paths of the API. The URL of a space is a base URL, too.
fn prefix(path: &str, space: Option<&str>) -> String {
    let path = path.trim_end_matches('/');
    space.map_or_else(|| path.to_owned(), |space| format!("{path}{SPACES}{}", segment(space)))
}

/// The body of a reply, or the error that the server responds with.
fn accept(status: StatusCode, body: Bytes) -> Result<Bytes, Error> {
    if status.is_success() { Ok(body) } else { Err(refusal(status, &body)) }
}

/// Adds the name of the queue that is missing. The server does not repeat what it was asked for.
fn with_queue(error: Error, path: &str) -> Error {
    let Error::Refused(mut problem) = error else { return error };
    let queue = path.strip_prefix("/v1/queues/").and_then(|rest| rest.split(['/', '?']).next()).and_then(unescaped);
    if let (ErrorCode::QueueNotFound, Some(queue)) = (problem.code, queue) {
        let missing = format!("there is no queue {queue:?}");
        problem.detail = problem.detail.replacen("no such queue", &missing, 1);
        problem.facts.reason = problem.facts.reason.map(|_| missing);
    }
    Error::Refused(problem)
}

fn refusal(status: StatusCode, body: &[u8]) -> Error {
    match serde_json::from_slice::<Problem>(body) {
        Ok(problem) => Error::Refused(problem.into()),
        // A proxy responds like this while the server behind it is away. With HTTP/2, Apache responds with 500.
        Err(_) if matches!(status.as_u16(), 429 | 500 | 502..=504) => {
            Error::Connection(format!("a proxy answers {status}"))
        }
        Err(error) => Error::Protocol(format!("{status}: {error}")),
    }
}

pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    // An empty body is decoded as the JSON value null, which is `()`.
    let body = if body.is_empty() { b"null" } else { body };
    willow_api::read_reply(body).map_err(|error| Error::Protocol(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_other_port_is_called_than_the_one_that_was_written() {
        let open = |url: &str| Transport::new(url, &Options::default()).map(drop).map_err(|error| error.to_string());
        for url in
            ["http://localhost", "http://localhost:", "http://localhost:7070/a", "http://[::1]:7070", "http://a@b:1"]
        {
            assert_eq!(open(url), Ok(()), "{url}");
        }
        for url in ["http://localhost:77070", "http://localhost:0", "http://[::1]:65536/", "http://a@b:77070"] {
            let error = open(url).unwrap_err();
            assert!(error.contains("1 to 65535"), "{url}: {error}");
        }
    }
}
