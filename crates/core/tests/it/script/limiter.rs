//! The commands for the Limiter.
//!
//! ```text
//! rule NAME KEY=VALUE… --limit N|unlimited [--per MS] [--mode shadow]
//! override RULE/NAME KEY=VALUE… --limit N|unlimited
//! override RULE/NAME KEY=VALUE… --guarantee N     a share
//! edit RULE/SHARE --guarantee N
//! edit RULE[/OVERRIDE] --limit N|unlimited [--per MS] [--mode shadow] [--name NAME] [--match REVISION]
//! delete RULE[/OVERRIDE] [--match REVISION]
//! inc KEY=VALUE… [--amount N] [--hold MS --as NAME] [--wait MS] [--request ID]
//! dec | set KEY=VALUE… [--amount N]
//! heartbeat NAME [--ttl MS] | release NAME
//! cancel WAITER          ends the wait, or undoes what it was granted
//! explain KEY=VALUE… [--amount N] [--what-if LIMIT [--per MS] [--name NAME] [--of KEY=VALUE]]
//!                        the rule `what-if` is of these very key values
//! rules | overrides RULE | counters
//! buckets QUERY | holds QUERY
//! ```

use std::collections::BTreeMap;

use willow_core::{
    Command, Listing, Outcome, Refusal, Reply, WaiterId,
    limiter::{
        self, Blocking, BucketView, CounterView, CreateOverride, CreateRule, Decrement, DeleteOverride, DeleteRule,
        Error, ExplainLimits, HeartbeatHold, Increment, Limit, ListedHold, QueryBuckets, QueryCounters, QueryHolds,
        QueryOverrides, QueryRules, ReleaseHold, RuleMode, Selector, SetCounter, UpdateOverride, UpdateRule, Verdict,
    },
};
use willow_model::{Id, Revision};
use willow_query::{Filter, Query};

use super::Words;
use crate::support::{Logged, kv, pattern, probe};

#[derive(Default)]
pub(crate) struct Vocabulary {
    holds: BTreeMap<String, Id>,
    /// Names for the holds of waiting increments.
    waiting: BTreeMap<WaiterId, String>,
}

impl super::Vocabulary for Vocabulary {
    fn run(&mut self, words: &Words, logged: &mut Logged) -> Result<Vec<String>, String> {
        let (machine, query) = (&logged.machine, Query::default());
        let failed = |refusal: Refusal| refusal.to_string();
        Ok(match words.verb.as_str() {
            "rules" => machine.read(&QueryRules { query }).map_err(failed)?.items.iter().map(rule).collect(),
            "counters" => machine.read(&QueryCounters { query }).map_err(failed)?.items.iter().map(counter).collect(),
            "overrides" => {
                let rule = Selector::Name(words.text().into());
                let listing = machine.read(&QueryOverrides { rule, query }).map_err(failed)?;
                listing.items.iter().map(override_).collect()
            }
            "buckets" => {
                let query = words.text().parse().map_err(|error| format!("{error}"))?;
                let read = QueryBuckets { query, of_rules: Filter::all() };
                shown(&machine.read(&read).map_err(failed)?, bucket)
            }
            "holds" => {
                let query = words.text().parse().map_err(|error| format!("{error}"))?;
                let hold = |hold: &ListedHold| {
                    let ListedHold { key_values, amount, ttl_ms, expires_in_ms, .. } = hold;
                    format!("{amount} of {{{key_values}}} for {expires_in_ms} of {ttl_ms}")
                };
                shown(&machine.read(&QueryHolds { query }).map_err(failed)?, hold)
            }
            "explain" => explain(words, logged)?,
            "cancel" => words.cancel(logged)?,
            _ => {
                let command = self.command(words)?;
                let reply = logged.apply_with(words.option("request"), command);
                if let (Ok(Outcome::Waiting(waiter)), Some(name)) = (&reply, words.option("as")) {
                    self.waiting.insert(*waiter, name.to_owned());
                }
                self.reply(&reply, words.option("as"))
            }
        })
    }

    fn effects(&mut self, logged: &mut Logged) -> Vec<String> {
        let mut lines = Vec::new();
        for (waiter, reply) in logged.take_resolved() {
            let name = self.waiting.remove(&waiter);
            let told = self.reply(&reply, name.as_deref());
            lines.push(format!("w{} => {}", waiter.0, told.join("; ")));
        }
        lines
    }
}

