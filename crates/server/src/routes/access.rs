//! Access control: who may do what.

use http::StatusCode;
use willow_api::{
    ErrorCode, Problem,
    access::{
        CanReply, CanRequest, CreateIdentityRequest, CreateTokenRequest, DeletedIdentity, Identity, IdentityWithToken,
        PutIssuerRequest, UpdateIdentityRequest,
    },
    queue::DoneReply,
};
use willow_core::{
    access::{
        self, Command, CreateIdentity, Grant, NewToken, Permission, ProofKind, Quotas, Scope, TokenHash, UpdateIdentity,
    },
    limiter::Selector,
};
use willow_model::Origin;
use willow_node::{AccessChanged, GroupId};

use crate::{
    access::{AccessManage, Allowed, InCluster, Nothing},
    auth::Principal,
    caller::Caller,
    convert::{self, access as to, refusal},
    extract::{Args, Body},
    reply::{self, Failure, HandlerResult},
};

/// How long a token is valid, unless its identity is an administrator.
const TOKEN_MS: u64 = 90 * 24 * 3600 * 1000;
/// How long an old token stays valid after there is a new one.
const OLD_TOKEN_MS: u64 = 3600 * 1000;

pub(crate) async fn list_access(app: Allowed<AccessManage, InCluster>, _: Caller) -> HandlerResult {
    app.check_catalogue_contact()?;
    let identities = app.backend.identities_with_uses();
    Ok(reply::json(&to::list(&app.backend.directory(), &identities, app.backend.now_ms())))
}

pub(crate) async fn create_identity(
    app: Allowed<AccessManage, InCluster>,
    body: Body<CreateIdentityRequest>,
) -> HandlerResult {
    let request = body.value;
    let grants = to::grants(request.grants)?;
    check_grants(&app.principal, &grants)?;
    let proofs = to::proofs(request.certificates, request.claims)?;
    if !proofs.is_empty() {
        check_administrator(&app.principal)?;
    }
    let has_token = proofs.is_empty() || request.token_expires_in_ms.is_some();
    let token = if has_token { Some(app.new_token(&body.caller).await?) } else { None };
    let stored = token.as_deref().map(|token| stored(token, request.token_expires_in_ms, &grants));
    let quotas = request.quotas.map(to::quotas).transpose()?.unwrap_or_default();
    check_quotas(&app.principal, quotas)?;
    let name = request.name.as_str().into();
    let granted = texts(&grants);
    let is_first = app.principal.right().is_none();
    let create =
        CreateIdentity { name, grants, proofs, token: stored, quotas, by: app.principal.name().into(), is_first };
    changed(&app, Command::Create(create), &body.caller).await?;
    let about = format!("{}: {granted}", request.name);
    Ok(reply::noted(reply::json_with(StatusCode::CREATED, &IdentityWithToken { name: request.name, token }), about))
}

pub(crate) async fn update_identity(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    body: Body<UpdateIdentityRequest>,
) -> HandlerResult {
    let known = find(&app, &name)?;
    check_grants(&app.principal, &known.grants)?;
    let UpdateIdentityRequest { grants, certificates, claims, revoke_tokens, quotas } = body.value;
    let grants = grants.map(to::grants).transpose()?;
    check_grants(&app.principal, grants.as_deref().unwrap_or_default())?;
    let keeps = match (&certificates, &claims) {
        (None, Some(_)) => Some(ProofKind::Certificate),
        (Some(_), None) => Some(ProofKind::Claims),
        _ => None,
    };
    let other_proofs = if certificates.is_some() || claims.is_some() {
        check_administrator(&app.principal)?;
        Some(to::proofs(certificates.unwrap_or_default(), claims.unwrap_or_default())?)
    } else {
        None
    };
    if quotas.is_some() && known.name.as_ref() == app.principal.name() {
        check_administrator(&app.principal)?;
    }
    let quotas: Option<Quotas> = quotas.map(to::quotas).transpose()?;
    quotas.map_or(Ok(()), |quotas| check_quotas(&app.principal, quotas))?;
    let (name, by) = (name.into(), app.principal.name().into());
    let update = UpdateIdentity { name, grants, other_proofs, revoke_tokens, quotas, by, keeps };
    let AccessChanged { identity, pending } = changed(&app, Command::Update(update), &body.caller).await?;
    let identity = identity.ok_or_else(|| Failure::unexpected(&"no identity after a change"))?;
    let (pending_groups, about) = (groups(pending), format!("now: {}", texts(identity.grants.iter())));
    Ok(reply::noted(reply::json(&Identity { pending_groups, ..to::identity(&identity, app.backend.now_ms()) }), about))
}

pub(crate) async fn delete_identity(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    caller: Caller,
) -> HandlerResult {
    let delete = Command::Delete { name: name.as_str().into() };
    if let Err(failure) = find(&app, &name).and_then(|known| check_grants(&app.principal, &known.grants)) {
        let Some(id) = caller.request_id else { return Err(failure) };
        if !app.backend.node().has_changed_access(delete.clone(), id).await.map_err(refusal::read_error)? {
            return Err(failure);
        }
    }
    let deleted = changed(&app, delete, &caller).await?;
    Ok(reply::json(&DeletedIdentity { pending_groups: groups(deleted.pending) }))
}

pub(crate) async fn create_token(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    body: Body<CreateTokenRequest>,
) -> HandlerResult {
    let known = find(&app, &name)?;
    check_grants(&app.principal, &known.grants)?;
    let CreateTokenRequest { expires_in_ms, old_expires_in_ms } = body.value;
    let token = app.new_token(&body.caller).await?;
    let add = Command::AddToken {
        name: known.name.clone(),
        token: stored(&token, expires_in_ms, &known.grants),
        others_end_in_ms: old_expires_in_ms.unwrap_or(OLD_TOKEN_MS),
        by: app.principal.name().into(),
    };
    changed(&app, add, &body.caller).await?;
    Ok(reply::json_with(StatusCode::CREATED, &IdentityWithToken { name, token: Some(token) }))
}

