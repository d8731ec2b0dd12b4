//! Access control: identities, and what they may do.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::KeyValuesSchema;
use crate::{
    keys::KeyValuesInput,
    login::{Person, Provider},
};

/// A set of permissions. Grants are additive, and nothing is allowed without one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "allow": ["items.take", "locks.use"], "space": "ci", "where": "team = \"payments\""
})))]
pub struct Grant {
    /// Permissions such as `locks.use`, and roles: `admin`, `operator`, `reader`, `worker`, `producer`, `gateway`.
    #[cfg_attr(feature = "schema", schema(min_items = 1))]
    pub allow: Vec<String>,
    /// The space. Without this, the grant is for all spaces, and for the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 64, nullable = false))]
    pub space: Option<String>,
    /// Only these queues. Then the grant applies to nothing else.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 64))]
    pub queues: Vec<String>,
    /// Only resources with these key values: up to 8 keys, joined by `and`, each with `=`, `in`, `prefix` or `exists`.
    #[serde(default, rename = "where", skip_serializing_if = "String::is_empty")]
    pub condition: String,
    /// Only for `reserved_keys.set`: which reserved keys may be set. Each entry is a prefix, such as `_ci_`. Without
    /// this, it is all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 16))]
    pub reserved_keys: Vec<String>,
}

/// A signed token (JWT) that authenticates an identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "issuer": "github", "claims": {"repository": "acme/shop", "ref": "refs/heads/*"}
})))]
pub struct Claims {
    /// The name of the issuer. If it is a provider, the identity is a group: people with these claims get its grants.
    pub issuer: String,
    /// Each claim must have this value. If a value ends with `*`, the claim must start with it.
    pub claims: BTreeMap<String, String>,
}

/// The rate limit and concurrency limit of an identity, per node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"calls_per_second": 1000, "calls_at_once": 200})))]
pub struct Quotas {
    /// Rate limit: the maximum number of requests per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, nullable = false))]
    pub calls_per_second: Option<u32>,
    /// Concurrency limit: the maximum number of concurrent requests, including those that wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, nullable = false))]
    pub calls_at_once: Option<u32>,
}

/// Adds an identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"name": "ops", "grants": [{"allow": ["admin"]}]})))]
pub struct CreateIdentityRequest {
    /// Unique in the cluster. Letters, digits, `-`, `_`, `.`, `@` and `:`.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// What it may do.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub grants: Vec<Grant>,
    /// Names of client certificates that authenticate this identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 30))]
    pub certificates: Vec<String>,
    /// Signed tokens that authenticate this identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 30))]
    pub claims: Vec<Claims>,
    /// When its token expires, in ms from now. 0 for never. By default, this is never for administrators, and 90 days
    /// for others. An identity with certificates or claims gets a token only if this is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_expires_in_ms: Option<u64>,
    /// Its quotas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
}

/// Changes an identity. Omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "grants": [{"allow": ["worker"], "space": "ci"}], "revoke_tokens": true
})))]
pub struct UpdateIdentityRequest {
    /// What it may do. This replaces all of its grants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub grants: Option<Vec<Grant>>,
    /// Names of client certificates. This replaces all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 30))]
    pub certificates: Option<Vec<String>>,
    /// Signed tokens that authenticate this identity. This replaces all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 30))]
    pub claims: Option<Vec<Claims>>,
    /// Whether to revoke all of its tokens now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revoke_tokens: bool,
    /// Its quotas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
}

/// Gives an identity a new token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "expires_in_ms": 2592000000u64, "old_expires_in_ms": 86400000
})))]
pub struct CreateTokenRequest {
    /// When it expires, in ms from now. 0 for never. By default, this is never for administrators, and 90 days for
    /// others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
    /// When the old token expires, in ms from now. Until then, both are valid. The default is one hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_expires_in_ms: Option<u64>,
}

/// Adds an issuer of signed tokens (JWT), or replaces it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "url": "https://token.actions.githubusercontent.com", "audience": "willow",
    "keys_url": "https://token.actions.githubusercontent.com/.well-known/jwks"
})))]
pub struct PutIssuerRequest {
    /// The claim `iss` of its tokens.
    pub url: String,
    /// The claim `aud` that tokens for this cluster have.
    pub audience: String,
    /// Where its public keys are. The servers read them there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_url: Option<String>,
    /// Its public keys (a JSON Web Key Set), instead of `keys_url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<Object>))]
    pub keys: Option<serde_json::Value>,
}

