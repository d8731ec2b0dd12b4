//! People who log in at a provider, such as the accounts of their company.
//!
//! ```text
//!  claims of a person ─► their groups: all identities that these claims prove ─► an identity of their own, with a token that ends
//!                                 │                                                        ▲
//!                                 └── a group changes ── the grants of all their groups ───┘
//! ```
//! A person is an identity like any other for the rest of Willow. But only their groups decide what they may do.
//!
//! Only the provider and the claim `sub` identify a person (OpenID Connect Core 1.0, 5.7). Their name is a label: the identity
//! takes the name of the latest login, and keeps its number and its logins.
//!
//! Version 7 of the log finds a person by name, so each new name makes another identity. These *aliases* stay valid. They are
//! revoked and deleted together, and the next login merges them.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    AccessControl, Grant, NewToken, TokenHash,
    identity::{Change, Error, GRANTS, Identity, NAME_BYTES, Person, Quotas, TEXT_BYTES, too_much},
    token::{Proof, has_value},
};
use crate::{Feature, LogVersion, table::Slot};

/// Most people that a cluster remembers. They count as identities, and must leave capacity for others.
const PEOPLE: usize = 5_000;
/// Most groups of a person that have grants.
const GROUPS: usize = 100;
/// Most logins of a person at the same time. One more ends the oldest.
const LOGINS: usize = 20;

/// What a provider says about a person: the values of each claim. Most claims have one.
pub type Claims = BTreeMap<Box<str>, Vec<Box<str>>>;

/// Gives a person a token. A node has checked that the provider vouches for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIn {
    /// The name of the issuer.
    pub provider: Box<str>,
    /// The claim `sub`.
    pub subject: Box<str>,
    /// The name of the person.
    pub name: Box<str>,
    /// Those of their claims that some identity asks for.
    pub claims: Claims,
    /// The token. It ends when the provider's settings say so.
    pub token: TokenHash,
}

/// What the members of some groups get.
#[derive(Clone, Debug, Default)]
struct Rights {
    grants: Arc<[Grant]>,
    quotas: Quotas,
}

impl Identity {
    /// The sets of claims by which tokens of this issuer prove it.
    pub fn claims_of(&self, of: &str) -> impl Iterator<Item = &BTreeMap<Box<str>, Box<str>>> {
        self.proofs.iter().filter_map(move |proof| match proof {
            Proof::Claims { issuer, claims } if **issuer == *of => Some(claims),
            _ => None,
        })
    }

    /// Whether people with these claims are its members.
    #[must_use]
    pub fn has_member(&self, provider: &str, claims: &Claims) -> bool {
        let has = |name: &str, wanted: &str| claims.get(name).into_iter().flatten().any(|one| has_value(one, wanted));
        self.claims_of(provider).any(|wanted| wanted.iter().all(|(name, wanted)| has(name, wanted)))
    }

    /// Whether it is the person with this `sub` at this provider.
    #[must_use]
    pub fn is_person(&self, provider: &str, subject: &str) -> bool {
        self.person.as_ref().is_some_and(|person| *person.subject == *subject && *person.provider == *provider)
    }

    fn is_logged_in(&self, now_ms: u64) -> bool {
        self.tokens().any(|token| token.ends_ms > Some(now_ms))
    }

    /// Gives a person other rights. Without any, their logins end.
    fn take(&mut self, Rights { grants, quotas }: Rights, now_ms: u64, version: LogVersion) {
        if grants.is_empty() {
            self.proofs.clear();
        }
        let loses = self.set_grants(grants, now_ms, version);
        self.right.epoch += u32::from(loses);
        self.quotas = quotas;
    }
}

