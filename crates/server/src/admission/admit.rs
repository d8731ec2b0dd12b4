//! The first checks of a request: may a web page send it, is there capacity for it, and does the server still accept
//! requests?

mod batch;

use std::{convert::Infallible, ops::Deref, sync::Arc, time::Instant};

use axum::response::{IntoResponse, Response};
use futures_util::{FutureExt as _, future::Map};
use http::{HeaderMap, Request, Version};
use hyper::body::Incoming;
use tower::{Layer as _, Service as _};
use willow_api::Consistency;
use willow_core::access::Permission;

use super::{
    admitted::{Admitted, Running, Via},
    connection::Connection,
    cross_origin::{self, FOR_ALLOWED_PAGES},
    gateway::{self, Protocol},
    host, lineage, overflow,
    record::{Record, method},
    routed::{self, Routed},
    unread_replies,
};
use crate::{
    access::{self, Callers, Credentials, Gate, Unidentified},
    app::{App, Source, is_about_this_node},
    audit,
    auth::{Principal, REJECTION_DELAY},
    caller::{Caller, Overlap, Receipts, Turn},
    extract::{BatchRequest, RawBody, RequestContext},
    reply::{Failure, shutting_down},
    resources::{capacity::Tenant, threads::SHORT_JSON_BYTES},
    router::{self, METRICS},
    routes::table::{Effect, Endpoint, Reply, Time},
};
use batch::Batch;

/// What the server has already fetched for a request. A request waits for each at most once.
#[derive(Clone, Copy, Debug)]
struct Renewed {
    /// Who may do what.
    directory: bool,
    /// The keys of the caller's issuer.
    keys: bool,
}

impl Renewed {
    const NOTHING: Self = Self { directory: false, keys: false };
}

/// The service of one connection.
#[derive(Clone, Debug)]
pub(crate) struct Admit(pub(crate) Arc<Connection>);

impl Deref for Admit {
    type Target = Arc<Connection>;

    fn deref(&self) -> &Arc<Connection> {
        &self.0
    }
}

impl hyper::service::Service<Request<Incoming>> for Admit {
    type Response = Response;
    type Error = Infallible;
    type Future = Map<Admitted, fn(Response) -> Result<Response, Infallible>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        if self.is_overflow {
            // The connection ends after this response.
            self.end.cancel();
            if !overflow::is_served(&request) {
                let app = Arc::clone(&self.app);
                self.activity.request_started();
                let protocol = Protocol::of(&request, routed::resolve(&request).1);
                let refused = Admitted::later(async move { overflow::refuse(&app, request).await });
                return if let Some(protocol) = protocol { protocol.wrap(refused) } else { refused }.map(Ok);
            }
        }
        let via = if request.version() == Version::HTTP_2 { Via::Http2 } else { Via::Http1 };
        self.start(Routed::new(request.map(RawBody::Coming)), via).map(Ok)
    }
}

impl Admit {
    /// Starts to serve a request of this connection.
    pub(crate) fn start(&self, routed: Routed, via: Via) -> Admitted {
        if let Err(failure) = host::check(&routed.request) {
            return Admitted::refused(failure, Running::new(self, via));
        }
        if let Some(protocol) = Protocol::of(&routed.request, routed.endpoint) {
            let running = Running::new(self, via);
            return protocol.wrap(match routed.endpoint {
                Some(_) => self.admit(routed, running, Renewed::NOTHING),
                None => Admitted::refused(gateway::unknown_method(), running),
            });
        }
        if !cross_origin::is_for_allowed_pages(&routed.request, &self.config) {
            return self.admit(routed, Running::new(self, via), Renewed::NOTHING);
        }
        let admit = self.clone();
        let mut service = FOR_ALLOWED_PAGES.layer(tower::service_fn(move |request| {
            admit
                .admit(Routed::new(request), Running::new(&admit, via.clone()), Renewed::NOTHING)
                .map(Ok::<_, Infallible>)
        }));
        Admitted::later(service.call(routed.request).map(|Ok(response)| response))
    }

    /// Starts to serve a call inside of the request that has these receipts.
    fn inside(&self, request: Request<RawBody>, outer: Receipts) -> Admitted {
        self.admit(
            Routed::new(request),
            Running::new(self, Via::Batch(outer)),
            Renewed { directory: true, keys: false },
        )
    }

