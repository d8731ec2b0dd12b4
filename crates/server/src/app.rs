//! What all handlers share.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::response::Response;
use parking_lot::RwLock;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use willow_api::{Consistency, ErrorCode, Problem};
use willow_core::{
    Command, Outcome, Read, ReadOperation, ReadReply, Refusal, SpaceNumber,
    access::{Directory, Permission},
    all_spaces::GetPageTokenKey,
    limiter::WindowBound,
};
use willow_node::{Health, PendingOutcome, ProposeError, Proposed, Receipt, SpaceRead, Unavailable};

use crate::{
    Config, WindowOverflow,
    audit::Audit,
    auth::{PageKey, Principal, Quotas, SignedTokens},
    backend::{Backend, BoxFuture},
    caches::{AdaptiveRules, Forecasts, Overviews, StartableCounts},
    caller::{Caller, Overlap},
    convert::refusal,
    metrics::Metrics,
    reply::{Failure, HandlerResult, shutting_down},
    resources::{
        capacity::{Capacity, Reservation, Tenant},
        disk,
        memory::{self, Memory},
        open_files::OpenFiles,
        threads::{SHORT_JSON_BYTES, Threads, ended_early},
    },
};

/// How long a call waits for news about the rights of its caller.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request waits for the leader of the catalogue: as long as a command would.
const CATALOGUE_TIMEOUT: Duration = Duration::from_secs(8);
const CATALOGUE_POLL: Duration = Duration::from_millis(50);

/// How many callers count facets at the same time. Each needs up to 9 MB for this.
const CONCURRENT_FACET_COUNTS: usize = 4;

/// Concurrent requests to login providers. Each needs a thread, and anonymous clients can cause them.
const CONCURRENT_PROVIDER_CALLS: usize = 16;

/// Where the response to a request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Public,
    /// See [`is_about_this_node`].
    ThisNode,
    /// It needs no leader, like a stale read.
    Replica,
    Leader,
    /// It needs the catalogue, and no log refuses it after a revocation. So it waits for the catalogue before its caller is identified.
    Catalogue,
}

/// What a node says about itself is never sent on, and an operator may need it to repair the node.
pub(crate) const fn is_about_this_node(permission: Permission) -> bool {
    matches!(permission, Permission::ClusterRead | Permission::MetricsRead)
}

fn without_contact() -> Failure {
    unverified(
        "this node has no contact with the others, and cannot verify whether you may still read this; use another node",
    )
}

/// The refusal of a node that cannot verify the rights of its caller.
fn unverified(detail: &str) -> Failure {
    Problem::new(ErrorCode::NoLeader, detail).with(|facts| facts.retry_after_ms = Some(1000)).into()
}

/// The server's state.
#[derive(Debug)]
pub(crate) struct App {
    /// They can change while the server runs.
    config: RwLock<Arc<Config>>,
    files: OpenFiles,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) metrics: Metrics,
    pub(crate) threads: Threads,
    /// Cancelled when the server starts to shut down.
    pub(crate) stopping: CancellationToken,
    /// For connections.
    pub(crate) connections: Arc<Capacity>,
    /// For requests being served.
    pub(crate) requests: Arc<Capacity>,
    /// For the bytes of bodies being read.
    bodies: Arc<Capacity>,
    /// For the bytes of large replies that clients have not read yet.
    pub(crate) replies: Arc<Capacity>,
    /// Connections opened so far.
    opened: AtomicU64,
    page_key: OnceLock<PageKey>,
    pub(crate) quotas: Quotas,
    pub(crate) signed_tokens: SignedTokens,
    pub(crate) provider_calls: Arc<Semaphore>,
    pub(crate) audit: Option<Audit>,
    /// The storage of the continuous backups, if they are on.
    pub(crate) archive: Option<willow_archive::Archive>,
    pub(crate) memory: Memory,
    pub(crate) overviews: Overviews,
    pub(crate) startable: StartableCounts,
    pub(crate) adaptive_rules: AdaptiveRules,
    pub(crate) forecasts: Forecasts,
    /// Those who count facets take turns.
    pub(crate) facet_turns: Semaphore,
    /// Whether the server refuses all clients until there is an administrator.
    pub(crate) needs_administrator: OnceLock<bool>,
}

