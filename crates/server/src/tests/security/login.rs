//! People log in at a provider.

mod people;

use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{
    access::Guarded,
    provider::{Provider, parameters},
};
use crate::tests::harness::{EPOCH_MS, PATIENCE, Reply};
use crate::{Config, auth::signed::testing::signed};

const ACME: &str = "/v1/access/providers/acme";
const IDENTITIES: &str = "/v1/access/identities";

/// A server with a provider. Its group `ops` may manage limits, and `dev` may use the locks of its team.
struct Company {
    guarded: Guarded,
    provider: Provider,
}

impl Company {
    async fn start() -> Self {
        Self::with(|_| {}).await
    }

    async fn with(change: impl FnOnce(&mut Config)) -> Self {
        let company = Self { guarded: Guarded::with(change).await, provider: Provider::start().await };
        company.put(json!({})).await.ok(200);
        company.add("ops", json!({"groups": "ops"}), json!({"allow": ["limits.manage", "limits.read"]})).await;
        company.add("dev", json!({"groups": "dev"}), json!({"allow": ["locks.use"], "where": "team = \"dev\""})).await;
        company
    }

    async fn as_admin(&self, method: Method, path: &str, body: Value) -> Reply {
        self.guarded.server.call_as(&self.guarded.admin, method, path, &body).await
    }

    async fn put(&self, more: Value) -> Reply {
        let mut settings = json!({"url": self.provider.url, "client_id": "willow", "label": "Acme"});
        settings.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        self.as_admin(Method::PUT, ACME, settings).await
    }

    async fn add(&self, name: &str, claims: Value, grant: Value) {
        let group = json!({"name": name, "grants": [grant], "claims": [{"issuer": "acme", "claims": claims}]});
        self.as_admin(Method::POST, IDENTITIES, group).await.ok(201);
    }

    async fn begin(&self) -> Value {
        let request = json!({"provider": "acme", "redirect_uri": "https://ops.example/willow/"});
        self.guarded.server.post("/v1/access/login/begin", &request).await.ok(200)
    }

    async fn finish(&self, begun: &Value, answer: &str) -> Reply {
        self.guarded
            .server
            .post("/v1/access/login/finish", &json!({"attempt": begun["attempt"], "answer": answer}))
            .await
    }

    async fn log_in(&self, claims: Value) -> Reply {
        let begun = self.begin().await;
        self.finish(&begun, &self.provider.log_in(begun["url"].as_str().unwrap(), &claims)).await
    }

    /// The token of Ann, who is in these groups.
    async fn ann(&self, groups: &[&str]) -> String {
        self.log_in(ann(groups)).await.ok(200)["token"].as_str().unwrap().to_owned()
    }

    async fn can(&self, token: &str, permission: &str) -> Reply {
        self.guarded.post(token, "/v1/access/can", json!({"permission": permission})).await
    }
}

fn ann(groups: &[&str]) -> Value {
    json!({"email": "ann@example.com", "email_verified": true, "groups": groups})
}

#[track_caller]
fn says(reply: &Reply, code: ErrorCode, text: &str) {
    let problem = reply.problem(code);
    assert!(problem.detail.contains(text), "{problem}");
}

