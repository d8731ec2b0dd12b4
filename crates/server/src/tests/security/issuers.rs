//! Signed tokens of issuers that publish their keys, and change them.

use std::sync::{Arc, Mutex};

use http::Method;
use rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;
use willow_api::ErrorCode;
use willow_peer::certs::{Files, Holder};

use super::{access::Guarded, tls::certificate};
use crate::auth::signed::testing::{public_key, signed};
use crate::tests::harness::{EPOCH_MS, Reply};

/// An issuer at an address of this machine.
struct Issuer {
    url: String,
    /// The keys that it publishes, by the seed of each key.
    keys: Arc<Mutex<Vec<u8>>>,
    /// The heads of all requests.
    requests: Arc<Mutex<Vec<String>>>,
    /// It does not respond while this lock is held.
    answering: Arc<tokio::sync::Mutex<()>>,
    files: Files,
    _folder: tempfile::TempDir,
    _serving: AbortOnDropHandle<()>,
}

impl Issuer {
    async fn start(keys: &[u8]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let files = certificate(folder.path(), Holder::Server, "issuer");
        let chain = vec![CertificateDer::from_pem_file(&files.certificate).unwrap()];
        let tls = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = tls.with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key).unwrap()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let keys = Arc::new(Mutex::new(keys.to_vec()));
        let (requests, answering) = (Arc::<Mutex<Vec<String>>>::default(), Arc::<tokio::sync::Mutex<()>>::default());
        let (tls, published) = (TlsAcceptor::from(Arc::new(tls)), Arc::clone(&keys));
        let (received, free) = (Arc::clone(&requests), Arc::clone(&answering));
        let serving = AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let _free = free.lock().await;
                // A client that does not trust the certificate goes away.
                let Ok(head) = answer(stream, &tls, &published).await else { continue };
                received.lock().unwrap().push(head);
            }
        }));
        Self { url, keys, requests, answering, files, _folder: folder, _serving: serving }
    }

    /// A server that knows this issuer by this path, and an identity that it vouches for.
    async fn known_at(&self, path: &str) -> Guarded {
        let guarded = Guarded::with(|config| config.issuer_ca = Some(self.files.ca.clone())).await;
        let keys_url = format!("{}{path}", self.url);
        let issuer = json!({"url": "https://ci.example", "audience": "willow", "keys_url": keys_url});
        let put = guarded.server.call_as(&guarded.admin, Method::PUT, "/v1/access/issuers/ci", &issuer).await;
        assert!(put.status.is_success(), "{put:?}");
        let claims = json!([{"issuer": "ci", "claims": {"sub": "job"}}]);
        let identity = json!({"name": "job", "grants": [{"allow": ["locks.read"]}], "claims": claims});
        guarded.post(&guarded.admin, "/v1/access/identities", identity).await.ok(201);
        guarded
    }

    fn readings(&self) -> usize {
        self.requests.lock().unwrap().len()
    }
}

/// Answers one request, and returns its head.
async fn answer(stream: TcpStream, tls: &TlsAcceptor, keys: &Mutex<Vec<u8>>) -> std::io::Result<String> {
    let mut stream = tls.accept(stream).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8(head).unwrap();
    let redirect =
        |to: &str| format!("HTTP/1.1 302 Found\r\nlocation: {to}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    let answer = match head.split(' ').nth(1).unwrap() {
        "/moved" => redirect("/keys"),
        "/insecure" => redirect("http://127.0.0.1:9/keys"),
        _ => {
            // Kinds of keys that Willow does not know must not matter.
            let mut published = vec![json!({"kty": "AKP", "alg": "ML-DSA-65", "kid": "new", "pub": "AA"}), json!(5)];
            published.extend(keys.lock().unwrap().iter().map(|seed| public_key(*seed)));
            let body = json!({"keys": published}).to_string();
            format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
        }
    };
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await?;
    Ok(head)
}

/// A token that the key with this seed has signed.
fn token(seed: u8) -> String {
    let claims = json!({"iss": "https://ci.example", "aud": "willow", "sub": "job", "exp": EPOCH_MS / 1000 + 600});
    signed(seed, &json!({"alg": "EdDSA", "kid": seed.to_string()}), &claims)
}

async fn look_at_locks(guarded: &Guarded, token: &str) -> Reply {
    guarded.post(token, "/v1/locks/query", json!({})).await
}

/// Keycloak and others sign with a new key as soon as they have it.
#[tokio::test]
async fn failure_36_the_first_token_with_a_new_key_is_accepted() {
    let issuer = Issuer::start(&[1]).await;
    let guarded = issuer.known_at("/keys").await;
    look_at_locks(&guarded, &token(1)).await.ok(200);
    *issuer.keys.lock().unwrap() = vec![2];
    look_at_locks(&guarded, &token(2)).await.ok(200);
    look_at_locks(&guarded, &token(1)).await.problem(ErrorCode::Unauthenticated);
    let host = format!("\r\nhost: {}\r\n", issuer.url.strip_prefix("https://").unwrap());
    let requests = issuer.requests.lock().unwrap().clone();
    assert!(requests.iter().all(|head| head.to_lowercase().contains(&host)), "{requests:?}");
}

