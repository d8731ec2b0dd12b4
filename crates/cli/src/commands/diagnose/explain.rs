//! Explains why consumers get no items from a channel.

use serde::Serialize;
use willow_api::{
    Id, QueryInput,
    channel::{ChannelExplanation, ItemExplanation, ItemsAhead, PauseScope, QueryTaints, Reason, Taint},
    item::{Item, ItemState, TaintEffect},
    item_group::ItemGroup,
    limiter::{Blocking, LimitHolder, LimitHolderKind},
};
use willow_client::Client;

use crate::{
    output::{
        self, Columns, EXPLAINED_ITEM, Format, Output, adaptive::breaker_advice, channels, failure::Failure,
        group_progress, human_count, human_ms,
    },
    quote::{quoted, word},
};

const REASONS: Columns = &["reason", "details"];

/// A reason as a row of a table.
#[derive(Serialize)]
struct Row {
    reason: &'static str,
    details: Vec<String>,
}

/// All reasons. If a consumer would get an item, the lack of a waiting one is not a reason. `queue` is for commands that help.
fn rows(explanation: &ChannelExplanation, queue: &str) -> Vec<Row> {
    let explains = |reason: &&Reason| !explanation.eligible || **reason != Reason::NoConsumerMatches { waiting: 0 };
    let rows = explanation.reasons.iter().filter(explains).map(|reason| row(reason, explanation, queue));
    rows.chain(about_workers(explanation)).collect()
}

fn about_workers(explanation: &ChannelExplanation) -> impl Iterator<Item = Row> {
    let details = [
        "no capacity is reserved for it, because its worker did not ask again in time",
        "let the worker wait, or ask at least every ten seconds",
    ];
    let overdue =
        explanation.poll_overdue.then(|| Row { reason: "rare polls", details: details.map(str::to_owned).into() });
    let unserved = explanation.unserved.clone().map(|sentence| Row { reason: "no worker", details: vec![sentence] });
    overdue.into_iter().chain(unserved)
}

/// Says so if the workers have declined an item.
pub(super) fn note_declined(item: &Item) {
    let is_declined =
        |reason: &&String| item.state != ItemState::InFlight && reason.starts_with("no compatible worker");
    if let Some(reason) = item.reason.as_ref().filter(is_declined) {
        eprintln!("{}; `willow worker list` shows the versions that run", output::printable(reason));
    }
}

fn row(reason: &Reason, explanation: &ChannelExplanation, queue: &str) -> Row {
    let (reason, details) = match reason {
        Reason::Empty => ("empty", vec!["no item waits".to_owned()]),
        Reason::NotDue { due_in_ms } => ("not due", vec![format!("the next item is due in {}", human_ms(*due_in_ms))]),
        Reason::Paused { pauses } => {
            let end = explanation.pause_ends_in_ms.map(|ms| format!("resumes by itself in {}", human_ms(ms)));
            (
                "paused",
                end.into_iter()
                    .chain(pauses.iter().map(|PauseScope { query }| paused(query.as_ref(), queue)))
                    .collect(),
            )
        }
        Reason::Tainted { taints, by_query } => {
            let by_query = by_query.iter().map(|of| query_taints(of, queue));
            ("tainted", taints.iter().map(taint).chain(by_query).collect())
        }
        Reason::Limited { denied_by } => ("limited", denied_by.iter().flat_map(limit).collect()),
        Reason::NoConsumerMatches { waiting: 0 } => {
            ("no consumer", vec!["no worker waits for an item of this queue".to_owned()])
        }
        Reason::NoConsumerMatches { waiting: 1 } => {
            ("no consumer", vec!["1 worker waits, but for other channels".to_owned()])
        }
        Reason::NoConsumerMatches { waiting } => {
            ("no consumer", vec![format!("{waiting} workers wait, but for other channels")])
        }
        Reason::InFlight { .. } => {
            ("in flight", vec!["an item is in flight, and the next one waits until it is done".to_owned()])
        }
        Reason::After { items } if items.is_empty() && explanation.after_groups.is_empty() => {
            ("after", vec!["it depends on other items".to_owned()])
        }
        Reason::After { items } => (
            "after",
            explanation.after_groups.iter().map(group).chain(items.iter().map(|item| other(item, queue))).collect(),
        ),
    };
    Row { reason, details }
}

/// An item group that must end first.
fn group(group: &ItemGroup) -> String {
    format!("the group {} must finish first; {}", group.key_values, group_progress(group))
}

