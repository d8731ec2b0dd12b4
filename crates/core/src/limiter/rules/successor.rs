//! Copies the usage and the throttles of a rule to the one that takes its place, in steps. Otherwise, a renamed task would get a fresh
//! window, and a closed circuit breaker. Since [`crate::Feature::LastingLimits`], [`crate::limiter::commands::inheritance`] does this.

use crate::{
    Context,
    limiter::{
        Limiter, Selector,
        state::{
            bucket::{pairs, values_of},
            rows::{BucketStarts, Rule, Succession},
        },
    },
    limits,
    table::Slot,
};

impl Limiter {
    pub(in crate::limiter) fn start_succession(&mut self, rule: Slot<Rule>, successor: Option<Box<str>>) {
        let successor = successor.and_then(|name| self.rule_set.find_rule(&Selector::Name(name)));
        if let Some(successor) = successor.filter(|it| *it != rule).map(|it| self.rule_set.rule(it).id)
            && let Some(row) = self.rule_set.rules.get_mut(rule)
        {
            row.succession = Some(Succession { successor, next: 0 });
        }
    }

    /// True when nothing is left to do.
    pub(in crate::limiter) fn continue_succession(&mut self, rule: Slot<Rule>, cx: &mut Context) -> bool {
        let Some(mut succession) = self.rule_set.rules.get(rule).and_then(|rule| rule.succession) else { return true };
        let (successor, mut is_done) = (self.rule_set.rules.slot(&succession.successor), true);
        while let Some((successor, row)) = successor.zip(self.starts.next_used(succession.next)) {
            if cx.work.is_spent() {
                is_done = false;
                break;
            }
            cx.work.spend(1);
            succession.next = row + 1;
            if self.starts.at(row).rule == rule && self.starts.at(row).total().is_none() {
                self.copy_starts(&self.starts.at(row).clone(), successor, cx);
            }
        }
        self.rule_set
            .rules
            .get_mut(rule)
            .into_iter()
            .for_each(|rule| rule.succession = (!is_done).then_some(succession));
        is_done
    }

    fn copy_starts(&mut self, row: &BucketStarts, successor: Slot<Rule>, cx: &mut Context) {
        let starts = self.window_of(row, cx.now_ms).map(|window| row.starts.current(window, cx.now_ms));
        let throttle = row.throttle.clone().filter(|it| it.generation == self.rule_set.rule(row.rule).generation);
        let Some(key_values) = row.key_values.as_ref().filter(|_| starts.is_some() || throttle.is_some()) else {
            return;
        };
        let limits = self.target(key_values, cx.now_ms).limits;
        cx.work.spend((1 + limits.len()) * limits::STARTS_COST);
        let limit = limits.iter().map(|applied| applied.limit).find(|limit| self.rule_set.rule_of(*limit) == successor);
        let (Some(limit), mut values) = (limit, Vec::new()) else { return };
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        let Some(key) = self.row_key(limit, &values) else { return };
        let window = self.rule_set.window(successor, key.anchor, cx.now_ms).map(|(_, window)| window);
        let [old, new] = [row.rule, successor].map(|rule| self.rule_set.rule(rule));
        let generation = (old.flow.is_adaptive == new.flow.is_adaptive).then_some(new.generation);
        let slot = self.starts_row(key, window, (limit, key_values), cx);
        self.starts.change_row(slot, |own| {
            starts
                .zip(window)
                .into_iter()
                .for_each(|(starts, window)| own.starts.add_all(&starts, 0, window, cx.now_ms));
            if let (None, Some(mut throttle), Some(generation)) = (&own.throttle, throttle, generation) {
                throttle.generation = generation;
                own.throttle = Some(throttle);
            }
        });
    }
}
