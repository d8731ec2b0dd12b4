//! The building blocks of authentication: principals, client certificates, signed tokens and the keys of their issuers,
//! quotas, and the key of page tokens. `access` applies them to requests.

pub(crate) mod attributes;
mod certificate;
pub(crate) mod email;
pub(crate) mod fetch;
mod issuer_keys;
mod page_key;
mod principal;
mod queue_scope;
mod quotas;
pub(crate) mod signed;

pub(crate) use certificate::ClientCertificate;
pub(crate) use issuer_keys::key_set;
pub(crate) use page_key::PageKey;
pub(crate) use principal::Principal;
pub(crate) use queue_scope::QueueScope;
pub(crate) use quotas::{QuotaGuard, Quotas, REJECTION_DELAY};
pub(crate) use signed::SignedTokens;