pub(crate) async fn put_issuer(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    body: Body<PutIssuerRequest>,
) -> HandlerResult {
    check_administrator(&app.principal)?;
    changed(&app, Command::PutIssuer(to::issuer(name, body.value)?), &body.caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn delete_issuer(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    caller: Caller,
) -> HandlerResult {
    check_administrator(&app.principal)?;
    changed(&app, Command::DeleteIssuer { name: name.into() }, &caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn can(app: Allowed<Nothing, InCluster>, body: Body<CanRequest>) -> HandlerResult {
    let CanRequest { identity, permission, space, queue, key_values } = body.value;
    let permission = to::permission(&permission, "permission")?;
    let key_values = convert::some_key_values(key_values.as_ref(), Origin::Pattern, "key_values")?;
    let principal = match identity {
        Some(name) if name != app.principal.name() => {
            app.principal.check(Some(Permission::AccessManage), None)?;
            Principal::Identity(find(&app, &name)?, None)
        }
        _ => app.principal.clone(),
    };
    let space = space.as_deref().unwrap_or(willow_core::space_list::DEFAULT_NAME);
    let space = (!permission.is_for_cluster()).then_some(space);
    let mut scope = principal.scope(permission, space);
    if let Some(queue) = queue {
        scope = scope.of_queue(&Selector::Name(queue.into()));
    }
    let allowed = match &key_values {
        Some(key_values) => scope.contains(key_values),
        None => !scope.is_nothing(),
    };
    let grants: Vec<&Grant> = match &principal {
        Principal::Identity(identity, _) => {
            identity.grants.iter().filter(|grant| grant.is_about(permission, space)).collect()
        }
        Principal::Unrestricted | Principal::Anonymous => Vec::new(),
    };
    let reason = match (&principal, allowed, &scope) {
        (Principal::Identity(..), true, Scope::Limited(_)) if key_values.is_none() && !scope.condition().is_all() => {
            format!("allowed where {}", scope.condition())
        }
        (Principal::Identity(..), true, _) => format!("a grant allows it: {}", texts(grants.iter().copied())),
        (Principal::Identity(..), false, _) if grants.is_empty() => format!("no grant has {}", permission.as_str()),
        (Principal::Identity(..), false, _) => {
            format!("the grants with this permission are about other resources: {}", texts(grants.iter().copied()))
        }
        _ => "access control is off, so every request is allowed".to_owned(),
    };
    let identity = principal.name().to_owned();
    Ok(reply::json(&CanReply { identity, allowed, reason, grants: grants.into_iter().map(to::shown).collect() }))
}

fn find(app: &InCluster, name: &str) -> Result<std::sync::Arc<access::Identity>, Failure> {
    let found = app.backend.directory().identities().find(|identity| *identity.name == *name).cloned();
    found.ok_or_else(|| refusal::problem(access::Error::NoSuchIdentity { name: name.into() }.into()).into())
}

/// An identity cannot grant or revoke more than it has.
fn check_grants(principal: &Principal, grants: &[Grant]) -> Result<(), Failure> {
    let Principal::Identity(own, _) = principal else { return Ok(()) };
    match grants.iter().find_map(|grant| Grant::exceeds(grant, &own.grants)) {
        None => Ok(()),
        Some(permission) => {
            let detail = format!("this involves {} beyond your own grants; ask an administrator", permission.as_str());
            Err(Problem::new(ErrorCode::Forbidden, detail).into())
        }
    }
}

/// Otherwise, a client could get around a quota with a second identity.
fn check_quotas(principal: &Principal, given: Quotas) -> Result<(), Failure> {
    let Principal::Identity(own, _) = principal else { return Ok(()) };
    let is_within =
        |given: Option<u32>, own: Option<u32>| own.is_none_or(|own| given.is_some_and(|given| given <= own));
    if is_within(given.calls_per_second, own.quotas.calls_per_second)
        && is_within(given.calls_at_once, own.quotas.calls_at_once)
    {
        return Ok(());
    }
    let detail = "you have a quota, so give others one that is not larger, or ask an administrator";
    Err(Problem::new(ErrorCode::Forbidden, detail).into())
}

fn texts<'a>(grants: impl IntoIterator<Item = &'a Grant>) -> String {
    grants.into_iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn groups(pending: Vec<GroupId>) -> Vec<u32> {
    pending.into_iter().map(|group| group.0).collect()
}

/// An identity that decides how others authenticate could become each of them.
pub(super) fn check_administrator(principal: &Principal) -> Result<(), Failure> {
    check_grants(principal, &[Grant::everything()])
}

/// What is stored of the token of an identity with these grants.
fn stored(token: &str, expires_in_ms: Option<u64>, grants: &[Grant]) -> NewToken {
    let expires_in_ms = expires_in_ms.unwrap_or_else(|| if Grant::allow_everything(grants) { 0 } else { TOKEN_MS });
    NewToken { hash: TokenHash::of(token), ends_in_ms: (expires_in_ms > 0).then_some(expires_in_ms) }
}

pub(super) async fn changed(app: &InCluster, command: Command, caller: &Caller) -> Result<AccessChanged, Failure> {
    let changed = app.backend.change_access(command, app.principal.right(), caller.request_id).await;
    Ok(changed.map_err(|error| refusal::propose_error(error, caller.request_id.is_some()))?)
}
