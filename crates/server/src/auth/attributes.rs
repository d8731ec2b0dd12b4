//! What a signed token or a client certificate says about its caller. Several identities may match that, so a change of one identity
//! can take a caller away from another.

use std::sync::Arc;

use serde_json::Value;
use willow_core::access::{Directory, Identity, Issuer, Right};

use super::email::{EMAIL, Verification};

/// See the module.
#[derive(Clone, Debug)]
pub(crate) enum Attributes {
    /// What a signed token says.
    Claims(Arc<SignedClaims>),
    /// The names in a certificate.
    Certificate(Arc<[String]>),
}

/// The claims of a token that an issuer has signed.
#[derive(Debug)]
pub(crate) struct SignedClaims {
    pub(super) claims: Value,
    /// The name of that issuer.
    pub(super) issuer: Box<str>,
    /// Several issuers may have the same URL. These come before it, but have another audience or other keys.
    pub(super) refused_by: Vec<Issuer>,
}

impl SignedClaims {
    fn identity<'a>(&self, issuer: &str, directory: &'a Directory) -> Option<&'a Arc<Identity>> {
        let is_verified = Verification::of(&self.claims) == Verification::Verified;
        directory.by_claims(issuer, |name| text(&self.claims[name]).filter(|_| name != EMAIL || is_verified))
    }

    /// Whether an earlier issuer has an identity for them, and is not known to refuse their token.
    fn match_earlier_issuer(&self, directory: &Directory) -> bool {
        let earlier = directory.issuers.iter().take_while(|it| it.name != self.issuer);
        let mut rivals = earlier.filter(|it| self.claims["iss"] == *it.url && it.provider.is_none());
        rivals.any(|it| !self.refused_by.contains(it) && self.identity(&it.name, directory).is_some())
    }
}

impl Attributes {
    /// The identity that they prove.
    pub(crate) fn identity<'a>(&self, directory: &'a Directory) -> Option<&'a Arc<Identity>> {
        match self {
            Self::Claims(signed) => signed.identity(&signed.issuer, directory),
            Self::Certificate(names) => directory.by_certificate(names),
        }
    }

    /// Whether they are still sure to prove this right.
    pub(crate) fn still_prove(&self, right: Right, directory: &Directory) -> bool {
        self.identity(directory).is_some_and(|matched| matched.right == right)
            && !matches!(self, Self::Claims(signed) if signed.match_earlier_issuer(directory))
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
