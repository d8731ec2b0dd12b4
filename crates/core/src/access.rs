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
mod issuers;
mod own_name;
mod people;
mod permission;
mod scope;
mod token;
mod token_uses;
mod validate;

pub use directory::Directory;
pub(crate) use fence::Fences;
pub use grant::{Grant, NotAllowed};
pub use identities::{
    AccessControl, Change, Command, CreateIdentity, Error, GRANTS, Identity, IdentityNumber, PROOFS, Proof, Quotas,
    Right, UpdateIdentity,
};
pub use issuers::{ClientSecret, Issuer, Keys, LOGIN_MS, Provider};
pub use own_name::can_choose;
pub(crate) use own_name::{MARK as NAME_MARK, chosen_part};
pub use people::{Claims, LogIn, Person, has_value};
pub use permission::{Permission, PermissionSet, Role};
pub use scope::Scope;
pub use token::{NewToken, Token, TokenHash};
pub use token_uses::TokenUse;
