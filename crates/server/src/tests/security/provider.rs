//! A provider of OpenID Connect at a loopback address. The tests of the console have a real one.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};
use tokio_util::task::AbortOnDropHandle;

use crate::auth::signed::testing::{public_key, signed};
use crate::tests::harness::EPOCH_MS;

pub(in crate::tests) struct Provider {
    pub(in crate::tests) url: String,
    pub(in crate::tests) state: Arc<Mutex<State>>,
    _serving: AbortOnDropHandle<()>,
}

/// What the provider answers, and what it was asked.
#[derive(Default)]
pub(in crate::tests) struct State {
    pub(in crate::tests) document: Value,
    /// `Null` for a failure.
    pub(in crate::tests) userinfo: Value,
    /// The seed of the key that signs ID tokens. Only 0 is published.
    pub(in crate::tests) key: u8,
    /// The header `Authorization` and the form of each request for a token.
    pub(in crate::tests) token_requests: Vec<(Option<String>, HashMap<String, String>)>,
    /// The parameters of the login and the claims, by code.
    codes: HashMap<String, (HashMap<String, String>, Value)>,
}

pub(in crate::tests) fn parameters(query: &str) -> HashMap<String, String> {
    form_urlencoded::parse(query.as_bytes()).into_owned().collect()
}

impl Provider {
    pub(in crate::tests) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let document = json!({
            "issuer": url, "authorization_endpoint": format!("{url}/authorize?tenant=1"), "token_endpoint": format!("{url}/token"),
            "jwks_uri": format!("{url}/keys"), "userinfo_endpoint": format!("{url}/userinfo"), "scopes_supported": ["groups"],
        });
        let state = Arc::new(Mutex::new(State { document, ..State::default() }));
        let shared = Arc::clone(&state);
        let serving = AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                let _gone = answer(listener.accept().await.unwrap().0, &shared).await;
            }
        }));
        Self { url, state, _serving: serving }
    }

    /// A user logs in on the page at this URL. Their ID token gets these claims, too. Returns the answer for the browser.
    pub(in crate::tests) fn log_in(&self, url: &str, more: &Value) -> String {
        let asked = parameters(url.split_once('?').unwrap().1);
        let mut claims = json!({"iss": self.url, "aud": asked["client_id"], "sub": "1", "nonce": asked["nonce"],
            "exp": EPOCH_MS / 1000 + 600});
        claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let code = rand::random::<u64>().to_string();
        let answer = format!("code={code}&state={}", asked["state"]);
        self.state.lock().unwrap().codes.insert(code, (asked, claims));
        answer
    }
}

async fn answer(mut stream: TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8(head).unwrap();
    let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
    let mut body = vec![0; header("content-length: ").map_or(0, |bytes| bytes.parse().unwrap())];
    stream.read_exact(&mut body).await?;
    let form = parameters(&String::from_utf8(body).unwrap());
    let json = state.lock().unwrap().answer(head.split(' ').nth(1).unwrap(), header("authorization: "), form);
    let status = if json.is_null() || json["error"].is_string() { 400 } else { 200 };
    let body = json.to_string();
    let answer = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len());
    stream.write_all(answer.as_bytes()).await
}

impl State {
    fn answer(&mut self, path: &str, authorization: Option<String>, form: HashMap<String, String>) -> Value {
        match path {
            "/.well-known/openid-configuration" => self.document.clone(),
            "/keys" => json!({"keys": [public_key(0)]}),
            "/userinfo" if authorization.as_deref() == Some("Bearer access") => self.userinfo.clone(),
            "/token" => {
                self.token_requests.push((authorization, form.clone()));
                let challenge = BASE64.encode(digest(&SHA256, form["code_verifier"].as_bytes()));
                match self.codes.remove(&form["code"]) {
                    Some((asked, claims))
                        if asked["code_challenge"] == challenge && asked["redirect_uri"] == form["redirect_uri"] =>
                    {
                        json!({"access_token": "access", "id_token": signed(self.key, &json!({"alg": "EdDSA"}), &claims)})
                    }
                    _ => json!({"error": "invalid_grant"}),
                }
            }
            _ => Value::Null,
        }
    }
}
