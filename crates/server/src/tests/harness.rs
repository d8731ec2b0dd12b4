//! A server in this process, on a free port, with a clock that the test moves; and a client.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::{oneshot, watch},
    task::JoinHandle,
};
use tokio_rustls::TlsConnector;
use willow_api::{ErrorCode, Problem};
use willow_core::{Command, ReadReply, Refusal, RequestId, SpaceNumber};
use willow_node::{
    Caller, ClusterError, ClusterStatus, GroupId, Health, ManualClock, Node, NodeId, NodeState, ProposeError, Proposed,
    ReadError, SpaceRead,
};

use super::placement::{self, OTHER_SPACE, PLACEMENT, Placement};
use crate::{
    Config, Control, RunError, Server,
    backend::{Backend, BoxFuture},
    openapi,
};

/// Long enough for anything that ends at all, on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// A timeout in real time that must expire in a test, but not while the client stalls for a few seconds.
pub(super) const TOLERANT_MS: u64 = 5000;
/// The pause between two checks of a condition.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// When the clock starts, ms since the Unix epoch.
pub(super) const EPOCH_MS: u64 = 1_800_000_000_000;

/// The client's name: request ids may be short.
pub(super) const CLIENT: (&str, &str) = ("willow-client", "tests");

/// A running server.
pub(super) struct Harness {
    pub(super) addr: SocketAddr,
    pub(super) clock: Arc<ManualClock>,
    pub(super) faults: Arc<Faults>,
    /// Sent with each [`Harness::call`], if it is not empty.
    pub(super) token: String,
    /// How calls start TLS, if the server has a certificate.
    pub(super) tls: Option<TlsConnector>,
    /// The space to which requests go, if not the usual one.
    pub(super) space: Option<&'static str>,
    config: Config,
    control: Control,
    stop: Option<oneshot::Sender<()>>,
    task: Option<JoinHandle<Result<(), RunError>>>,
    pub(super) dir: tempfile::TempDir,
}

/// An answer.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) bytes: Bytes,
}

impl Harness {
    pub(super) async fn start() -> Self {
        Self::with(|_| {}).await
    }

    /// With settings changed.
    pub(super) async fn with(change: impl FnOnce(&mut Config)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(ManualClock::new(EPOCH_MS));
        let mut node = willow_node::Config::new(dir.path());
        // A node fills two segments with zeros when it starts.
        (node.log.segment_bytes, node.log.reserve_bytes) = (24 << 20, 1 << 20);
        node.clock = Arc::<ManualClock>::clone(&clock);
        let node = Node::start(node).await.unwrap();
        let (unreachable, leaderless, propose, read, health, cluster) = Default::default();
        let faults = Arc::new(Faults {
            node,
            unreachable,
            leaderless,
            is_cut_off: Default::default(),
            delays: Default::default(),
            grants_changed_ms: Default::default(),
            propose,
            read,
            health,
            cluster,
        });
        let mut config = Config { listen: "127.0.0.1:0".parse().unwrap(), ..Config::default() };
        change(&mut config);
        let server = Server::with_backend(config.clone(), Arc::<Faults>::clone(&faults)).unwrap();
        let (addr, control) = (server.addr(), server.control());
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(server.run(async move {
            let _stop = stopped.await;
        }));
        let (stop, task) = (Some(stop), Some(task));
        let server = Self {
            addr,
            clock,
            faults,
            token: String::new(),
            tls: None,
            space: None,
            config,
            control,
            stop,
            task,
            dir,
        };
        if *PLACEMENT == Placement::OtherSpace {
            server.post("/v1/spaces", &serde_json::json!({"name": OTHER_SPACE})).await.ok(201);
        }
        server
    }

    /// Changes settings for new connections. So a test can end a short timeout before it makes calls that must succeed.
    pub(super) fn reload(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        let need_restart = self.control.reload(&self.config).unwrap();
        assert!(need_restart.is_empty(), "{need_restart:?}");
    }