    fn admit(&self, routed: Routed, mut running: Running, renewed: Renewed) -> Admitted {
        let (request, endpoint) = (&routed.request, routed.endpoint);
        if !gateway::skips_cross_origin(&routed)
            && let Err(failure) = cross_origin::check(request, &self.config)
        {
            return Admitted::refused(failure, running);
        }
        // Health and metrics always respond, even under load and during shutdown.
        let is_counted = request.uri().path().starts_with("/v1/") || routed.has_reply(Reply::Grpc);
        if is_counted && self.app.stopping.is_cancelled() {
            return Admitted::refused(shutting_down(), running);
        }
        // A proxy forwards the headers of the public, and passes ours on to it.
        running.has_lineage = is_counted && !routed.has_reply(Reply::ForwardAuth) && !routed.has_reply(Reply::Grpc);
        if running.has_lineage
            && let Err(failure) = lineage::check(&self.app.backend, request.headers())
        {
            return Admitted::refused(failure, running);
        }
        let needs_rights =
            || is_counted || request.uri().path() == METRICS || access::token(request.headers()).is_some();
        if !renewed.directory && !self.app.backend.has_new_directory() && needs_rights() {
            return self.admit_after_renewal(routed, running, None);
        }
        let access = self.app.backend.directory().state;
        let is_public = endpoint.is_some_and(|endpoint| endpoint.signature.callers == Callers::Public);
        let identified = match is_public && routed.in_space.is_none() || access::is_public_page(request.uri().path()) {
            true => Ok(Principal::Anonymous),
            false => self.identify(&routed),
        };
        let principal = match identified {
            Ok(principal) => principal,
            Err(Unidentified { keys_url: Some(url), .. }) if !renewed.keys => {
                return self.admit_after_renewal(routed, running, Some(url));
            }
            Err(Unidentified { failure, .. }) => {
                audit_refusal(&self.app, request, &failure);
                return Admitted::refused(failure, running);
            }
        };
        if let Principal::Identity(identity, _) = &principal {
            running.tenant = Tenant::Identity(identity.right.identity);
        }
        if is_counted && let Err(failure) = running.reserve_slot() {
            return Admitted::refused(failure, running);
        }
        let caller = self.caller(principal, access, &running, endpoint);
        if endpoint.is_some_and(|endpoint| endpoint.reply == Reply::Large)
            && let Err(failure) = caller.check_unread_replies()
        {
            return Admitted::refused(failure, running);
        }
        if let Principal::Identity(identity, _) = &caller.principal
            && endpoint.is_none_or(|endpoint| endpoint.effect.counts_under_quota())
        {
            let is_watch = endpoint.is_some_and(|endpoint| endpoint.effect == Effect::Watches);
            match self.app.quotas.count(identity, is_watch, Instant::now()) {
                Ok(counted) => running.quota = counted,
                Err(failure) => return reject_after_delay(failure, running),
            }
        }
        if renewed.directory
            && !self.app.backend.has_new_directory()
            && let Some(consistency) = consistency_of_read(&routed)
        {
            return self.serve_unconfirmed(routed, running, caller, consistency);
        }
        self.serve(routed, running, caller)
    }

    /// A write is refused by its group if its caller has lost rights. Nothing refuses a read, so its response is withheld then.
    fn serve_unconfirmed(
        &self,
        routed: Routed,
        running: Running,
        caller: Caller,
        consistency: Consistency,
    ) -> Admitted {
        let (app, principal, receipts) = (Arc::clone(&self.app), caller.principal.clone(), caller.receipts.clone());
        let admitted = self.serve(routed, running, caller);
        Admitted::later(async move {
            let response = admitted.await;
            if response.status().is_server_error() || receipts.written().is_some() {
                return response;
            }
            app.confirm_reader(&principal, consistency).await.map_or_else(IntoResponse::into_response, |()| response)
        })
    }

    fn identify(&self, routed: &Routed) -> Result<Principal, Unidentified> {
        let certificate = self.certificate.as_ref();
        // A proxy that authenticates by its certificate may forward the `Authorization` of the public.
        if certificate.is_some()
            && routed.has_reply(Reply::ForwardAuth)
            && let Ok(principal) = access::identify(&self.app, &HeaderMap::new(), certificate)
        {
            return Ok(principal);
        }
        access::identify(&self.app, routed.request.headers(), certificate)
    }

