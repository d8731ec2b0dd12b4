//! Explains whether an increment would be allowed, and why. It uses the same code as the increment.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision, ValueRef};

use super::gather::{EXPLAINED_RULES, ExplainLimits, Gathered};
use crate::{
    LogVersion,
    answer::{Answer, Answered, Lookup, Step},
    limiter::{
        CreateRule, Demand, Error, Limiter, RuleMode, Unit,
        admission::{
            denial::{DetailBudget, clamp, number},
            waiting_items::check_rule,
        },
        commands::create_rule::check_window,
        rules::rule_set::Terms,
        state::{
            rows::{LimitRef, Rule, is_for_waiting},
            target::{AppliedLimit, Target},
        },
    },
    table::Slot,
    types::limit::{Blocking, Limit, Retry, flow::AdaptiveView},
};

impl Answer for ExplainLimits {
    type Input<'a> = &'a Limiter;
    type Reply = Explanation;
    type Progress = Gathered;

    /// Refuses the request if an unsaved rule could not be saved because of its window. Also if no limit denies the increment but
    /// the counter would exceed 64 bits.
    fn answer(&self, gathered: &mut Gathered, limiter: &Limiter, lookup: Lookup<'_>) -> Answered<Explanation> {
        self.rules.iter().try_for_each(|rule| limiter.check_unsaved(rule))?;
        if limiter.gather(self, gathered, lookup.rows) {
            Ok(Step::Done(limiter.explain(self, gathered, lookup)?))
        } else {
            Ok(Step::Continue)
        }
    }
}

/// The answer to [`ExplainLimits`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The revision of the state that the answer shows.
    pub revision: Revision,
    /// Whether the increment would be allowed.
    pub allowed: bool,
    /// One entry for every rule that has at least one key of the counter, ordered by name. At most [`EXPLAINED_RULES`].
    pub rules: Vec<RuleExplanation>,
    /// Whether there are more rules than listed. `denied_by` is always complete.
    pub truncated: bool,
    /// All limits that deny the increment, as the increment itself would list them.
    pub denied_by: Vec<Blocking>,
}

/// Why one rule does or does not apply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RuleExplanation {
    /// Its id; `None` for an unsaved rule.
    pub rule: Option<Id>,
    /// Its name.
    pub name: Box<str>,
    /// Its key values.
    pub key_values: KeyValues,
    /// Whether the rule denies requests.
    pub mode: RuleMode,
    /// Whether the rule applies.
    pub verdict: Verdict,
}

/// Whether a rule applies, and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Verdict {
    /// It does not apply: the counter does not have this key.
    MissingKey {
        /// The key.
        key: Box<str>,
    },
    /// It does not apply: the counter has another value for this key.
    ValueDiffers {
        /// The key.
        key: Box<str>,
    },
    /// It applies, with these limits: its own, or those of the overrides that replace it.
    Matched(Vec<LimitExplanation>),
}

/// A limit of a rule that applies.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LimitExplanation {
    /// The override, unless the limit is the rule's own.
    pub override_: Option<Id>,
    /// The override's name.
    pub override_name: Option<Box<str>>,
    /// The values of the bucket. Left out if an answer names many limits with long values.
    pub bucket: Option<KeyValues>,
    /// The amount that the bucket counts now. If the limit has a window, this has started within it.
    pub used: u64,
    /// The additional amount that was requested.
    pub requested: u64,
    /// What it may hold.
    pub limit: Limit,
    /// Number of callers that are ahead in the wait queue.
    pub waiting: u32,
    /// Whether the amount fits and no request is in the wait queue.
    pub allowed: bool,
    /// The unit that the rule counts. `None` is the weight.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
    /// Set if the bucket has adapted. `limit` is then its ceiling.
    #[serde(rename = "+22 adaptive")]
    pub adaptive: Option<Box<AdaptiveView>>,
}

/// Bytes of key values of rules that an explanation lists.
const EXPLAINED_BYTES: usize = 1024 * 1024;

/// The limits of a rule that applies, and those of them that deny the request.
#[derive(Default)]
struct Limits {
    shown: Vec<LimitExplanation>,
    denied_by: Vec<Blocking>,
}

/// The data for the answer.
struct Facts<'a> {
    target: Target,
    demand: Demand,
    now_ms: u64,
    /// Unsaved rules by name, each with what its bucket counts.
    unsaved: BTreeMap<&'a str, (&'a CreateRule, u128)>,
}

impl Limiter {
    /// Refuses an unsaved rule that could not be saved, or for which nothing has been counted.
    fn check_unsaved(&self, rule: &CreateRule) -> Result<(), Error> {
        let limit = rule.limit.of_new_rule();
        rule.check_unit_and_anchor()?;
        check_window(limit, rule.zone.as_deref(), LogVersion::NEWEST)?;
        check_rule(&rule.key_values, limit)?;
        if !is_for_waiting(&rule.key_values) || self.stored_as(rule).is_some() {
            return Ok(());
        }
        let bounds = "a new rule on items that wait cannot be tried out here; create it with the mode `shadow`";
        Err(Error::OutOfBounds { field: "rules".into(), bounds: bounds.into() })
    }

