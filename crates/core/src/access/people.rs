//! People who log in at a provider, such as the accounts of their company.
//!
//! ```text
//!  claims of a person ─► their groups: all identities that these claims prove ─► an identity of their own, with a token that ends
//!                                 │                                                        ▲
//!                                 └── a group changes ── the grants of all their groups ───┘
//! ```
//! A person is an identity like any other for the rest of Willow. But only their groups decide what they may do.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    AccessControl, Change, Error, GRANTS, Grant, Identity, NewToken, Proof, Quotas, TokenHash,
    identities::{NAME_BYTES, TEXT_BYTES, too_much},
};

/// Most people that a cluster remembers. They count as identities, and must leave room for others.
const PEOPLE: usize = 5_000;
/// Most groups of a person that have grants.
const GROUPS: usize = 100;
/// Most logins of a person at the same time. One more ends the oldest.
const LOGINS: usize = 20;

/// What a provider says about somebody: the values of each claim. Most claims have one.
pub type Claims = BTreeMap<Box<str>, Vec<Box<str>>>;

/// Says that an identity is a person who has logged in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The name of the issuer at which they log in.
    pub provider: Box<str>,
    /// The claim `sub`. Unlike a name, nobody else ever gets it.
    pub subject: Box<str>,
    /// The names of the identities whose grants they have, in order.
    pub groups: Vec<Box<str>>,
}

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

/// Whether a claim has the value that a proof asks for. A `*` at its end stands for anything.
#[must_use]
pub fn has_value(value: &str, wanted: &str) -> bool {
    wanted.strip_suffix('*').map_or(value == wanted, |start| value.starts_with(start))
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

    fn is_logged_in(&self, now_ms: u64) -> bool {
        self.tokens().any(|token| token.ends_ms > Some(now_ms))
    }

    /// Gives a person other rights. Without any, their logins end.
    fn take(&mut self, Rights { grants, quotas }: Rights) {
        let loses = self.grants.iter().any(|old| Grant::exceeds(old, &grants).is_some());
        self.right.epoch += u32::from(loses);
        if grants.is_empty() {
            self.proofs.clear();
        }
        (self.grants, self.quotas) = (grants, quotas);
    }
}

impl AccessControl {
    pub(super) fn log_in(&mut self, log_in: LogIn, now_ms: u64) -> Result<(), Error> {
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
        let known = self.known_person(&name, &provider, &subject, now_ms)?;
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
        identity.take(rights);
        identity.person = Some(Box::new(Person { provider, subject, groups }));
        identity.changed = Change { by: identity.name.clone(), at_ms: now_ms };
        self.forget(&identity.name);
        self.identities.insert(identity);
        Ok(())
    }

    /// Ends one login. Other logins of the person go on, and so do their calls.
    pub(super) fn log_out(&mut self, name: Box<str>, token: TokenHash) {
        let identity = self.identities.slot(&name).and_then(|slot| self.identities.get_mut(slot));
        if let Some(identity) = identity.filter(|identity| identity.person.is_some()) {
            identity.proofs.retain(|proof| !matches!(proof, Proof::Token(old) if old.hash == token));
        }
    }

    /// The identity of this person, if they have one. The name of another person is free when that one is logged out.
    fn known_person(&self, name: &str, provider: &str, subject: &str, now_ms: u64) -> Result<Option<Identity>, Error> {
        let Some(identity) = self.identity(name) else { return Ok(None) };
        match &identity.person {
            Some(person) if *person.provider == *provider && *person.subject == *subject => Ok(Some(identity.clone())),
            Some(_) if !identity.is_logged_in(now_ms) => Ok(None),
            _ => Err(Error::NameOfAnother { name: name.into() }),
        }
    }

    /// An identity without rights. If there is no room, whoever has logged in longest ago is forgotten.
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
        let slots: Vec<_> = self.identities.iter().filter(|(_, one)| is_of_it(one)).map(|(slot, _)| slot).collect();
        for slot in slots {
            self.identities.remove(slot);
        }
    }

    /// Gives the members of a group what it has now. With `ends`, they are no members any more.
    pub(super) fn update_members(&mut self, group: &str, ends: bool) {
        let is_member = |one: &Identity| one.person.iter().flat_map(|one| &one.groups).any(|name| **name == *group);
        let slots: Vec<_> = self.identities.iter().filter(|(_, one)| is_member(one)).map(|(slot, _)| slot).collect();
        // Many people are in the same groups.
        let mut known: BTreeMap<Vec<Box<str>>, Rights> = BTreeMap::new();
        for slot in slots {
            let Some(person) = self.identities.get(slot).and_then(|one| one.person.as_ref()) else { continue };
            let groups: Vec<_> = person.groups.iter().filter(|name| !ends || ***name != *group).cloned().collect();
            // Whoever would have too many grants is logged out. Their next login tells them why.
            let rights = known.entry(groups.clone()).or_insert_with(|| self.rights_of(&groups).unwrap_or_default());
            let Some(identity) = self.identities.get_mut(slot) else { continue };
            identity.take(rights.clone());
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