    fn caller(
        &self,
        principal: Principal,
        access: u64,
        running: &Running,
        endpoint: Option<&'static Endpoint>,
    ) -> Caller {
        let tenant = running.tenant;
        let may_be_large = endpoint.is_some_and(|one| matches!(one.reply, Reply::Large | Reply::LargeWithNext));
        let has_unread_replies = may_be_large && !unread_replies::has_capacity(&self.app, &self.activity, tenant);
        let from = willow_node::Caller::connection(tenant.number(), self.number);
        let (overlap, turn) = match &running.via {
            // Under a quota, the next call could be refused only because it has started early.
            Via::Pipelined(turn) if principal.quotas().calls_at_once.is_some() => (Overlap::MayNot, turn.clone()),
            Via::Pipelined(turn) => (Overlap::May, turn.clone()),
            Via::Http1 | Via::Http2 | Via::Batch(_) => (Overlap::Alone, Turn::default()),
        };
        let route = endpoint.map_or("", |endpoint| endpoint.path);
        Caller { from, tenant, principal, access, route, has_unread_replies, overlap, turn, ..Caller::default() }
    }

    /// Sends the request to its handler, on the threads where it belongs.
    fn serve(&self, Routed { request, in_space, endpoint }: Routed, running: Running, caller: Caller) -> Admitted {
        let (mut head, body) = request.into_parts();
        let space = in_space.map(|(space, uri)| {
            head.uri = uri;
            space
        });
        if endpoint.is_some_and(|endpoint| endpoint.reply == Reply::Events) {
            let credentials = Credentials::new(&caller.principal, &head.headers, self.certificate.as_ref(), &self.end);
            head.extensions.insert(credentials);
        }
        if endpoint.is_some_and(|endpoint| endpoint.effect == Effect::Batches) {
            let batch = Batch::new(self.clone(), space.clone(), &head.headers, caller.receipts.clone());
            head.extensions.insert(BatchRequest::new(batch));
        }
        let (receipts, gate) = (caller.receipts.clone(), Gate::new(&self.app));
        let has_optional_body = endpoint.is_some_and(|endpoint| endpoint.has_optional_body);
        let mut context = Box::new(RequestContext {
            gate,
            head,
            body,
            caller,
            space,
            subject: None,
            has_optional_body,
            has_read_parameters: false,
        });
        let is_long = may_take_long(context.head.uri.path(), context.body.len(), endpoint);
        let record = Record::start(&self.app, endpoint, &mut context);
        let admitted = Admitted::here(router::respond(endpoint, context, &self.pages), running, record, receipts);
        if is_long { admitted.on_long_calls(&self.app) } else { admitted }
    }

    /// Reads the keys of the caller's issuer at this URL again, or else catches up on identities, before it decides. Meanwhile, the request
    /// counts as one of its address.
    fn admit_after_renewal(&self, routed: Routed, mut running: Running, keys_url: Option<Box<str>>) -> Admitted {
        if let Err(failure) = running.reserve_slot() {
            return Admitted::refused(failure, running);
        }
        let (admit, source) = (self.clone(), source_of(&routed));
        Admitted::later(async move {
            let renewal = async {
                match &keys_url {
                    Some(url) => admit.app.read_issuer_keys(url).map(Ok).await,
                    None => admit.app.catch_up_on_rights(source).await,
                }
            };
            let renewed = tokio::select! {
                renewed = renewal => renewed,
                () = admit.app.stopping.cancelled() => Ok(()),
            };
            running.slot = None;
            if let Err(failure) = renewed {
                return Admitted::refused(failure, running).await;
            }
            admit.admit(routed, running, Renewed { directory: true, keys: keys_url.is_some() }).await
        })
    }
}

