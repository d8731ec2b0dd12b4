//! **Spaces keep their state.** A space has the same locks after it has moved. If a space is deleted and created again, its
//! fencing tokens are greater than before.

use super::{Violation, violation};
use crate::history::{History, ShortLived};

const NAME: &str = "spaces go on";

/// Lists locks that were lost in a move, and tokens that did not grow from one space to the next.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let spaces = &history.facts.short_lived;
    let mut violations = Vec::new();
    for ShortLived { token, taken_again } in spaces {
        if let Some(again) = taken_again {
            let what = format!("the lock with token {token} was given out again after a move, with token {again}");
            violations.push(violation(NAME, what, []));
        }
    }
    for pair in spaces.windows(2) {
        if pair[1].token <= pair[0].token {
            let what = format!("a new space gave out token {} after {}", pair[1].token, pair[0].token);
            violations.push(violation(NAME, what, []));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::Script;

    fn script(spaces: &[(u64, Option<u64>)]) -> Script {
        let mut script = Script::new();
        let short_lived =
            |(token, taken_again): &(u64, Option<u64>)| ShortLived { token: *token, taken_again: *taken_again };
        script.history.facts.short_lived = spaces.iter().map(short_lived).collect();
        script
    }

    #[test]
    fn tokens_that_grow_are_fine() {
        assert_eq!(check(&script(&[(1, None), (2, None), (7, None)]).history), vec![]);
    }

    #[test]
    fn a_token_that_returns_is_found() {
        assert!(script(&[(1, None), (1, None)]).fails(check));
        assert!(script(&[(4, None), (5, None), (3, None)]).fails(check));
    }

    #[test]
    fn a_lock_that_was_lost_in_a_move_is_found() {
        assert!(script(&[(4, Some(5))]).fails(check));
    }
}
