//! Several identities may match a signed token or a certificate, so a new proof of one can take callers away from another. That one has
//! then lost rights, as if its own proofs had been narrowed: see [`super::fence`].

use willow_model::bugs::{self, Bug};

use super::{AccessControl, Issuer, has_value, identity::Identity, token::Proof};
use crate::{Feature, LogVersion};

impl AccessControl {
    /// Raises the epoch of those from which `taker` may get callers, by the proofs that it did not have `before`.
    pub(super) fn note_takeover(&mut self, taker: &Identity, before: &[Proof], version: LogVersion) {
        let is_new = |proof: &&Proof| !matches!(proof, Proof::Token(_)) && !before.iter().any(|old| old.covers(proof));
        let new: Vec<_> = taker.proofs.iter().filter(is_new).collect();
        if new.is_empty() || !version.has(Feature::AddedGrants) || bugs::is_on(Bug::TakeoverRaisesNoEpoch) {
            return;
        }
        let loses = |other: &Identity| {
            let is_taken = |old| new.iter().any(|new| self.takes_over((&taker.name, new), (&other.name, old)));
            other.name != taker.name && other.proofs.iter().any(is_taken)
        };
        for slot in self.slots_where(loses) {
            self.identities.get_mut(slot).into_iter().for_each(|identity| identity.right.epoch += 1);
        }
    }

    /// The issuers that may lose callers to this new one. There are none unless an identity has claims of it.
    pub(super) fn issuers_behind(&self, new: &Issuer) -> Vec<Box<str>> {
        let is_named = self.identities().any(|identity| identity.claims_of(&new.name).next().is_some());
        self.issuers().filter(|other| is_named && precedes(new, other)).map(|other| other.name.clone()).collect()
    }

    fn takes_over(&self, (taker, new): (&str, &Proof), (other, old): (&str, &Proof)) -> bool {
        match (new, old) {
            (Proof::Certificate(new), Proof::Certificate(old)) => new == old && taker > other,
            (Proof::Claims { issuer, claims }, Proof::Claims { issuer: old_issuer, claims: old_claims }) => {
                let comes_first = || match (self.issuers.by_key(issuer), self.issuers.by_key(old_issuer)) {
                    // The grants of login groups add up.
                    (Some(it), _) if issuer == old_issuer => it.provider.is_none() && taker < other,
                    (Some(it), Some(old)) => precedes(it, old),
                    _ => false,
                };
                claims.iter().all(|(name, new)| old_claims.get(name).is_none_or(|old| overlap(new, old)))
                    && comes_first()
            }
            _ => false,
        }
    }
}

/// Whether both may accept the same token, and the first is asked first.
fn precedes(first: &Issuer, second: &Issuer) -> bool {
    let are_alike = first.url == second.url && first.audience == second.audience;
    are_alike && first.name < second.name && first.provider.is_none() && second.provider.is_none()
}

/// Whether some value matches both patterns.
fn overlap(one: &str, other: &str) -> bool {
    let matches = |start: &str, pattern| has_value(start.strip_suffix('*').unwrap_or(start), pattern);
    matches(one, other) || matches(other, one)
}