fn source_of(Routed { request, endpoint, .. }: &Routed) -> Source {
    let Some(endpoint) = endpoint else {
        return if request.uri().path() == METRICS { Source::ThisNode } else { Source::Public };
    };
    match endpoint.signature.callers {
        Callers::Public => Source::Public,
        Callers::With(permission) if is_about_this_node(permission) => Source::ThisNode,
        // The backups are not in the cluster, and are needed most when that has no leader.
        _ if endpoint.path.starts_with("/v1/cluster/backups") => Source::Replica,
        _ if matches!(endpoint.effect, Effect::Reads | Effect::Queries | Effect::Watches) && is_stale(request) => {
            Source::Replica
        }
        // Groups and disks are repaired when the catalogue may have no leader.
        _ if endpoint.path.starts_with("/v1/cluster/groups/") || endpoint.path == "/v1/cluster/scrub" => Source::Leader,
        Callers::With(Permission::SpacesManage | Permission::ClusterManage | Permission::ClusterBackup) => {
            Source::Catalogue
        }
        _ => Source::Leader,
    }
}

fn is_stale(request: &Request<RawBody>) -> bool {
    request.uri().query().is_some_and(|it| it.split('&').any(|pair| pair == "consistency=stale"))
}

/// `None` unless it reads what a Raft group stores. A check that counts nothing is a read, too.
fn consistency_of_read(routed: &Routed) -> Option<Consistency> {
    let reads = |endpoint: &Endpoint| {
        matches!(endpoint.effect, Effect::Reads | Effect::Queries | Effect::Watches)
            || endpoint.signature.callers == Callers::With(Permission::LimitsCheck)
    };
    routed.endpoint.filter(|endpoint| reads(endpoint))?;
    match source_of(routed) {
        Source::Leader => Some(Consistency::Linearizable),
        Source::Replica if is_stale(&routed.request) => Some(Consistency::Stale),
        _ => None,
    }
}

/// Refuses a caller who has used up the quota, but not at once. See [`REJECTION_DELAY`].
fn reject_after_delay(failure: Failure, running: Running) -> Admitted {
    if matches!(running.via, Via::Batch(_)) {
        // The calls beside it must not wait for this.
        return Admitted::refused(failure, running);
    }
    let later = tokio::time::sleep(REJECTION_DELAY.mul_f64(rand::random_range(1.0..2.0)));
    Admitted::later(async move {
        let _running = running;
        later.await;
        failure.into_response()
    })
}

/// Records that an unauthenticated request was refused.
fn audit_refusal<B>(app: &App, request: &Request<B>, Failure(problem): &Failure) {
    if let Some(log) = &app.audit {
        let (method, path) = (method(request.method()), audit::shortened(request.uri().path()));
        let (status, detail) = (problem.status, Some(problem.detail.clone()));
        log.add_refusal(audit::Entry {
            time: audit::now(),
            by: String::new(),
            method,
            path,
            space: None,
            status,
            detail,
        });
    }
}

/// Whether a call may keep a thread so busy that other calls should not wait for it.
fn may_take_long(path: &str, body_bytes: Option<u64>, endpoint: Option<&Endpoint>) -> bool {
    // Forward-auth reads no body, and the gRPC handler decides when it knows the length.
    if endpoint.is_some_and(|endpoint| matches!(endpoint.reply, Reply::ForwardAuth | Reply::Grpc)) {
        return false;
    }
    let has_long_body = body_bytes.is_none_or(|bytes| bytes > SHORT_JSON_BYTES as u64);
    has_long_body || endpoint.map_or(path == METRICS, |endpoint| endpoint.time == Time::Long)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::table;

    #[test]
    fn short_calls_never_wait_for_searches() {
        let is_long = |path: &str, body_bytes: usize| {
            may_take_long(path, Some(body_bytes as u64), table::find(&http::Method::POST, path))
        };
        for path in ["/v1/locks/query", "/v1/locks/query/facets", "/v1/queues/a/items/query/facets", METRICS] {
            assert!(is_long(path, 0), "{path}");
        }
        for path in ["/v1/locks", "/v1/queues/facets/dequeue", "/docs"] {
            assert!(!is_long(path, SHORT_JSON_BYTES), "{path}");
        }
        assert!(is_long("/v1/locks", SHORT_JSON_BYTES + 1), "its body is large");
        assert!(!may_take_long(table::SHOULD_RATE_LIMIT.path, None, Some(&table::SHOULD_RATE_LIMIT)));
    }
}
