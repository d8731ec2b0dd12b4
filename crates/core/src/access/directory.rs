//! Finds the identity that a proof belongs to. Each node has a directory, and makes a new one when access control changes.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use super::{
    AccessControl, Issuer, Token, TokenHash, TokenUse, has_value,
    identity::{Identity, IdentityNumber, Right},
    token::Proof,
    token_uses::is_news,
};

/// All identities, by their proofs.
#[derive(Debug, Default)]
pub struct Directory {
    /// Whether callers have to prove who they are.
    pub is_on: bool,
    /// See [`AccessControl::state`].
    pub state: u64,
    /// See [`AccessControl::changes`].
    pub changes: u64,
    /// The issuers of signed claims.
    pub issuers: Vec<Issuer>,
    /// See [`AccessControl::fences`].
    pub fences: Vec<Right>,
    identities: Vec<Arc<Identity>>,
    tokens: BTreeMap<TokenHash, KnownToken>,
    certificates: BTreeMap<Box<str>, Arc<Identity>>,
}

#[derive(Debug)]
struct KnownToken {
    token: Token,
    identity: Arc<Identity>,
    /// When it was used, in ms since the Unix epoch, as far as this node knows. 0 for never.
    used_ms: AtomicU64,
}

impl Directory {
    /// The directory of these identities.
    #[must_use]
    pub fn of(access: &AccessControl) -> Self {
        let (issuers, fences) = (access.issuers().cloned().collect(), access.fences().collect());
        let (state, changes) = (access.state(), access.changes());
        let mut directory = Self { is_on: access.is_on(), state, changes, issuers, fences, ..Self::default() };
        directory.issuers.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        directory.identities = access.identities().cloned().map(Arc::new).collect();
        directory.identities.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        for identity in &directory.identities {
            for proof in &identity.proofs {
                match proof {
                    Proof::Token(token) => {
                        let (identity, used_ms) = (Arc::clone(identity), token.used_ms.unwrap_or(0).into());
                        directory.tokens.insert(token.hash, KnownToken { token: *token, identity, used_ms });
                    }
                    Proof::Certificate(name) => {
                        directory.certificates.insert(name.clone(), Arc::clone(identity));
                    }
                    Proof::Claims { .. } => {}
                }
            }
        }
        directory
    }

    /// A directory of these identities and issuers.
    #[must_use]
    pub fn with(identities: impl IntoIterator<Item = Identity>, issuers: impl IntoIterator<Item = Issuer>) -> Self {
        Self::of(&AccessControl::with(identities, issuers))
    }

    /// All identities by name.
    pub fn identities(&self) -> impl Iterator<Item = &Arc<Identity>> {
        self.identities.iter()
    }

    /// An identity as it is now. `None` if it was deleted.
    #[must_use]
    pub fn current(&self, known: &Identity) -> Option<&Arc<Identity>> {
        let is_it = |one: &&Arc<Identity>| one.right.identity == known.right.identity;
        let by_name = self.identities.binary_search_by(|one| one.name.cmp(&known.name)).ok();
        // A login can rename a person.
        by_name.map(|at| &self.identities[at]).filter(is_it).or_else(|| self.identities.iter().find(is_it))
    }

    /// The identity with this token, unless the token has ended. `now_ms` is in ms since the Unix epoch.
    #[must_use]
    pub fn by_token(&self, token: &str, now_ms: u64) -> Option<&Arc<Identity>> {
        let KnownToken { token, identity, used_ms } = self.tokens.get(&TokenHash::of(token))?;
        if token.ends_ms.is_some_and(|ends_ms| now_ms >= ends_ms) {
            return None;
        }
        // Nearly all calls only read this.
        if is_news(now_ms, used_ms.load(Relaxed)) {
            used_ms.store(now_ms, Relaxed);
        }
        Some(identity)
    }

    /// The uses of tokens since this directory was made. Other nodes may have told the catalogue of some already.
    #[must_use]
    pub fn uses(&self) -> Vec<TokenUse> {
        let new_use = |(hash, known): (&TokenHash, &KnownToken)| {
            let at_ms = known.used_ms.load(Relaxed);
            let is_new = Some(at_ms) > known.token.used_ms.or(Some(0));
            is_new.then(|| TokenUse { identity: known.identity.name.clone(), token: *hash, at_ms })
        };
        self.tokens.iter().filter_map(new_use).collect()
    }