impl Vocabulary {
    fn command(&self, words: &Words) -> Result<Command, String> {
        let amount = words.number("amount")?.unwrap_or(1);
        let command = match words.verb.as_str() {
            "rule" | "override" | "edit" | "delete" => return edit(words).map(Command::Limit),
            "inc" => limiter::Command::Increment(Increment {
                key_values: kv(words.text()),
                amount,
                hold_ttl_ms: words.number("hold")?,
                wait_ms: words.number("wait")?.unwrap_or(0),
                owner: None,
                within: Box::default(),
                costs: Default::default(),
            }),
            "dec" => limiter::Command::Decrement(Decrement {
                key_values: kv(words.text()),
                amount,
                costs: Default::default(),
            }),
            "set" => limiter::Command::SetCounter(SetCounter {
                key_values: kv(words.text()),
                amount,
                only_begun: false,
                unit: None,
            }),
            "heartbeat" => {
                let hold = self.hold(words.text())?;
                limiter::Command::HeartbeatHold(HeartbeatHold { hold, ttl_ms: words.number("ttl")? })
            }
            "release" => limiter::Command::ReleaseHold(ReleaseHold {
                hold: self.hold(words.text())?,
                used: Default::default(),
                feedback: None,
            }),
            other => return Err(format!("{other} is not a word of the Limiter")),
        };
        Ok(Command::Limit(command))
    }

    fn hold(&self, name: &str) -> Result<Id, String> {
        self.holds.get(name).copied().ok_or_else(|| format!("no hold was called {name}"))
    }

    fn reply(&mut self, reply: &Reply, name: Option<&str>) -> Vec<String> {
        match reply {
            Ok(Outcome::Waiting(waiter)) => vec![format!("waiting as w{}", waiter.0)],
            Ok(Outcome::Limit(limiter::Outcome::Incremented(done))) => {
                let mut line = format!("+{} {}", done.amount, counter(&done.counter));
                if let Some(hold) = &done.hold {
                    let name = name.map_or_else(|| format!("h{}", self.holds.len() + 1), str::to_owned);
                    line = format!("{line} as {name} for {}", hold.expires_in_ms);
                    self.holds.insert(name, hold.id);
                }
                let shadows = done.shadow_denied_by.iter().map(|of| format!("  past the shadow {}", blocking(of)));
                std::iter::once(line).chain(shadows).collect()
            }
            Ok(Outcome::Limit(limiter::Outcome::Rule(view))) => vec![rule(view)],
            Ok(Outcome::Limit(limiter::Outcome::Override(view))) => vec![override_(view)],
            Ok(Outcome::Limit(limiter::Outcome::Counter(view))) => vec![counter(view)],
            Ok(outcome) => vec![format!("{outcome:?}")],
            Err(Refusal::Limit(Error::LimitReached { denied_by, retry_after_ms })) => {
                let first = format!("denied, retry after {retry_after_ms:?}");
                std::iter::once(first).chain(denied_by.iter().map(|of| format!("  by {}", blocking(of)))).collect()
            }
            Err(refusal) => vec![format!("refused: {refusal}")],
        }
    }
}

/// A page of a query, in its order.
pub(crate) fn shown<V>(page: &Listing<V>, line: impl Fn(&V) -> String) -> Vec<String> {
    let unknown = page.unknown_keys.iter().map(|key| format!("nothing has the key {}", key.as_str()));
    let count = page.count.iter().map(|count| format!("{} in all", count.value));
    let more = page.next_page_token.iter().map(|_| "there are more".to_owned());
    let lines: Vec<String> = page.items.iter().map(line).chain(count).chain(more).chain(unknown).collect();
    if lines.is_empty() { vec!["none".to_owned()] } else { lines }
}

fn bucket(view: &BucketView) -> String {
    let BucketView { rule_name, override_name, key_values, used, limit, fullness, waiting, .. } = view;
    let override_ = override_name.iter().map(|name| format!("/{name}")).collect::<String>();
    let most = limit.most().map_or_else(|| "unlimited".to_owned(), |most| most.to_string());
    let percent = fullness.map_or_else(String::new, |percent| format!(" = {percent}%"));
    format!("{rule_name}{override_} [{key_values}] {used}/{most}{percent}, {waiting} waiting")
}

/// Changes of rules and overrides.
pub(crate) fn edit(words: &Words) -> Result<limiter::Command, String> {
    let (path, rest) = words.text().split_once(' ').unwrap_or_else(|| (words.text(), ""));
    let (rule, child) = path.split_once('/').map_or((path, None), |(rule, child)| (rule, Some(child)));
    let named = Selector::Name(rule.into());
    let if_match = words.number("match")?.map(Revision);
    let name = words.option("name").map(Into::into);
    let per_ms = words.number("per")?;
    let limit = || match words.option("limit") {
        Some("unlimited") => Ok(Limit::new(None, per_ms)),
        Some(text) => text.parse().map(|limit| Limit::new(Some(limit), per_ms)).map_err(|_| "--limit N".to_owned()),
        None => Err("--limit is missing".to_owned()),
    };
    let guarantee = words.number("guarantee")?;
    let mode = if words.option("mode") == Some("shadow") { RuleMode::Shadow } else { RuleMode::Enforce };
    Ok(match (words.verb.as_str(), child) {
        ("rule", None) => limiter::Command::CreateRule(CreateRule {
            name: rule.into(),
            key_values: pattern(rest),
            limit: limit()?,
            mode,
            beside: false,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        }),
        ("override", Some(child)) => limiter::Command::CreateOverride(CreateOverride {
            rule: named,
            name: child.into(),
            key_values: pattern(rest),
            limit: if guarantee.is_some() { Limit::Unlimited } else { limit()? },
            guarantee,
            anchor: None,
        }),
        ("edit", None) => limiter::Command::UpdateRule(UpdateRule {
            rule: named,
            name,
            key_values: None,
            limit: limit()?,
            mode,
            if_match,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            successor: None,
            flow: Default::default(),
        }),
        ("edit", Some(child)) => limiter::Command::UpdateOverride(UpdateOverride {
            rule: named,
            override_: Selector::Name(child.into()),
            name,
            key_values: None,
            limit: if guarantee.is_some() { Limit::Unlimited } else { limit()? },
            if_match,
            guarantee,
            anchor: None,
        }),
        ("delete", None) => limiter::Command::DeleteRule(DeleteRule { rule: named, if_match, successor: None }),
        ("delete", Some(child)) => {
            let override_ = Selector::Name(child.into());
            limiter::Command::DeleteOverride(DeleteOverride { rule: named, override_, if_match })
        }
        _ => return Err(format!("{path}: a rule, or rule/override?")),
    })
}

