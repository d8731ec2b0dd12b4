//! Access control: who may do what. It is stored in the machine of group 0, which every node has. So each node can check
//! its callers without asking another one.
//!
//! ```text
//!  call ─► a proof (token, certificate, claims) ─► Identity ─► its Grants ─► Scope: all, some or nothing
//! ```
//! Without identities, access control is off. The first identity must be an administrator.

mod directory;
mod fence;
mod grant;
mod identities;
pub(crate) mod identity;
mod issuers;
mod own_name;
mod people;
mod permission;
mod reach;
mod scope;
mod takeover;
mod token;
mod token_uses;
mod validate;

pub use directory::Directory;
pub(crate) use fence::Fences;
pub use grant::{Grant, NotAllowed};
pub use identities::{Command, CreateIdentity, UpdateIdentity};
pub use identity::Person;
pub use identity::{Change, Error, GRANTS, Identity, IdentityNumber, PROOFS, Quotas, Right};
pub use issuers::{ClientSecret, Issuer, Keys, LOGIN_MS, Provider};
pub use own_name::can_choose;
pub(crate) use own_name::{MARK as NAME_MARK, chosen_part};
pub use people::{Claims, LogIn};
pub use permission::{Permission, PermissionSet, Role};
pub use reach::{Reach, UndoReach};
pub use scope::Scope;
pub use token::{NewToken, Token, TokenHash, has_value};
pub use token::{Proof, ProofKind};
pub use token_uses::TokenUse;

use serde::{Deserialize, Serialize};

use crate::table::{Row, Table};

/// All identities and issuers.
#[derive(Debug, Default)]
pub struct AccessControl {
    pub(crate) identities: Table<Identity>,
    pub(crate) issuers: Table<Issuer>,
    pub(crate) last_number: Table<LastNumber>,
    pub(crate) changes: Table<Changes>,
    /// See [`AccessControl::state`]. Derived.
    state: u64,
}

/// The last number that was given to an identity. There is one row at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastNumber(IdentityNumber);

/// See [`AccessControl::changes`]. There is one row at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Changes(u64);

impl Row for Changes {
    type Key = ();
    fn key(&self) {}
}

impl Row for LastNumber {
    type Key = ();
    fn key(&self) {}
}
