//! Signed tokens (JWT, RFC 7519) of CI systems, Kubernetes and others.
//!
//! ```text
//!  token ─► its issuer, by `iss` ─► the issuer's public keys ─► signature ─► `aud`, `exp`, `nbf` ─► identity, by its claims
//! ```
//! The library only reads tokens and keys. This file checks the signature and the claims, and refuses claims of the wrong type.

use std::{collections::HashMap, path::PathBuf, sync::Arc};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Header, jwk::Jwk};
use parking_lot::Mutex;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;
use willow_core::access::{Directory, Issuer, Keys, TokenHash};

use super::{
    Principal,
    attributes::{Attributes, SignedClaims},
    email::{EMAIL, Verification},
    issuer_keys::{PublishedKeys, key_set},
};

/// Tokens whose signature is remembered. To check one takes about 50 µs.
const REMEMBERED: usize = 10_000;
/// The clocks of the issuer and of this machine may differ this much, in ms.
const CLOCK_SKEW_MS: u64 = 30_000;
/// Only signatures with a public key. Otherwise, an attacker could sign with the public key itself.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// The keys of all issuers, and the tokens that were checked lately.
#[derive(Debug, Default)]
pub(crate) struct SignedTokens {
    published: PublishedKeys,
    checked: Mutex<HashMap<TokenHash, Checked>>,
}

#[derive(Clone, Debug)]
struct Checked {
    ends_ms: u64,
    /// The directory that the identity comes from, and the state of the published keys.
    found_in: (u64, u64),
    principal: Principal,
}

/// Why a token proves nothing.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unverified {
    pub(crate) reason: String,
    /// The keys at this URL may have changed. If they are read again, the token may be valid.
    pub(crate) keys_url: Option<Box<str>>,
}

impl From<String> for Unverified {
    fn from(reason: String) -> Self {
        Self { reason, keys_url: None }
    }
}

/// Whether a text looks like a signed token.
pub(crate) fn is_signed(token: &str) -> bool {
    token.starts_with("ey") && token.bytes().filter(|byte| *byte == b'.').count() == 2
}

impl SignedTokens {
    /// The identity that a signed token proves.
    pub(crate) fn identify(&self, directory: &Directory, token: &str, now_ms: u64) -> Result<Principal, Unverified> {
        let hash = TokenHash::of(token);
        let found_in = (directory.state, self.published.state());
        let known = self.checked.lock().get(&hash).cloned();
        if let Some(known) = known.filter(|known| known.found_in == found_in && now_ms < known.ends_ms) {
            return Ok(known.principal);
        }
        let (ends_ms, principal) = self.check(directory, token, now_ms)?;
        let mut checked = self.checked.lock();
        if checked.len() >= REMEMBERED {
            checked.clear();
        }
        checked.insert(hash, Checked { ends_ms, found_in, principal: principal.clone() });
        Ok(principal)
    }

    fn check(&self, directory: &Directory, token: &str, now_ms: u64) -> Result<(u64, Principal), Unverified> {
        let (header, claims) = read(token)?;
        let url = claims["iss"].as_str().ok_or_else(|| "the token has no issuer (`iss`)".to_owned())?;
        let mut refused = match directory.issuers.iter().any(|issuer| *issuer.url == *url) {
            true => "the tokens of a provider cannot be used for authentication directly; log in with `willow login`"
                .to_owned(),
            false => {
                format!("this cluster does not know the issuer {url:.200}; add it with `willow access issuer put`")
            }
        }
        .into();
        let mut refused_by = Vec::new();
        for issuer in directory.issuers.iter().filter(|issuer| *issuer.url == *url) {
            // Such a token would authenticate a whole group, and the person would be unknown.
            if issuer.provider.is_some() {
                continue;
            }
            let valid = valid_until(&claims, issuer, now_ms);
            let signed = self.check_signature(issuer, token, header.kid.as_deref(), header.alg);
            let is_refused = valid.is_err() || signed.is_err();
            let proved = valid.and_then(|ends_ms| Ok((ends_ms, proved_by(&claims, directory, issuer, &refused_by)?)));
            refused_by.extend(is_refused.then(|| issuer.clone()));
            match (signed, proved) {
                (Ok(()), Ok(proved)) => return Ok(proved),
                (Ok(()), Err(reason)) => refused = reason.into(),
                // There is no need to read the keys again for a token that would be refused anyway.
                (Err(not_signed), Err(_)) => refused = not_signed.reason.into(),
                (Err(not_signed), Ok(_)) => refused = not_signed,
            }
        }
        Err(refused)
    }