    /// Starts the shutdown, and returns the task of the server.
    pub(super) fn stop(&mut self) -> JoinHandle<Result<(), RunError>> {
        let _sent = self.stop.take().unwrap().send(());
        self.task.take().unwrap()
    }

    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Reply {
        let in_space = self
            .space
            .filter(|_| placement::is_in_space(path))
            .map(|space| path.replacen("/v1", &format!("/v1/spaces/{space}"), 1));
        let path = in_space.as_deref().unwrap_or(path);
        let Some(tls) = &self.tls else {
            let reply = send(self.addr, method, path, headers, body.into()).await;
            if *PLACEMENT == Placement::IsolatedQueues && path == "/v1/queues" && reply.status == StatusCode::CREATED {
                placement::isolate(&self.faults.node, reply.json()["name"].as_str().unwrap()).await;
            }
            return reply;
        };
        let stream = TcpStream::connect(self.addr).await.unwrap();
        let name = ServerName::from(self.addr.ip());
        exchange(tls.connect(name, stream).await.unwrap(), method, path, headers, body.into()).await
    }

    /// A call with a JSON body.
    pub(super) async fn call(&self, method: Method, path: &str, body: &Value) -> Reply {
        if self.token.is_empty() {
            return self.send(method, path, &[("content-type", "application/json"), CLIENT], body.to_string()).await;
        }
        self.call_as(&self.token, method, path, body).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Reply {
        self.call(Method::POST, path, body).await
    }

    pub(super) async fn put(&self, path: &str, body: &Value) -> Reply {
        self.call(Method::PUT, path, body).await
    }

    pub(super) async fn get(&self, path: &str) -> Reply {
        self.send(Method::GET, path, &[], Bytes::new()).await
    }

    pub(super) async fn delete(&self, path: &str) -> Reply {
        self.send(Method::DELETE, path, &[], Bytes::new()).await
    }

    /// A call with a JSON body and a token.
    pub(super) async fn call_as(&self, token: &str, method: Method, path: &str, body: &Value) -> Reply {
        let authorization = format!("Bearer {token}");
        let headers = [("content-type", "application/json"), CLIENT, ("authorization", &*authorization)];
        self.send(method, path, &headers, body.to_string()).await
    }

    /// The value of a metric without labels.
    pub(super) async fn metric(&self, name: &str) -> u64 {
        let reply = self.get("/metrics").await;
        let text = String::from_utf8(reply.bytes.to_vec()).unwrap();
        let line = text.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(' ')));
        line.unwrap_or_else(|| panic!("{name} is not in {text}")).rsplit(' ').next().unwrap().parse().unwrap()
    }

    /// Waits until a metric has a value.
    pub(super) async fn metric_is(&self, name: &str, value: u64) {
        let reached = async {
            while self.metric(name).await != value {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        assert!(tokio::time::timeout(PATIENCE, reached).await.is_ok(), "{name} did not become {value}");
    }

    /// Creates the space `shop`, and sends all further requests there.
    pub(super) async fn enter_shop(&mut self) {
        self.post("/v1/spaces", &serde_json::json!({"name": "shop"})).await.ok(201);
        self.space = Some("shop");
    }

    /// Partitions the space, and waits until that is done.
    pub(super) async fn partition(&self, key: &str, partitions: u32) {
        self.put("/v1/partitions", &serde_json::json!({"key": key, "partitions": partitions})).await.ok(202);
        self.scaled().await;
    }

    /// Waits until no values move.
    pub(super) async fn scaled(&self) {
        let done = async {
            while !self.call(Method::GET, "/v1/partitions", &Value::Null).await.ok(200)["scaling"].is_null() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(PATIENCE, done).await.expect("it scales in time");
    }
}

/// One request on a connection of its own.
pub(super) async fn send(addr: SocketAddr, method: Method, path: &str, headers: &[(&str, &str)], body: Bytes) -> Reply {
    exchange(TcpStream::connect(addr).await.unwrap(), method, path, headers, body).await
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Reply {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    let driver = tokio::spawn(connection);
    let mut request = Request::builder().method(method).uri(&*placement::place(path));
    if headers.iter().all(|(name, _)| *name != "host") {
        request = request.header(header::HOST, "localhost");
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let answer = sender.send_request(request.body(Full::new(body)).unwrap());
    let response = tokio::time::timeout(PATIENCE, answer).await.expect("an answer in time").expect("an answer");
    let (parts, body) = response.into_parts();
    let bytes = body.collect().await.unwrap().to_bytes();
    driver.abort();
    Reply { status: parts.status, headers: parts.headers, bytes }
}

impl Reply {
    #[track_caller]
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.bytes).unwrap_or_else(|error| panic!("{error}: {:?}", self.bytes))
    }

    /// The body of a reply with this status.
    #[track_caller]
    pub(super) fn ok(&self, status: u16) -> Value {
        assert_eq!(self.status.as_u16(), status, "{}", String::from_utf8_lossy(&self.bytes));
        self.json()
    }

    /// The problem with this code, checked as a whole.
    #[track_caller]
    pub(super) fn problem(&self, code: ErrorCode) -> Problem {
        let text = String::from_utf8_lossy(&self.bytes);
        assert_eq!(self.header("content-type"), "application/problem+json", "{text}");
        let problem: Problem = serde_json::from_slice(&self.bytes).unwrap_or_else(|error| panic!("{error}: {text}"));
        assert_eq!(problem.code, code, "{text}");
        assert_eq!(problem.status, code.status(), "{text}");
        assert_eq!(self.status.as_u16(), code.status(), "{text}");
        assert_eq!(problem.title, code.title(), "{text}");
        assert_eq!(problem.type_, code.path(), "{text}");
        assert!(!problem.detail.is_empty(), "{text}");
        for name in problem.facts.advice.iter().flat_map(|advice| advice.split('`').skip(1).step_by(2)) {
            assert!(is_in_api(name), "clients cannot know this name: {text}");
        }
        let retry_after = problem.facts.retry_after_ms.map(|ms| ms.div_ceil(1000).to_string());
        assert_eq!(self.header("retry-after"), retry_after.unwrap_or_default(), "{text}");
        problem
    }

    /// A header; empty when it is not there.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

/// Whether the API has a call, a field or a header with this name.
fn is_in_api(name: &str) -> bool {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(openapi::generate::document);
    static TEXT: LazyLock<String> = LazyLock::new(|| DOCUMENT.to_string());
    match name.split_once(" /") {
        Some((method, path)) => DOCUMENT["paths"][format!("/{path}")][method.to_lowercase()].is_object(),
        None => name == "Authorization: Bearer" || TEXT.contains(&format!("\"{name}\":")),
    }
}

/// A node behind a switch that makes it fail.
#[derive(Debug)]
pub(super) struct Faults {
    pub(super) node: Node,
    /// A space whose reads fail, as if it had no leader.
    pub(super) unreachable: std::sync::OnceLock<SpaceNumber>,
    /// A space that serves only stale reads.
    pub(super) leaderless: std::sync::OnceLock<SpaceNumber>,
    /// While it is true, nobody confirms the identities, and reads wait. See [`Faults::delays`].
    pub(super) is_cut_off: watch::Sender<bool>,
    /// How often it has caught up on identities meanwhile, and how many reads have begun to wait.
    pub(super) delays: watch::Sender<(u32, u32)>,
    /// See [`willow_core::command::OnBehalf::grants_changed_ms`], of the last command that had it.
    pub(super) grants_changed_ms: watch::Sender<u64>,
    /// How many proposals succeed first, and the error of the next.
    propose: Mutex<Option<(usize, ProposeError)>>,
    read: Mutex<Option<ReadError>>,
    health: Mutex<Option<Health>>,
    cluster: Mutex<Option<ClusterError>>,
}

impl Faults {
    /// Makes the next proposal fail.
    pub(super) fn fail_propose(&self, error: ProposeError) {
        self.fail_propose_after(0, error);
    }

    pub(super) fn fail_propose_after(&self, successes: usize, error: ProposeError) {
        *self.propose.lock().unwrap_or_else(PoisonError::into_inner) = Some((successes, error));
    }

    /// Makes the next read fail.
    pub(super) fn fail_read(&self, error: ReadError) {
        *self.read.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
    }

    /// Makes the next change of the cluster fail.
    pub(super) fn fail_cluster(&self, error: ClusterError) {
        *self.cluster.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
    }

    fn cluster_fault(&self) -> Option<ClusterError> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Such a node has also lost the others.
    fn pretends_to_be_read_only(&self) -> bool {
        matches!(*self.health.lock().unwrap_or_else(PoisonError::into_inner), Some(Health::ReadOnly(_)))
    }

    /// Makes the node say that it is in this state.
    pub(super) fn pretend(&self, health: Health) {
        *self.health.lock().unwrap_or_else(PoisonError::into_inner) = Some(health);
    }
}

impl Backend for Faults {
    fn node(&self) -> &Node {
        &self.node
    }

    fn propose(
        &self,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        from: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        if let Command::OnBehalf(sent) = &command {
            self.grants_changed_ms.send_replace(sent.grants_changed_ms);
        }
        let mut planned = self.propose.lock().unwrap_or_else(PoisonError::into_inner);
        match planned.take() {
            Some((0, error)) => return Box::pin(std::future::ready(Err(error))),
            later => *planned = later.map(|(successes, error)| (successes - 1, error)),
        }
        drop(planned);
        self.node.propose_in(space, command, request_id, from)
    }

    fn read(&self, read: SpaceRead) -> BoxFuture<'_, Result<Result<ReadReply, Refusal>, ReadError>> {
        match self.read.lock().unwrap_or_else(PoisonError::into_inner).take() {
            Some(error) => Box::pin(std::future::ready(Err(error))),
            None if self.unreachable.get() == Some(&read.space)
                || self.leaderless.get() == Some(&read.space) && !read.is_stale =>
            {
                Box::pin(std::future::ready(Err(ReadError::NoLeader)))
            }
            None if *self.is_cut_off.borrow() => Box::pin(async move {
                self.delays.send_modify(|(_, reads)| *reads += 1);
                self.is_cut_off.subscribe().wait_for(|is_cut_off| !is_cut_off).await.map(drop).unwrap();
                self.node.read_in(read).await
            }),
            None => self.node.read_in(read),
        }
    }

    fn has_new_directory(&self) -> bool {
        !self.pretends_to_be_read_only() && !*self.is_cut_off.borrow() && self.node.has_new_directory()
    }

    fn catch_up_on_rights(&self, is_stale_read: bool) -> BoxFuture<'_, Result<(), ReadError>> {
        self.delays.send_modify(|(catch_ups, _)| *catch_ups += u32::from(*self.is_cut_off.borrow()));
        match self.pretends_to_be_read_only() {
            true => Box::pin(std::future::ready(Err(ReadError::NoLeader))),
            false => self.node.catch_up_on_rights(is_stale_read),
        }
    }

    fn health(&self) -> Health {
        let pretended = self.health.lock().unwrap_or_else(PoisonError::into_inner).clone();
        pretended.unwrap_or_else(|| self.node.health())
    }

    fn status(&self) -> BoxFuture<'_, Result<ClusterStatus, ReadError>> {
        let fault = self.read.lock().unwrap_or_else(PoisonError::into_inner).take();
        Box::pin(async move {
            if let Some(error) = fault {
                return Err(error);
            }
            let mut status = Backend::status(&self.node).await?;
            for node in &mut status.nodes {
                if let Ok(report) = &mut node.report {
                    report.health = self.health();
                }
            }
            Ok(status)
        })
    }

    fn remove_node(&self, node: NodeId) -> BoxFuture<'_, Result<NodeState, ClusterError>> {
        match self.cluster_fault() {
            Some(error) => Box::pin(std::future::ready(Err(error))),
            None => self.node.remove_node(node),
        }
    }

    fn transfer_leader(&self, group: GroupId, to: NodeId) -> BoxFuture<'_, Result<(), ClusterError>> {
        match self.cluster_fault() {
            Some(error) => Box::pin(std::future::ready(Err(error))),
            None => self.node.transfer_leader(group, to),
        }
    }
}

/// A frame of HTTP/2. Flag 1 says that the request ends with it, and 4 that it has all headers.
pub(super) fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let head = [0, 0, u8::try_from(payload.len()).unwrap(), kind, flags];
    [&head, &stream.to_be_bytes()[..], payload].concat()
}
