//! Access control at the edge: who calls, and what they may do.
//!
//! ```text
//!  request ─► Who (by its proof) ─► Allowed<LocksUse>: the permission that the handler names ─► the only way to the server
//!                                        │
//!                                        └─► Scope ─► limits each operation and each read of the handler (`limits`)
//! ```
//! **Architecture invariant.** A handler cannot reach [`App`] without naming a permission in its signature. And whatever it
//! then does in a space is kept to what its caller may see.

mod credentials;
mod email;
mod fetch;
mod issuer_keys;
mod limits;
pub(crate) mod login;
mod page_key;
mod quotas;
mod signature;
mod signed;

use std::{cell::LazyCell, marker::PhantomData, ops::Deref, sync::Arc};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use http::{HeaderMap, header};
use willow_api::{Consistency, ErrorCode, Problem};
use willow_core::{
    Command, Refusal,
    access::{Grant, Identity, Permission, Right, Scope},
    limits::REQUEST_ID_RETENTION_MS,
};
use willow_node::Unavailable;

use crate::{
    Config,
    app::{App, BodyRoom},
    caller::Caller,
    extract::{Call, FromCall},
    refusal,
    reply::Failure,
    resources::capacity::Sharer,
    serve::ClientCertificate,
    space::{InSpace, SpaceName},
};

pub(crate) use credentials::Credentials;
pub(crate) use issuer_keys::key_set;
pub(crate) use limits::{Limited, LimitedRead, Limits, NOWHERE, Target};
pub(crate) use page_key::PageKey;
pub(crate) use quotas::{Counted, HELD_BACK, Quotas};
pub(crate) use signature::{Callers, Signature};
use signed::NotProved;
pub(crate) use signed::SignedTokens;
#[cfg(test)]
pub(crate) use signed::testing;

/// Who sends a request.
#[derive(Clone, Debug, Default)]
pub(crate) enum Who {
    /// Somebody who has not proved anything. They may read documentation.
    #[default]
    Stranger,
    /// Anybody, because access control is off. They may do everything.
    Anybody,
    /// An identity.
    Identity(Arc<Identity>),
}

impl Who {
    /// What the caller may do with a permission. `space` is `None` for the cluster.
    pub(crate) fn scope(&self, permission: Permission, space: Option<&str>) -> Scope {
        match self {
            Self::Stranger => Scope::of(&Arc::default(), permission, space),
            Self::Anybody => Scope::All,
            Self::Identity(identity) => Scope::of(&identity.grants, permission, space),
        }
    }

    /// Its rights, if access control is on.
    pub(crate) fn right(&self) -> Option<Right> {
        if let Self::Identity(identity) = self { Some(identity.right) } else { None }
    }

    /// Its quotas. Only identities can have some.
    pub(crate) fn quotas(&self) -> willow_core::access::Quotas {
        if let Self::Identity(identity) = self { identity.quotas } else { willow_core::access::Quotas::default() }
    }

    /// The name of the identity, for logs. Empty if access control is off.
    pub(crate) fn name(&self) -> &str {
        if let Self::Identity(identity) = self { &identity.name } else { "" }
    }

    /// Keeps a name that the identity has chosen apart from the same name of others.
    pub(crate) fn own(&self, name: &str) -> Option<String> {
        if let Self::Identity(identity) = self { Some(identity.right.identity.own_name(name)) } else { None }
    }

    /// A stale read needs no leader. But a node that is cut off would never learn that somebody has lost their rights.
    pub(crate) fn check_stale(&self, app: &App, consistency: Consistency) -> Result<(), Failure> {
        if consistency == Consistency::Linearizable || !matches!(self, Self::Identity(_)) || !app.is_cut_off() {
            return Ok(());
        }
        let detail = "this node has no contact with the others, and cannot verify whether you may still read this; use \
             another node";
        Err(Problem::new(ErrorCode::NoLeader, detail).with(|facts| facts.retry_after_ms = Some(1000)).into())
    }