    /// The claims of an ID token, if this provider has signed it for this cluster, and it is valid now.
    pub(crate) async fn id_token(
        &self,
        issuer: &Issuer,
        token: &str,
        now_ms: u64,
        ca: Option<PathBuf>,
    ) -> Result<Value, String> {
        let (header, claims) = read(token)?;
        if claims["iss"] != *issuer.url {
            return Err(format!("its issuer (`iss`) must be {}", issuer.url));
        }
        valid_until(&claims, issuer, now_ms)?;
        let check = || self.check_signature(issuer, token, header.kid.as_deref(), header.alg);
        if let Err(Unverified { keys_url: Some(url), .. }) = check() {
            self.read_keys(&url, ca).await;
        }
        check().map(|()| claims).map_err(|not_signed| not_signed.reason)
    }

    /// Checks that this issuer has signed the token.
    fn check_signature(
        &self,
        issuer: &Issuer,
        token: &str,
        kid: Option<&str>,
        algorithm: Algorithm,
    ) -> Result<(), Unverified> {
        let name = &issuer.name;
        let is_signed_with_one = |keys: &[Jwk]| {
            let mut candidates = keys.iter().filter(|key| kid.is_none() || key.common.key_id.as_deref() == kid);
            candidates.any(|key| DecodingKey::from_jwk(key).is_ok_and(|key| is_signed_with(token, &key, algorithm)))
        };
        let (keys, keys_url) = match &issuer.keys {
            Keys::Set(text) => {
                let unreadable = |error| format!("the keys of the issuer {name} cannot be read: {error}");
                (key_set(text.as_bytes()).map_err(unreadable)?, None)
            }
            Keys::Url(url) => match self.published.get(url) {
                Some(keys) => (keys, Some(url.clone())),
                None => {
                    let reason =
                        format!("this server could not read the keys of the issuer {name} yet; its log says why");
                    return Err(Unverified { reason, keys_url: Some(url.clone()) });
                }
            },
        };
        if is_signed_with_one(&keys) {
            return Ok(());
        }
        Err(Unverified { reason: format!("the token is not signed with a key of the issuer {name}"), keys_url })
    }

    /// Reads the keys at this URL again.
    pub(crate) async fn read_keys(&self, url: &str, ca: Option<PathBuf>) {
        self.published.read(url, ca).await;
    }

    /// Forgets the keys of issuers that are gone. Returns the URLs of the keys to fetch: all if `is_due`, or else the new
    /// ones.
    pub(crate) fn urls_to_refresh(&self, directory: &Directory, is_due: bool) -> Vec<String> {
        let urls = directory.issuers.iter().filter_map(|issuer| match &issuer.keys {
            Keys::Url(url) => Some(&**url),
            Keys::Set(_) => None,
        });
        let urls: Vec<&str> = urls.collect();
        self.published.keep(&urls);
        urls.into_iter().filter(|url| is_due || !self.published.has_tried(url)).map(str::to_owned).collect()
    }
}

/// The header and the claims of a token. They may be forged.
fn read(token: &str) -> Result<(Header, Value), String> {
    let unreadable = |error: jsonwebtoken::errors::Error| format!("the token is not a valid JWT: {error}");
    let header = jsonwebtoken::decode_header(token).map_err(unreadable)?;
    if !ALGORITHMS.contains(&header.alg) {
        return Err(format!("the token is signed with {:?}, and only public keys are accepted", header.alg));
    }
    // The issuer decides which keys count, so it must be read first. Nothing is believed before the signature was checked.
    let claims: Value = jsonwebtoken::dangerous::insecure_decode_claims(token).map_err(unreadable)?;
    Ok((header, claims))
}

/// Who a valid token with these claims proves to be if this issuer has signed it.
fn proved_by(
    claims: &Value,
    directory: &Directory,
    issuer: &Issuer,
    refused_by: &[Issuer],
) -> Result<Principal, String> {
    let sub = claims["sub"].as_str().unwrap_or_default();
    let signed = SignedClaims { claims: claims.clone(), issuer: issuer.name.clone(), refused_by: refused_by.to_vec() };
    let attributes = Attributes::Claims(Arc::new(signed));
    Principal::with(attributes, directory).ok_or_else(|| {
        let is_ignored = Verification::of(claims) != Verification::Verified && !claims[EMAIL].is_null();
        let note = if is_ignored { "; its `email` is ignored, because `email_verified` is not true" } else { "" };
        format!("the token of {} is valid, but no identity has its claims (`sub` is {sub:.200}){note}", issuer.name)
    })
}