impl App {
    /// # Errors
    /// If the audit log cannot be opened.
    pub(crate) fn new(
        config: Config,
        backend: Arc<dyn Backend>,
        threads: Threads,
        metrics: Metrics,
        archive: Option<willow_archive::Archive>,
    ) -> io::Result<Self> {
        let audit =
            config.audit_log.as_deref().map(|path| Audit::open(path, metrics.audit_lost.clone())).transpose()?;
        let files = OpenFiles::now(config.peer_listen.is_some());
        let connections = files.connections(config.max_connections);
        metrics.set_max_connections(connections);
        Ok(Self {
            memory: Memory::new(config.max_memory_bytes),
            connections: Capacity::new(connections),
            requests: Capacity::new(config.max_requests),
            bodies: Capacity::new(config.max_bodies_bytes),
            replies: Capacity::new(config.max_replies_bytes),
            opened: AtomicU64::new(0),
            config: RwLock::new(Arc::new(config)),
            files,
            backend,
            metrics,
            audit,
            quotas: Quotas::default(),
            archive,
            signed_tokens: SignedTokens::default(),
            provider_calls: Semaphore::new(CONCURRENT_PROVIDER_CALLS).into(),
            overviews: Overviews::default(),
            startable: StartableCounts::default(),
            adaptive_rules: AdaptiveRules::default(),
            forecasts: Forecasts::default(),
            facet_turns: Semaphore::new(CONCURRENT_FACET_COUNTS),
            needs_administrator: OnceLock::new(),
            threads,
            stopping: CancellationToken::new(),
            page_key: OnceLock::new(),
        })
    }

    /// The settings that are in use now.
    pub(crate) fn config(&self) -> Arc<Config> {
        Arc::clone(&self.config.read())
    }

    /// Takes over what can change while the server runs. Returns the names of other settings that differ.
    pub(crate) fn reload(&self, new: &Config) -> Vec<String> {
        let (config, need_restart) = self.config().reloaded(new);
        let connections = self.files.connections(config.max_connections);
        self.metrics.set_max_connections(connections);
        self.connections.resize(connections);
        self.requests.resize(config.max_requests);
        self.bodies.resize(config.max_bodies_bytes);
        self.replies.resize(config.max_replies_bytes);
        self.memory.limit_to(config.max_memory_bytes);
        *self.config.write() = Arc::new(config);
        need_restart
    }

    /// The bound for the checks that this node receives.
    pub(crate) fn window_bound(&self) -> WindowBound {
        let config = self.config.read();
        WindowBound {
            max_bytes: self.memory.max_window_bytes(config.max_window_bytes),
            fails_open: config.window_overflow == WindowOverflow::Allow,
        }
    }

    /// What limits the number of connections.
    pub(crate) fn name_of_connections_limit(&self) -> String {
        self.files.name_of_limit(self.config().max_connections)
    }

    /// The response to a connection beyond the connection limit.
    pub(crate) fn too_many_connections(&self) -> Problem {
        let limit = self.name_of_connections_limit();
        let detail = format!("too many connections are open; close some, or retry later (the limit is {limit})");
        Problem::new(ErrorCode::Overloaded, detail).with(|facts| facts.retry_after_ms = Some(1000))
    }

    /// Puts a command into the log and waits for its outcome, even if this takes long. If the future is dropped, or
    /// the response does not reach the caller, everything that the caller was granted is taken back.
    pub(crate) fn propose(
        &self,
        space: (&str, SpaceNumber),
        command: Command,
        caller: Caller,
    ) -> impl Future<Output = Result<Outcome, Failure>> {
        // Commands and outcomes are large. This way, the future does not store them.
        let is_definition = command.is_definition();
        let proposing = self.start_proposal(space, command, &caller);
        async move {
            let waiter = match proposing?.await.map_err(|error| self.failure(error, &caller))? {
                Proposed::Done(outcome, receipt) => {
                    caller.receive(&outcome, receipt);
                    return Ok(outcome);
                }
                Proposed::Waiting(waiter) => waiter,
            };
            // The change of a rule continues without its caller.
            if is_definition {
                caller.note_write();
            }
            let (outcome, receipt) = Box::pin(self.wait(waiter, &caller)).await?;
            caller.receive(&outcome, receipt);
            Ok(outcome)
        }
    }