impl AccessControl {
    pub(super) fn log_in(&mut self, log_in: LogIn, now_ms: u64, version: LogVersion) -> Result<(), Error> {
        let LogIn { provider, subject, name, claims, token } = log_in;
        let settings = self.issuers.by_key(&provider).and_then(|issuer| issuer.provider.as_ref());
        let lifetime_ms = settings.ok_or_else(|| Error::NoSuchIssuer { name: provider.clone() })?.lifetime_ms;
        if !is_name_of_person(&name) || !(1..=TEXT_BYTES).contains(&subject.len()) {
            let what = format!("the name of a person needs 1 to {NAME_BYTES} bytes, without control characters");
            return Err(too_much(what));
        }
        let groups = self.identities().filter(|group| group.has_member(&provider, &claims));
        let mut groups: Vec<_> = groups.map(|group| group.name.clone()).collect();
        groups.sort_unstable();
        let rights = self.rights_of(&groups).ok_or_else(|| {
            too_much(format!(
                "a person can be in up to {GROUPS} groups, with up to {GRANTS} different grants together; ask an \
                 administrator to merge some grants of the groups of {name}"
            ))
        })?;
        let known = if version.has(Feature::PeopleBySubject) {
            let is_free = self.is_name_free(&name, &provider, &subject, now_ms);
            // A conflict of names must not keep a person without grants from being logged out.
            if !is_free && !rights.grants.is_empty() {
                return Err(Error::NameOfAnother { name });
            }
            let mut known = self.remove_person(&provider, &subject);
            if let Some(known) = known.as_mut().filter(|_| is_free) {
                known.name.clone_from(&name);
            }
            known
        } else {
            self.person_by_name(&name, &provider, &subject, now_ms)?
        };
        if rights.grants.is_empty() && known.is_none() {
            return Ok(());
        }
        let mut identity = match known {
            Some(known) => known,
            None => self.new_person(name, now_ms)?,
        };
        identity.proofs.retain(|proof| matches!(proof, Proof::Token(old) if old.ends_ms > Some(now_ms)));
        identity.proofs.drain(..identity.proofs.len().saturating_sub(LOGINS - 1));
        identity.proofs.push(NewToken { hash: token, ends_in_ms: Some(lifetime_ms) }.made_at(now_ms));
        identity.take(rights, now_ms, version);
        identity.person = Some(Box::new(Person { provider, subject, groups }));
        identity.changed = Change { by: identity.name.clone(), at_ms: now_ms };
        self.forget(&identity.name);
        self.identities.insert(identity);
        Ok(())
    }

    /// Ends one login. Other logins of the person go on, and so do their calls.
    pub(super) fn log_out(&mut self, name: &str, token: TokenHash, version: LogVersion) {
        let slot = if version.has(Feature::PeopleBySubject) {
            // Another login may have renamed the person since the node looked them up.
            self.identities.iter().find(|(_, one)| one.tokens().any(|one| one.hash == token)).map(|(slot, _)| slot)
        } else {
            self.identities.slot(&name.into())
        };
        let identity = slot.and_then(|slot| self.identities.get_mut(slot));
        if let Some(identity) = identity.filter(|identity| identity.person.is_some()) {
            identity.proofs.retain(|proof| !matches!(proof, Proof::Token(old) if old.hash == token));
        }
    }

    /// Ends the logins that a revoked person has under other names.
    pub(super) fn revoke_aliases(&mut self, revoked: &Identity, version: LogVersion) {
        for slot in self.aliases(revoked, version) {
            let Some(alias) = self.identities.get_mut(slot) else { continue };
            alias.proofs.clear();
            alias.right.epoch += 1;
            alias.changed = revoked.changed.clone();
        }
    }

    /// Deletes the identities that a deleted person has under other names.
    pub(super) fn delete_aliases(&mut self, deleted: &Identity, version: LogVersion) {
        for slot in self.aliases(deleted, version) {
            self.identities.remove(slot);
        }
    }

    fn aliases(&self, of: &Identity, version: LogVersion) -> Vec<Slot<Identity>> {
        let Some(person) = of.person.as_ref().filter(|_| version.has(Feature::PeopleBySubject)) else {
            return Vec::new();
        };
        let is_alias = |one: &Identity| one.is_person(&person.provider, &person.subject) && one.name != of.name;
        self.slots_where(is_alias)
    }

    pub(super) fn slots_where(&self, matches: impl Fn(&Identity) -> bool) -> Vec<Slot<Identity>> {
        self.identities.iter().filter(|(_, one)| matches(one)).map(|(slot, _)| slot).collect()
    }

    /// Whether this person can have the name. That of another person is free when that one is logged out.
    fn is_name_free(&self, name: &str, provider: &str, subject: &str, now_ms: u64) -> bool {
        self.identity(name)
            .is_none_or(|one| one.is_person(provider, subject) || one.person.is_some() && !one.is_logged_in(now_ms))
    }

    /// Takes a person out of the table. Aliases are merged into the newest identity, which gets the newest of their logins.
    fn remove_person(&mut self, provider: &str, subject: &str) -> Option<Identity> {
        let slots = self.slots_where(|one| one.is_person(provider, subject));
        let mut aliases: Vec<_> = slots.into_iter().filter_map(|slot| self.identities.remove(slot)).collect();
        aliases.sort_unstable_by_key(|alias| alias.right);
        let mut person = aliases.pop()?;
        person.proofs.extend(aliases.into_iter().rev().take(LOGINS).flat_map(|alias| alias.proofs));
        person.proofs.sort_by_key(|proof| if let Proof::Token(token) = proof { token.made_ms } else { 0 });
        Some(person)
    }