/// When a token with these claims ends, in ms since the Unix epoch, if it is for this cluster and valid now.
fn valid_until(claims: &Value, issuer: &Issuer, now_ms: u64) -> Result<u64, String> {
    let audience = &*issuer.audience;
    let is_for_us = match &claims["aud"] {
        Value::String(one) => one == audience,
        Value::Array(several) => several.iter().any(|one| one == audience),
        _ => false,
    };
    if !is_for_us {
        return Err(format!("the token is for another service: its audience (`aud`) must be {audience}"));
    }
    claims["sub"].as_str().filter(|sub| !sub.is_empty()).ok_or("the token has no subject (`sub`)")?;
    let ends_ms = claims["exp"].as_f64().ok_or("the token has no expiry (`exp`)")?;
    let ends_ms = ((ends_ms * 1000.0) as u64).saturating_add(CLOCK_SKEW_MS);
    if now_ms >= ends_ms {
        return Err("the token has expired; get a new one".to_owned());
    }
    let begins_ms = match &claims["nbf"] {
        Value::Null => 0,
        at => (at.as_f64().ok_or("the `nbf` claim of the token is not a number")? * 1000.0) as u64,
    };
    if begins_ms > now_ms.saturating_add(CLOCK_SKEW_MS) {
        return Err("the token is not valid yet; check the clocks".to_owned());
    }
    Ok(ends_ms)
}

/// Whether the token is signed with the private part of this key.
fn is_signed_with(token: &str, key: &DecodingKey, algorithm: Algorithm) -> bool {
    let Some((text, signature)) = token.rsplit_once('.') else { return false };
    let Ok(signature) = BASE64.decode(signature) else { return false };
    let rsa = |kind: &'static RsaParameters| match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, e } => {
            RsaPublicKeyComponents { n, e }.verify(kind, text.as_bytes(), &signature).is_ok()
        }
        DecodingKeyKind::SecretOrDer(_) => false,
    };
    let other = |kind: &'static dyn VerificationAlgorithm, family| {
        let bytes = key.try_get_as_bytes().ok().filter(|_| key.family() == family);
        bytes.is_some_and(|key| UnparsedPublicKey::new(kind, key).verify(text.as_bytes(), &signature).is_ok())
    };
    match algorithm {
        Algorithm::RS256 => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        Algorithm::ES256 => other(&signature::ECDSA_P256_SHA256_FIXED, AlgorithmFamily::Ec),
        Algorithm::ES384 => other(&signature::ECDSA_P384_SHA384_FIXED, AlgorithmFamily::Ec),
        Algorithm::EdDSA => other(&signature::ED25519, AlgorithmFamily::Ed),
        // With HS256 and others like it, an attacker could sign with the public key itself.
        _ => false,
    }
}

#[cfg(test)]
pub(crate) mod testing {
    //! An issuer's keys, each made from a number.

    use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::{Value, json};

