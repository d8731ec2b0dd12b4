//! Issuers of signed tokens, such as CI systems, and providers: issuers at which people log in.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{
    AccessControl,
    identity::{Error, TEXT_BYTES, is_name, too_much},
};
use crate::{Feature, LogVersion, table::Row};

/// Most issuers in a cluster.
const ISSUERS: usize = 100;
/// Most bytes of the keys of an issuer.
const KEYS_BYTES: usize = 64 * 1024;
/// How long a login can last, in ms: from a minute to 30 days.
pub const LOGIN_MS: RangeInclusive<u64> = 60_000..=30 * 24 * 3600 * 1000;

/// A service that signs tokens (JWT) with claims, such as a CI system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issuer {
    /// Unique in the cluster.
    pub name: Box<str>,
    /// The claim `iss`.
    pub url: Box<str>,
    /// The claim `aud`.
    pub audience: Box<str>,
    /// The public keys.
    pub keys: Keys,
    /// Set if people log in there. Then `audience` is the client id, and its tokens prove nothing by themselves.
    #[serde(rename = "+7 provider")]
    pub provider: Option<Box<Provider>>,
}

/// How people log in at an issuer (OpenID Connect).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    /// What people call it.
    pub label: Box<str>,
    /// Set if it wants one.
    pub client_secret: Option<ClientSecret>,
    /// What a login asks for, separated by spaces.
    pub scopes: Box<str>,
    /// The claim with the name of a person.
    pub name_claim: Box<str>,
    /// The claim with their groups.
    pub groups_claim: Box<str>,
    /// Where people log in.
    pub authorization_url: Box<str>,
    /// Where a node gets the ID token for a code.
    pub token_url: Box<str>,
    /// Where a node gets claims that the ID token lacks.
    pub userinfo_url: Option<Box<str>>,
    /// How long a login lasts, in ms.
    pub lifetime_ms: u64,
}

/// By this, a provider knows that a call comes from this cluster. It is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientSecret {
    /// The secret.
    pub text: Box<str>,
    /// Whether the provider wants it in the body, and not in the header `Authorization`.
    pub is_in_body: bool,
}

impl std::fmt::Debug for ClientSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClientSecret")
    }
}

impl Provider {
    fn is_valid(&self) -> bool {
        let Self { label, scopes, name_claim, groups_claim, authorization_url, token_url, .. } = self;
        let optional = self.userinfo_url.iter().chain(self.client_secret.iter().map(|secret| &secret.text));
        let mut texts =
            [label, scopes, name_claim, groups_claim, authorization_url, token_url].into_iter().chain(optional);
        texts.all(|text| fits(text)) && LOGIN_MS.contains(&self.lifetime_ms)
    }
}

fn fits(text: &str) -> bool {
    (1..=TEXT_BYTES).contains(&text.len())
}

impl Row for Issuer {
    type Key = Box<str>;
    fn key(&self) -> Box<str> {
        self.name.clone()
    }
}

/// Where the public keys of an issuer are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    /// A set of keys in JSON (RFC 7517).
    Set(Box<str>),
    /// The `https` URL of such a set. Each node reads it.
    Url(Box<str>),
}

impl AccessControl {
    /// Adds an issuer, or replaces the one with the same name.
    pub(super) fn put_issuer(&mut self, issuer: Issuer, version: LogVersion) -> Result<(), Error> {
        let Issuer { name, url, audience, keys, provider } = &issuer;
        let has_keys = match keys {
            Keys::Set(keys) => (1..=KEYS_BYTES).contains(&keys.len()),
            Keys::Url(url) => fits(url),
        };
        if !is_name(name) {
            return Err(Error::BadName);
        }
        if !fits(url) || !fits(audience) || !has_keys {
            let what = format!("an issuer needs a URL, an audience (up to {TEXT_BYTES} bytes each) and keys (64 KiB)");
            return Err(too_much(what));
        }
        if provider.as_ref().is_some_and(|provider| !provider.is_valid()) {
            let what =
                format!("each text of a provider needs 1 to {TEXT_BYTES} bytes, and a login lasts from 1m to 30d");
            return Err(too_much(what));
        }
        // At another provider, or for another client, the same `sub` is another person.
        let has_other_people = |old: &Issuer| provider.is_none() || old.url != *url || old.audience != *audience;
        if self.issuers.by_key(name).is_some_and(has_other_people) {
            self.forget_people(name);
        }
        let has_other_tokens = |old: &Issuer| old.url != *url || old.audience != *audience;
        if self
            .issuers
            .by_key(name)
            .is_some_and(|old| has_other_tokens(old) || provider.is_some() && old.provider.is_none())
        {
            self.revoke_signed_tokens(name, version);
        }
        let may_take_over = self.issuers.by_key(name).is_none_or(has_other_tokens);
        match self.issuers.slot(name) {
            Some(slot) => drop(self.issuers.remove(slot)),
            None if self.issuers.len() >= ISSUERS => {
                return Err(too_much(format!("the cluster has {ISSUERS} issuers and accepts no more; delete some")));
            }
            None => {}
        }
        if may_take_over {
            self.issuers_behind(&issuer).iter().for_each(|other| self.revoke_signed_tokens(other, version));
        }
        self.issuers.insert(issuer);
        Ok(())
    }

    pub(super) fn delete_issuer(&mut self, name: Box<str>, version: LogVersion) -> Result<(), Error> {
        self.forget_people(&name);
        let slot = self.issuers.slot(&name).ok_or_else(|| Error::NoSuchIssuer { name: name.clone() })?;
        self.issuers.remove(slot);
        self.revoke_signed_tokens(&name, version);
        Ok(())
    }

    /// Ends the waits of the identities that the tokens of an issuer have authenticated.
    fn revoke_signed_tokens(&mut self, issuer: &str, version: LogVersion) {
        if !version.has(Feature::AddedGrants) {
            return;
        }
        for slot in self.slots_where(|identity| identity.claims_of(issuer).next().is_some()) {
            self.identities.get_mut(slot).into_iter().for_each(|identity| identity.right.epoch += 1);
        }
    }
}