crate::object::object!(
    Grant,
    Claims,
    Quotas,
    CreateIdentityRequest,
    UpdateIdentityRequest,
    CreateTokenRequest,
    PutIssuerRequest,
);

/// A token, without its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct TokenInfo {
    /// How old it is, in ms.
    pub age_ms: u64,
    /// When it expires, in ms. Absent if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub expires_in_ms: Option<u64>,
    /// How long ago it was used, in ms. There may have been more uses in the hour after that. Absent if it never was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub last_used_ago_ms: Option<u64>,
}

/// An identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "payments-worker", "grants": [{"allow": ["locks.use", "items.take"], "where": "team = \"payments\""}],
    "tokens": [{"age_ms": 3600000, "expires_in_ms": 7772400000u64, "last_used_ago_ms": 60000}], "quotas": {}, "changed_by": "ops",
    "changed_ago_ms": 3600000
})))]
pub struct Identity {
    /// Its name.
    pub name: String,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// Its tokens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tokens: Vec<TokenInfo>,
    /// Names of client certificates that authenticate this identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<String>,
    /// Signed tokens that authenticate this identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claims>,
    /// Its quotas.
    pub quotas: Quotas,
    /// Who changed it last. Empty if access control was off.
    pub changed_by: String,
    /// How long ago, in ms.
    pub changed_ago_ms: u64,
    /// Only in the response to a change: Raft groups that could not be reached. In these groups, an unreachable node
    /// may still honour the revoked permissions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_groups: Vec<u32>,
    /// Only for a person who has logged in. Their tokens are their logins, and their grants are those of their groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub person: Option<Person>,
}

/// The identity was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({})))]
pub struct DeletedIdentity {
    /// Raft groups that could not be reached. In these groups, an unreachable node may still serve the identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_groups: Vec<u32>,
}

/// An identity with a new token. The token cannot be retrieved again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"token": "willow_…", "name": "ops"})))]
pub struct IdentityWithToken {
    /// The name of the identity.
    pub name: String,
    /// The token. Absent if the identity has other credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub token: Option<String>,
}

impl std::fmt::Debug for IdentityWithToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdentityWithToken").field("name", &self.name).finish_non_exhaustive()
    }
}

/// All identities and issuers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"is_on": false, "identities": [], "issuers": []})))]
pub struct AccessList {
    /// Whether authentication is required. It is as soon as an identity exists.
    pub is_on: bool,
    /// By name.
    pub identities: Vec<Identity>,
    /// By name.
    pub issuers: Vec<Issuer>,
    /// Where people log in, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub providers: Vec<Provider>,
}

/// An issuer of signed tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "kubernetes", "url": "https://kubernetes.default.svc", "audience": "willow"
})))]
pub struct Issuer {
    /// Its name.
    pub name: String,
    /// The claim `iss` of its tokens.
    pub url: String,
    /// The claim `aud` that tokens for this cluster have.
    pub audience: String,
    /// Where its public keys are. Absent if they are stored in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub keys_url: Option<String>,
}

/// Asks whether an identity may do something.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "identity": "payments-worker", "permission": "locks.use", "key_values": {"team": "payments"}
})))]
pub struct CanRequest {
    /// The identity. Without this, the question is about yourself. Asking about others requires permission to change
    /// access control.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub identity: Option<String>,
    /// The permission.
    pub permission: String,
    /// The space. The default is `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub space: Option<String>,
    /// The queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue: Option<String>,
    /// The key values of the resource. Without this, a grant for any of them suffices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
}

crate::object::object!(CanRequest);

/// Whether an identity may do something, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "identity": "payments-worker", "allowed": true, "reason": "a grant allows it: locks.use, items.take where team = \"payments\"",
    "grants": [{"allow": ["locks.use", "items.take"], "where": "team = \"payments\""}]
})))]
pub struct CanReply {
    /// The identity. Empty if access control is off.
    #[serde(default)]
    pub identity: String,
    /// Whether it may.
    pub allowed: bool,
    /// Why.
    pub reason: String,
    /// The grants that have this permission for this space.
    pub grants: Vec<Grant>,
}