/// Reads again and again, until the text has this in it.
pub(super) async fn until(wanted: &str, read: impl AsyncFn() -> String) -> String {
    let start_time = Instant::now();
    loop {
        let text = read().await;
        if text.contains(wanted) {
            return text;
        }
        assert!(start_time.elapsed() < PATIENCE, "{text}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_person_has_the_rights_of_their_groups_and_is_named_in_changes_and_in_the_audit_log() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("audit.jsonl");
    let company = Company::with(|config| config.audit_log = Some(file.clone())).await;
    let guarded = &company.guarded;
    let listed = guarded.server.get("/v1/access/providers").await.ok(200);
    assert_eq!(listed, json!({"providers": [{"name": "acme", "label": "Acme"}]}));
    let asked = parameters(company.begin().await["url"].as_str().unwrap().split_once('?').unwrap().1);
    assert_eq!(
        [&asked["scope"], &asked["tenant"], &asked["code_challenge_method"]],
        ["openid email profile groups", "1", "S256"]
    );

    let login = company.log_in(ann(&["ops", "football", "dev"])).await.ok(200);
    assert_eq!((&login["name"], &login["groups"]), (&json!("ann@example.com"), &json!(["dev", "ops"])));
    let token = login["token"].as_str().unwrap();
    for (permission, allowed) in [("locks.use", true), ("limits.manage", true), ("items.add", false)] {
        assert_eq!(company.can(token, permission).await.ok(200)["allowed"], allowed, "{permission}");
    }
    guarded.post(token, "/v1/limiter/rules", json!({"name": "r", "key_values": {"a": "b"}, "limit": 1})).await.ok(201);
    let changes = guarded.post(&guarded.admin, "/v1/changes/query", json!({})).await.ok(200);
    assert!(changes.to_string().contains(r#""by":"ann@example.com""#), "{changes}");

    guarded.post(token, "/v1/access/logout", json!({})).await.ok(200);
    let log = until("logged out", async || std::fs::read_to_string(&file).unwrap()).await;
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let details: Vec<_> =
        lines.filter(|line| line["by"] == "ann@example.com").map(|line| line["detail"].clone()).collect();
    assert_eq!(details, ["logged in at acme, with the grants of dev, ops", "r: a=b, limit 1", "logged out"]);
    assert!(!log.contains(token));
}

#[tokio::test]
async fn a_login_ends_with_time_by_logging_out_and_with_its_provider() {
    let company = Company::start().await;
    company.put(json!({"lifetime_ms": 60_000})).await.ok(200);
    let guarded = &company.guarded;
    let has_ended = async |token: &str| {
        says(&company.can(token, "locks.use").await, ErrorCode::Unauthenticated, "your login has ended")
    };
    let (first, second) = (company.ann(&["dev"]).await, company.ann(&["dev"]).await);
    assert_eq!(guarded.post(&first, "/v1/access/logout", json!({})).await.ok(200)["ended"], true);
    assert_eq!(guarded.post(&guarded.admin, "/v1/access/logout", json!({})).await.ok(200)["ended"], false);
    has_ended(&first).await;
    company.can(&second, "locks.use").await.ok(200);
    guarded.server.clock.advance(60_000);
    has_ended(&second).await;
    let third = company.ann(&["dev"]).await;
    company.as_admin(Method::DELETE, ACME, Value::Null).await.ok(200);
    has_ended(&third).await;
}

#[tokio::test]
async fn a_waiting_call_ends_when_its_group_loses_the_grant() {
    let company = Company::start().await;
    let (guarded, token) = (&company.guarded, company.ann(&["dev", "ops"]).await);
    let lock = |wait_ms: u64| json!({"key_values": {"team": "dev"}, "wait_ms": wait_ms});
    guarded.post(&guarded.admin, "/v1/locks", lock(0)).await.ok(200);
    let take_away = async {
        let locks = async || guarded.post(&guarded.admin, "/v1/locks/query", json!({})).await.ok(200).to_string();
        until(r#""position":1"#, locks).await;
        company.as_admin(Method::DELETE, &format!("{IDENTITIES}/dev"), Value::Null).await.ok(200);
    };
    let (waited, ()) = tokio::join!(guarded.post(&token, "/v1/locks", lock(300_000)), take_away);
    waited.problem(ErrorCode::RightsChanged);
    guarded.post(&token, "/v1/locks", lock(0)).await.problem(ErrorCode::Forbidden);
    assert_eq!(company.can(&token, "limits.manage").await.ok(200)["allowed"], true);
}

#[tokio::test]
async fn a_user_without_a_group_is_told_why() {
    let company = Company::start().await;
    company.provider.state.lock().unwrap().userinfo = json!({"sub": "1"});
    let token = company.ann(&["dev"]).await;
    for (claims, text) in [
        (
            ann(&["football", "chess"]),
            "you are ann@example.com, but have no permissions here: none of your groups (football, chess) has",
        ),
        (ann(&[]), "you are in no group"),
        (json!({"email": "ann@example.com"}), "(your `sub` is 1)"),
        (json!({"email": "ann@example.com"}), "the provider sends no claim `groups`"),
        (json!({"email": "ann@example.com", "_claim_names": {"groups": "src1"}}), "too many groups"),
    ] {
        says(&company.log_in(claims).await, ErrorCode::Forbidden, text);
    }
    company.can(&token, "locks.use").await.problem(ErrorCode::Unauthenticated);
    says(
        &company.log_in(json!({"email": "root", "groups": "dev"})).await,
        ErrorCode::AlreadyExists,
        "has the name root",
    );
}

#[tokio::test]
async fn claims_can_have_other_names_and_come_from_the_userinfo() {
    let company = Company::start().await;
    company.put(json!({"name_claim": "preferred_username", "groups_claim": "realm_access.roles"})).await.ok(200);
    company.add("ann-herself", json!({"email": "ann@example.com"}), json!({"allow": ["reader"]})).await;
    let with_userinfo = async |userinfo: Value| {
        company.provider.state.lock().unwrap().userinfo = userinfo;
        company.log_in(json!({"preferred_username": "Ann O'Neil"})).await
    };
    let about = |sub, is_verified| json!({"sub": sub, "realm_access": {"roles": ["ops"]}, "email": "ann@example.com", "email_verified": is_verified});
    assert_eq!(with_userinfo(about("1", true)).await.ok(200)["groups"], json!(["ann-herself", "ops"]));
    assert_eq!(with_userinfo(about("1", false)).await.ok(200)["groups"], json!(["ops"]));
    let revoke = json!({"revoke_tokens": true});
    let revoked = company.as_admin(Method::PATCH, &format!("{IDENTITIES}/Ann%20O%27Neil"), revoke).await.ok(200);
    assert_eq!(
        (&revoked["person"], &revoked["tokens"]),
        (&json!({"provider": "acme", "subject": "1", "groups": ["ops"]}), &Value::Null)
    );
    says(&with_userinfo(about("2", true)).await, ErrorCode::Forbidden, "for another subject");
    says(&with_userinfo(Value::Null).await, ErrorCode::Forbidden, "userinfo cannot be read");
}

#[tokio::test]
async fn an_answer_counts_only_for_its_own_login_and_only_once() {
    let company = Company::start().await;
    let refused = |reply: Reply, text| says(&reply, ErrorCode::Unauthenticated, text);
    let (own, other) = (company.begin().await, company.begin().await);
    let answer = || company.provider.log_in(own["url"].as_str().unwrap(), &ann(&["dev"]));
    let state = |begun: &Value| begun["state"].as_str().unwrap().to_owned();
    refused(company.finish(&other, &answer()).await, "`state`");
    refused(company.finish(&own, answer().split('&').next().unwrap()).await, "`state`");
    refused(company.finish(&own, &format!("{}&iss=https://other.example", answer())).await, "`iss`");
    let denied = format!("error=access_denied&error_description=Not+today&state={}", state(&own));
    refused(company.finish(&own, &denied).await, "access_denied (Not today)");
    assert!(company.provider.state.lock().unwrap().token_requests.is_empty(), "no such code reaches the provider");
    refused(company.finish(&other, &answer().replace(&state(&own), &state(&other))).await, "invalid_grant");
    company.finish(&json!({"attempt": "x"}), &answer()).await.problem(ErrorCode::InvalidField);
    let answer = answer();
    company.finish(&own, &answer).await.ok(200);
    refused(company.finish(&own, &answer).await, "only once");
}

#[tokio::test]
async fn an_id_token_must_be_right_in_every_part() {
    let company = Company::start().await;
    company.provider.state.lock().unwrap().key = 1;
    says(&company.log_in(ann(&["dev"])).await, ErrorCode::Unauthenticated, "not signed with a key");
    company.provider.state.lock().unwrap().key = 0;
    for (claim, value, text) in [
        ("nonce", json!("other"), "`nonce`"),
        ("nonce", Value::Null, "`nonce`"),
        ("iss", json!("https://other.example"), "`iss`"),
        ("aud", json!("other"), "`aud`"),
        ("azp", json!("other"), "`azp`"),
        ("exp", json!(EPOCH_MS / 1000 - 600), "has expired"),
        ("sub", json!(""), "`sub`"),
        ("email_verified", json!(false), "not verified"),
        ("email", Value::Null, "no claim `email`"),
    ] {
        let mut claims = ann(&["dev"]);
        claims[claim] = value;
        says(&company.log_in(claims).await, ErrorCode::Unauthenticated, text);
    }
    let claims = json!({"iss": company.provider.url, "aud": "willow", "sub": "1", "exp": EPOCH_MS / 1000 + 600, "groups": "dev"});
    let by_itself = company.can(&signed(0, &json!({"alg": "EdDSA"}), &claims), "locks.use").await;
    says(&by_itself, ErrorCode::Unauthenticated, "cannot be used for authentication");
}

#[tokio::test]
async fn the_client_secret_goes_only_to_the_provider_and_as_it_wants_it() {
    let company = Company::start().await;
    let sent_with = async |methods: Value| {
        company.provider.state.lock().unwrap().document["token_endpoint_auth_methods_supported"] = methods;
        let put = company.put(json!({"client_secret": "s3cret +"})).await.ok(200);
        let list = company.as_admin(Method::GET, "/v1/access", Value::Null).await.ok(200);
        assert!(put["has_secret"] == true && !format!("{put}{list}{}", company.begin().await).contains("s3cret"));
        company.ann(&["dev"]).await;
        let (authorization, mut form) = company.provider.state.lock().unwrap().token_requests.pop().unwrap();
        (authorization, form.remove("client_secret"))
    };
    // willow:s3cret+%2B
    assert_eq!(sent_with(json!([])).await, (Some("Basic d2lsbG93OnMzY3JldCslMkI=".to_owned()), None));
    assert_eq!(sent_with(json!(["client_secret_post"])).await, (None, Some("s3cret +".to_owned())));
}

#[tokio::test]
async fn a_refused_scope_names_the_option() {
    let company = Company::start().await;
    let begun = company.begin().await;
    let answer = format!("error=invalid_scope&state={}", begun["state"].as_str().unwrap());
    says(&company.finish(&begun, &answer).await, ErrorCode::Unauthenticated, "--scope email,profile");
}

#[tokio::test]
async fn another_account_is_asked_for_with_a_prompt_that_the_provider_supports() {
    let company = Company::start().await;
    let prompt = async |ask_again: bool| {
        let request = json!({"provider": "acme", "redirect_uri": "https://ops.example/", "ask_again": ask_again});
        let begun = company.guarded.server.post("/v1/access/login/begin", &request).await.ok(200);
        parameters(begun["url"].as_str().unwrap().split_once('?').unwrap().1).remove("prompt")
    };
    for (supported, expected) in [
        (Value::Null, "login"),
        (json!(["none", "login"]), "login"),
        (json!(["login", "select_account"]), "select_account"),
    ] {
        company.provider.state.lock().unwrap().document["prompt_values_supported"] = supported;
        assert_eq!((prompt(true).await.as_deref(), prompt(false).await), (Some(expected), None));
    }
    company.provider.state.lock().unwrap().document = Value::Null;
    assert_eq!(prompt(true).await.as_deref(), Some("login"));
}

#[tokio::test]
async fn wrong_settings_are_refused_at_once() {
    let company = Company::start().await;
    let url = &company.provider.url;
    for same in [format!("{url}/"), format!("{url}/.well-known/openid-configuration")] {
        assert_eq!(company.put(json!({"url": same})).await.ok(200)["url"], *url);
    }
    let refused = async |settings, text| says(&company.put(settings).await, ErrorCode::InvalidField, text);
    refused(json!({"url": url.replace("http", "ftp")}), "must begin with https://").await;
    refused(json!({"url": format!("{url}/realms/other")}), "status 400 Bad Request; check the URL").await;
    company.put(json!({"lifetime_ms": 5})).await.problem(ErrorCode::OutOfBounds);
    company.put(json!({"label": ""})).await.problem(ErrorCode::OutOfBounds);
    let helper = company.guarded.add("helper", json!({"allow": ["access.manage"]})).await;
    let settings = json!({"url": url, "client_id": "own"});
    company.guarded.server.call_as(&helper, Method::PUT, ACME, &settings).await.problem(ErrorCode::Forbidden);
    company.provider.state.lock().unwrap().document["token_endpoint"] = json!("http://id.example/token");
    refused(json!({}), "not an https URL").await;
    company.provider.state.lock().unwrap().document["issuer"] = json!("https://id.example");
    refused(json!({}), "calls itself https://id.example").await;
}
