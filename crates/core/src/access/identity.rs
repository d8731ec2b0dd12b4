//! An identity: its grants, credentials and quotas, and why a change of it is refused.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    grant::{Grant, NotAllowed},
    token::{Proof, Token},
};
use crate::{Feature, LogVersion, table::Row};

/// Most identities in a cluster.
pub(super) const IDENTITIES: usize = 10_000;

/// Most grants of an identity.
pub const GRANTS: usize = 32;

/// Most certificates of an identity, and most sets of claims.
pub const PROOFS: usize = 30;

/// Most bytes in the name of an identity or an issuer.
pub(super) const NAME_BYTES: usize = 128;

/// Most bytes in a name, a URL or a claim.
pub(super) const TEXT_BYTES: usize = 512;

/// Valid tokens that an identity may have: the one that is in use, and the one that replaces it.
pub(super) const TOKENS: usize = 2;

/// The number of an identity. It is never used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IdentityNumber(pub u32);

impl IdentityNumber {
    /// Stands for the callers from before access control was enabled.
    pub const ANONYMOUS: Self = Self(0);
}

/// The rights of an identity at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Right {
    /// Whose rights.
    pub identity: IdentityNumber,
    /// Rises when the identity loses rights.
    pub epoch: u32,
}

impl Right {
    /// What counts after the identity was deleted: nothing.
    #[must_use]
    pub const fn deleted(self) -> Self {
        Self { epoch: u32::MAX, ..self }
    }
}

/// Limits for an identity, so that it cannot take everything from the others. `None` for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotas {
    /// Calls per second, at each node.
    pub calls_per_second: Option<u32>,
    /// Calls at the same time, at each node. Waiting calls count, too.
    pub calls_at_once: Option<u32>,
}

/// Who has changed something, and when.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The name of the identity. Empty if access control was off.
    pub by: Box<str>,
    /// In ms since the Unix epoch.
    pub at_ms: u64,
}

/// An identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Unique in the cluster.
    pub name: Box<str>,
    /// See [`Right`].
    pub right: Right,
    /// What it may do. Each call needs this, so it is shared.
    pub grants: Arc<[Grant]>,
    /// How it proves who it is.
    pub proofs: Vec<Proof>,
    /// Its limits.
    pub quotas: Quotas,
    /// The last change.
    pub changed: Change,
    /// Set if it is a person who has logged in. Their tokens are their logins, and their grants are those of their groups.
    #[serde(rename = "+7 person")]
    pub person: Option<Box<Person>>,
    /// When its grants last changed, in ms since the Unix epoch, or 0. Each change makes it larger.
    #[serde(rename = "+23 grants_changed_ms")]
    pub grants_changed_ms: u64,
}

impl Row for Identity {
    type Key = Box<str>;
    fn key(&self) -> Box<str> {
        self.name.clone()
    }
}

impl Identity {
    /// Replaces its grants. Returns whether the old ones allowed something that the new ones do not.
    pub(super) fn set_grants(&mut self, grants: Arc<[Grant]>, now_ms: u64, version: LogVersion) -> bool {
        let old = std::mem::replace(&mut self.grants, grants);
        if !version.has(Feature::AddedGrants) {
            return old.iter().any(|old| Grant::exceeds(old, &self.grants).is_some());
        }
        if old != self.grants {
            self.grants_changed_ms = now_ms.max(self.grants_changed_ms + 1);
        }
        !old.iter().all(|old| old.is_covered_by_union(&self.grants))
    }

    /// Its tokens.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.proofs.iter().filter_map(|proof| if let Proof::Token(token) = proof { Some(token) } else { None })
    }
}

impl Identity {
    /// Whether it can change access control now and later. A token that ends does not count.
    pub(super) fn can_administrate(&self) -> bool {
        let lasts = |proof: &Proof| match proof {
            Proof::Token(token) => token.ends_ms.is_none(),
            Proof::Certificate(_) | Proof::Claims { .. } => true,
        };
        self.proofs.iter().any(lasts) && Grant::allow_everything(&self.grants)
    }
}

/// Why access control was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// A grant is not valid.
    #[error(transparent)]
    Grant(#[from] NotAllowed),
    /// The name is taken.
    #[error("there is already an identity {name}; change it, or choose another name")]
    AlreadyExists {
        /// The name.
        name: Box<str>,
    },
    /// No identity has this name.
    #[error("there is no identity {name}")]
    NoSuchIdentity {
        /// The name.
        name: Box<str>,
    },
    /// No issuer has this name.
    #[error("there is no issuer {name}")]
    NoSuchIssuer {
        /// The name.
        name: Box<str>,
    },
    /// Without an administrator, no identity could change access control any more.
    #[error(
        "this would leave the cluster without an administrator; create one first, with the role admin everywhere and \
         a token that does not expire, or a certificate"
    )]
    NoAdministrator,
    /// Another request came first.
    #[error("access control is on now; authenticate the request")]
    NotFirst,
    /// The name cannot be a part of a URL.
    #[error("a name must have 1 to 128 characters: letters, digits, `-`, `_`, `.`, `@` and `:`")]
    BadName,
    /// Something is too long, or there is too much of it.
    #[error("{what}")]
    TooMuch {
        /// What, and the limit.
        what: Box<str>,
    },
    /// A person gets nothing of their own.
    #[error(
        "{name} is a person who logs in, and has only what their groups have; change a group, or create another identity"
    )]
    IsPerson {
        /// The name.
        name: Box<str>,
    },
    /// A person logs in, and their name belongs to another identity.
    #[error("another identity has the name {name}; you can log in when an administrator has deleted it")]
    NameOfAnother {
        /// The name.
        name: Box<str>,
    },
}

pub(super) fn too_much(what: String) -> Error {
    Error::TooMuch { what: what.into() }
}

/// A name stands in URLs as it is.
pub(super) fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@:".contains(&byte);
    (1..=NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) && !matches!(name, "." | "..")
}

/// Says that an identity is a person who has logged in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The name of the issuer at which they log in.
    pub provider: Box<str>,
    /// The claim `sub`. Unlike a name, it is never reassigned.
    pub subject: Box<str>,
    /// The names of the identities whose grants they have, in order.
    pub groups: Vec<Box<str>>,
}
