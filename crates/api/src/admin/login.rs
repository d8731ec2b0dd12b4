//! People log in at a provider, such as the accounts of their company (OpenID Connect).

use std::fmt;

use serde::{Deserialize, Serialize};

/// In the `claims` of an identity, this stands for the groups of a person, whatever their provider calls that claim.
pub const GROUPS_CLAIM: &str = "groups";

/// Adds or replaces an identity provider (OpenID Connect).
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "url": "https://id.example.com/realms/acme", "client_id": "willow", "label": "Acme"
})))]
pub struct PutProviderRequest {
    /// The URL of its issuer. The server reads everything else from `/.well-known/openid-configuration` there.
    pub url: String,
    /// The id under which the provider knows this cluster.
    pub client_id: String,
    /// The secret for this id, if the provider requires one. It cannot be retrieved again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub client_secret: Option<String>,
    /// The display name of the provider. The default is its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub label: Option<String>,
    /// What a login asks for, besides `openid`. The default is `email` and `profile`, and `groups` if the provider offers it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// The claim with the name of a person. The default is `email`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub name_claim: Option<String>,
    /// The claim with their groups, such as `realm_access.roles`. The default is `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub groups_claim: Option<String>,
    /// How long a login lasts, in ms. The default is 12 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 60_000, maximum = 2_592_000_000_u64, nullable = false))]
    pub lifetime_ms: Option<u64>,
}

/// A provider at which people log in, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "acme", "label": "Acme", "url": "https://id.example.com/realms/acme", "client_id": "willow", "has_secret": false,
    "scopes": ["openid", "email", "profile"], "name_claim": "email", "groups_claim": "groups", "lifetime_ms": 43200000
})))]
pub struct Provider {
    /// Its name.
    pub name: String,
    /// Its display name.
    pub label: String,
    /// The URL of its issuer.
    pub url: String,
    /// The id under which it knows this cluster.
    pub client_id: String,
    /// Whether the cluster has a secret for this id.
    pub has_secret: bool,
    /// What a login asks for.
    pub scopes: Vec<String>,
    /// The claim with the name of a person.
    pub name_claim: String,
    /// The claim with their groups.
    pub groups_claim: String,
    /// How long a login lasts, in ms.
    pub lifetime_ms: u64,
}

/// The providers at which people can log in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"providers": [{"name": "acme", "label": "Acme"}]})))]
pub struct ProviderList {
    /// By name.
    pub providers: Vec<ProviderName>,
}

/// The public information about a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ProviderName {
    /// Its name.
    pub name: String,
    /// Its display name.
    pub label: String,
}

/// A person who has logged in at a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Person {
    /// The name of the provider.
    pub provider: String,
    /// The claim `sub`, which identifies the person at the provider even if their name changes. Older servers do not send it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub subject: Option<String>,
    /// The identities whose grants they have.
    pub groups: Vec<String>,
}

/// Starts a login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "provider": "acme", "redirect_uri": "http://127.0.0.1:7077/callback"
})))]
pub struct BeginLoginRequest {
    /// The name of the provider.
    pub provider: String,
    /// Where the provider sends the browser afterwards. It must be registered with the provider.
    pub redirect_uri: String,
    /// Whether the provider asks who the person is, even if it remembers them. So they can choose another account.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ask_again: bool,
}

/// A login that has started.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "url": "https://id.example.com/authorize?client_id=willow&…", "state": "q0Zk…", "attempt": "eyJw…"
})))]
pub struct BeginLoginReply {
    /// The page on which the person logs in.
    pub url: String,
    /// The browser comes back with this `state` in its address. With another one, it belongs to another login.
    pub state: String,
    /// Finishes the login. Keep it secret.
    pub attempt: String,
}

/// Finishes a login.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"attempt": "eyJw…", "answer": "code=Splx…&state=q0Zk…"})))]
pub struct FinishLoginRequest {
    /// The value that was returned when the login started.
    pub attempt: String,
    /// The query string (after the `?`) of the URL to which the browser was redirected.
    pub answer: String,
}

/// The token of a person who has logged in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "ann@example.com", "groups": ["platform"], "token": "willow_login_…", "expires_in_ms": 43200000
})))]
pub struct Login {
    /// The name of the person.
    pub name: String,
    /// The identities whose grants they have.
    pub groups: Vec<String>,
    /// The token. It cannot be retrieved again.
    pub token: String,
    /// When the login expires, in ms.
    pub expires_in_ms: u64,
}

/// Whether a login has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"ended": true})))]
pub struct LogOutReply {
    /// False if the caller used a credential other than a login. That credential stays valid.
    pub ended: bool,
}

crate::object::object!(PutProviderRequest, BeginLoginRequest, FinishLoginRequest);

/// These types have secrets.
macro_rules! never_printed {
    ($($type:ident),+) => {$(
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($type)).finish_non_exhaustive()
            }
        }
    )+};
}

never_printed!(PutProviderRequest, BeginLoginReply, FinishLoginRequest, Login);