    /// Takes over the uses that an older directory has seen.
    pub fn keep_uses(&mut self, older: &Self) {
        for (hash, known) in &mut self.tokens {
            let used_ms = older.tokens.get(hash).map_or(0, |old| old.used_ms.load(Relaxed));
            *known.used_ms.get_mut() = used_ms.max(*known.used_ms.get_mut());
        }
    }

    /// The identity with a client certificate that has these names.
    #[must_use]
    pub fn by_certificate(&self, names: &[String]) -> Option<&Arc<Identity>> {
        names.iter().find_map(|name| self.certificates.get(name.as_str()))
    }

    /// The identity to which an issuer's claims belong. `claim` returns the value of a claim. If there are several, it is the
    /// first by name.
    #[must_use]
    pub fn by_claims(&self, issuer: &str, claim: impl Fn(&str) -> Option<String>) -> Option<&Arc<Identity>> {
        let has = |name: &str, wanted: &str| claim(name).is_some_and(|value| has_value(&value, wanted));
        let are_proof = |claims: &BTreeMap<Box<str>, Box<str>>| claims.iter().all(|(name, value)| has(name, value));
        self.identities.iter().find(|identity| identity.claims_of(issuer).any(are_proof))
    }

    /// The identities that have lost rights since an older directory, and the rights that still count.
    #[must_use]
    pub fn lost_rights_since(&self, older: &Self) -> Vec<Right> {
        let epochs: BTreeMap<_, _> = older.identities.iter().map(|it| (it.right.identity, it.right.epoch)).collect();
        let has_lost = |right: &Right| match right.identity {
            IdentityNumber::ANONYMOUS => !older.is_on,
            identity => epochs.get(&identity).is_some_and(|epoch| *epoch < right.epoch),
        };
        self.fences.iter().copied().filter(has_lost).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Command, CreateIdentity, Grant, NewToken, Quotas};
    use super::*;
    use crate::LogVersion;

    #[test]
    fn each_proof_leads_to_its_identity() {
        let token = |text: &str, ends_in_ms| Some(NewToken { hash: TokenHash::of(text), ends_in_ms });
        let claims = |repo: &str| Proof::Claims { issuer: "ci".into(), claims: [("repo".into(), repo.into())].into() };
        let mut access = AccessControl::default();
        assert!(!Directory::of(&access).is_on);
        for (name, token, proofs) in [
            ("root", token("a", None), vec![]),
            ("ops", token("b", Some(10)), vec![Proof::Certificate("ops.example".into())]),
            ("shop", None, vec![claims("shop/web"), claims("shop/api-*")]),
        ] {
            let (grants, quotas, by) = (vec![Grant::everything()], Quotas::default(), "".into());
            let create = CreateIdentity { name: name.into(), grants, proofs, token, quotas, by, is_first: false };
            access.apply(Command::Create(create), 0, LogVersion::NEWEST).unwrap();
        }
        let directory = Directory::of(&access);
        let name = |found: Option<&Arc<Identity>>| found.map(|identity| identity.name.to_string());
        let by_token = |token: &str, now_ms| name(directory.by_token(token, now_ms));
        assert_eq!(by_token("a", u64::MAX).as_deref(), Some("root"));
        assert_eq!((by_token("b", 9).as_deref(), by_token("b", 10), by_token("c", 0)), (Some("ops"), None, None));
        let names = ["x".to_owned(), "ops.example".to_owned()];
        assert_eq!(name(directory.by_certificate(&names)).as_deref(), Some("ops"));
        let by_repo = |issuer: &str, repo: &str| {
            name(directory.by_claims(issuer, |claim| (claim == "repo").then(|| repo.to_owned())))
        };
        assert_eq!(by_repo("ci", "shop/web").as_deref(), Some("shop"));
        assert_eq!(by_repo("ci", "shop/api-2").as_deref(), Some("shop"));
        assert_eq!((by_repo("ci", "shop/web2"), by_repo("other", "shop/web")), (None, None));
    }
}