    /// Refuses a command that sets reserved keys, unless the caller may do that in this space.
    pub(crate) fn check_reserved_keys(&self, command: &Command, space: &str) -> Result<(), Failure> {
        let scope = LazyCell::new(|| self.scope(Permission::ReservedKeysSet, Some(space)));
        let refused = command.find_reserved_key(|key_values| {
            key_values.reserved_keys().next()?;
            scope.refused_key(key_values)
        });
        let Some(key) = refused else { return Ok(()) };
        let detail = format!(
            "you need the permission reserved_keys.set to use the key {key} here; ask an administrator to grant it, or choose \
             a key that does not start with `_`"
        );
        Err(Problem::new(ErrorCode::Forbidden, detail).into())
    }

    /// Refuses a caller who may do nothing in a space. So a call that needs no permission does not show whether it exists.
    pub(crate) fn check_space(&self, space: &str) -> Result<(), Failure> {
        match self {
            Self::Identity(identity) if !identity.grants.iter().any(|grant| grant.is_in(space)) => {
                let detail = format!("you have no permissions in the space {space}; ask an administrator for a grant");
                Err(Problem::new(ErrorCode::Forbidden, detail).into())
            }
            _ => Ok(()),
        }
    }

    /// Checks a permission.
    pub(crate) fn check(&self, permission: Option<Permission>, space: Option<&str>) -> Result<Scope, Failure> {
        let Some(permission) = permission else { return Ok(Scope::All) };
        let scope = self.scope(permission, space);
        if scope.is_nothing() { Err(forbidden(permission, space)) } else { Ok(scope) }
    }
}

/// The caller may not do this.
pub(crate) fn forbidden(permission: Permission, space: Option<&str>) -> Failure {
    let place = space.map(|space| format!(" in the space {space}")).unwrap_or_default();
    let detail = format!(
        "you need the permission {permission}{place}; ask an administrator to grant it",
        permission = permission.as_str()
    );
    Problem::new(ErrorCode::Forbidden, detail).into()
}

/// Whether this is a page for everybody: the console, which asks strangers to sign in, or documentation.
pub(crate) fn is_public_page(path: &str) -> bool {
    matches!(path, "/" | "/console.js" | "/console.css" | "/docs" | "/v1/openapi.json" | "/v1/openapi-3.0.json")
        || path.starts_with("/docs/")
}

/// Why it is not known who sends a request.
#[derive(Debug)]
pub(crate) struct Unidentified {
    pub(crate) failure: Failure,
    /// If [`SignedTokens::read_keys`] reads the keys at this URL again, the caller may be known.
    pub(crate) keys_url: Option<Box<str>>,
}

impl From<Failure> for Unidentified {
    fn from(failure: Failure) -> Self {
        Self { failure, keys_url: None }
    }
}

/// Finds out who sends a request. `certificate` is the client's certificate, if it has one.
pub(crate) fn identify(
    app: &App,
    headers: &HeaderMap,
    certificate: Option<&ClientCertificate>,
) -> Result<Who, Unidentified> {
    let Some(outage) = app.backend.outage() else { return look_up(app, headers, certificate) };
    // A node that has lost data may not know a valid token, or even that access control is on.
    match look_up(app, headers, certificate) {
        Ok(who)
            if matches!(who, Who::Identity(_)) || !app.config().is_reachable() || outage != Unavailable::Repairing =>
        {
            Ok(who)
        }
        _ => Err(Failure::from(refusal::unavailable(&outage)).into()),
    }
}