/// Strangers can write any key into a token.
#[tokio::test]
async fn failure_36_unknown_keys_cause_few_fetches_and_delay_no_other_caller() {
    let issuer = Issuer::start(&[1]).await;
    let guarded = Arc::new(issuer.known_at("/keys").await);
    look_at_locks(&guarded, &token(1)).await.ok(200);
    let begun = std::time::Instant::now();
    let silence = issuer.answering.lock().await;
    let mut strangers = JoinSet::new();
    for seed in 2..=60 {
        let guarded = Arc::clone(&guarded);
        strangers.spawn(async move { look_at_locks(&guarded, &token(seed)).await.problem(ErrorCode::Unauthenticated) });
    }
    // They wait for the keys, and this caller does not.
    look_at_locks(&guarded, &token(1)).await.ok(200);
    drop(silence);
    strangers.join_all().await;
    let allowed = 2 + begun.elapsed().as_secs() / 5;
    assert!(issuer.readings() as u64 <= allowed, "{} readings", issuer.readings());
    // A token that would be refused anyway causes none.
    let readings = issuer.readings();
    let ended = json!({"iss": "https://ci.example", "aud": "willow", "sub": "job", "exp": EPOCH_MS / 1000 - 600});
    let ended = signed(9, &json!({"alg": "EdDSA", "kid": "9"}), &ended);
    look_at_locks(&guarded, &ended).await.problem(ErrorCode::Unauthenticated);
    assert_eq!(issuer.readings(), readings);
}

#[tokio::test]
async fn redirects_are_followed_but_never_without_tls() {
    let issuer = Issuer::start(&[1]).await;
    look_at_locks(&issuer.known_at("/moved").await, &token(1)).await.ok(200);
    let refused =
        look_at_locks(&issuer.known_at("/insecure").await, &token(1)).await.problem(ErrorCode::Unauthenticated);
    assert!(refused.detail.contains("could not read the keys"), "{refused}");
}

#[tokio::test]
async fn keys_that_cannot_check_signatures_are_refused_at_once() {
    let guarded = Guarded::start().await;
    for (keys, reason) in [
        (json!({"jwks_uri": "https://ci.example/keys"}), "not a JSON Web Key Set"),
        (json!({"keys": [{"kty": "AKP", "alg": "ML-DSA-65"}]}), "none of these keys"),
        (Value::from("text"), "not a JSON Web Key Set"),
    ] {
        let issuer = json!({"url": "https://ci.example", "audience": "willow", "keys": keys});
        let put = guarded.server.call_as(&guarded.admin, Method::PUT, "/v1/access/issuers/ci", &issuer).await;
        let problem = put.problem(ErrorCode::InvalidField);
        assert!(problem.detail.contains(reason), "{problem}");
    }
}

#[tokio::test]
async fn failure_228_a_wait_ends_when_another_identity_takes_over_its_token() {
    let issuer = Issuer::start(&[1]).await;
    let (guarded, token) = (issuer.known_at("/keys").await, token(1));
    let admin = async |path: &str, body: Value| guarded.post(&guarded.admin, path, body).await;
    let add = async |name: &str, sub: &str, role: &str| {
        let claims = json!([{"issuer": "ci", "claims": {"sub": sub}}]);
        admin("/v1/access/identities", json!({"name": name, "grants": [{"allow": [role]}], "claims": claims}))
            .await
            .ok(201);
    };
    add("c", "job", "worker").await;
    admin("/v1/locks", json!({"key_values": {"a": 1}})).await.ok(200);
    let take_over = async {
        let locks = async || admin("/v1/locks/query", json!({})).await.ok(200).to_string();
        super::login::until(r#""position":1"#, locks).await;
        add("b", "other", "reader").await;
        add("d", "job", "reader").await;
        assert!(locks().await.contains(r#""position":1"#), "neither comes first for this token");
        add("a", "j*", "reader").await;
    };
    let wait = guarded.post(&token, "/v1/locks", json!({"key_values": {"a": 1}, "wait_ms": 300_000}));
    tokio::join!(wait, take_over).0.problem(ErrorCode::RightsChanged);
}

#[tokio::test]
async fn failure_228_so_does_one_that_an_issuer_with_the_same_url_takes_over() {
    let issuer = Issuer::start(&[1]).await;
    let (guarded, token) = (issuer.known_at("/keys").await, token(1));
    let admin = async |path: &str, body: Value| guarded.post(&guarded.admin, path, body).await;
    for (name, audience) in [("a", "another"), ("b", "willow")] {
        let keys_url = format!("{}/keys", issuer.url);
        let put = json!({"url": "https://ci.example", "audience": audience, "keys_url": keys_url});
        let path = format!("/v1/access/issuers/{name}");
        assert!(guarded.server.call_as(&guarded.admin, Method::PUT, &path, &put).await.status.is_success());
    }
    let add = async |name: &str, issuer: &str, role: &str| {
        let claims = json!([{"issuer": issuer, "claims": {"sub": "job"}}]);
        let identity = json!({"name": name, "grants": [{"allow": [role]}], "claims": claims});
        admin("/v1/access/identities", identity).await.ok(201);
    };
    add("c", "ci", "worker").await;
    admin("/v1/locks", json!({"key_values": {"a": 1}})).await.ok(200);
    let take_over = async {
        let locks = async || admin("/v1/locks/query", json!({})).await.ok(200).to_string();
        super::login::until(r#""position":1"#, locks).await;
        add("x", "a", "reader").await;
        assert!(locks().await.contains(r#""position":1"#), "that issuer has another audience");
        add("y", "b", "reader").await;
    };
    let wait = guarded.post(&token, "/v1/locks", json!({"key_values": {"a": 1}, "wait_ms": 300_000}));
    tokio::join!(wait, take_over).0.problem(ErrorCode::RightsChanged);
}
