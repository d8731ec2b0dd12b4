//! People log in at a provider, and log out.

use http::HeaderMap;
use willow_api::{
    login::{
        BeginLoginRequest, FinishLoginRequest, LogOutReply, Login, ProviderList, ProviderName, PutProviderRequest,
    },
    queue::DoneReply,
};
use willow_core::access::{Command, Directory, Issuer, TokenHash};
use willow_node::ProposeError;

use super::access::{changed, check_administrator};
use crate::{
    access::{
        self, AccessManage, Allowed, InCluster, Nothing, Public,
        login::{self, Account, Attempt},
    },
    app::App,
    audit,
    auth::Principal,
    caller::Caller,
    convert::{self, refusal},
    extract::{Args, Body},
    reply::{self, Failure, HandlerResult},
};

pub(crate) async fn put_provider(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    body: Body<PutProviderRequest>,
) -> HandlerResult {
    check_administrator(&app.principal)?;
    let issuer = login::discover(&app, name, body.value).await?;
    let shown = convert::access::provider(&issuer);
    changed(&app, Command::PutIssuer(issuer), &body.caller).await?;
    Ok(reply::json(&shown))
}

pub(crate) async fn delete_provider(
    app: Allowed<AccessManage, InCluster>,
    Args(name): Args<String>,
    caller: Caller,
) -> HandlerResult {
    check_administrator(&app.principal)?;
    let directory = app.backend.directory();
    // If nothing has this name, the request may be a retry. Then the log has its response.
    if directory.issuers.iter().any(|issuer| *issuer.name == *name) {
        login::provider(&directory, &name)?;
    }
    changed(&app, Command::DeleteIssuer { name: name.into() }, &caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn list_providers(Public(app): Public) -> HandlerResult {
    let named = |issuer: &Issuer| {
        Some(ProviderName { name: issuer.name.to_string(), label: issuer.provider.as_ref()?.label.to_string() })
    };
    Ok(reply::json(&ProviderList { providers: app.backend.directory().issuers.iter().filter_map(named).collect() }))
}

pub(crate) async fn begin_login(Public(app): Public, body: Body<BeginLoginRequest>) -> HandlerResult {
    let BeginLoginRequest { provider, redirect_uri, ask_again } = body.value;
    let directory = app.backend.directory();
    let (issuer, provider) = login::provider(&directory, &provider)?;
    let prompt = if ask_again { Some(login::prompt_for_other_account(&app, issuer, provider).await) } else { None };
    Ok(reply::json(&Attempt::begin((issuer, provider), redirect_uri, prompt)?))
}

pub(crate) async fn finish_login(Public(app): Public, body: Body<FinishLoginRequest>) -> HandlerResult {
    let attempt = Attempt::read(&body.value.attempt)?;
    let directory = app.backend.directory();
    let account = login::account(&app, &directory, &attempt, &body.value.answer).await?;
    let token = login::new_token();
    admit(&app, &directory, &account, &token).await?;
    let (directory, now_ms) = (app.backend.directory(), app.backend.now_ms());
    let identity = directory.by_token(&token, now_ms).ok_or_else(|| account.without_rights())?;
    let ends_ms = identity.tokens().find(|one| one.hash == TokenHash::of(&token)).and_then(|one| one.ends_ms);
    let groups: Vec<String> = identity.person.iter().flat_map(|one| &one.groups).map(ToString::to_string).collect();
    let about = format!("logged in at {}, with the grants of {}", attempt.provider(), groups.join(", "));
    note(&app, &body.caller, &identity.name, &about);
    let expires_in_ms = ends_ms.unwrap_or(now_ms).saturating_sub(now_ms);
    Ok(reply::json(&Login { name: identity.name.to_string(), groups, token, expires_in_ms }))
}

/// Gives the person this token. If they are refused, for whatever reason, their older logins end: those would otherwise keep
/// rights that the provider may have taken away.
async fn admit(app: &App, directory: &Directory, account: &Account, token: &str) -> Result<(), Failure> {
    let refused = match account.log_in(directory, token) {
        Ok(log_in) => match app.backend.change_access(Command::LogIn(log_in), None, None).await {
            Ok(_) => return Ok(()),
            Err(ProposeError::Refused(reason)) => refusal::problem(reason).into(),
            Err(error) => return Err(refusal::propose_error(error, false).into()),
        },
        Err(refused) => refused,
    };
    for end in account.end_logins(&app.backend.directory()) {
        change(app, Command::LogIn(end)).await?;
    }
    Err(refused)
}

pub(crate) async fn log_out(app: Allowed<Nothing, InCluster>, headers: HeaderMap, caller: Caller) -> HandlerResult {
    let (Principal::Identity(identity, _), Some(token)) = (&app.principal, access::token(&headers)) else {
        return Ok(reply::json(&LogOutReply { ended: false }));
    };
    let ended = identity.person.is_some();
    if ended {
        change(&app, Command::LogOut { name: identity.name.clone(), token: TokenHash::of(token) }).await?;
        note(&app, &caller, &identity.name, "logged out");
    }
    Ok(reply::json(&LogOutReply { ended }))
}

/// A change that needs no permission.
async fn change(app: &App, command: Command) -> Result<(), Failure> {
    let changed = app.backend.change_access(command, None, None).await;
    Ok(changed.map(drop).map_err(|error| refusal::propose_error(error, false))?)
}

/// Adds a line to the audit log. These calls are not audited as a whole, because anonymous clients could fill the disk
/// with them.
fn note(app: &App, caller: &Caller, person: &str, what: &str) {
    if let Some(log) = &app.audit {
        let (by, path, detail) = (person.to_owned(), caller.route.to_owned(), Some(audit::shortened(what)));
        log.add(audit::Entry { time: audit::now(), by, method: "POST", path, space: None, status: 200, detail });
    }
}
