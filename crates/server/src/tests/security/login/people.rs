//! Who a person is, and when their email address counts.

use super::*;

impl Company {
    async fn token(&self, claims: Value) -> String {
        self.log_in(claims).await.ok(200)["token"].as_str().unwrap().to_owned()
    }

    async fn has_ended(&self, token: &str) {
        says(&self.can(token, "locks.use").await, ErrorCode::Unauthenticated, "your login has ended");
    }

    async fn revoke(&self, name: &str) {
        self.as_admin(Method::PATCH, &format!("{IDENTITIES}/{name}"), json!({"revoke_tokens": true})).await.ok(200);
    }
}

fn person(sub: &str, email: &str, groups: &[&str]) -> Value {
    json!({"sub": sub, "email": email, "email_verified": true, "groups": groups})
}

#[tokio::test]
async fn a_revocation_ends_the_logins_from_before_a_change_of_email() {
    let company = Company::start().await;
    let old = company.token(person("1", "old@example.com", &["dev"])).await;
    let new = company.token(person("1", "new@example.com", &["dev"])).await;
    assert_eq!(company.can(&old, "locks.use").await.ok(200)["identity"], "new@example.com");

    let successor = company.token(person("2", "old@example.com", &["ops"])).await;
    assert_eq!(company.can(&successor, "locks.use").await.ok(200)["allowed"], false);
    assert_eq!(company.can(&old, "limits.manage").await.ok(200)["allowed"], false);

    company.revoke("new@example.com").await;
    company.has_ended(&old).await;
    company.has_ended(&new).await;
    company.can(&successor, "locks.use").await.ok(200);
}

#[tokio::test]
async fn every_refused_login_ends_the_older_ones_of_the_same_subject() {
    let company = Company::start().await;
    let bob = company.token(person("2", "bob@example.com", &["dev"])).await;
    let unverified = json!({"email": "new@example.com", "email_verified": false, "groups": "dev"});
    for (claims, code) in [
        (person("1", "new@example.com", &[]), ErrorCode::Forbidden),
        (person("1", "bob@example.com", &[]), ErrorCode::Forbidden),
        (person("1", "bob@example.com", &["ops"]), ErrorCode::AlreadyExists),
        (person("1", &"x".repeat(200), &["ops"]), ErrorCode::OutOfBounds),
        (person("1", "", &["dev"]), ErrorCode::Unauthenticated),
        (unverified, ErrorCode::Unauthenticated),
    ] {
        let old = company.ann(&["dev"]).await;
        company.log_in(claims).await.problem(code);
        company.has_ended(&old).await;
        company.can(&bob, "locks.use").await.ok(200);
    }
}

#[tokio::test]
async fn an_email_gives_rights_only_if_the_id_token_or_the_userinfo_calls_it_verified() {
    const BOB: &str = "bob@example.com";
    let company = Company::start().await;
    company.add("bob", json!({"email": BOB}), json!({"allow": ["reader"]})).await;
    let log_in = async |in_id_token: Value, userinfo: Value| {
        company.provider.state.lock().unwrap().userinfo = userinfo;
        company.log_in(json!({"email": BOB, "email_verified": in_id_token, "groups": "dev"})).await
    };
    let about = |email: &str, verified: Value| json!({"sub": "1", "email": email, "email_verified": verified});
    let groups = |reply: Reply| reply.ok(200)["groups"].clone();
    let refused = |reply: Reply, text| says(&reply, ErrorCode::Unauthenticated, text);

    assert_eq!(groups(log_in(json!(true), Value::Null).await), json!(["bob", "dev"]));
    assert_eq!(groups(log_in(Value::Null, about(BOB, json!("true"))).await), json!(["bob", "dev"]));
    refused(log_in(Value::Null, about(BOB, json!(false))).await, "not verified");
    refused(log_in(json!(false), about(BOB, json!(true))).await, "not verified");
    refused(log_in(Value::Null, about("eve@example.com", json!(true))).await, "not verified");
    refused(log_in(Value::Null, Value::Null).await, "userinfo cannot be read");
    // A provider that never says so: the address is only a name.
    assert_eq!(groups(log_in(Value::Null, about(BOB, Value::Null)).await), json!(["dev"]));
    says(&company.log_in(json!({"email": BOB})).await, ErrorCode::Forbidden, "your email address is ignored");

    company.provider.state.lock().unwrap().userinfo = about(BOB, json!(false));
    refused(company.log_in(json!({"email_verified": true, "groups": "dev"})).await, "not verified");
}

#[tokio::test]
async fn an_unverified_email_is_not_a_group_but_the_subject_counts() {
    let company = Company::start().await;
    company.put(json!({"name_claim": "sub", "groups_claim": "email"})).await.ok(200);
    company.add("by-email", json!({"groups": "bob@example.com"}), json!({"allow": ["reader"]})).await;
    company.add("by-subject", json!({"sub": "1"}), json!({"allow": ["reader"]})).await;
    for (verified, groups) in [(true, json!(["by-email", "by-subject"])), (false, json!(["by-subject"]))] {
        company.provider.state.lock().unwrap().userinfo = json!({"sub": "1", "email_verified": verified});
        assert_eq!(company.log_in(json!({"email": "bob@example.com"})).await.ok(200)["groups"], groups);
    }
}
