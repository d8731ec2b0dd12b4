//! People log in at a provider: the code flow of OpenID Connect Core 1.0 (3.1), with PKCE (RFC 7636).
//!
//! ```text
//!  console or CLI          any node                       provider
//!  begin ────────────────► Attempt: a random secret
//!  browser ─────────────────────────────────────────────► the person logs in
//!  browser ◄───────────────────────────────────────────── code, state
//!  finish(attempt, code) ► state ─► code, secret ───────► ID token ─► signature, nonce ─► Account
//! ```
//! The nodes remember nothing in between, and only they talk to the provider. ADR 25 says why.

mod account;
mod attempt;
mod discovery;

use std::time::Duration;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::Value;
use willow_api::{ErrorCode, Problem};
use willow_core::access::{Directory, Issuer, Provider};

use crate::{
    app::App,
    auth::fetch::{self, FetchRequest},
    reply::{self, Failure},
};

pub(crate) use account::Account;
pub(crate) use attempt::Attempt;
pub(crate) use discovery::{discover, prompt_for_other_account};

/// The token of a login starts with this. So a node can say that a login has ended, even if it has forgotten the token.
pub(crate) const TOKEN_START: &str = "willow_login_";
/// How long another call waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// A token for a login.
pub(crate) fn new_token() -> String {
    format!("{TOKEN_START}{}", URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()))
}

/// The provider with this name.
pub(crate) fn provider<'a>(directory: &'a Directory, name: &str) -> Result<(&'a Issuer, &'a Provider), Failure> {
    let issuer = directory.issuers.iter().find(|issuer| *issuer.name == *name);
    issuer.and_then(|issuer| Some((issuer, issuer.provider.as_deref()?))).ok_or_else(|| {
        let detail =
            format!("there is no provider {name:.200}; an administrator adds one with `willow access provider put`");
        Problem::new(ErrorCode::IdentityNotFound, detail).into()
    })
}

/// Asks the provider whose code this is.
pub(crate) async fn account(
    app: &App,
    directory: &Directory,
    attempt: &Attempt,
    answer: &str,
) -> Result<Account, Failure> {
    let (issuer, provider) = provider(directory, attempt.provider())?;
    let code = attempt.code(issuer, answer).map_err(failed)?;
    let tokens = call(app, token_call(issuer, provider, attempt, &code)).await?;
    let tokens =
        tokens.map_err(|reason| failed(format!("this server got no token from {}: {reason}", provider.label)))?;
    let id_token = tokens["id_token"].as_str();
    let id_token =
        id_token.ok_or_else(|| failed("the provider has sent no ID token; it must allow the scope openid"))?;
    let (now_ms, ca) = (app.backend.wall_clock_ms(), app.config().issuer_ca.clone());
    let claims = app.signed_tokens.id_token(issuer, id_token, now_ms, ca).await;
    let claims = claims.map_err(|reason| failed(format!("the provider's ID token is not valid: {reason}")))?;
    attempt.check_id_token(issuer, &claims).map_err(failed)?;
    let mut claims = account::Claims::new(claims, directory, issuer, provider);
    if let (true, Some(url), Some(token)) =
        (claims.lack_some(), &provider.userinfo_url, tokens["access_token"].as_str())
    {
        let ask = FetchRequest { url: url.to_string(), authorization: Some(format!("Bearer {token}")), form: None };
        // Some providers never respond to this. The ID token may be enough.
        let added = call(app, ask).await?.and_then(|more| claims.add(more));
        if let Err(reason) = added {
            tracing::warn!(provider = &*issuer.name, reason, "could not read the userinfo of a person");
            claims.note_missing_userinfo(reason);
        }
    }
    Ok(claims.account())
}

/// RFC 6749, 4.1.3 and 2.3.1.
fn token_call(issuer: &Issuer, provider: &Provider, attempt: &Attempt, code: &str) -> FetchRequest {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("grant_type", "authorization_code").append_pair("code", code).extend_pairs(attempt.proof());
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let authorization = match &provider.client_secret {
        Some(secret) if !secret.is_in_body => Some(format!(
            "Basic {}",
            STANDARD.encode(format!("{}:{}", encoded(&issuer.audience), encoded(&secret.text)))
        )),
        secret => {
            form.append_pair("client_id", &issuer.audience);
            form.extend_pairs(secret.iter().map(|secret| ("client_secret", &*secret.text)));
            None
        }
    };
    FetchRequest { url: provider.token_url.to_string(), authorization, form: Some(form.finish()) }
}

/// The JSON object that a provider returns, or why there is none. Fails if the node has no capacity for the call.
async fn call(app: &App, call: FetchRequest) -> Result<Result<Value, String>, Failure> {
    let turn = tokio::time::timeout(TURN_TIMEOUT, app.provider_calls.clone().acquire_owned()).await;
    let Ok(Ok(turn)) = turn else {
        return Err(reply::overloaded("too many logins wait for their provider; retry later"));
    };
    let ca = app.config().issuer_ca.clone();
    let answer = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        fetch::send(&call, ca.as_deref())
    });
    let answer = answer.await.map_err(|error| Failure::unexpected(&error))?;
    Ok(answer.and_then(|(status, body)| match serde_json::from_slice::<Value>(&body) {
        Ok(json) if json["error"].is_string() => {
            Err(refusal(json["error"].as_str().unwrap_or_default(), json["error_description"].as_str()))
        }
        Ok(json) if status.is_success() && json.is_object() => Ok(json),
        _ if status.is_success() => Err("its response is not a JSON object".to_owned()),
        _ => Err(format!("it answers with status {status}")),
    }))
}

/// An error of a provider (RFC 6749, 4.1.2.1 and 5.2), and who can fix it.
fn refusal(error: &str, description: Option<&str>) -> String {
    let advice = match error {
        "invalid_client" | "unauthorized_client" => "; ask an administrator to check the client id and its secret",
        // Keycloak offers the scopes of the whole realm, and refuses those that the client does not have.
        "invalid_scope" => {
            "; ask an administrator to allow these scopes for the client, or to name others, as in `willow access provider put \
             --scope email,profile`"
        }
        "invalid_grant" => "; a login can be finished only once, and only for a few minutes, so start again",
        _ => "",
    };
    let description = description.map(|text| format!(" ({text:.300})")).unwrap_or_default();
    format!("it answers {error:.100}{description}{advice}").replace(char::is_control, " ")
}

fn failed(reason: impl AsRef<str>) -> Failure {
    Problem::new(ErrorCode::Unauthenticated, reason.as_ref()).into()
}