    /// The answer, after all data was gathered.
    pub(in crate::limiter) fn explain(
        &self,
        read: &ExplainLimits,
        gathered: &Gathered,
        lookup: Lookup<'_>,
    ) -> Result<Explanation, Error> {
        let ExplainLimits { key_values, amount, rules: what_if, costs } = read;
        let demand = Demand::new(*amount, costs);
        let Gathered { sums, rules: candidates, .. } = gathered;
        let facts = Facts {
            target: self.target_for(key_values, &demand, lookup.now_ms),
            demand,
            now_ms: lookup.now_ms,
            unsaved: what_if.iter().zip(sums).map(|(rule, used)| (&*rule.name, (rule, *used))).collect(),
        };
        let mut budget = DetailBudget::default();
        let mut by_rule = self.stored_limits(&facts, &mut budget);
        let mut denied_by = self.stored_denials(&facts);
        let (mut rules, mut bytes) = (Vec::new(), 0);
        for slot in candidates.iter().filter_map(|rule| self.rule_set.rules.slot(rule)) {
            let rule = self.rule_set.rule(slot);
            let has_other_subject = is_for_waiting(&rule.key_values) != is_for_waiting(key_values);
            if facts.unsaved.contains_key(&*rule.name) || !rule.stage.is_in_force() || has_other_subject {
                continue;
            }
            bytes += rule.key_values.as_bytes().len();
            if bytes > EXPLAINED_BYTES {
                break;
            }
            let limits = by_rule.remove(&slot).map(|limits| limits.shown);
            rules.push(RuleExplanation {
                rule: Some(rule.id),
                name: rule.name.clone(),
                key_values: rule.key_values.clone(),
                mode: rule.mode,
                verdict: verdict(&rule.key_values, key_values, limits),
            });
        }
        for (rule, used) in facts.unsaved.values() {
            let limits = self.unsaved_limits(&facts, rule, *used, &mut budget);
            rules.extend(limits.map(|limits| {
                denied_by.extend(limits.denied_by);
                unsaved_explanation(rule, key_values, limits.shown)
            }));
        }
        rules.sort_by(|a, b| a.name.cmp(&b.name));
        let truncated = gathered.is_truncated() || bytes > EXPLAINED_BYTES || rules.len() > EXPLAINED_RULES;
        rules.truncate(EXPLAINED_RULES);
        let allowed = denied_by.is_empty();
        if allowed {
            self.check_sum(&facts.target, &facts.demand)?;
        }
        Ok(Explanation { revision: lookup.revision, allowed, rules, truncated, denied_by })
    }

    /// The limits of stored rules that apply to the counter, by rule.
    fn stored_limits(&self, facts: &Facts<'_>, budget: &mut DetailBudget) -> BTreeMap<Slot<Rule>, Limits> {
        let mut by_rule = BTreeMap::<_, Limits>::new();
        for applied in facts.target.limits.iter().filter(|applied| applied.is_in_force) {
            let terms = self.rule_set.terms(applied.limit);
            let limits = by_rule.entry(self.rule_set.rule_of(applied.limit)).or_default();
            self.explain_limit(facts, *applied, terms, limits, budget);
        }
        by_rule
    }

    /// The stored limits that deny the increment, without those that an unsaved rule replaces.
    fn stored_denials(&self, facts: &Facts<'_>) -> Vec<Blocking> {
        let Facts { target, now_ms, unsaved, .. } = facts;
        let mut budget = DetailBudget::default();
        let is_stored = |applied: &AppliedLimit| {
            let rule = self.rule_set.rule(self.rule_set.rule_of(applied.limit));
            !unsaved.contains_key(&*rule.name)
        };
        let denying = self.blocking_limits(target).filter(is_stored);
        denying.map(|applied| self.describe_blocking(applied, target, *now_ms, &mut budget)).collect()
    }

