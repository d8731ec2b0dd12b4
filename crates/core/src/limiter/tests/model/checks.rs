//! Checks among the random commands.

use super::*;
use crate::limiter::{Check, CheckEntry, WindowBound};

impl Run {
    pub(super) fn check_request(&mut self, context: &str) {
        let entries: Vec<_> =
            (0..=self.random.below(3)).map(|_| (self.random.counter(), self.random.below(3))).collect();
        let fits = entries.iter().all(|(key_values, amount)| {
            self.naive
                .standing(key_values)
                .iter()
                .all(|of| of.mode == RuleMode::Shadow || of.limit.per_ms().is_none() || of.fits((*amount).max(1)))
        });
        let check = Check {
            entries: entries
                .iter()
                .cloned()
                .map(|(key_values, amount)| CheckEntry { key_values, amount, costs: Costs::NONE, is_used: false })
                .collect(),
            bound: WindowBound { max_bytes: u64::MAX, fails_open: false },
        };
        let (preview, before) =
            (self.world.limiter.preview_check(&check, self.naive.now_ms).unwrap(), self.world.rows());
        let Ok(Answer::Limit(Outcome::Checked(checked))) = self.both(&Command::Check(check), context) else {
            panic!("{context}")
        };

        assert_eq!(preview.as_ref(), (!checked.is_counted).then_some(&checked), "{context}");
        assert_eq!(checked.is_counted, before != self.world.rows(), "{context}");
        if checked.is_allowed() {
            assert!(fits, "{context}: {checked:?}");
            self.naive.pass(&entries);
        } else {
            assert!(!fits || !self.waiting.is_empty() || !self.channels.waiting.is_empty(), "{context}: {checked:?}");
        }
        for limit in &checked.limits {
            let named = (&*limit.rule.1, limit.override_.as_ref().map(|(_, name)| &**name));
            let standing = self.naive.standing(&entries[limit.entries.trailing_zeros() as usize].0);
            let of = standing.iter().find(|of| (&*of.rule, of.override_.as_deref()) == named).unwrap();
            assert_eq!(
                limit.remaining,
                of.limit.most().unwrap().saturating_sub(of.used as u64),
                "{context}: {limit:?}"
            );
        }
    }
}