    /// The identity of this person in version 7 of the log, if they have one under this name.
    fn person_by_name(
        &self,
        name: &str,
        provider: &str,
        subject: &str,
        now_ms: u64,
    ) -> Result<Option<Identity>, Error> {
        if !self.is_name_free(name, provider, subject, now_ms) {
            return Err(Error::NameOfAnother { name: name.into() });
        }
        Ok(self.identity(name).filter(|one| one.is_person(provider, subject)).cloned())
    }

    /// An identity without rights. If there is no capacity, the person with the oldest login is forgotten.
    fn new_person(&mut self, name: Box<str>, now_ms: u64) -> Result<Identity, Error> {
        let people = || self.identities().filter(|identity| identity.person.is_some());
        if people().count() >= PEOPLE {
            let logged_out = people().filter(|person| !person.is_logged_in(now_ms));
            let oldest = logged_out.min_by_key(|person| (person.changed.at_ms, person.right));
            let full = || too_much(format!("{PEOPLE} people are logged in, and the cluster accepts no more"));
            let oldest = oldest.ok_or_else(full)?.name.clone();
            self.forget(&oldest);
        }
        let (right, grants, proofs) = (self.new_right()?, Arc::default(), Vec::new());
        Ok(Identity {
            name,
            right,
            grants,
            proofs,
            quotas: Quotas::default(),
            changed: Change::default(),
            person: None,
            grants_changed_ms: 0,
        })
    }

    fn forget(&mut self, name: &str) {
        if let Some(slot) = self.identities.slot(&name.into()) {
            self.identities.remove(slot);
        }
    }

    /// Deletes the identities of all people who log in at this provider.
    pub(super) fn forget_people(&mut self, provider: &str) {
        let is_of_it = |identity: &Identity| identity.person.as_ref().is_some_and(|one| *one.provider == *provider);
        for slot in self.slots_where(is_of_it) {
            self.identities.remove(slot);
        }
    }

    /// Gives the members of a group what it has now. With `ends`, they are no longer members.
    pub(super) fn update_members(&mut self, group: &str, ends: bool, now_ms: u64, version: LogVersion) {
        let is_member = |one: &Identity| one.person.iter().flat_map(|one| &one.groups).any(|name| **name == *group);
        let slots = self.slots_where(is_member);
        // Many people are in the same groups.
        let mut known: BTreeMap<Vec<Box<str>>, Rights> = BTreeMap::new();
        for slot in slots {
            let Some(person) = self.identities.get(slot).and_then(|one| one.person.as_ref()) else { continue };
            let groups: Vec<_> = person.groups.iter().filter(|name| !ends || ***name != *group).cloned().collect();
            // A person who would have too many grants is logged out. Their next login tells them why.
            let rights = known.entry(groups.clone()).or_insert_with(|| self.rights_of(&groups).unwrap_or_default());
            let Some(identity) = self.identities.get_mut(slot) else { continue };
            identity.take(rights.clone(), now_ms, version);
            if let Some(person) = &mut identity.person {
                person.groups = groups;
            }
        }
    }

    /// All grants of these groups, and the largest of their quotas. `None` if there are too many.
    fn rights_of(&self, groups: &[Box<str>]) -> Option<Rights> {
        if groups.len() > GROUPS {
            return None;
        }
        let groups = || groups.iter().filter_map(|name| self.identity(name));
        let mut grants: Vec<Grant> = Vec::new();
        for grant in groups().flat_map(|group| group.grants.iter()) {
            if Grant::exceeds(grant, &grants).is_some() {
                grants.retain(|other| Grant::exceeds(other, std::slice::from_ref(grant)).is_some());
                grants.push(grant.clone());
            }
            if grants.len() > GRANTS {
                return None;
            }
        }
        let larger = |one: Option<u32>, other: Option<u32>| Some(one?.max(other?));
        let quotas = groups().map(|group| group.quotas).reduce(|one, other| Quotas {
            calls_per_second: larger(one.calls_per_second, other.calls_per_second),
            calls_at_once: larger(one.calls_at_once, other.calls_at_once),
        });
        Some(Rights { grants: grants.into(), quotas: quotas.unwrap_or_default() })
    }
}

/// The provider chooses it, so it can have more kinds of characters than other names.
fn is_name_of_person(name: &str) -> bool {
    (1..=NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control) && !matches!(name, "." | "..")
}

#[cfg(test)]
mod tests;
