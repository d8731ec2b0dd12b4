//! Adds an override, which replaces the limit of its rule for the counters that it matches.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use willow_model::{KeyValues, encoding::ENCODED_ANY};

use super::create_rule::{check_anchor, check_name, check_no_window};
use crate::{
    Context, Reply,
    limiter::{
        AnchorDate, Error, FlowControl, Limiter, Selector,
        admission::waiting_items::with_subject_of,
        rules::shapes::shape_of_override,
        state::rows::{CounterScan, LimitRef, Override, Rule, Stage},
    },
    limits,
    table::Slot,
    types::limit::{Limit, State},
};

/// Adds an override. It must have all keys of the rule, each with the same value as the rule or with any value if the
/// rule has `any`. Only the key `_willow_queue_waiting` can be left out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateOverride {
    /// The rule.
    pub rule: Selector,
    /// The name. It must be unique among the rule's overrides.
    pub name: Box<str>,
    /// The key values to which it applies.
    pub key_values: KeyValues,
    /// The limit for each bucket.
    pub limit: Limit,
    /// Makes it a share of the rule's own limit, of which so much is guaranteed. It then has no limit of its own, and the keys of the
    /// rule can be left out.
    #[serde(rename = "+6 guarantee")]
    pub guarantee: Option<u64>,
    /// Where its calendar periods start, instead of where those of the rule do.
    #[serde(rename = "+14 anchor")]
    pub anchor: Option<AnchorDate>,
}

declare! {
    CreateOverride as it;
    since: since_matching(&it.key_values),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: true,
    queue: None,
    route: RouteBy::Definition,
    if_match: None,
    journal: Some(Change::new(Action::Created, Target::Override(it.rule.clone(), Selector::Name(it.name.clone())))),
}

impl Limiter {
    pub(in crate::limiter) fn create_override(&mut self, command: CreateOverride, cx: &mut Context) -> Reply {
        let limit = self.add_override(command, cx)?;
        let is_done = self.state_of(limit) == Some(State::Active);
        let view = self.view_of(limit, cx);
        self.answer_when_done(limit, is_done, view, cx)
    }

    pub(in crate::limiter) fn add_override(
        &mut self,
        command: CreateOverride,
        cx: &mut Context,
    ) -> Result<LimitRef, crate::Refusal> {
        let CreateOverride { rule, name, key_values, limit, guarantee, anchor } = command;
        check_name(&name)?;
        check_no_window(limit)?;
        let parent = self.rule_for_overrides(&rule)?;
        let rule = self.rule_set.rule(parent);
        check_anchor(
            anchor.filter(|_| rule.inheritance.is_none()),
            if guarantee.is_some() { limit } else { rule.limit },
        )?;
        let key_values = if let Some(guarantee) = guarantee {
            check_unlimited(limit)?;
            if rule.flow != FlowControl::OFF {
                let bounds = "not under an adaptive or paced rule; use a second rule for the shares".into();
                return Err(Error::OutOfBounds { field: "guarantee".into(), bounds }.into());
            }
            self.check_guarantee(parent, guarantee, None)?;
            self.key_values_of_share(parent, &key_values, cx.version)?
        } else {
            with_subject_of(&rule.key_values, key_values)?
        };
        check_narrower(&rule.key_values, &key_values)?;
        let id = Override::id_of(rule.id, &key_values);
        if let Some(existing) = self.rule_set.overrides.slot(&id) {
            return Err(self.rule_set.override_(existing).already_exists().into());
        }
        self.check_override_name(parent, &name, None)?;
        let siblings = self.rule_set.overrides_of(parent).map_or(0, RoaringBitmap::len);
        if self.rule_set.overrides.len() >= limits::OVERRIDES || siblings >= limits::OVERRIDES_PER_RULE {
            return Err(Error::TooMany.into());
        }
        self.rule_set.override_shapes.check(&shape_of_override(rule, &key_values))?;
        let revision = cx.next_revision();
        let stage = Stage::Counting(CounterScan::start(cx));
        let stored =
            Override { id, rule: parent, name, key_values, limit, revision, stage, caller: None, guarantee, anchor };
        let slot = self.rule_set.insert_override(stored);
        let limit = LimitRef::Override(slot);
        self.continue_change(limit, cx);
        Ok(limit)
    }

    /// Refuses a name that another override of the rule already has.
    pub(in crate::limiter) fn check_override_name(
        &self,
        rule: Slot<Rule>,
        name: &str,
        of: Option<Slot<Override>>,
    ) -> Result<(), Error> {
        match self.rule_set.find_override(rule, &Selector::Name(name.into())) {
            Some(other) if Some(other) != of => Err(self.rule_set.override_(other).already_exists()),
            _ => Ok(()),
        }
    }
}

/// Refuses a limit for a share.
pub(in crate::limiter) fn check_unlimited(limit: Limit) -> Result<(), Error> {
    if limit == Limit::Unlimited {
        return Ok(());
    }
    let bounds = "`unlimited` for a share: the limit of its rule applies";
    Err(Error::OutOfBounds { field: "limit".into(), bounds: bounds.into() })
}

/// Refuses an override that lacks a key of its rule, or has another value than the rule.
fn check_narrower(rule: &KeyValues, override_: &KeyValues) -> Result<(), Error> {
    for (key, wanted) in rule.encoded_pairs() {
        let found = override_.get_encoded(key);
        if found.is_none() || (wanted != ENCODED_ANY && found != Some(wanted)) {
            return Err(Error::NotNarrower { key: key.into() });
        }
    }
    Ok(())
}
