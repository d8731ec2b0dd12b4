//! Identities: who calls, how they prove it, and what they may do.
//!
//! ```text
//!  create ──► Identity { number, epoch, grants, proofs } ── it loses rights ──► epoch + 1: what nodes have checked before
//!                                                                               does not count any more
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_encoding::Layout;

use super::{
    AccessControl, Changes, Grant, Issuer, LastNumber, LogIn, NewToken, Permission, TokenHash, TokenUse,
    identity::{Change, Error, IDENTITIES, Identity, IdentityNumber, Quotas, Right, TOKENS, is_name, too_much},
    token::{Proof, ProofKind},
    validate::check,
};
use crate::{Feature, LogVersion};

/// A change of access control.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Adds an identity.
    Create(CreateIdentity),
    /// Changes an identity.
    Update(UpdateIdentity),
    /// Gives an identity another token.
    AddToken {
        /// The name of the identity.
        name: Box<str>,
        /// The token.
        token: NewToken,
        /// When its other tokens end, in ms from now, unless they end earlier.
        others_end_in_ms: u64,
        /// The name of the identity that does this.
        by: Box<str>,
    },
    /// Deletes an identity.
    Delete {
        /// Its name.
        name: Box<str>,
    },
    /// Adds an issuer, or replaces the one with the same name.
    PutIssuer(Issuer),
    /// Deletes an issuer. Its claims then no longer prove an identity.
    DeleteIssuer {
        /// Its name.
        name: Box<str>,
    },
    /// Remembers when tokens were used. This changes no permissions.
    NoteUses(Vec<TokenUse>),
    /// Gives a person a token. If none of their groups has a grant, all of their logins end instead.
    LogIn(LogIn),
    /// Ends one login of a person.
    LogOut {
        /// Their name.
        name: Box<str>,
        /// The token of the login.
        token: TokenHash,
    },
}

declare! {
    Command as it;
    since: it.first_version(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

impl Command {
    /// See [`crate::Command::since`].
    fn first_version(&self) -> LogVersion {
        match self {
            Self::LogIn(_) | Self::LogOut { .. } | Self::PutIssuer(Issuer { provider: Some(_), .. }) => {
                Feature::Logins.since()
            }
            // An older node would ignore the permission, and so decide differently whether an identity loses rights.
            Self::Create(CreateIdentity { grants, .. }) | Self::Update(UpdateIdentity { grants: Some(grants), .. })
                if grants.iter().any(|grant| grant.permissions.stores(Permission::LimitsCheck)) =>
            {
                Feature::Checks.since()
            }
            _ => Feature::AccessControl.since(),
        }
    }
}

/// Adds an identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateIdentity {
    /// Unique in the cluster.
    pub name: Box<str>,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// How it proves who it is, besides its token.
    pub proofs: Vec<Proof>,
    /// Its token.
    pub token: Option<NewToken>,
    /// Its limits.
    pub quotas: Quotas,
    /// The name of the identity that does this.
    pub by: Box<str>,
    /// Whether it must be the first identity, because its creator has not proved anything.
    pub is_first: bool,
}

/// Changes an identity. What is `None` stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateIdentity {
    /// Its name.
    pub name: Box<str>,
    /// What it may do.
    pub grants: Option<Vec<Grant>>,
    /// How it proves who it is, besides its tokens.
    pub other_proofs: Option<Vec<Proof>>,
    /// Whether all of its tokens end now.
    pub revoke_tokens: bool,
    /// Its limits.
    pub quotas: Option<Quotas>,
    /// The name of the identity that does this.
    pub by: Box<str>,
    /// The kind of proofs that `other_proofs` does not replace.
    #[serde(rename = "+23 keeps")]
    pub keeps: Option<ProofKind>,
}

impl UpdateIdentity {
    /// The same change with the proofs that it keeps of this identity in `other_proofs`.
    #[must_use]
    pub fn with_kept_proofs(mut self, identity: &Identity) -> Self {
        if let (Some(kind), Some(proofs)) = (self.keeps.take(), &mut self.other_proofs) {
            proofs.extend(identity.proofs.iter().filter(|proof| proof.kind() == kind).cloned());
            proofs.sort_by_key(Proof::kind);
        }
        self
    }
}

