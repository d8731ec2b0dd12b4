//! `willow rule`, `willow override` and `willow limit`.

use clap::{Subcommand, ValueEnum};
use serde::Serialize;
use willow_api::{
    ErrorCode, Id, KeyValues, Problem, Revision,
    limiter::{
        Blocking, CreateOverrideRequest, CreateRuleRequest, ExplainRequest, Limit, RuleMode, UnsavedRule,
        UpdateOverrideRequest, UpdateRuleRequest,
    },
};
use willow_client::{Client, Error, Pages};
use willow_model::{Origin, fields, reserved::QUEUE_WAITING};
use willow_query::Query;

use super::{
    adaptive::{self, FlowControl, FlowControlChange},
    isolated::{note_isolated_queues, show_changed_override, show_rule},
};
use crate::commands::{
    apps::owner,
    as_many_keys,
    diagnose::{explain, keys::KeysArguments, lookalikes},
    print_query, print_query_as,
};
use crate::{
    args::{QueryArguments, Window, costs::Cost, limit, pattern, probe, query_of, window},
    output::{BLOCKING, Format, OVERRIDES, Output, RULE_REASONS, RULES, failure::Failure},
};

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Mode {
    /// Reject requests that exceed the limit
    Enforce,
    /// Only count the requests that would be rejected
    Shadow,
}

impl From<Mode> for RuleMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Enforce => Self::Enforce,
            Mode::Shadow => Self::Shadow,
        }
    }
}

const MORE_RULES: &str = "\
To limit a whole queue:
  willow rule create ten-tests _willow_queue_name=tests --limit 10
To set a rate limit:
  willow rule create mail 'team=*' --limit 100 --per 1m
To spread its starts evenly, one every 600ms:
  willow rule create mail 'team=*' --limit 100 --per 1m --pace
To find the capacity of each host from the signals of workers, up to 200:
  willow rule create partner 'host=*' --limit 200 --adaptive
To limit what items declare with --cost tokens=1500:
  willow rule create tokens 'tenant=*' --unit tokens --limit 90000 --per 1m
To give each customer a monthly quota:
  willow rule create quota 'customer=*' --limit 10000 --per month
To limit how many items wait, and reject further ones (backpressure):
  willow rule create backlog 'team=*' --waiting 1000";

/// A rule or an override that exists.
#[derive(clap::Args)]
pub(crate) struct Which {
    /// Its name, its id, or its key values, such as 'repo=*' branch=main
    #[arg(required = true, value_name = "NAME")]
    named: Vec<String>,
}

impl Which {
    async fn rule(&self, client: &Client) -> Result<String, Failure> {
        let rules = client.rules();
        let named = async |name: &str| rules.get(name).await.map(drop);
        let pages = |query| rules.query_all(query);
        self.find(named, pages, |rule| (rule.id, &rule.name, &rule.key_values), ErrorCode::RuleNotFound).await
    }

    pub(in crate::commands) async fn override_(&self, client: &Client, rule: &str) -> Result<String, Failure> {
        let overrides = client.overrides(rule);
        let named = async |name: &str| overrides.get(name).await.map(drop);
        let pages = |query| overrides.query_all(query);
        self.find(named, pages, |found| (found.id, &found.name, &found.key_values), ErrorCode::OverrideNotFound).await
    }

    /// The same for a share. It also has the keys of its rule, which need not be named.
    pub(in crate::commands) async fn share(&self, client: &Client, rule: &str) -> Result<String, Failure> {
        let mut named = self.named.clone();
        if named.iter().all(|pair| pair.contains('=')) {
            let of_rule = client.rules().get(rule).await?.key_values;
            let given = pattern(&named)?;
            let missing = of_rule.iter().filter(|(key, _)| given.get(key).is_none());
            let pair = |(key, value)| KeyValues::collect(Origin::Pattern, [(key, value)]).ok();
            named.extend(missing.filter_map(pair).map(|pair| pair.to_string()));
        }
        Self { named }.override_(client, rule).await
    }