fn look_up(app: &App, headers: &HeaderMap, certificate: Option<&ClientCertificate>) -> Result<Who, Unidentified> {
    let directory = app.backend.directory();
    if !directory.is_on {
        if app.waits_for_administrator() {
            return Err(not_authenticated(
                "the cluster has no administrator yet; its first node creates one, and writes the token to the file \
                 admin-token in its data directory",
            )
            .into());
        }
        return Ok(Who::Anybody);
    }
    let mut authorizations = headers.get_all(header::AUTHORIZATION).iter();
    let Some(authorization) = authorizations.next() else {
        let certificate = certificate.filter(|shown| !shown.has_ended());
        let by_certificate = certificate.and_then(|shown| directory.by_certificate(&shown.names));
        return by_certificate
            .cloned()
            .map(Who::Identity)
            .ok_or_else(|| needs_token("this server requires authentication").into());
    };
    if authorizations.next().is_some() {
        return Err(not_authenticated("the request has the header Authorization more than once; send it once").into());
    }
    let token = authorization
        .to_str()
        .ok()
        .and_then(bearer)
        .ok_or_else(|| not_authenticated("the header Authorization must be `Bearer`, a space, and a token"))?;
    if signed::is_signed(token) {
        let identity = app.signed_tokens.identify(&directory, token, app.backend.wall_clock_ms());
        return identity
            .map(Who::Identity)
            .map_err(|NotProved { reason, keys_url }| Unidentified { failure: not_authenticated(&reason), keys_url });
    }
    match directory.by_token(token, app.backend.now_ms()) {
        Some(identity) => Ok(Who::Identity(Arc::clone(identity))),
        None if token.starts_with(login::TOKEN_START) => {
            Err(not_authenticated("your login has ended; log in again, with `willow login` or in the console").into())
        }
        None => {
            let reason = "the token is not valid: it has ended, was revoked, or never existed; get a new one";
            Err(not_authenticated(reason).into())
        }
    }
}

/// The token of a request.
pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    bearer(headers.get(header::AUTHORIZATION)?.to_str().ok()?)
}

/// The token in the header `Authorization`. The scheme may have any case (RFC 9110, 11.1).
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim()).filter(|token| !token.is_empty())
}

fn not_authenticated(detail: &str) -> Failure {
    Problem::new(ErrorCode::Unauthenticated, detail).into()
}

fn needs_token(reason: &str) -> Failure {
    let problem = Problem::new(ErrorCode::Unauthenticated, reason);
    problem.advise("send your token with `Authorization: Bearer`").into()
}

/// Keeps the server behind the permissions.
#[derive(Clone, Debug)]
pub(crate) struct Gate(Arc<App>);

impl Gate {
    pub(crate) fn new(app: &Arc<App>) -> Self {
        Self(Arc::clone(app))
    }

    /// The settings.
    pub(crate) fn config(&self) -> Arc<Config> {
        self.0.config()
    }

    /// Refuses a caller whose rights have changed since the call began.
    pub(crate) fn confirm(&self, caller: &Caller) -> Result<(), Failure> {
        let directory = self.0.backend.directory();
        if directory.state == caller.access {
            return Ok(());
        }
        match &caller.who {
            Who::Anybody if directory.is_on => Err(needs_token("access control has just been enabled")),
            who if self.0.has_lost_rights(who) => Err(refusal::problem(Refusal::RightsChanged).into()),
            _ => Ok(()),
        }
    }

    /// See [`App::body_room`].
    pub(crate) fn body_room(&self, sharer: Sharer) -> BodyRoom {
        self.0.body_room(sharer)
    }
}

/// A permission that a handler needs. `None` means that every identity may do it.
pub(crate) trait Needs: Send + Sync + 'static {
    const PERMISSION: Option<Permission>;
}

macro_rules! needs {
    ($($name:ident),+ $(,)?) => {
        $(
            /// The handler needs this permission.
            #[derive(Clone, Copy, Debug)]
            pub(crate) struct $name;

            impl Needs for $name {
                const PERMISSION: Option<Permission> = Some(Permission::$name);
            }
        )+
    };
}

needs! {
    LocksRead, LocksUse, LocksForce, LimitsRead, LimitsUse, LimitsManage, QueuesRead, QueuesManage, ItemsAdd, ItemsTake,
    SpacesRead, SpacesManage, ClusterRead, ClusterManage, ClusterBackup, MetricsRead, AccessManage,
}

/// Every identity may do it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Nothing;

impl Needs for Nothing {
    const PERMISSION: Option<Permission> = None;
}

/// The server, for a handler whose caller has the permission `N`. `T` is the part of it that the handler needs.
#[derive(Clone, Debug)]
pub(crate) struct Allowed<N, T = InSpace>(T, PhantomData<N>);

