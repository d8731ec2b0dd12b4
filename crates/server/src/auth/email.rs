//! Whether an issuer has verified the claim `email` (OpenID Connect Core 1.0, 5.1). Users can often enter any address, so only
//! a verified one may give rights.

use serde_json::Value;

/// The name of the claim.
pub(crate) const EMAIL: &str = "email";

/// What an issuer says about an address. If it says several things, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verification {
    /// It sends no claim `email_verified`.
    Unknown,
    Verified,
    Unverified,
}

impl Verification {
    /// What one token or one userinfo says about its own `email`. Some issuers send the boolean as a string.
    pub(crate) fn of(claims: &Value) -> Self {
        match &claims["email_verified"] {
            Value::Null => Self::Unknown,
            value if *value == true || *value == "true" => Self::Verified,
            _ => Self::Unverified,
        }
    }

    /// What both say about the `email` of the ID token, or about that of the userinfo if the ID token has none.
    pub(crate) fn of_both(id_token: &Value, userinfo: &Value) -> Self {
        let (first, second) = (Self::of(id_token), Self::of(userinfo));
        let is_same = match (&id_token[EMAIL], &userinfo[EMAIL]) {
            (Value::String(one), Value::String(other)) => one.eq_ignore_ascii_case(other),
            (one, other) => one.is_null() || other.is_null() || one == other,
        };
        match (first, second) {
            _ if is_same => first.max(second),
            // The provider verifies addresses, but does not vouch for this one.
            (Self::Unknown, Self::Verified | Self::Unverified) => Self::Unverified,
            _ => first,
        }
    }
}