    fn key_pair(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    /// The public part, whose id is the seed.
    pub(crate) fn public_key(seed: u8) -> Value {
        let x = BASE64.encode(key_pair(seed).public_key());
        json!({"kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "kid": seed.to_string(), "x": x})
    }

    /// A token.
    pub(crate) fn signed(seed: u8, header: &Value, claims: &Value) -> String {
        let part = |value: &Value| BASE64.encode(value.to_string());
        let text = format!("{}.{}", part(header), part(claims));
        format!("{text}.{}", BASE64.encode(key_pair(seed).sign(text.as_bytes())))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use willow_core::access::{Change, Identity, IdentityNumber, Proof, Quotas, Right};

    use super::{
        testing::{public_key, signed},
        *,
    };

    const NOW_MS: u64 = 1_800_000_000_000;

    fn directory() -> Directory {
        directory_with("repository", "shop/web")
    }

    fn directory_with(claim: &str, value: &str) -> Directory {
        let keys = json!({"keys": [public_key(1)]}).to_string();
        let issuer = Issuer {
            name: "ci".into(),
            url: "https://ci.example".into(),
            audience: "willow".into(),
            keys: Keys::Set(keys.into()),
            provider: None,
        };
        let claims = [(claim.into(), value.into())].into();
        let identity = Identity {
            name: "shop".into(),
            right: Right { identity: IdentityNumber(1), epoch: 0 },
            grants: [].into(),
            proofs: vec![Proof::Claims { issuer: "ci".into(), claims }],
            quotas: Quotas::default(),
            changed: Change::default(),
            person: None,
            grants_changed_ms: 0,
        };
        Directory::with([identity], [issuer])
    }

    fn good() -> Value {
        json!({"iss": "https://ci.example", "aud": ["x", "willow"], "sub": "repo:shop/web", "exp": NOW_MS / 1000 + 60,
            "repository": "shop/web"})
    }

    #[test]
    fn a_token_of_a_known_issuer_proves_an_identity_until_it_ends() {
        let (tokens, directory) = (SignedTokens::default(), directory());
        let token = signed(1, &json!({"alg": "EdDSA", "kid": "1"}), &good());
        assert!(is_signed(&token));
        let name = |now_ms| tokens.identify(&directory, &token, now_ms).map(|principal| principal.name().to_owned());
        assert_eq!(name(NOW_MS), Ok("shop".to_owned()));
        assert_eq!(tokens.checked.lock().len(), 1);
        let ended = "the token has expired; get a new one".to_owned();
        assert_eq!(name(NOW_MS + 60_000 + CLOCK_SKEW_MS), Err(ended.into()));
    }

    #[test]
    fn an_email_proves_an_identity_only_if_it_is_verified() {
        let directory = directory_with("email", "ci@example.com");
        let identify = |verified: Value| {
            let mut claims = good();
            (claims["email"], claims["email_verified"]) = (json!("ci@example.com"), verified);
            SignedTokens::default().identify(&directory, &signed(1, &json!({"alg": "EdDSA"}), &claims), NOW_MS)
        };
        assert!(identify(json!(true)).is_ok() && identify(json!("true")).is_ok());
        for verified in [json!(false), json!("False"), json!(0), Value::Null] {
            assert!(identify(verified).unwrap_err().reason.contains("`email_verified` is not true"));
        }
    }

    #[test]
    fn signatures_of_all_kinds_are_checked() {
        // OpenSSL has made them.
        let samples: Vec<Value> = serde_json::from_str(include_str!("signed_samples.json")).unwrap();
        let keys = samples.iter().map(|sample| serde_json::from_value::<Jwk>(sample["key"].clone()).unwrap());
        let keys: Vec<_> = keys.map(|key| DecodingKey::from_jwk(&key).unwrap()).collect();
        for (sample, key) in samples.iter().zip(&keys) {
            let token = sample["token"].as_str().unwrap();
            let algorithm = jsonwebtoken::decode_header(token).unwrap().alg;
            assert!(is_signed_with(token, key, algorithm), "{algorithm:?}");
            let (text, signature) = token.rsplit_once('.').unwrap();
            assert!(!is_signed_with(&format!("{text}x.{signature}"), key, algorithm), "{algorithm:?}");
            for other in [Algorithm::RS256, Algorithm::PS256, Algorithm::ES256, Algorithm::EdDSA, Algorithm::HS256] {
                assert_eq!(is_signed_with(token, key, other), other == algorithm, "{algorithm:?} as {other:?}");
            }
            let fits = keys.iter().filter(|key| is_signed_with(token, key, algorithm)).count();
            assert_eq!(
                fits,
                if key.family() == AlgorithmFamily::Rsa { 4 } else { 1 },
                "the four RSA samples have one key"
            );
        }
    }

    #[test]
    fn everything_else_is_refused() {
        let directory = directory();
        let header = json!({"alg": "EdDSA", "kid": "1"});
        let refused = |seed, header: &Value, claims: &Value| {
            SignedTokens::default().identify(&directory, &signed(seed, header, claims), NOW_MS).unwrap_err().reason
        };
        let with = |field: &str, value: Value| {
            let mut claims = good();
            claims[field] = value;
            refused(1, &header, &claims)
        };
        assert!(refused(2, &header, &good()).contains("not signed with a key"));
        assert!(refused(1, &json!({"alg": "HS256"}), &good()).contains("only public keys"));
        assert!(refused(1, &json!({"alg": "none"}), &good()).contains("not a valid JWT"));
        assert!(with("iss", json!("https://evil.example")).contains("does not know the issuer"));
        for audience in [json!("other"), json!(null), json!(["other"]), json!({"willow": 1})] {
            assert!(with("aud", audience).contains("another service"));
        }
        // Claims of the wrong type must not count as absent.
        for end in [json!(null), json!("9999999999"), json!([9_999_999_999_u64])] {
            let error = with("exp", end);
            assert!(error.contains("no expiry") || error.contains("not a valid JWT"), "{error}");
        }
        assert!(with("nbf", json!(NOW_MS / 1000 + 3600)).contains("not valid yet"));
        assert!(with("nbf", json!("soon")).contains("not a number"));
        assert!(with("sub", json!("")).contains("no subject"));
        assert!(with("repository", json!("other/web")).contains("no identity has its claims"));
        let token = signed(1, &header, &good());
        let (text, signature) = token.rsplit_once('.').unwrap();
        let (head, _) = text.split_once('.').unwrap();
        let forged = format!("{head}.{}.{signature}", BASE64.encode(json!({"iss": "https://ci.example"}).to_string()));
        assert!(SignedTokens::default().identify(&directory, &forged, NOW_MS).is_err());
    }
}
