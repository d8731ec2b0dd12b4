//! **Revoked permissions stay revoked.** Once all groups have confirmed that an identity has lost its permissions, no node grants
//! it anything.

use super::{Violation, violation};
use crate::history::History;

const NAME: &str = "lost rights stay lost";

/// Lists what identities got after they had lost their permissions.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    history.facts.granted_to_guests.iter().map(|what| violation(NAME, what.clone(), [])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::Script;

    #[test]
    fn a_late_grant_is_found() {
        let mut script = Script::new();
        assert_eq!(check(&script.history), vec![]);
        script.history.facts.granted_to_guests.push("guest-1 got a lock".to_owned());
        assert!(script.fails(check));
    }
}
