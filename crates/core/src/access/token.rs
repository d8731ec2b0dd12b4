//! Tokens: secret texts that prove an identity. Only their hashes are stored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The hash of a token. A token has 256 random bits, so the hash needs no salt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    /// Hashes a token.
    #[must_use]
    pub fn of(token: &str) -> Self {
        Self(blake3::derive_key("willow 2026-12-20 access token v1", token.as_bytes()))
    }
}

impl std::fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenHash")
    }
}

/// A token, without its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Its hash.
    pub hash: TokenHash,
    /// When it was made, in ms since the Unix epoch.
    pub made_ms: u64,
    /// When it ends. `None` for never.
    pub ends_ms: Option<u64>,
    /// When it was used, in ms since the Unix epoch. See [`TokenUse`](super::token_uses::TokenUse). `None` for never.
    pub used_ms: Option<u64>,
}

/// A token that is given to an identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewToken {
    /// Its hash.
    pub hash: TokenHash,
    /// When it ends, in ms from now. `None` for never.
    pub ends_in_ms: Option<u64>,
}

impl NewToken {
    pub(super) fn made_at(self, now_ms: u64) -> Proof {
        let ends_ms = self.ends_in_ms.map(|ends_in_ms| now_ms.saturating_add(ends_in_ms));
        Proof::Token(Token { hash: self.hash, made_ms: now_ms, ends_ms, used_ms: None })
    }
}

/// A way to prove an identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// A secret text.
    Token(Token),
    /// A client certificate with this name.
    Certificate(Box<str>),
    /// A signed token (JWT) of an issuer, with these claims.
    Claims {
        /// The name of the [`Issuer`](super::issuers::Issuer).
        issuer: Box<str>,
        /// Each claim must have this value. A value that ends with `*` is a prefix of it.
        claims: BTreeMap<Box<str>, Box<str>>,
    },
}

/// A variant of [`Proof`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ProofKind {
    /// See [`Proof::Token`].
    Token,
    /// See [`Proof::Certificate`].
    Certificate,
    /// See [`Proof::Claims`].
    Claims,
}

/// Whether a claim has the value that a proof asks for. A `*` at its end stands for anything.
#[must_use]
pub fn has_value(value: &str, wanted: &str) -> bool {
    wanted.strip_suffix('*').map_or(value == wanted, |start| value.starts_with(start))
}

impl Proof {
    /// Whether everyone who can show `other` can show this, too.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let (Self::Claims { issuer, claims }, Self::Claims { issuer: other_issuer, claims: others }) = (self, other)
        else {
            return self == other;
        };
        let is_wider = |own: &str, other: &str| match other.strip_suffix('*') {
            Some(prefix) => own.ends_with('*') && has_value(prefix, own),
            None => has_value(other, own),
        };
        issuer == other_issuer && claims.iter().all(|(name, own)| others.get(name).is_some_and(|it| is_wider(own, it)))
    }

    pub(super) const fn kind(&self) -> ProofKind {
        match self {
            Self::Token(_) => ProofKind::Token,
            Self::Certificate(_) => ProofKind::Certificate,
            Self::Claims { .. } => ProofKind::Claims,
        }
    }
}
