//! What a signed token or a client certificate says about its caller. Several identities may match that, so a change of one identity
//! can take a caller away from another.

use std::sync::Arc;

use serde_json::Value;
use willow_core::access::{Directory, Identity};

use super::email::{EMAIL, Verification};

/// See the module.
#[derive(Clone, Debug)]
pub(crate) enum Attributes {
    /// The name of an issuer, and the claims that it has signed.
    Claims(Arc<(Box<str>, Value)>),
    /// The names in a certificate.
    Certificate(Arc<[String]>),
}

impl Attributes {
    /// The identity that they prove.
    pub(crate) fn identity<'a>(&self, directory: &'a Directory) -> Option<&'a Arc<Identity>> {
        match self {
            Self::Claims(signed) => {
                let (issuer, claims) = &**signed;
                let is_verified = Verification::of(claims) == Verification::Verified;
                directory.by_claims(issuer, |name| text(&claims[name]).filter(|_| name != EMAIL || is_verified))
            }
            Self::Certificate(names) => directory.by_certificate(names),
        }
    }
}

/// The value of a claim as text. Lists and objects have none.
pub(crate) fn text(claim: &Value) -> Option<String> {
    match claim {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(claim.to_string()),
        _ => None,
    }
}
