//! When tokens were used.
//!
//! ```text
//!  call ─► Directory: the last known use is an hour old ─► seconds later, the node tells the catalogue: NoteUses
//!                     otherwise, nothing                     unless another node has told it already
//! ```
//! So a busy token costs one entry an hour, and its last use may be up to an hour later than what is stored.

use serde::{Deserialize, Serialize};

use super::{AccessControl, TokenHash, token::Proof};

/// The next use of a token is news only after this time, in ms.
const KNOWN_FOR_MS: u64 = 3600 * 1000;

/// A use of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUse {
    /// The name of its identity.
    pub identity: Box<str>,
    /// The token.
    pub token: TokenHash,
    /// When it was used, in ms since the Unix epoch.
    pub at_ms: u64,
}

/// Whether a use is much later than the last one that is known. Both are in ms since the Unix epoch.
pub(super) fn is_news(at_ms: u64, known_ms: u64) -> bool {
    at_ms >= known_ms.saturating_add(KNOWN_FOR_MS)
}

impl AccessControl {
    /// Removes the uses that need not be reported. The tokens may have ended since.
    pub fn retain_news(&self, uses: &mut Vec<TokenUse>) {
        uses.retain(|one| {
            let tokens = self.identity(&one.identity).into_iter().flat_map(|identity| identity.tokens());
            tokens.into_iter().any(|token| token.hash == one.token && is_news(one.at_ms, token.used_ms.unwrap_or(0)))
        });
    }

    pub(super) fn note_uses(&mut self, uses: &[TokenUse], now_ms: u64) {
        for one in uses {
            let identity = self.identities.slot(&one.identity).and_then(|slot| self.identities.get_mut(slot));
            for proof in identity.into_iter().flat_map(|identity| &mut identity.proofs) {
                if let Proof::Token(token) = proof
                    && token.hash == one.token
                {
                    token.used_ms = token.used_ms.max(Some(one.at_ms.min(now_ms)));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Command, CreateIdentity, Directory, Grant, NewToken, Quotas},
        *,
    };
    use crate::LogVersion;

    const HOUR_MS: u64 = KNOWN_FOR_MS;

    fn with_token(text: &str) -> AccessControl {
        let (token, grants) =
            (Some(NewToken { hash: TokenHash::of(text), ends_in_ms: None }), vec![Grant::everything()]);
        let (proofs, quotas) = (Vec::new(), Quotas::default());
        let create = CreateIdentity { name: "a".into(), grants, proofs, token, quotas, by: "".into(), is_first: false };
        let mut access = AccessControl::default();
        access.apply(Command::Create(create), 0, LogVersion::NEWEST).unwrap();
        access
    }

    /// What a node has to tell the catalogue.
    fn news(directory: &Directory, access: &AccessControl) -> Vec<u64> {
        let mut uses = directory.uses();
        access.retain_news(&mut uses);
        uses.into_iter().map(|one| one.at_ms).collect()
    }

    #[test]
    fn a_use_is_news_once_an_hour() {
        let mut access = with_token("t");
        let (here, there) = (Directory::of(&access), Directory::of(&access));
        let use_at = |directory: &Directory, now_ms| assert!(directory.by_token("t", now_ms).is_some());
        assert!(news(&here, &access).is_empty());
        use_at(&here, 5 * HOUR_MS);
        use_at(&here, 6 * HOUR_MS - 1);
        use_at(&there, 6 * HOUR_MS - 1);
        assert_eq!(news(&here, &access), [5 * HOUR_MS]);

        let state = access.state();
        access.apply(Command::NoteUses(here.uses()), 9 * HOUR_MS, LogVersion::NEWEST).unwrap();
        let used_ms =
            |access: &AccessControl| access.identity("a").unwrap().tokens().next().and_then(|one| one.used_ms);
        assert_eq!((used_ms(&access), access.state()), (Some(5 * HOUR_MS), state), "no node makes a new directory");
        assert_eq!((news(&here, &access), news(&there, &access)), (vec![], vec![]), "another node has told it");
        use_at(&here, 6 * HOUR_MS);
        assert_eq!(news(&here, &access), [6 * HOUR_MS]);

        // A late message changes nothing, and a wrong clock does not reach into the future.
        access.apply(Command::NoteUses(here.uses()), 6 * HOUR_MS, LogVersion::NEWEST).unwrap();
        access.apply(Command::NoteUses(there.uses()), 6 * HOUR_MS, LogVersion::NEWEST).unwrap();
        assert_eq!(used_ms(&access), Some(6 * HOUR_MS));
        use_at(&here, 99 * HOUR_MS);
        access.apply(Command::NoteUses(here.uses()), 7 * HOUR_MS, LogVersion::NEWEST).unwrap();
        assert_eq!(used_ms(&access), Some(7 * HOUR_MS));
    }

    #[test]
    fn a_new_directory_keeps_what_is_not_told_yet() {
        let access = with_token("t");
        let old = Directory::of(&access);
        assert!(old.by_token("t", 5 * HOUR_MS).is_some());
        let mut new = Directory::of(&access);
        new.keep_uses(&old);
        assert_eq!(news(&new, &access), [5 * HOUR_MS]);
        // The token was replaced in the meantime.
        let other = with_token("other");
        let mut new = Directory::of(&other);
        new.keep_uses(&old);
        assert_eq!((news(&new, &other), news(&old, &other)), (vec![], vec![]));
        let mut other = other;
        other.apply(Command::NoteUses(old.uses()), 9 * HOUR_MS, LogVersion::NEWEST).unwrap();
        assert!(other.identity("a").unwrap().tokens().all(|token| token.used_ms.is_none()));
    }
}
