//! Access control at the edge: who calls, and what they may do.
//!
//! ```text
//!  request ─► Principal (by token or certificate) ─► Allowed<LocksUse>: the permission that the handler names ─► the only way to the server
//!                                        │
//!                                        └─► Scope ─► restricts each operation and each read of the handler (`visibility`)
//! ```
//! **Architecture invariant.** A handler cannot reach [`App`] without naming a permission in its signature. And whatever it
//! then does in a space is restricted to what its caller may see.

mod credentials;
mod identify;
pub(crate) mod login;
mod signature;

use std::{marker::PhantomData, ops::Deref, sync::Arc};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use willow_core::{
    Refusal,
    access::{Grant, Permission},
    limits::REQUEST_ID_RETENTION_MS,
};

use crate::{
    Config,
    app::{App, BodyReservation},
    auth::Principal,
    caller::Caller,
    convert::refusal,
    reply::Failure,
    resources::capacity::Tenant,
    space::{InSpace, InSpaces, SpaceName},
};
use identify::needs_token;

pub(crate) use credentials::Credentials;
pub(crate) use identify::{Unidentified, identify, token};
pub(crate) use signature::{Callers, Signature};

/// Whether this is a public page: the console, which asks anonymous clients to sign in, or documentation.
pub(crate) fn is_public_page(path: &str) -> bool {
    matches!(path, "/" | "/console.js" | "/console.css" | "/docs" | "/v1/openapi.json" | "/v1/openapi-3.0.json")
        || path.starts_with("/docs/")
}

/// Keeps the server behind the permissions.
#[derive(Clone, Debug)]
pub(crate) struct Gate(Arc<App>);

impl Gate {
    pub(crate) fn new(app: &Arc<App>) -> Self {
        Self(Arc::clone(app))
    }

    /// The permission is a value here, so that this is compiled once for each part, and not for each permission.
    async fn enter<T: Part>(
        &self,
        space: Option<&SpaceName>,
        principal: &Principal,
        permission: Option<Permission>,
    ) -> Result<T, Failure> {
        self.0.confirm_rights(principal, permission)?;
        T::enter(&self.0, space, principal, permission).await
    }

    /// The settings.
    pub(crate) fn config(&self) -> Arc<Config> {
        self.0.config()
    }

    /// Refuses a caller whose rights have changed since the call started.
    pub(crate) fn confirm(&self, caller: &Caller) -> Result<(), Failure> {
        let directory = self.0.backend.directory();
        if directory.state == caller.access {
            return Ok(());
        }
        match &caller.principal {
            Principal::Unrestricted if directory.is_on => Err(needs_token("access control has just been enabled")),
            principal if self.0.has_lost_rights(principal) => Err(refusal::problem(Refusal::RightsChanged).into()),
            _ => Ok(()),
        }
    }

    /// See [`App::reserve_body`].
    pub(crate) fn reserve_body(&self, tenant: Tenant) -> BodyReservation {
        self.0.reserve_body(tenant)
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
    SpacesRead, SpacesManage, ClusterRead, ClusterManage, ClusterBackup, MetricsRead, AccessManage, LimitsCheck,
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
        principal: &Principal,
        permission: Option<Permission>,
    ) -> impl Future<Output = Result<Self, Failure>> + Send;
}

impl<N: Needs, T: Part> Allowed<N, T> {
    /// Checks the permission of a caller.
    pub(crate) async fn authorize(
        gate: &Gate,
        space: Option<&SpaceName>,
        principal: &Principal,
    ) -> Result<Self, Failure> {
        Ok(Self(gate.enter(space, principal, N::PERMISSION).await?, PhantomData))
    }
}

impl Part for InSpace {
    const IS_IN_SPACE: bool = true;

    fn enter(
        app: &Arc<App>,
        space: Option<&SpaceName>,
        principal: &Principal,
        permission: Option<Permission>,
    ) -> impl Future<Output = Result<Self, Failure>> + Send {
        Self::open(app, space, principal, permission)
    }
}

impl Part for InSpaces {
    const IS_IN_SPACE: bool = true;

    fn enter(
        app: &Arc<App>,
        space: Option<&SpaceName>,
        principal: &Principal,
        permission: Option<Permission>,
    ) -> impl Future<Output = Result<Self, Failure>> + Send {
        Self::open(app, space, principal, permission)
    }
}

/// The cluster, for calls that are about no space.
#[derive(Clone, Debug)]
pub(crate) struct InCluster {
    app: Arc<App>,
    /// Who calls.
    pub(crate) principal: Principal,
}

impl Deref for InCluster {
    type Target = Arc<App>;

    fn deref(&self) -> &Arc<App> {
        &self.app
    }
}

impl InCluster {
    /// A new token. A retried request gets the same one, as long as its response is remembered. After that, the same
    /// request id gets another one, so that no revoked token comes back. Programs that search for secrets recognize its
    /// prefix.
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
        principal: &Principal,
        permission: Option<Permission>,
    ) -> Result<Self, Failure> {
        principal.check(permission, None)?;
        Ok(Self { app: Arc::clone(app), principal: principal.clone() })
    }
}

/// The server, for endpoints that need no authentication.
#[derive(Clone, Debug)]
pub(crate) struct Public(pub(crate) Arc<App>);

impl Public {
    pub(crate) fn new(gate: &Gate) -> Self {
        Self(Arc::clone(&gate.0))
    }
}

/// The list of spaces. Callers see those for which they have the permission.
#[derive(Clone, Debug)]
pub(crate) struct SpaceList {
    app: Arc<App>,
    principal: Principal,
}

impl Deref for SpaceList {
    type Target = Arc<App>;

    fn deref(&self) -> &Arc<App> {
        &self.app
    }
}

impl Part for SpaceList {
    const IS_IN_SPACE: bool = false;

    async fn enter(
        app: &Arc<App>,
        _: Option<&SpaceName>,
        principal: &Principal,
        _: Option<Permission>,
    ) -> Result<Self, Failure> {
        let has_some = |grants: &[Grant]| grants.iter().any(|grant| grant.permissions.contains(Permission::SpacesRead));
        match principal {
            Principal::Identity(identity, _) if has_some(&identity.grants) => {}
            // Without a grant for some space, it would have to be one for all of them.
            _ => drop(principal.check(Some(Permission::SpacesRead), None)?),
        }
        Ok(Self { app: Arc::clone(app), principal: principal.clone() })
    }
}

impl SpaceList {
    /// Whether the caller may know how much data the queues of this space have.
    pub(crate) fn shows_size(&self, space: &str) -> bool {
        let has = |permission, space| self.principal.check(Some(permission), space).is_ok_and(|scope| scope.is_all());
        has(Permission::QueuesRead, Some(space)) || has(Permission::SpacesManage, None)
    }

    /// Whether the caller may see this space.
    pub(crate) fn shows(&self, space: &str) -> bool {
        !self.principal.scope(Permission::SpacesRead, Some(space)).is_nothing()
    }
}