pub(crate) fn explain(words: &Words, logged: &Logged) -> Result<Vec<String>, String> {
    let per_ms = words.number("per")?;
    let what_if = words.option("what-if").map(|limit| CreateRule {
        name: words.option("name").unwrap_or("what-if").into(),
        key_values: pattern(words.option("of").unwrap_or_else(|| words.text())),
        limit: Limit::new(limit.parse().ok(), per_ms),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    });
    let amount = words.number("amount")?.unwrap_or(1);
    let key_values = probe(words.text());
    let explain = ExplainLimits { key_values, amount, rules: what_if.into_iter().collect(), costs: Default::default() };
    let explained = match logged.machine.read(&explain) {
        Ok(explained) => explained,
        Err(refusal) => return Ok(vec![format!("refused: {refusal}")]),
    };
    let mut lines = vec![format!("allowed: {}", explained.allowed)];
    for rule in &explained.rules {
        let verdict = match &rule.verdict {
            Verdict::MissingKey { key } => format!("the counter lacks {key}"),
            Verdict::ValueDiffers { key } => format!("{key} differs"),
            Verdict::Matched(limits) => {
                let limit = |limit: &limiter::LimitExplanation| {
                    let name = limit.override_name.as_deref().map_or_else(String::new, |name| format!("/{name}"));
                    let (used, requested, of) = (limit.used, limit.requested, number(limit.limit));
                    let verdict = if limit.allowed { "fits" } else { "does not" };
                    format!("{name} [{}] {used}+{requested}/{of} {verdict}", limit.bucket.as_ref().expect("few limits"))
                };
                limits.iter().map(limit).collect::<Vec<_>>().join(", ")
            }
        };
        lines.push(format!("  {} ({:?}): {}", rule.name, rule.mode, verdict.trim()));
    }
    lines.extend(explained.denied_by.iter().map(|of| format!("  denied by {}", blocking(of))));
    Ok(lines)
}

fn blocking(of: &Blocking) -> String {
    let Blocking { rule_name, override_name, bucket, used, requested, limit, waiting, retry, lent, .. } = of;
    let bucket = bucket.as_ref().expect("few limits are in the way");
    let name = override_name.as_deref().map_or_else(|| rule_name.to_string(), |name| format!("{rule_name}/{name}"));
    let per = retry.per_ms().map_or_else(String::new, |per_ms| format!(" per {per_ms}"));
    let lent = lent.as_ref().map_or_else(String::new, |lent| format!(", {} lent by {}", lent.amount, lent.share));
    let retry = retry.after_ms();
    format!("{name} [{bucket}] {used}+{requested}/{limit}{per}, {waiting} waiting, retry after {retry:?}{lent}")
}

fn number(limit: Limit) -> String {
    let most = limit.most().map_or_else(|| "unlimited".to_owned(), |most| most.to_string());
    limit.per_ms().map_or_else(|| most.clone(), |per_ms| format!("{most} per {per_ms}"))
}

fn rule(view: &limiter::RuleView) -> String {
    let limiter::RuleView { name, key_values, mode, revision, overrides, buckets, shadow_denials, .. } = view;
    let limit = number(view.limit);
    let counts = format!("{overrides} overrides, {buckets} buckets, {shadow_denials} shadow denials");
    format!("rule {name} {{{key_values}}} {limit} {mode:?} revision {revision}: {counts}")
}

fn override_(view: &limiter::OverrideView) -> String {
    let limiter::OverrideView { name, key_values, revision, overlaps, .. } = view;
    if let Some(guarantee) = view.guarantee {
        let used = view.used.map_or_else(String::new, |used| format!(", {used} used"));
        return format!("share {name} {{{key_values}}} {guarantee} guaranteed{used}, revision {revision}");
    }
    format!("override {name} {{{key_values}}} {} revision {revision}, overlaps {overlaps:?}", number(view.limit))
}

fn counter(view: &CounterView) -> String {
    let CounterView { key_values, amount, held, revision, .. } = view;
    format!("{{{key_values}}} {amount} of which held {held}, revision {revision}")
}