    fn start_proposal(
        &self,
        (name, space): (&str, SpaceNumber),
        command: Command,
        caller: &Caller,
    ) -> Result<BoxFuture<'_, Result<Proposed, ProposeError>>, Failure> {
        caller.principal.check_reserved_keys(&command, name)?;
        memory::check(&self.backend, space, &command)?;
        let mut command = disk::admit(&self.backend, space, command)?;
        // The log refuses the command if the identity has lost rights that this node still believes in.
        match &caller.principal {
            Principal::Identity(one, _) => {
                let filter = caller.filter_as_sent.as_deref().or_else(|| Some(&command.dequeue()?.query.filter));
                let has_one_partition = filter.is_some_and(|filter| self.backend.names_one_value(space, filter));
                command = command.sent_by(one, caller.hidden.clone(), caller.as_sent);
                if has_one_partition && let Command::OnBehalf(sent) = &mut command {
                    // No earlier attempt can have taken items elsewhere, so it need not wait for other partitions.
                    sent.grants_changed_ms = 0;
                }
            }
            Principal::Anonymous | Principal::Unrestricted => caller.hidden.hide_in(&mut command),
        }
        let (overlap, request_id, from) = (caller.overlap, caller.request_id, caller.from.in_part(caller.part_of));
        if overlap == Overlap::May && self.backend.keeps_order(space, &command) {
            caller.receipts.set_sequenced();
        } else if overlap != Overlap::Alone {
            let turn = caller.turn.clone();
            return Ok(Box::pin(async move {
                turn.wait().await;
                self.backend.propose(space, command, request_id, from).await
            }));
        }
        Ok(self.backend.propose(space, command, request_id, from))
    }

    async fn wait(&self, waiter: PendingOutcome, caller: &Caller) -> Result<(Outcome, Receipt), Failure> {
        let _waiting = self.metrics.long_poll();
        let answer = async {
            let answer = match caller.preferred_wait {
                Some(preferred_wait) => {
                    let (node, principal, scope) =
                        (self.backend.node().clone(), caller.principal.clone(), caller.takes_from.clone());
                    let is_outdated = move |directory: &Directory| {
                        principal.has_lost_rights(directory)
                            || scope.as_ref().is_some_and(|it| it.is_widened(directory))
                    };
                    let outdated = async move { node.await_directory(is_outdated).await };
                    waiter.within(preferred_wait, outdated).await.ok_or_else(still_waiting)?
                }
                None => waiter.await,
            };
            answer.map_err(|error| self.failure(error, caller))
        };
        tokio::select! {
            biased;
            // A group that the revocation has not reached yet may still grant something. That is taken back.
            answer = self.while_allowed(&caller.principal, answer) => answer,
            () = self.stopping.cancelled() => Err(shutting_down()),
        }
    }

    fn failure(&self, error: ProposeError, caller: &Caller) -> Failure {
        match error {
            // A log before version 23 does not say why.
            ProposeError::Refused(Refusal::WaitCancelled) if self.has_lost_rights(&caller.principal) => {
                refusal::problem(Refusal::RightsChanged).into()
            }
            error => refusal::propose_error(error, caller.request_id.is_some()).into(),
        }
    }

    /// Refuses what a node that is out of service cannot do. A node that [has gone on](App::catch_up_on_rights) without the catalogue
    /// also refuses a caller whose revocation has reached any of its groups.
    ///
    /// `permission` is the one that the call needs.
    pub(crate) fn confirm_rights(&self, principal: &Principal, permission: Option<Permission>) -> Result<(), Failure> {
        let is_about_this_node = permission.is_some_and(is_about_this_node);
        if let Some(outage) = self.backend.outage() {
            return if is_about_this_node { Ok(()) } else { Err(refusal::unavailable(&outage).into()) };
        }
        if !self.backend.has_new_directory() && self.backend.node().knows_of_revocation(principal.right()) {
            return Err(refusal::problem(Refusal::RightsChanged).into());
        }
        Ok(())
    }

    /// Runs a read that waits. Like the wait of a command, it is aborted if its caller loses rights meanwhile.
    pub(crate) async fn unless_revoked<T>(
        &self,
        principal: &Principal,
        read: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let confirmed = async {
            let reply = read.await?;
            self.check_reader(principal, Consistency::Linearizable).await.map(|_| reply)
        };
        self.while_allowed(principal, confirmed).await
    }

    /// Drops a wait, or its result, once this node knows that its caller has lost rights, or that the caller must wait at another node.
    async fn while_allowed<T>(
        &self,
        principal: &Principal,
        wait: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let node = self.backend.node();
        let result = tokio::select! {
            biased;
            () = node.await_directory(|directory| principal.has_lost_rights(directory) || node.must_abort_waits()) => None,
            result = wait => Some(result?),
        };
        // The group may not have heard of a revocation either. If this node was paused or cut off, the result may be the first news.
        if result.is_some() && !self.backend.has_new_directory() {
            Box::pin(self.catch_up_on_rights(Source::Replica)).await?;
        }
        if self.has_lost_rights(principal) {
            return Err(refusal::problem(Refusal::RightsChanged).into());
        }
        result.ok_or_else(|| self.cannot_serve())
    }

    pub(crate) fn has_lost_rights(&self, principal: &Principal) -> bool {
        principal.has_lost_rights(&self.backend.directory())
    }

    /// Reads a space, and returns the reply. A long read takes several steps. In between, others can change the machine,
    /// and other long reads have their turns.
    pub(crate) async fn read<R: ReadOperation>(
        &self,
        space: SpaceNumber,
        read: R,
        consistency: Consistency,
    ) -> Result<R::Reply, Failure> {
        reply_to::<R>(self.read_erased(space, read.into(), consistency).await?)
    }

    /// The part of [`App::read`] that is the same for all reads.
    pub(crate) fn read_erased(
        &self,
        space: SpaceNumber,
        read: Read,
        consistency: Consistency,
    ) -> impl Future<Output = Result<ReadReply, Failure>> {
        let is_stale = consistency == Consistency::Stale;
        let reading = self.backend.read(SpaceRead { space, read, seed: rand::random(), is_stale });
        async move { Ok(reading.await.map_err(refusal::read_error)?.map_err(refusal::problem)?) }
    }

    /// Whether the server refuses all clients, because a new cluster has no administrator yet.
    pub(crate) fn waits_for_administrator(&self) -> bool {
        self.needs_administrator.get() == Some(&true) && !self.backend.directory().is_on
    }

    /// Waits for the changes of identities that this node has missed. Refuses the request if it cannot be served without them.
    pub(crate) async fn catch_up_on_rights(&self, source: Source) -> Result<(), Failure> {
        // A node that is out of service refuses most requests later, and says why.
        let source = if self.backend.outage().is_some() { Source::Public } else { source };
        let may_go_on = match source {
            Source::Public | Source::ThisNode => {
                let _unless_late = tokio::time::timeout(REFRESH_TIMEOUT, self.backend.catch_up_on_rights(true)).await;
                source == Source::Public || !self.backend.node().lacks_directory()
            }
            Source::Replica | Source::Leader => {
                self.backend.catch_up_on_rights(source == Source::Replica).await.is_ok()
            }
            Source::Catalogue => {
                let confirmed = async {
                    while self.backend.catch_up_on_rights(false).await.is_ok() && !self.backend.has_new_directory() {
                        tokio::time::sleep(CATALOGUE_POLL).await;
                    }
                };
                let _unless_late = tokio::time::timeout(CATALOGUE_TIMEOUT, confirmed).await;
                self.backend.has_new_directory()
            }
        };
        if may_go_on { Ok(()) } else { Err(self.cannot_serve()) }
    }

    /// Checks a caller again whom this node has identified without the catalogue. Its read may have succeeded only because the network is back.
    pub(crate) async fn confirm_reader(&self, principal: &Principal, wanted: Consistency) -> Result<(), Failure> {
        // `check_reader` makes a stale read linearizable in the second case.
        let is_from_leader = wanted == Consistency::Linearizable
            || matches!(principal, Principal::Identity(..)) && self.backend.node().has_lost_catalogue();
        if is_from_leader && !self.backend.has_new_directory() {
            self.catch_up_on_rights(Source::Leader).await?;
            self.confirm_rights(principal, None)?;
        }
        if self.has_lost_rights(principal) { Err(refusal::problem(Refusal::RightsChanged).into()) } else { Ok(()) }
    }

    /// Says why this node cannot serve its callers without the others.
    fn cannot_serve(&self) -> Failure {
        match self.backend.health() {
            Health::ReadOnly(why) if why != Unavailable::NoLeader => refusal::unavailable(&why).into(),
            _ if self.backend.node().is_directory_outdated() => unverified(
                "this node has missed a change of identities, and cannot reach the leader of the catalogue; use another node",
            ),
            _ => refusal::unavailable(&Unavailable::NoLeader).into(),
        }
    }

    /// Refuses a read if this node cannot know whether its caller still has its rights. A write needs no such check, because its group
    /// refuses rights that are lost. Returns the consistency that the read must have.
    pub(crate) async fn check_reader(
        &self,
        principal: &Principal,
        wanted: Consistency,
    ) -> Result<Consistency, Failure> {
        let (node, is_stale) = (self.backend.node(), wanted == Consistency::Stale);
        if !matches!(principal, Principal::Identity(..)) || self.backend.has_new_directory() {
            return Ok(wanted);
        }
        // A stale read needs no leader. But a node that is cut off would never learn that an identity has lost its rights.
        if is_stale && node.is_directory_expired() {
            return Err(without_contact());
        }
        // Without the catalogue, only a group that has a majority may be read.
        if is_stale && !node.has_lost_catalogue() {
            return Ok(wanted);
        }
        Box::pin(self.catch_up_on_rights(Source::Leader)).await?;
        self.confirm_rights(principal, None)?;
        let is_outdated = principal.is_outdated(&self.backend.directory());
        if is_outdated { Err(refusal::problem(Refusal::RightsChanged).into()) } else { Ok(Consistency::Linearizable) }
    }

    /// Refuses a read of this node's copy of the catalogue if that may have been outdated for long.
    pub(crate) fn check_catalogue_contact(&self) -> Result<(), Failure> {
        if self.backend.node().has_lost_catalogue() { Err(without_contact()) } else { Ok(()) }
    }

    /// Fetches the keys of an issuer again.
    pub(crate) async fn read_issuer_keys(&self, url: &str) {
        self.signed_tokens.read_keys(url, self.config().issuer_ca.clone()).await;
    }

    /// Encrypts the page tokens of callers who may not see everything.
    pub(crate) async fn page_key(&self) -> Result<&PageKey, Failure> {
        if let Some(key) = self.page_key.get() {
            return Ok(key);
        }
        // The secret never changes. So an isolated space does not depend on the leader of the shared ones for it.
        let consistency = if self.backend.node().has_secret() { Consistency::Stale } else { Consistency::Linearizable };
        let secret = Box::pin(self.read(SpaceNumber::DEFAULT, GetPageTokenKey, consistency)).await?;
        Ok(self.page_key.get_or_init(|| PageKey::new(&secret.0)))
    }

    /// Makes a reply that has about `bytes` bytes. For a large one, it uses the threads for long calls, because this
    /// takes milliseconds.
    pub(crate) async fn make_reply(
        &self,
        bytes: usize,
        make: impl FnOnce() -> Response + Send + 'static,
    ) -> HandlerResult {
        if bytes <= SHORT_JSON_BYTES {
            return Ok(make());
        }
        self.make_large_reply(Box::new(make)).await
    }

    /// `make` is boxed, so that the task is compiled once.
    async fn make_large_reply(&self, make: Box<dyn FnOnce() -> Response + Send>) -> HandlerResult {
        let made = self.threads.long_calls().spawn(async { make() }).await;
        made.map_err(|error| ended_early(&error))
    }

    /// The number of a new connection.
    pub(crate) fn next_connection(&self) -> u64 {
        self.opened.fetch_add(1, Ordering::Relaxed)
    }

    /// Counts the bytes of a body that is being read, until the guard is dropped.
    pub(crate) fn reserve_body(&self, tenant: Tenant) -> BodyReservation {
        BodyReservation(self.bodies.take_anyway(tenant, 0))
    }
}

/// The reply to a read of the type `R`.
pub(crate) fn reply_to<R: ReadOperation>(reply: ReadReply) -> Result<R::Reply, Failure> {
    R::reply(reply).ok_or_else(|| Failure::unexpected(&std::any::type_name::<R>()))
}

/// Memory for a body.
#[derive(Debug)]
pub(crate) struct BodyReservation(Reservation);

impl BodyReservation {
    /// Counts more bytes, or refuses them if there are too many.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Failure> {
        if self.0.grow(bytes) {
            return Ok(());
        }
        let problem = Problem::new(ErrorCode::Overloaded, "too many large bodies are being read; retry later");
        Err(problem.with(|facts| facts.retry_after_ms = Some(1000)).into())
    }
}

/// The response to a call that still waits, and wants to hear so.
fn still_waiting() -> Failure {
    let detail = "the request keeps its position in the wait queue; resend it immediately, with the same request_id";
    Problem::new(ErrorCode::StillWaiting, detail).into()
}
