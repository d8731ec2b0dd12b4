//! **Each due time fires once.** A scheduled item is enqueued exactly once for each due time, regardless of leader changes and
//! clock skew.

use super::{Violation, violation};
use crate::history::{History, Recurring};

const NAME: &str = "due times count once";

/// Compares the items with the due times.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let Some(Recurring { items, due_times }) = history.facts.recurring else { return vec![] };
    if items == due_times && items > 0 {
        return vec![];
    }
    vec![violation(NAME, format!("a recurring item was due {due_times} times, and was added {items} times"), [])]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::Script;

    #[test]
    fn an_item_too_many_and_an_item_too_few_are_found() {
        let mut script = Script::new();
        script.history.facts.recurring = Some(Recurring { items: 7, due_times: 7 });
        assert_eq!(check(&script.history), vec![]);
        for (items, due_times) in [(8, 7), (6, 7), (0, 0)] {
            script.history.facts.recurring = Some(Recurring { items, due_times });
            assert!(script.fails(check), "{items} of {due_times}");
        }
    }
}