impl<N, T> Deref for Allowed<N, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// A part of the server that handlers can get.
pub(crate) trait Part: Sized {
    /// Whether it belongs to a space, so that the call exists in each of them.
    const IS_IN_SPACE: bool;

    /// Checks the permission, and returns the part.
    fn enter(
        app: &Arc<App>,
        space: Option<&SpaceName>,
        who: &Who,
        permission: Option<Permission>,
    ) -> impl Future<Output = Result<Self, Failure>> + Send;
}

impl<N: Needs, T: Part + Send> FromCall for Allowed<N, T> {
    async fn from_call(call: &mut Call) -> Result<Self, Failure> {
        let Call { gate: Gate(app), caller: Caller { who, .. }, space, .. } = call;
        app.confirm_rights(who, N::PERMISSION).await?;
        Ok(Self(T::enter(app, space.as_ref(), who, N::PERMISSION).await?, PhantomData))
    }
}

/// The cluster, for calls that are about no space.
#[derive(Clone, Debug)]
pub(crate) struct InCluster {
    app: Arc<App>,
    /// Who calls.
    pub(crate) who: Who,
}

impl Deref for InCluster {
    type Target = Arc<App>;

    fn deref(&self) -> &Arc<App> {
        &self.app
    }
}

impl InCluster {
    /// A new token. A repeated request gets the same one, as long as its answer is remembered. After that, the same request id gets
    /// another one, so that no revoked token comes back. Programs that search for secrets recognize its beginning.
    pub(crate) async fn new_token(&self, caller: &Caller) -> Result<String, Failure> {
        let Some(request) = &caller.request_id else { return Ok(new_token(rand::random())) };
        let (key, now_ms) = (self.app.page_key().await?, self.app.backend.now_ms());
        let period = now_ms / REQUEST_ID_RETENTION_MS;
        // The first try may have been in the period before. Then the token is known.
        let before = new_token(key.derive(request, period.saturating_sub(1)));
        let is_known = self.app.backend.directory().by_token(&before, now_ms).is_some();
        Ok(if is_known { before } else { new_token(key.derive(request, period)) })
    }
}

/// The text of a token with these random bits.
pub(crate) fn new_token(bits: [u8; 32]) -> String {
    format!("willow_{}", BASE64.encode(bits))
}

impl Part for InCluster {
    const IS_IN_SPACE: bool = false;

    async fn enter(
        app: &Arc<App>,
        _: Option<&SpaceName>,
        who: &Who,
        permission: Option<Permission>,
    ) -> Result<Self, Failure> {
        who.check(permission, None)?;
        Ok(Self { app: Arc::clone(app), who: who.clone() })
    }
}

/// The server, for calls that everybody may make, even strangers.
#[derive(Clone, Debug)]
pub(crate) struct Public(pub(crate) Arc<App>);

impl FromCall for Public {
    async fn from_call(call: &mut Call) -> Result<Self, Failure> {
        Ok(Self(Arc::clone(&call.gate.0)))
    }
}

/// The list of spaces. Callers see those for which they have the permission.
#[derive(Clone, Debug)]
pub(crate) struct SpaceList {
    app: Arc<App>,
    who: Who,
}

impl Deref for SpaceList {
    type Target = Arc<App>;

    fn deref(&self) -> &Arc<App> {
        &self.app
    }
}

impl Part for SpaceList {
    const IS_IN_SPACE: bool = false;

    async fn enter(app: &Arc<App>, _: Option<&SpaceName>, who: &Who, _: Option<Permission>) -> Result<Self, Failure> {
        let has_some = |grants: &[Grant]| grants.iter().any(|grant| grant.permissions.contains(Permission::SpacesRead));
        match who {
            Who::Identity(identity) if has_some(&identity.grants) => {}
            // Without a grant for some space, it would have to be one for all of them.
            _ => drop(who.check(Some(Permission::SpacesRead), None)?),
        }
        Ok(Self { app: Arc::clone(app), who: who.clone() })
    }
}

impl SpaceList {
    /// Whether the caller may see this space.
    pub(crate) fn shows(&self, space: &str) -> bool {
        !self.who.scope(Permission::SpacesRead, Some(space)).is_nothing()
    }
}
