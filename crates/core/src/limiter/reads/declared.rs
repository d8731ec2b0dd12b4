//! What the plans of [`crate::apps`] must know of rules.

use std::collections::BTreeSet;

use willow_encoding::Layout;
use willow_model::{Id, reserved::QUEUE_NAME};

use crate::{
    limiter::{
        CreateOverride, CreateRule, Limiter, RuleView, Selector, State,
        rules::ids::{id_of, numbers},
    },
    limits,
    table::Slot,
    types::task::TASK_KEY,
};

impl Limiter {
    pub(crate) fn live_rule(&self, selector: &Selector) -> Option<RuleView> {
        Some(self.rule_view(self.rule_set.find_live_rule(selector).ok()?))
    }

    pub(crate) fn rule_named(&self, name: &str) -> Option<RuleView> {
        self.live_rule(&Selector::Name(name.into()))
    }

    /// The rules with the same key values, unit and window.
    pub(crate) fn rules_counting_like<'a>(&'a self, like: &'a CreateRule) -> impl Iterator<Item = RuleView> + 'a {
        let rules = numbers(like.spans_queues)
            .filter_map(|number| self.live_rule(&Selector::Id(id_of(&like.key_values, number))));
        rules.filter(|it| {
            (&it.unit, it.spans_queues) == (&like.unit, like.spans_queues) && it.limit.has_window_of(like.limit)
        })
    }

    /// The commands that would create the overrides of a rule.
    pub(crate) fn copies_of_overrides(&self, rule: &str) -> impl Iterator<Item = CreateOverride> + use<'_> {
        let selector = Selector::Name(rule.into());
        let all = self.rule_set.find_live_rule(&selector).ok().and_then(|slot| self.rule_set.overrides_of(slot));
        let all = all.into_iter().flatten().map(|doc| self.rule_set.override_(Slot::of_doc(doc)));
        all.filter(|it| it.stage.state() != State::Deleting).map(move |it| CreateOverride {
            rule: selector.clone(),
            name: it.name.clone(),
            key_values: it.key_values.clone(),
            limit: it.limit,
            guarantee: it.guarantee,
            anchor: it.anchor,
        })
    }

    /// It leaves out the values that the rule itself has, so it is the same for copies under another rule.
    pub(crate) fn hash_of_overrides(&self, rule: Id) -> u64 {
        let all = self.rule_set.rules.slot(&rule).and_then(|slot| self.rule_set.overrides_of(slot));
        all.into_iter().flatten().map(|doc| self.rule_set.override_(Slot::of_doc(doc))).fold(0, |sum, it| {
            let own = it
                .key_values
                .iter()
                .filter(|(key, value)| self.rule_set.rule(it.rule).key_values.get(key) != Some(*value));
            let own: Vec<_> = own.map(|(key, value)| (key, value.to_value())).collect();
            let hash = blake3::hash(&willow_encoding::to_vec(
                Layout::Growing,
                &(&it.name, own, it.limit.most(), it.guarantee, it.anchor),
            ));
            sum ^ u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
        })
    }

    /// Each with its queue, if the rule names one.
    pub(crate) fn tasks_of_undeclared_rules(&self) -> BTreeSet<(Option<&str>, &str)> {
        let rules = self.rule_set.rules.iter().take(2 * limits::DECLARED_IN_SPACE).filter(|(_, it)| !it.is_declared());
        let names = rules.map(|(_, rule)| [QUEUE_NAME, TASK_KEY].map(|key| rule.key_values.get(key)?.as_str()));
        names.filter_map(|[queue, task]| Some((queue, task?))).collect()
    }

    pub(crate) fn retired_rules(&self) -> impl Iterator<Item = RuleView> {
        self.rule_set.retired.iter().take(2 * limits::DECLARED_IN_SPACE).map(|slot| self.rule_view(*slot))
    }

    /// The rules that an app owns, and those that a released task layer has made.
    pub(crate) fn declared_rules(&self) -> impl Iterator<Item = RuleView> {
        let rules = self.rule_set.declared.iter().take(2 * limits::DECLARED_IN_SPACE).map(|slot| self.rule_view(*slot));
        rules.filter(|rule| rule.state != State::Deleting)
    }
}
