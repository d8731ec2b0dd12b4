//! Reads what a provider publishes about itself (OpenID Connect Discovery 1.0).

use serde::Deserialize;
use willow_api::{
    ErrorCode, Problem,
    login::{GROUPS_CLAIM, PutProviderRequest},
};
use willow_core::access::{ClientSecret, Issuer, Keys, LOGIN_MS, Provider};

use crate::{
    app::App,
    auth::fetch::{FetchRequest, is_protected},
    convert::invalid,
    reply::Failure,
};

const DOCUMENT: &str = "/.well-known/openid-configuration";
/// A long day of work.
const LIFETIME_MS: u64 = 12 * 3600 * 1000;
/// Google and Entra ID support `prompt=select_account`, but their discovery documents do not say so.
const SELECT_ACCOUNT_AT: [&str; 2] = ["https://accounts.google.com/", "https://login.microsoftonline.com/"];

#[derive(Deserialize)]
struct Document {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
    prompt_values_supported: Option<Vec<String>>,
}

/// The provider that a request describes.
pub(crate) async fn discover(app: &App, name: String, request: PutProviderRequest) -> Result<Issuer, Failure> {
    let PutProviderRequest { url, client_id, client_secret, label, scopes, name_claim, groups_claim, lifetime_ms } =
        request;
    let lifetime_ms = lifetime_ms.unwrap_or(LIFETIME_MS);
    if !LOGIN_MS.contains(&lifetime_ms) {
        return Err(invalid::out_of_bounds("lifetime_ms", "from a minute to 30 days").into());
    }
    let document = read(app, url.trim_end_matches(DOCUMENT).trim_end_matches('/')).await?;
    let offers = |method: &str| document.token_endpoint_auth_methods_supported.iter().any(|one| one == method);
    // The header is the default of the standard.
    let is_in_body = offers("client_secret_post") && !offers("client_secret_basic");
    let provider = Provider {
        label: label.unwrap_or_else(|| name.clone()).into(),
        client_secret: client_secret.map(|text| ClientSecret { text: text.into(), is_in_body }),
        scopes: with_defaults(&scopes, &document.scopes_supported).into(),
        name_claim: name_claim.as_deref().unwrap_or("email").into(),
        groups_claim: groups_claim.as_deref().unwrap_or(GROUPS_CLAIM).into(),
        authorization_url: document.authorization_endpoint.into(),
        token_url: document.token_endpoint.into(),
        userinfo_url: document.userinfo_endpoint.map(Into::into),
        lifetime_ms,
    };
    let (url, keys) = (document.issuer.into(), Keys::Url(document.jwks_uri.into()));
    Ok(Issuer { name: name.into(), url, audience: client_id.into(), keys, provider: Some(Box::new(provider)) })
}

/// The `prompt` that lets a person choose another account (OpenID Connect Core 1.0, 3.1.2.1).
///
/// That is `select_account`. But some providers refuse it, others ignore it and let the same person in, and Entra ID refuses a
/// list of both values. So the fallback is `login`, which at least shows the login page.
pub(crate) async fn prompt_for_other_account(app: &App, issuer: &Issuer, provider: &Provider) -> &'static str {
    let is_listed =
        |document: Document| document.prompt_values_supported.iter().flatten().any(|one| one == "select_account");
    let can_select = is_known_to_select_accounts(&provider.authorization_url)
        || read(app, issuer.url.trim_end_matches('/')).await.is_ok_and(is_listed);
    if can_select { "select_account" } else { "login" }
}

fn is_known_to_select_accounts(authorization_url: &str) -> bool {
    SELECT_ACCOUNT_AT.iter().any(|start| authorization_url.starts_with(start))
}

async fn read(app: &App, url: &str) -> Result<Document, Failure> {
    let refused = |detail: String| Failure::from(Problem::new(ErrorCode::InvalidField, detail).at("url"));
    if !is_protected(url) {
        return Err(refused("the URL must begin with https://; only a provider on this machine is exempt".to_owned()));
    }
    let place = format!("{url}{DOCUMENT}");
    let unread = |reason: String| {
        // A reason with advice of its own is about a proxy or a certificate.
        let advice = if reason.contains("; ") { "" } else { "; check the URL of the issuer" };
        refused(format!("the server cannot read {place:.300}: {reason}{advice}"))
    };
    let json = super::call(app, FetchRequest { url: place.clone(), authorization: None, form: None })
        .await?
        .map_err(unread)?;
    let document: Document = serde_json::from_value(json).map_err(|error| unread(error.to_string()))?;
    // Section 4.3. Otherwise, one provider could speak for another.
    if document.issuer.trim_end_matches('/') != url {
        return Err(refused(format!("the provider there calls itself {:.300}; give this URL", document.issuer)));
    }
    let urls = [&document.authorization_endpoint, &document.token_endpoint, &document.jwks_uri];
    let is_safe = |other: &str| is_protected(other) && (other.starts_with("https://") || url.starts_with("http://"));
    let not_safe = urls.into_iter().chain(&document.userinfo_endpoint).find(|other| !is_safe(other)).cloned();
    match not_safe {
        Some(other) => {
            Err(refused(format!("the provider names {other:.300}, which is not an https URL; check its settings")))
        }
        None => Ok(document),
    }
}

/// The scopes of a login. Some providers refuse the scope `groups`, and others send no groups without it.
fn with_defaults(given: &[String], offered: &[String]) -> String {
    let mut scopes: Vec<&str> = given.iter().flat_map(|scopes| scopes.split_whitespace()).collect();
    if scopes.is_empty() {
        scopes = vec!["email", "profile"];
        scopes.extend(offered.iter().map(String::as_str).find(|scope| *scope == "groups"));
    }
    scopes.retain(|scope| *scope != "openid");
    scopes.insert(0, "openid");
    scopes.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn google_and_entra_id_let_people_select_an_account() {
        assert!(is_known_to_select_accounts("https://accounts.google.com/o/oauth2/v2/auth"));
        assert!(is_known_to_select_accounts("https://login.microsoftonline.com/tenant/oauth2/v2.0/authorize"));
        assert!(!is_known_to_select_accounts("https://accounts.google.com.example/auth"));
    }
}