    fn explain_limit(
        &self,
        facts: &Facts<'_>,
        applied: AppliedLimit,
        terms: Terms,
        into: &mut Limits,
        budget: &mut DetailBudget,
    ) {
        let override_ = match applied.limit {
            LimitRef::Rule(_) => None,
            LimitRef::Override(slot) => Some(self.rule_set.override_(slot)),
        };
        let ahead = self.waiters_ahead(&facts.target, applied);
        let shown = LimitExplanation {
            override_: override_.map(|override_| override_.id),
            override_name: override_.map(|override_| override_.name.clone()),
            bucket: budget.bucket(self.rule_set.pattern(applied.limit), &facts.target.key_values),
            used: clamp(self.used(applied)),
            requested: applied.requested,
            unit: self.rule_set.shared_unit(applied.limit).cloned(),
            limit: terms.limit,
            waiting: u32::try_from(ahead.waiters).unwrap_or(u32::MAX),
            allowed: terms.fits(self.used(applied) + ahead.amount, applied.requested)
                && (applied.allowance > 0 || applied.requested == 0),
            adaptive: self.adaptive_view_of(applied.limit, &facts.target.key_values, facts.now_ms),
        };
        if !shown.allowed && terms.mode == RuleMode::Enforce {
            let (target, now_ms) = (&facts.target, facts.now_ms);
            let blocking = self.describe_blocking_with(terms, applied, target, now_ms, budget);
            into.denied_by.push(blocking);
        }
        into.shown.push(shown);
    }

    /// The limits of an unsaved rule. `None` if it does not apply.
    fn unsaved_limits(
        &self,
        facts: &Facts<'_>,
        rule: &CreateRule,
        used: u128,
        budget: &mut DetailBudget,
    ) -> Option<Limits> {
        let key_values = &facts.target.key_values;
        if !rule.key_values.iter().any(|(key, _)| key_values.get_encoded(key).is_some()) {
            return None;
        }
        if !willow_query::eval::pattern_matches(&rule.key_values, key_values) {
            return Some(Limits::default());
        }
        if let Some(slot) = self.stored_as(rule) {
            let tried = self.rule_set.rule(slot).limit.updated_to(rule.limit);
            let mut limits = Limits::default();
            let of_rule = |applied: &&AppliedLimit| applied.is_in_force && self.rule_set.rule_of(applied.limit) == slot;
            for applied in facts.target.limits.iter().filter(of_rule) {
                let own = matches!(applied.limit, LimitRef::Rule(_));
                let most = if own { tried.most() } else { self.rule_set.terms(applied.limit).limit.most() };
                let begun = tried.per_ms().map(|_| {
                    let starts = self.starts_within(tried, applied.limit, key_values, facts.now_ms);
                    starts.map_or(0, |(starts, window)| starts.begun(window, facts.now_ms))
                });
                let terms = Terms { limit: tried.with_most(most), mode: rule.mode };
                self.explain_limit(facts, AppliedLimit { begun, ..*applied }, terms, &mut limits, budget);
            }
            return Some(limits);
        }
        Some(unsaved_bucket(facts, rule, used, budget))
    }
}

/// The bucket of an unsaved rule, which is not stored.
fn unsaved_bucket(facts: &Facts<'_>, rule: &CreateRule, used: u128, budget: &mut DetailBudget) -> Limits {
    let (limit, requested) = (rule.limit.of_new_rule(), facts.demand.of(rule.unit.as_deref()));
    let terms = Terms { limit, mode: rule.mode };
    let bucket = budget.bucket((&rule.key_values).into(), &facts.target.key_values);
    let shown = LimitExplanation {
        override_: None,
        override_name: None,
        bucket: bucket.clone(),
        used: clamp(used),
        requested,
        unit: rule.unit.clone(),
        limit,
        waiting: 0,
        allowed: terms.fits(used, requested),
        adaptive: None,
    };
    let denies = !shown.allowed && rule.mode == RuleMode::Enforce;
    let blocking = denies.then(|| Blocking {
        rule: rule.id(),
        rule_name: rule.name.clone(),
        override_: None,
        override_name: None,
        bucket,
        used: clamp(used),
        requested,
        unit: rule.unit.clone(),
        limit: number(limit),
        waiting: 0,
        lent: None,
        adaptive: None,
        is_paced: false,
        retry: limit.per_ms().map_or(Retry::Unknown, |per_ms| Retry::Window {
            per_ms,
            after_ms: None,
            calendar: limit.calendar(),
        }),
    });
    Limits { shown: vec![shown], denied_by: blocking.into_iter().collect() }
}

fn unsaved_explanation(rule: &CreateRule, key_values: &KeyValues, limits: Vec<LimitExplanation>) -> RuleExplanation {
    RuleExplanation {
        rule: None,
        name: rule.name.clone(),
        key_values: rule.key_values.clone(),
        mode: rule.mode,
        verdict: verdict(&rule.key_values, key_values, Some(limits)),
    }
}

/// Why a rule does not apply, or its limits.
fn verdict(pattern: &KeyValues, key_values: &KeyValues, limits: Option<Vec<LimitExplanation>>) -> Verdict {
    for (key, wanted) in pattern.iter() {
        match key_values.get(key) {
            None => return Verdict::MissingKey { key: key.into() },
            Some(found) if wanted != ValueRef::Any && wanted != found => {
                return Verdict::ValueDiffers { key: key.into() };
            }
            Some(_) => {}
        }
    }
    Verdict::Matched(limits.unwrap_or_default())
}
