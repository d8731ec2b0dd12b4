//! **Retries are idempotent.** If a call has the request id of an earlier operation that succeeded, it gets the same response:
//! the same grants, holds, items and revisions. There are some exceptions: leases show the time that they have left now,
//! deliveries whose lease has ended are left out, and the call may be rejected if its lease has ended. During an upgrade, a node
//! that is behind may also reject a call that others already accept. The other checkers ignore retries, so they show that there
//! is no second effect.

use super::{Violation, violation};
use crate::history::{Answer, History, Outcome, Refusal};

const NAME: &str = "repeats";

/// Lists retries that got a different response.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let by_id = history.by_id();
    let mut violations = Vec::new();
    for repeat in &history.operations {
        let Some(first) = repeat.repeat_of.and_then(|id| by_id.get(&id)) else { continue };
        let Some(answer) = first.answer() else { continue };
        let same = match &repeat.outcome {
            Outcome::Ok(again) => is_same(answer, again),
            Outcome::Refused(Refusal::TooNew) => true,
            Outcome::Refused(refusal) => refusal.says_gone() && has_lease(answer),
            Outcome::NotDone(_) | Outcome::Unknown(_) => true,
        };
        if !same {
            let what = format!("answered {:?}, and at first {answer:?}", repeat.outcome);
            violations.push(violation(NAME, what, [first.id, repeat.id]));
        }
    }
    violations
}

fn is_same(first: &Answer, again: &Answer) -> bool {
    match (first, again) {
        (
            Answer::Acquired { session, grants, .. },
            Answer::Acquired { session: session_again, grants: grants_again, .. },
        ) => session == session_again && grants == grants_again,
        (Answer::Session { session, .. }, Answer::Session { session: again, .. }) => session == again,
        (Answer::Renewed { .. }, Answer::Renewed { .. }) => true,
        (Answer::Delivered(first), Answer::Delivered(again)) => {
            again.iter().all(|again| first.iter().any(|first| first.token == again.token && first.data == again.data))
        }
        (first, again) => first == again,
    }
}

/// Whether the response depends on a lease.
fn has_lease(answer: &Answer) -> bool {
    matches!(
        answer,
        Answer::Session { .. }
            | Answer::Renewed { .. }
            | Answer::Acquired { .. }
            | Answer::Incremented { hold: Some(_), .. }
            | Answer::Delivered(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{Script, enqueue};
    use crate::history::How;

    fn script(again: Outcome) -> Script {
        let mut script = Script::new();
        let first = script.enqueued(0, 10, "i", 1, "x");
        script.op(20, 30, enqueue("x", false), again);
        script.last().repeat_of = Some(first);
        script
    }

    #[test]
    fn the_same_answer_is_fine() {
        let same = Answer::Enqueued { item: "i".to_owned(), revision: 1, how: How::Created };
        assert_eq!(check(&script(Outcome::Ok(same)).history), vec![]);
        assert_eq!(check(&script(Outcome::Unknown("lost".to_owned())).history), vec![]);
    }

    #[test]
    fn another_answer_is_found() {
        let other = Answer::Enqueued { item: "j".to_owned(), revision: 2, how: How::Created };
        assert!(script(Outcome::Ok(other)).fails(check));
        assert!(script(Outcome::Refused(Refusal::RequestIdReused)).fails(check));
    }
}