/// An item that must end first.
fn other(item: &Item, queue: &str) -> String {
    let state = match item.state {
        ItemState::InFlight => "in flight",
        ItemState::Delayed if !item.after.is_empty() || !item.after_groups.is_empty() => {
            "waiting for its own dependencies"
        }
        ItemState::Delayed => "delayed",
        _ => "waiting",
    };
    let consumer = item.consumer.as_ref().map_or_else(String::new, |consumer| format!(" at {consumer}"));
    let elsewhere = item.queue.as_deref().filter(|other| *other != queue).map(word);
    let elsewhere = elsewhere
        .map(|other| format!(" in the queue {other}; see `willow why {other} {}`", item.id))
        .unwrap_or_default();
    format!("{} must finish first; it is {state}{consumer}{elsewhere}", item.key_values)
}

/// Prints the reasons, and whether a consumer can get an item.
pub(in crate::commands) async fn print(
    client: &Client,
    explanation: &ChannelExplanation,
    queue: &str,
    output: &Output,
) -> Result<(), Failure> {
    print_reasons(client, explanation, queue, explanation.eligible, output).await
}

/// The same. The advice to start a worker only helps if an item `can_start`.
async fn print_reasons(
    client: &Client,
    explanation: &ChannelExplanation,
    queue: &str,
    can_start: bool,
    output: &Output,
) -> Result<(), Failure> {
    let rows = rows(explanation, queue);
    if !rows.is_empty() {
        output.list(&rows, REASONS)?;
    }
    eprintln!("{}", verdict(explanation));
    let is_alone = explanation.reasons.contains(&Reason::NoConsumerMatches { waiting: 0 });
    // Who may ask for a channel need not have the right to see the queue.
    if is_alone
        && explanation.unserved.is_none()
        && let Ok(found) = client.queue(queue).get().await
        && (can_start || found.counts.in_flight > 0)
    {
        eprintln!("{}", workers(found.counts.in_flight, queue));
    }
    Ok(())
}

/// Prints reasons below another response, if there are any.
pub(in crate::commands) fn print_more<'a>(
    reasons: impl Iterator<Item = &'a Reason>,
    explanation: &ChannelExplanation,
    queue: &str,
    output: &Output,
) -> Result<(), Failure> {
    let rows: Vec<_> =
        reasons.map(|reason| row(reason, explanation, queue)).chain(about_workers(explanation)).collect();
    if rows.is_empty() {
        return Ok(());
    }
    output.line("")?;
    output.list(&rows, REASONS)
}

/// What the workers of a queue do if none of them waits.
fn workers(in_flight: u64, queue: &str) -> String {
    match in_flight {
        0 => {
            let start = format!("`willow item work {} -- COMMAND` starts a worker", word(queue));
            format!("no worker has an item of this queue or waits for one, though one may be polling; {start}")
        }
        1 => "1 item of this queue is in flight, so its workers may be busy, or want something else".to_owned(),
        _ => {
            format!("{in_flight} items of this queue are in flight, so its workers may be busy, or want something else")
        }
    }
}

/// Whether a consumer gets the next item now.
fn verdict(explanation: &ChannelExplanation) -> String {
    if !explanation.eligible {
        return "no worker can get an item now".to_owned();
    }
    let waiting = match explanation.matching_consumers {
        0 => "no worker waits for one".to_owned(),
        1 => "1 worker waits for one".to_owned(),
        waiting => format!("{waiting} workers wait for one"),
    };
    let taints = explanation.reasons.iter().flat_map(|reason| match reason {
        Reason::Tainted { taints, .. } => taints.as_slice(),
        _ => &[],
    });
    let taints = taints.map(|taint| format!(" --tolerate {}", output::taint(taint)));
    match taints.collect::<String>() {
        none if none.is_empty() => format!("a worker that asks for this channel gets an item now; {waiting}"),
        tolerate => format!(
            "only a worker that tolerates the taints gets an item now (`willow item dequeue{tolerate}`); {waiting}"
        ),
    }
}

fn taint(taint: &Taint) -> String {
    let effect = match taint.effect {
        TaintEffect::NoSchedule => "NoSchedule",
    };
    format!("{}, effect {effect}", output::taint(taint))
}

/// Taints for a query, with the command that removes them.
fn query_taints(QueryTaints { query, taints }: &QueryTaints, queue: &str) -> String {
    let removals: Vec<_> = taints.iter().map(|taint| format!(" --remove {}", word(&taint.key))).collect();
    let taints: Vec<String> = taints.iter().map(output::taint).collect();
    let (taints, channels, option) = (taints.join(", "), channels(query.as_ref()), query_option(query.as_ref()));
    format!("{taints} for {channels}; end this with `willow queue taint {}{option}{}`", word(queue), removals.concat())
}