    /// Its name or id. A name can look like key values, so names go first.
    async fn find<T: Serialize>(
        &self,
        named: impl AsyncFnOnce(&str) -> Result<(), Error>,
        pages: impl Fn(Query) -> Pages<T>,
        of: impl Fn(&T) -> (Id, &str, &KeyValues),
        missing: ErrorCode,
    ) -> Result<String, Failure> {
        if let [only] = &*self.named {
            if !only.contains('=') {
                return Ok(only.clone());
            }
            match named(only).await {
                Err(error) if error.code() == Some(missing) => {}
                found => return Ok(found.map(|()| only.clone())?),
            }
        }
        let key_values = pattern(&self.named)?;
        let key_count = Some(as_many_keys(&key_values));
        let mut all = pages(Query { key_count, ..query_of(&key_values).unwrap_or_default() });
        let mut same = Vec::new();
        while let Some(one) = all.next().await? {
            let (id, name, found) = of(&one);
            if *found == key_values {
                same.push((id, name.to_owned()));
            }
        }
        match &*same {
            [] => {}
            [(id, _)] => return Ok(id.to_string()),
            several => {
                let names: Vec<&str> = several.iter().map(|(_, name)| &**name).collect();
                return Err(Failure::usage(format!(
                    "several have these key values; give a name: {}",
                    names.join(", ")
                )));
            }
        }
        let hint = lookalikes::hint(&key_values, &pages).await;
        let detail = format!(
            "nothing here has exactly the key values {key_values}; give all of them, as `list` shows them{hint}"
        );
        Err(Error::Refused(Box::new(Problem::new(missing, detail))).into())
    }
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a concurrency limit or rate limit, such as: willow rule create one 'repo=*' branch=main --limit 1
    #[command(after_help = MORE_RULES)]
    Create {
        /// Rule name
        name: String,
        /// Key values that it applies to; * matches any value
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Limit per combination of values, or "unlimited": a concurrency limit, or with --per a rate limit
        #[arg(long, value_parser = limit, required_unless_present = "waiting")]
        limit: Option<Limit>,
        /// Limit the number of waiting items instead of concurrency (backpressure); further enqueues are rejected
        #[arg(long, value_name = "ITEMS", value_parser = limit, conflicts_with_all = ["limit", "per"])]
        waiting: Option<Limit>,
        /// Make it a rate limit: count starts in a sliding window, such as 1m, or per calendar hour, day, week,
        /// month or year, instead of concurrent use
        #[arg(long, visible_alias = "each", value_name = "WINDOW", value_parser = window)]
        per: Option<Window>,
        /// Count costs in this unit, such as tokens, instead of weights and amounts
        #[arg(long, conflicts_with = "waiting")]
        unit: Option<String>,
        /// Date on which the week, month or year of a quota starts, such as the billing day 2026-01-17
        #[arg(long, value_name = "DATE", requires = "per")]
        anchor_date: Option<String>,
        /// Time zone in which a calendar day, week or month starts, such as Europe/Berlin [default: UTC]
        #[arg(long, requires = "per")]
        time_zone: Option<String>,
        #[command(flatten)]
        flow_control: FlowControl,
        /// Whether the rule rejects requests
        #[arg(long, value_enum, default_value = "enforce")]
        mode: Mode,
        /// If a rule with this name, or with these key values and this window, already exists, update and rename it. A
        /// shadow rule is added beside an enforced one instead
        #[arg(long)]
        if_missing: bool,
        /// Rules with different windows coexist without this flag
        #[arg(long, requires = "if_missing", hide = true)]
        beside: bool,
    },
    /// Show one rule
    Get {
        #[command(flatten)]
        which: Which,
    },
    /// Update the limit, window, pacing, mode or name of a rule, or make it adaptive
    Update(Update),
    /// Return the buckets of an adaptive rule to the configured limit, and close their circuit breakers
    Reset(adaptive::Reset),
    /// Delete a rule and its overrides
    Delete {
        #[command(flatten)]
        which: Which,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// List rules; `matching {repo="willow"}` finds those that apply to a counter
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Show the keys of rules, and the most frequent values of each key
    Keys(KeysArguments),
}

/// The options of `rule update` that make `--limit` optional.
const OTHER_CHANGES: [&str; 9] =
    ["per", "time_zone", "mode", "name", "adaptive", "no_adaptive", "pace", "no_pace", "burst"];

#[derive(clap::Args)]
pub(crate) struct Update {
    #[command(flatten)]
    which: Which,
    /// New limit
    #[arg(long, value_parser = limit, required_unless_present_any = OTHER_CHANGES)]
    limit: Option<Limit>,
    /// New rate limit window, such as 1m or month; 0s removes the window
    #[arg(long, visible_alias = "each", value_name = "WINDOW", value_parser = window)]
    per: Option<Window>,
    /// New time zone of the day, week or month, such as Europe/Berlin
    #[arg(long)]
    time_zone: Option<String>,
    #[command(flatten)]
    flow_control: FlowControlChange,
    /// Whether the rule rejects requests
    #[arg(long, value_enum)]
    mode: Option<Mode>,
    /// New name
    #[arg(long)]
    name: Option<String>,
    /// Apply only if it has this revision (optimistic concurrency)
    #[arg(long)]
    if_match: Option<u64>,
}

#[derive(Subcommand)]
pub(crate) enum OverrideVerb {
    /// Create an override: a different limit for a subset of a rule
    Create {
        /// The rule's name or id
        rule: String,
        /// Override name
        name: String,
        /// Key values that it applies to; * matches any value
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Limit per combination of values: a number, or "unlimited"
        #[arg(long, value_parser = limit)]
        limit: Limit,
        /// Date on which the week, month or year of a quota starts, such as the billing day 2026-01-17
        #[arg(long, value_name = "DATE")]
        anchor_date: Option<String>,
    },
    /// Show one override
    Get {
        /// The rule's name or id
        rule: String,
        #[command(flatten)]
        which: Which,
    },
    /// Update an override's limit
    Update {
        /// The rule's name or id
        rule: String,
        #[command(flatten)]
        which: Which,
        /// New limit
        #[arg(long, value_parser = limit)]
        limit: Limit,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// Delete an override
    Delete {
        /// The rule's name or id
        rule: String,
        #[command(flatten)]
        which: Which,
        /// Apply only if it has this revision (optimistic concurrency)
        #[arg(long)]
        if_match: Option<u64>,
    },
    /// List a rule's overrides
    #[command(visible_alias = "list")]
    Query {
        /// The rule's name or id
        rule: String,
        #[command(flatten)]
        query: QueryArguments,
    },
}

#[derive(Subcommand)]
pub(crate) enum LimitVerb {
    /// Count a request under all its rate limits, or under none; exits with 3 if one refuses it
    Check(super::check::Arguments),
    /// Show whether an increment (or with --waiting, an enqueue) would succeed, and which rules apply
    Explain {
        /// Key values of the counter; for an item, _willow_queue_name=QUEUE and the key values of its channel
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Amount to check
        #[arg(long, default_value_t = 1)]
        amount: u64,
        #[command(flatten)]
        cost: Cost,
        /// Check whether this many items can be enqueued, instead of whether they can run
        #[arg(long)]
        waiting: bool,
        /// Hypothetical rule, as NAME:LIMIT:KEY=VALUE,KEY=VALUE; for a rate limit, write LIMIT like 100/1m, or with a
        /// unit like 9000tokens/1m; can be repeated
        #[arg(long)]
        what_if: Vec<String>,
    },
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let rules = client.rules();
    match verb {
        Verb::Create {
            name,
            key_values,
            limit,
            waiting,
            per,
            unit,
            anchor_date,
            time_zone,
            flow_control,
            mode,
            if_missing,
            beside,
        } => {
            let key_values = pattern(&key_values)?;
            let request = match (limit, waiting) {
                (_, Some(most)) => {
                    CreateRuleRequest::on_waiting_items(name, &key_values, most).map_err(Failure::usage)?
                }
                (limit, None) => CreateRuleRequest::new(name, key_values, limit.unwrap_or(Limit::Unlimited)),
            };
            let (per_ms, each) = per.map(Window::parts).unwrap_or_default();
            let beside = beside.then_some(true);
            let request = CreateRuleRequest {
                per_ms,
                each,
                time_zone,
                unit,
                anchor_date,
                beside,
                mode: Some(mode.into()),
                ..request
            };
            create(client, flow_control.added_to(request), if_missing, output).await
        }
        Verb::Get { which } => show_rule(&rules.get(&which.rule(client).await?).await?, output),
        Verb::Update(arguments) => update(client, arguments, output).await,
        Verb::Reset(arguments) => adaptive::reset(client, arguments, output).await,
        Verb::Delete { which, if_match } => delete(client, &which.rule(client).await?, if_match.map(Revision)).await,
        Verb::Keys(keys) => keys.show(async |request| rules.facets(request).await, output).await,
        Verb::Query(query) => list(client, &query, output).await,
    }
}

async fn update(client: &Client, arguments: Update, output: &Output) -> Result<(), Failure> {
    let Update { which, limit, per, time_zone, flow_control, mode, name, if_match } = arguments;
    let (rules, rule) = (client.rules(), which.rule(client).await?);
    // The API replaces both limit and mode. So the one that does not change comes from the rule, at this revision.
    let now = rules.get(&rule).await?;
    let (limit, mode) = (limit.unwrap_or(now.limit), mode.map_or(now.mode, Into::into));
    let (per_ms, each) = per.map_or_else(|| (None, now.each.filter(|_| time_zone.is_some())), Window::parts);
    let request = UpdateRuleRequest {
        name,
        key_values: None,
        limit,
        per_ms,
        each,
        time_zone,
        mode,
        unit: None,
        anchor_date: None,
        request_id: None,
        adaptive: flow_control.adaptive(),
        pace: flow_control.pace(),
        burst: flow_control.burst,
    };
    let revision = if_match.map_or(now.revision, Revision);
    show_rule(&rules.update(&rule, &request, Some(revision)).await?, output)
}

async fn list(client: &Client, query: &QueryArguments, output: &Output) -> Result<(), Failure> {
    let rows = async |found: Vec<_>| found.into_iter().map(|rule| owner::rule_row(rule, output)).collect::<Vec<_>>();
    let rules = client.rules();
    print_query_as(query, |query| rules.query_all(query), output, ("rule", &fields::RULES), RULES, rows).await
}

async fn delete(client: &Client, rule: &str, revision: Option<Revision>) -> Result<(), Failure> {
    // Permission to delete does not imply permission to read.
    let before = client.rules().get(rule).await.ok();
    client.rules().delete(rule, revision).await?;
    before.iter().for_each(owner::note_deleted_rule);
    note_isolated_queues(client).await;
    Ok(())
}

async fn create(client: &Client, request: CreateRuleRequest, if_missing: bool, output: &Output) -> Result<(), Failure> {
    let rules = client.rules();
    if if_missing {
        let is_new_name = rules.get(&request.name).await.is_err();
        let before = if is_new_name { with_key_values(client, &request).await } else { Vec::new() };
        let rule = rules.ensure(&request).await?;
        if let Some(old) = before.iter().find(|old| old.id == rule.id && old.name != rule.name) {
            eprintln!("note: the rule {:?} had these key values and this window, so it was replaced", old.name);
        }
        return show_rule(&rule, output);
    }
    let made = match rules.create(&request).await {
        // Older servers let rules with different windows coexist only on request.
        Err(error) if error.code() == Some(ErrorCode::AlreadyExists) => {
            rules.create(&CreateRuleRequest { beside: Some(true), ..request }).await
        }
        made => made,
    };
    show_rule(&made?, output)
}

/// The rules that have the key values of this request, as far as the caller may list them.
async fn with_key_values(client: &Client, request: &CreateRuleRequest) -> Vec<willow_api::limiter::Rule> {
    let key_values = request.key_values.check(Origin::Pattern).ok();
    let (mut rules, mut found) = (client.rules().query_all(Query::default()), Vec::new());
    while let Ok(Some(rule)) = rules.next().await {
        found.extend(Some(rule).filter(|rule| key_values.as_ref() == Some(&rule.key_values)));
    }
    found
}

pub(crate) async fn run_override(client: &Client, verb: OverrideVerb, output: &Output) -> Result<(), Failure> {
    match verb {
        OverrideVerb::Create { rule, name, key_values, limit, anchor_date } => {
            let request =
                CreateOverrideRequest { anchor_date, ..CreateOverrideRequest::new(name, pattern(&key_values)?, limit) };
            let made = client.overrides(&rule).create(&request).await?;
            if !made.overlaps.is_empty() {
                eprintln!("note: it overlaps {}; where both apply, both are enforced", made.overlaps.join(", "));
            }
            show_changed_override(&made, output)
        }
        OverrideVerb::Get { rule, which } => {
            output.one(&client.overrides(&rule).get(&which.override_(client, &rule).await?).await?)
        }
        OverrideVerb::Update { rule, which, limit, if_match } => {
            let name = which.override_(client, &rule).await?;
            let request = UpdateOverrideRequest {
                name: None,
                key_values: None,
                limit,
                guarantee: None,
                anchor_date: None,
                request_id: None,
            };
            let changed = client.overrides(&rule).update(&name, &request, if_match.map(Revision)).await?;
            show_changed_override(&changed, output)
        }
        OverrideVerb::Delete { rule, which, if_match } => {
            let name = which.override_(client, &rule).await?;
            client.overrides(&rule).delete(&name, if_match.map(Revision)).await?;
            note_isolated_queues(client).await;
            Ok(())
        }
        OverrideVerb::Query { rule, query } => {
            let overrides = client.overrides(&rule);
            print_query(&query, |query| overrides.query_all(query), output, ("override", &fields::OVERRIDES), OVERRIDES)
                .await
        }
    }
}

pub(crate) async fn run_limit(client: &Client, verb: LimitVerb, output: &Output) -> Result<(), Failure> {
    let (counter, amount, cost, waiting, what_if) = match verb {
        LimitVerb::Check(arguments) => return super::check::run(client, arguments, output).await,
        LimitVerb::Explain { key_values, amount, cost, waiting, what_if } => {
            (key_values, amount, cost, waiting, what_if)
        }
    };
    let mut key_values = probe(&counter)?;
    if waiting {
        key_values = key_values.with_reserved(QUEUE_WAITING, true).map_err(Failure::usage)?;
    }
    let what = if waiting { "an enqueue of" } else { "an increment by" };
    let counted = key_values.clone();
    let rules = what_if.iter().map(|text| unsaved(text)).collect::<Result<_, _>>()?;
    let request = ExplainRequest { key_values: key_values.into(), amount: Some(amount), costs: cost.amounts()?, rules };
    let explanation = client.rules().explain(&request).await?;
    if output.format() != Format::Table {
        return output.one(&explanation);
    }
    output.list(&explanation.rules, RULE_REASONS)?;
    if explanation.allowed {
        eprintln!("{what} {amount} would succeed");
        match what_if.is_empty() {
            true if lookalikes::is_limited(&explanation) => lookalikes::note_other_counter(client, &counted).await,
            true => eprintln!("{}", lookalikes::unlimited(client, &counted).await),
            false => {}
        }
    } else if explanation.denied_by.is_empty() {
        eprintln!("{what} {amount} would be refused by a rule that you may not see");
    } else {
        eprintln!("{what} {amount} would be refused by:");
        let (limits, holders) = (&explanation.denied_by, explain::holders_of(&explanation.denied_by));
        eprintln!("{}{holders}", crate::output::table_of(limits, BLOCKING));
        let is_lent = || explanation.denied_by.iter().find_map(Blocking::is_lent);
        if let Some(hint) = explanation.denied_by.iter().find_map(Blocking::never_fits).or_else(is_lent) {
            eprintln!("{hint}");
        }
    }
    Ok(())
}

/// `NAME:LIMIT:KEY=VALUE,KEY=VALUE`, or `NAME:LIMIT/WINDOW:KEY=VALUE,KEY=VALUE`.
fn unsaved(text: &str) -> Result<UnsavedRule, Failure> {
    let wrong = || Failure::usage(format!("--what-if {text}: write NAME:LIMIT:KEY=VALUE,KEY=VALUE"));
    let mut parts = text.splitn(3, ':');
    let (Some(name), Some(at), Some(pairs)) = (parts.next(), parts.next(), parts.next()) else { return Err(wrong()) };
    let pairs: Vec<String> = pairs.split(',').map(str::to_owned).collect();
    let (at, per) = at.split_once('/').map_or((at, None), |(at, per)| (at, Some(per)));
    let digits = at.find(|letter: char| letter.is_ascii_alphabetic()).filter(|digits| *digits > 0);
    let (at, unit) = digits.map_or((at, None), |digits| (at[..digits].trim_end(), Some(at[digits..].to_owned())));
    let limit = limit(at).map_err(Failure::usage)?;
    let (per_ms, each) = per.map(window).transpose().map_err(Failure::usage)?.map(Window::parts).unwrap_or_default();
    Ok(UnsavedRule {
        name: name.to_owned(),
        key_values: pattern(&pairs)?.into(),
        limit,
        per_ms,
        each,
        unit,
        mode: None,
    })
}