impl AccessControl {
    /// These identities and issuers.
    pub(crate) fn with(
        identities: impl IntoIterator<Item = Identity>,
        issuers: impl IntoIterator<Item = Issuer>,
    ) -> Self {
        let mut access = Self::default();
        for identity in identities {
            access.identities.insert(identity);
        }
        for issuer in issuers {
            access.issuers.insert(issuer);
        }
        access
    }

    /// Everything, for a backup.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let last = self.last_number.by_key(&()).copied();
        let all = (last, self.identities().collect::<Vec<_>>(), self.issuers().collect::<Vec<_>>());
        let written = willow_encoding::write_marked(Layout::Growing, Vec::new(), &all);
        written.expect("rows have an encoding").bytes
    }

    /// Reads what [`AccessControl::save`] has written.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn restore(saved: &[u8]) -> Result<Self, willow_encoding::Error> {
        type Saved = (Option<LastNumber>, Vec<Identity>, Vec<Issuer>);
        let (last, identities, issuers): Saved = willow_encoding::from_marked_bytes(saved)?;
        let mut access = Self::with(identities, issuers);
        if let Some(last) = last {
            access.last_number.insert(last);
        }
        Ok(access)
    }

    /// Whether callers have to prove who they are.
    #[must_use]
    pub fn is_on(&self) -> bool {
        !self.identities.is_empty()
    }

    /// All identities, in no particular order.
    pub fn identities(&self) -> impl Iterator<Item = &Identity> {
        self.identities.iter().map(|(_, identity)| identity)
    }

    /// One identity.
    #[must_use]
    pub fn identity(&self, name: &str) -> Option<&Identity> {
        self.identities.by_key(&name.into())
    }

    /// The identities that have lost rights, and the rights that still count. Callers without an identity have lost all.
    pub fn fences(&self) -> impl Iterator<Item = Right> {
        let last = self.last_number.by_key(&()).map_or(0, |last| last.0.0);
        let known: BTreeMap<_, _> = self.identities().map(|one| (one.right.identity, one.right)).collect();
        let deleted = |identity| Right { identity, epoch: 0 }.deleted();
        let rights = (1..=last).map(IdentityNumber);
        rights
            .map(move |number| known.get(&number).copied().unwrap_or_else(|| deleted(number)))
            .filter(|right| right.epoch > 0)
            .chain((self.is_on() && self.changes() > 0).then(|| deleted(IdentityNumber::ANONYMOUS)))
    }

    /// All issuers, in no particular order.
    pub fn issuers(&self) -> impl Iterator<Item = &Issuer> {
        self.issuers.iter().map(|(_, issuer)| issuer)
    }

    /// Whether these rights still count. Only the catalogue knows all identities.
    pub(crate) fn is_current(&self, right: Right) -> bool {
        !self.is_on() || self.identities().any(|identity| identity.right == right)
    }

    /// Another number after each change.
    #[must_use]
    pub fn state(&self) -> u64 {
        self.state
    }

    /// Counts the changes since version 23 of the log. Unlike [`AccessControl::state`], it tells which of two nodes has missed one.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.changes.by_key(&()).map_or(0, |changes| changes.0)
    }

    /// After a restore, the state must differ from that of all other tables.
    pub(crate) fn rebuild(&mut self) {
        let mut hasher = blake3::Hasher::new();
        for identity in self.identities() {
            hasher.update(&willow_encoding::to_vec(Layout::Growing, identity));
        }
        for issuer in self.issuers() {
            hasher.update(&willow_encoding::to_vec(Layout::Growing, issuer));
        }
        hasher.update(&self.changes().to_le_bytes());
        let mut state = [0; 8];
        hasher.finalize_xof().fill(&mut state);
        self.state = u64::from_le_bytes(state);
    }

    /// Returns the new record, if the command is about one identity.
    pub(crate) fn apply(
        &mut self,
        command: Command,
        now_ms: u64,
        version: LogVersion,
    ) -> Result<Option<Identity>, Error> {
        // Each node makes a new directory then. The uses of tokens are not worth one.
        let is_change = !matches!(command, Command::NoteUses(_));
        self.state = self.state.wrapping_add(u64::from(is_change));
        let identity = self.execute(command, now_ms, version)?;
        if is_change && version.has(Feature::AddedGrants) {
            let before = self.changes.slot(&()).and_then(|slot| self.changes.remove(slot));
            self.changes.insert(Changes(before.map_or(0, |changes| changes.0) + 1));
        }
        Ok(identity)
    }

    fn execute(&mut self, command: Command, now_ms: u64, version: LogVersion) -> Result<Option<Identity>, Error> {
        let identity = match command {
            Command::Create(create) => {
                let created = self.create(create, now_ms)?;
                self.note_takeover(&created, &[], version);
                created
            }
            Command::Update(update) => {
                let before = self.identity(&update.name).map(|it| it.proofs.clone()).unwrap_or_default();
                let updated = self.update(update, now_ms, version)?;
                self.note_takeover(&updated, &before, version);
                updated
            }
            Command::AddToken { name, token, others_end_in_ms, by } => {
                let others_end_ms = now_ms.saturating_add(others_end_in_ms);
                self.add_token(name, token.made_at(now_ms), others_end_ms, Change { by, at_ms: now_ms }, version)?
            }
            Command::Delete { name } => {
                let slot = self.identities.slot(&name).ok_or_else(|| Error::NoSuchIdentity { name: name.clone() })?;
                self.check_administrators(slot.doc(), None)?;
                let deleted = self.identities.remove(slot).ok_or(Error::NoSuchIdentity { name })?;
                self.update_members(&deleted.name, true, now_ms, version);
                self.delete_aliases(&deleted, version);
                deleted
            }
            Command::PutIssuer(issuer) => {
                self.put_issuer(issuer, version)?;
                return Ok(None);
            }
            Command::DeleteIssuer { name } => {
                self.delete_issuer(name, version)?;
                return Ok(None);
            }
            Command::NoteUses(uses) => {
                self.note_uses(&uses, now_ms);
                return Ok(None);
            }
            Command::LogIn(log_in) => {
                self.log_in(log_in, now_ms, version)?;
                return Ok(None);
            }
            Command::LogOut { name, token } => {
                self.log_out(&name, token, version);
                return Ok(None);
            }
        };
        Ok(Some(identity))
    }

    fn create(&mut self, create: CreateIdentity, now_ms: u64) -> Result<Identity, Error> {
        let CreateIdentity { name, grants, mut proofs, token, quotas, by, is_first } = create;
        if is_first && self.is_on() {
            return Err(Error::NotFirst);
        }
        proofs.extend(token.map(|token| token.made_at(now_ms)));
        if !is_name(&name) {
            return Err(Error::BadName);
        }
        if self.identity(&name).is_some() {
            return Err(Error::AlreadyExists { name });
        }
        let right = self.new_right()?;
        let changed = Change { by, at_ms: now_ms };
        let identity = Identity {
            name,
            right,
            grants: grants.into(),
            proofs,
            quotas,
            changed,
            person: None,
            grants_changed_ms: 0,
        };
        check(&identity)?;
        if !self.is_on() && !identity.can_administrate() {
            return Err(Error::NoAdministrator);
        }
        self.identities.insert(identity.clone());
        Ok(identity)
    }

    /// The number for one more identity.
    pub(super) fn new_right(&mut self) -> Result<Right, Error> {
        if self.identities.len() >= IDENTITIES {
            return Err(too_much(format!("the cluster has {IDENTITIES} identities and accepts no more; delete some")));
        }
        let last = self.last_number.slot(&()).and_then(|slot| self.last_number.remove(slot)).unwrap_or_default();
        let number = IdentityNumber(last.0.0 + 1);
        self.last_number.insert(LastNumber(number));
        Ok(Right { identity: number, epoch: 0 })
    }

    fn update(&mut self, update: UpdateIdentity, now_ms: u64, version: LogVersion) -> Result<Identity, Error> {
        let update = match self.identity(&update.name) {
            Some(identity) => update.with_kept_proofs(identity),
            None => update,
        };
        let UpdateIdentity { name, grants, other_proofs, revoke_tokens, quotas, by, keeps: _ } = update;
        if grants.is_some() || other_proofs.is_some() || quotas.is_some() {
            self.refuse_person(&name)?;
        }
        // The claims with which a member logged in are not stored. So if some do not count any more, all have to log in again.
        let is_exact = version.has(Feature::AddedGrants);
        let keeps = |new: &Proof, old: &Proof| if is_exact { new.covers(old) } else { new == old };
        let is_gone = |old: &Proof| other_proofs.as_ref().is_some_and(|new| !new.iter().any(|it| keeps(it, old)));
        let mut proofs = self.identity(&name).into_iter().flat_map(|identity| &identity.proofs);
        let loses_members = proofs.any(|proof| matches!(proof, Proof::Claims { .. }) && is_gone(proof));
        let identity = self.change(name, |identity| {
            let (tokens, others): (Vec<_>, Vec<_>) =
                identity.proofs.drain(..).partition(|proof| matches!(proof, Proof::Token(_)));
            // In older logs, every replacement counts as a loss.
            let loses_proofs = other_proofs.is_some() && !is_exact || others.iter().any(is_gone);
            let loses_grants = grants.is_some_and(|new| identity.set_grants(new.into(), now_ms, version) || !is_exact);
            identity.proofs = if revoke_tokens { Vec::new() } else { tokens };
            identity.proofs.extend(other_proofs.clone().unwrap_or(others));
            identity.quotas = quotas.unwrap_or(identity.quotas);
            identity.right.epoch += u32::from(loses_grants || loses_proofs || revoke_tokens);
            identity.changed = Change { by, at_ms: now_ms };
        })?;
        self.update_members(&identity.name, loses_members, now_ms, version);
        if revoke_tokens {
            self.revoke_aliases(&identity, version);
        }
        Ok(identity)
    }

    fn refuse_person(&self, name: &str) -> Result<(), Error> {
        let is_person = self.identity(name).is_some_and(|identity| identity.person.is_some());
        if is_person { Err(Error::IsPerson { name: name.into() }) } else { Ok(()) }
    }

    fn add_token(
        &mut self,
        name: Box<str>,
        token: Proof,
        others_end_ms: u64,
        change: Change,
        version: LogVersion,
    ) -> Result<Identity, Error> {
        self.refuse_person(&name)?;
        self.change(name, |identity| {
            let valid = identity.tokens().filter(|old| old.ends_ms.is_none_or(|at_ms| at_ms > change.at_ms)).count();
            for proof in &mut identity.proofs {
                if let Proof::Token(old) = proof {
                    old.ends_ms = Some(old.ends_ms.map_or(others_end_ms, |ends_ms| ends_ms.min(others_end_ms)));
                }
            }
            let is_valid = |proof: &Proof| !matches!(proof, Proof::Token(old) if old.ends_ms <= Some(change.at_ms));
            identity.proofs.retain(is_valid);
            // Only the newest one is still needed until the new one is everywhere.
            while identity.tokens().count() >= TOKENS {
                let oldest = identity.proofs.iter().position(|proof| matches!(proof, Proof::Token(_)));
                oldest.map(|at| identity.proofs.remove(at));
            }
            let is_revocation = identity.tokens().count() < valid && version.has(Feature::AddedGrants);
            identity.right.epoch += u32::from(is_revocation);
            identity.proofs.push(token);
            identity.changed = change;
        })
    }

    /// Changes an identity, unless the result is not valid.
    fn change(&mut self, name: Box<str>, change: impl FnOnce(&mut Identity)) -> Result<Identity, Error> {
        let slot = self.identities.slot(&name).ok_or(Error::NoSuchIdentity { name })?;
        let Some(mut identity) = self.identities.get(slot).cloned() else { return Err(Error::BadName) };
        change(&mut identity);
        check(&identity)?;
        self.check_administrators(slot.doc(), Some(&identity))?;
        if let Some(stored) = self.identities.get_mut(slot) {
            *stored = identity.clone();
        }
        Ok(identity)
    }

    /// Refuses a change after which no identity could change access control.
    fn check_administrators(&self, slot: u32, changed: Option<&Identity>) -> Result<(), Error> {
        let others = self.identities.iter().filter(|(other, _)| other.doc() != slot).map(|(_, identity)| identity);
        if others.chain(changed).any(Identity::can_administrate) { Ok(()) } else { Err(Error::NoAdministrator) }
    }
}

#[cfg(test)]
mod tests;
