//! A login that has started. Only the client that started it keeps it, and sends it back to any node.
//!
//! Its secret is the `code_verifier` of PKCE. The `state` and the `nonce` are hashes of the attempt. So an attacker who
//! sees the addresses, even with the code, cannot make an attempt that fits them.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use willow_api::{ErrorCode, Problem, login::BeginLoginReply};
use willow_core::access::{Issuer, Provider};

use crate::reply::Failure;

/// Most bytes in the address to which a browser comes back.
const REDIRECT_BYTES: usize = 2048;

/// See the module.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    provider: String,
    redirect_uri: String,
    secret: String,
}

impl Attempt {
    /// A new attempt, with the page on which the person logs in.
    pub(crate) fn begin(
        (issuer, provider): (&Issuer, &Provider),
        redirect_uri: String,
        prompt: Option<&str>,
    ) -> Result<BeginLoginReply, Failure> {
        let is_url = ["http://", "https://"].iter().any(|scheme| redirect_uri.starts_with(scheme));
        if !is_url || redirect_uri.contains('#') || redirect_uri.len() > REDIRECT_BYTES {
            let detail = format!("it must be an http or https URL of up to {REDIRECT_BYTES} bytes, without `#`");
            return Err(Problem::new(ErrorCode::InvalidField, detail).at("redirect_uri").into());
        }
        let secret = BASE64.encode(rand::random::<[u8; 32]>());
        let attempt = Self { provider: issuer.name.to_string(), redirect_uri, secret };
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs([
            ("response_type", "code"),
            ("client_id", &issuer.audience),
            ("redirect_uri", &attempt.redirect_uri),
            ("scope", &provider.scopes),
            ("state", &attempt.state()),
            ("nonce", &attempt.nonce()),
            ("code_challenge", &BASE64.encode(digest(&SHA256, attempt.secret.as_bytes()))),
            ("code_challenge_method", "S256"),
        ]);
        query.extend_pairs(prompt.map(|prompt| ("prompt", prompt)));
        let joint = if provider.authorization_url.contains('?') { '&' } else { '?' };
        let url = format!("{}{joint}{}", provider.authorization_url, query.finish());
        Ok(BeginLoginReply { url, state: attempt.state(), attempt: BASE64.encode(attempt.bytes()) })
    }

    /// Reads what [`Attempt::begin`] has written.
    pub(crate) fn read(text: &str) -> Result<Self, Failure> {
        BASE64.decode(text).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).ok_or_else(|| {
            let detail = "send the attempt exactly as it was returned when the login started";
            Problem::new(ErrorCode::InvalidField, detail).at("attempt").into()
        })
    }

    /// The name of the provider.
    pub(crate) fn provider(&self) -> &str {
        &self.provider
    }

    /// The code in the provider's response, if this is the response to this attempt.
    pub(super) fn code(&self, issuer: &Issuer, answer: &str) -> Result<String, String> {
        let value =
            |name: &str| form_urlencoded::parse(answer.as_bytes()).find(|(key, _)| key == name).map(|(_, value)| value);
        if value("state").is_none_or(|state| state != self.state()) {
            return Err("this response belongs to another login (`state`); start again".to_owned());
        }
        // RFC 9207: the code of one provider must not go to another.
        if value("iss").is_some_and(|url| *url != *issuer.url) {
            return Err(format!("this response is not from {} (`iss`); start again", issuer.url));
        }
        if let Some(error) = value("error") {
            let reason = super::refusal(&error, value("error_description").as_deref());
            return Err(format!("the provider denied the login: {reason}"));
        }
        value("code").map(Into::into).ok_or_else(|| "the provider's response has no code; start again".to_owned())
    }

    /// What proves to the provider that a code was made for this attempt.
    pub(super) fn proof(&self) -> [(&'static str, &str); 2] {
        [("redirect_uri", &self.redirect_uri), ("code_verifier", &self.secret)]
    }

    /// Checks that an ID token was made for this attempt (OpenID Connect Core 1.0, 3.1.3.7).
    pub(super) fn check_id_token(&self, issuer: &Issuer, claims: &Value) -> Result<(), &'static str> {
        if claims["nonce"] != self.nonce() {
            return Err("the provider's ID token belongs to another login (`nonce`); start again");
        }
        if !claims["azp"].is_null() && claims["azp"] != *issuer.audience {
            return Err("the provider's ID token was made for another client (`azp`)");
        }
        Ok(())
    }

    fn state(&self) -> String {
        BASE64.encode(blake3::derive_key("willow 2026-12-25 login state v1", &self.bytes()))
    }

    fn nonce(&self) -> String {
        BASE64.encode(blake3::derive_key("willow 2026-12-25 login nonce v1", &self.bytes()))
    }

    fn bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only texts")
    }
}