/// A pause has no name. Its query identifies it.
pub(in crate::commands) fn paused(query: Option<&QueryInput>, queue: &str) -> String {
    let (channels, option) = (channels(query), query_option(query));
    format!("{channels}; end this with `willow queue resume {}{option}`", word(queue))
}

/// How a command selects the same.
pub(in crate::commands) fn query_option(query: Option<&QueryInput>) -> String {
    let text = query.and_then(|query| query.check().ok());
    text.map(|query| format!(" --query {}", quoted(&query))).unwrap_or_default()
}

/// Why a waiting item has not started, in a few words.
pub(in crate::commands) fn in_short(explanation: &ChannelExplanation, queue: &str) -> Option<String> {
    let reasons = rows(explanation, queue);
    let text = |row: &Row| row.details.first().map(|details| format!("{}: {}", row.reason, details.trim_start()));
    let reasons: Vec<String> = reasons.iter().filter_map(text).collect();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// How many items come before an item.
pub(in crate::commands) fn ahead(ahead: ItemsAhead) -> String {
    let ItemsAhead { in_channel, in_queue, more } = ahead;
    if in_queue == 0 && !more {
        return "no item is before it, if workers take the most urgent first".to_owned();
    }
    let more = if more { "more than " } else { "" };
    let of_channel = if in_channel > 0 { format!(", {in_channel} of them in its channel") } else { String::new() };
    let items = if in_queue == 1 { "item is" } else { "items are" };
    format!("{more}{in_queue} {items} before it{of_channel}, if workers take the most urgent first")
}

/// A limit, and who uses it.
fn limit(blocking: &Blocking) -> Vec<String> {
    std::iter::once(shortage(blocking)).chain(details(blocking)).collect()
}

/// The [`details`] of these limits.
pub(crate) fn holders_of(limits: &[Blocking]) -> String {
    let lines = |limit: &Blocking| {
        let name = limit.rule_name.clone();
        details(limit).into_iter().map(move |line| format!("\n{name}: {}", line.trim_start()))
    };
    limits.iter().flat_map(lines).collect()
}

/// Who uses a limit, one on each line, and how its circuit breaker closes.
fn details(blocking: &Blocking) -> Vec<String> {
    let shown = blocking.holders.iter().map(|holder| holder.amount).sum();
    let rest = blocking.used.checked_sub(shown).filter(|rest| *rest > 0 && shown > 0);
    let lines = blocking.holders.iter().map(|of| format!("  {}", holder(of)));
    let advice = breaker_advice(&blocking.rule_name, blocking.bucket.as_ref(), blocking.adaptive.as_ref());
    let rest = rest.map(|rest| format!("{rest} more are used by others"));
    lines.chain(rest.into_iter().chain(advice).map(|line| format!("  {line}"))).collect()
}

fn holder(holder: &LimitHolder) -> String {
    let LimitHolder { kind, key_values, amount, queue, item, consumer, held_for_ms, expires_in_ms } = holder;
    let what = match (kind, item, queue) {
        (LimitHolderKind::Item, Some(item), Some(queue)) => format!("item {item} of {queue}, {key_values}"),
        (LimitHolderKind::Hold, ..) => format!("a hold of {key_values}"),
        _ => format!("the counter {key_values}"),
    };
    let consumer = consumer.as_ref().map(|consumer| format!(", at {consumer}")).unwrap_or_default();
    let since = held_for_ms.map(|ms| format!(" for {}", human_ms(ms))).unwrap_or_default();
    let lease = expires_in_ms.map(|ms| format!(", lease expires in {}", human_ms(ms))).unwrap_or_default();
    format!("{amount} used by {what}{consumer}{since}{lease}")
}

fn shortage(blocking: &Blocking) -> String {
    let Blocking { rule_name, override_name, bucket, used, requested, limit, per_ms, each, retry_after_ms, .. } =
        blocking;
    let line = match blocking.waiting {
        0 => String::new(),
        waiting if blocking.is_reserved() => format!(", the rest is reserved for {waiting} waiting ahead of it"),
        waiting => format!(", {waiting} waiting ahead of it"),
    };
    let name = override_name.as_ref().map_or_else(|| rule_name.clone(), |name| format!("{rule_name}, {name}"));
    let bucket = bucket.as_ref().map(|bucket| format!(" for {bucket}")).unwrap_or_default();
    let hint = blocking.never_fits().map(|hint| format!("; {hint}")).unwrap_or_default();
    let length = each.map(|period| period.as_str().to_owned()).or_else(|| per_ms.map(human_ms));
    let window = length.map(|length| format!(" per {length}")).unwrap_or_default();
    if let Some(throttled) = throttled(blocking, &window) {
        return format!("{name}{bucket}: {throttled}{line}{hint}");
    }
    let free_in = retry_after_ms
        .filter(|_| blocking.has_window())
        .map(|after_ms| format!(", capacity in {}", human_ms(after_ms)));
    let free_in = free_in.unwrap_or_default();
    let lent = blocking.share.as_ref().zip(blocking.lent);
    let lent = lent.map(|(share, lent)| format!(", {lent} of them lent by its share {share}")).unwrap_or_default();
    if let Some(unit) = &blocking.unit {
        let [requested, left, limit] = [*requested, limit.saturating_sub(*used), *limit].map(human_count);
        let enough = retry_after_ms
            .filter(|_| blocking.has_window())
            .map(|ms| format!("; enough in {}", human_ms(ms)))
            .unwrap_or_default();
        let need = format!("waits for {requested} {unit}; {left} are left{enough}");
        return format!("{name}{bucket}: {need} (limit {limit}{window}{lent}){line}{hint}");
    }
    format!("{name}{bucket}: {used} used{lent}, {requested} more needed, limit {limit}{window}{free_in}{line}{hint}")
}

/// Why an adaptive or paced limit holds work back below its configured value. `window` is such as ` per 1m`.
fn throttled(blocking: &Blocking, window: &str) -> Option<String> {
    let Blocking { used, requested, limit, paced, retry_after_ms, .. } = *blocking;
    let adaptive = blocking.adaptive.as_ref().filter(|it| it.limit < limit || it.resumes_in_ms.is_some());
    let state = match adaptive {
        Some(adaptive) => format!("the adaptive limit{window} is at {}", adaptive.describe(limit)),
        None if paced => format!("limit {}{window}", blocking.with_unit(limit)),
        None => return None,
    };
    let (used, due_in) = (blocking.with_unit(used), retry_after_ms.filter(|_| blocking.has_window()).map(human_ms));
    Some(match due_in {
        _ if adaptive.is_some_and(|it| it.limit == 0 || it.resumes_in_ms.is_some()) => state,
        Some(time) if paced => format!("paced, the next start is due in {time}; {used} used, {state}"),
        Some(time) => format!("{used} used, {requested} more needed, {state}, capacity in {time}"),
        None => format!("{used} used, {requested} more needed, {state}"),
    })
}

/// Prints an item, and why it is not in flight.
pub(in crate::commands) async fn item(client: &Client, queue: &str, item: Id, output: &Output) -> Result<(), Failure> {
    let explanation = client.queue(queue).items().explain(item).await?;
    if output.format() != Format::Table {
        return output.one(&explanation);
    }
    output.list(std::slice::from_ref(&explanation.item), EXPLAINED_ITEM)?;
    let ItemExplanation { item, ahead, channel } = explanation;
    note_declined(&item);
    match (item.state, channel) {
        (ItemState::Dead, _) if item.attempts == 0 && !item.after_groups.is_empty() => {
            eprintln!("it is a dead letter; if its group has failed, `willow group retry` retries both");
        }
        (ItemState::Dead, _) => {
            eprintln!("it is a dead letter; to retry it, use `willow dead-letter redrive {} {}`", word(queue), item.id);
        }
        (ItemState::InFlight, _) if item.cancelled => {
            eprintln!("it was cancelled; the worker that has it is told so when it renews the lease");
        }
        (ItemState::InFlight, _) => eprintln!("a worker has it"),
        (ItemState::Waiting | ItemState::Delayed, Some(channel)) => {
            let can_start = channel.eligible && item.state == ItemState::Waiting;
            print_reasons(client, &channel, queue, can_start, output).await?;
        }
        (ItemState::Waiting | ItemState::Delayed, None) => {}
    }
    ahead.into_iter().for_each(|ahead| eprintln!("{}", self::ahead(ahead)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::{Value, json};

    use super::*;
    use crate::output::table_of;

    fn explained(eligible: bool, taints: &Value, reasons: &Value) -> String {
        let explanation = json!({
            "revision": 1, "eligible": eligible, "reasons": reasons, "matching_consumers": 0,
            "channel": {"id": "0190163d-8694-739b-aea5-966c26f8ad98", "key_values": {"os": "linux"}, "taints": taints,
                        "revision": 1, "counts": {"waiting": 1, "delayed": 0, "in_flight": 0}}
        });
        let explanation: ChannelExplanation = serde_json::from_value(explanation).unwrap();
        format!("{}\n{}", table_of(&rows(&explanation, "builds"), REASONS), verdict(&explanation))
    }

    #[test]
    fn a_tainted_channel_says_by_what_and_who_gets_its_items() {
        let taints = json!([{"key": "gpu", "value": "a100", "effect": "NoSchedule"},
                            {"key": "slow", "value": "", "effect": "NoSchedule"}]);
        let reasons = json!([{"reason": "tainted", "taints": taints}, {"reason": "no_consumer_matches", "waiting": 2}]);
        expect![[r#"
            reason       details
            tainted      gpu=a100, effect NoSchedule
                         slow, effect NoSchedule
            no consumer  2 workers wait, but for other channels
            only a worker that tolerates the taints gets an item now (`willow item dequeue --tolerate gpu=a100 --tolerate slow`); no worker waits for one"#]]
        .assert_eq(&explained(true, &taints, &reasons));
    }

    #[test]
    fn taints_for_a_query_name_it() {
        let frozen = json!({"key": "frozen", "value": "", "effect": "NoSchedule"});
        let by_query = json!([{"query": {"where": {"os": {"eq": "linux"}}}, "taints": [frozen]}, {"taints": [frozen]}]);
        let reasons = json!([{"reason": "tainted", "taints": [frozen], "by_query": by_query}]);
        expect![[r#"
            reason   details
            tainted  frozen, effect NoSchedule
                     frozen for channels with os = "linux"; end this with `willow queue taint builds --query 'os = "linux"' --remove frozen`
                     frozen for the whole queue; end this with `willow queue taint builds --remove frozen`
            only a worker that tolerates the taints gets an item now (`willow item dequeue --tolerate frozen`); no worker waits for one"#]]
        .assert_eq(&explained(true, &json!([]), &reasons));
    }

    #[test]
    fn if_an_item_can_be_taken_there_is_no_reason() {
        let reasons = json!([{"reason": "no_consumer_matches", "waiting": 0}]);
        expect![[r#"
            reason  details
            a worker that asks for this channel gets an item now; no worker waits for one"#]]
        .assert_eq(&explained(true, &json!([]), &reasons));
    }

    #[test]
    fn every_pause_and_limit_is_named() {
        let limit = |rule| {
            json!({"rule_name": rule, "bucket": {"os": "linux"}, "used": 1, "requested": 1, "limit": 1,
                                  "waiting": 0})
        };
        let mut per_minute = limit("mail");
        per_minute["per_ms"] = json!(60_000);
        per_minute["retry_after_ms"] = json!(12_300);
        let mut held = limit("one-per-os");
        (held["used"], held["waiting"]) = (json!(7), json!(2));
        held["holders"] = json!([
            {"kind": "item", "key_values": {"os": "linux", "job": 7}, "amount": 1, "queue": "builds", "consumer": "worker-3",
             "item": "0190163d-8694-739b-aea5-966c26f8ad99", "held_for_ms": 95_000, "expires_in_ms": 25_000},
            {"kind": "hold", "key_values": {"os": "linux"}, "amount": 2, "expires_in_ms": 3000},
            {"kind": "counter", "key_values": {"os": "linux"}, "amount": 1}
        ]);
        let reasons = json!([
            {"reason": "not_due", "due_in_ms": 1500},
            {"reason": "paused", "pauses": [{}, {"query": {"where": {"os": {"eq": "linux"}}}}]},
            {"reason": "limited", "denied_by": [held, limit("few"), per_minute]}
        ]);
        expect![[r#"
            reason   details
            not due  the next item is due in 1.5s
            paused   the whole queue; end this with `willow queue resume builds`
                     channels with os = "linux"; end this with `willow queue resume builds --query 'os = "linux"'`
            limited  one-per-os for os=linux: 7 used, 1 more needed, limit 1, 2 waiting ahead of it
                       1 used by item 0190163d-8694-739b-aea5-966c26f8ad99 of builds, job=7 os=linux, at worker-3 for 1m 35s, lease expires in 25s
                       2 used by a hold of os=linux, lease expires in 3s
                       1 used by the counter os=linux
                       3 more are used by others
                     few for os=linux: 1 used, 1 more needed, limit 1
                     mail for os=linux: 1 used, 1 more needed, limit 1 per 1m, capacity in 12.3s
            no worker can get an item now"#]]
        .assert_eq(&explained(false, &json!([]), &reasons));
    }
}
