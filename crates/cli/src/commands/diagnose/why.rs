//! `willow why`, `willow lock why` and `willow deadlock`: who waits for whom.

use clap::Subcommand;
use serde::Serialize;
use willow_api::{
    ErrorCode, Id, Problem,
    chain::{Chain, ChainEnd, ChainLink, PartyKind},
    channel::{ItemExplanation, Reason},
    item::{Item, ItemState},
};
use willow_client::{Client, Error, Items};

use super::{dependencies, explain};
use crate::{
    output::{Format, Output, failure::Failure, human_ms, printable},
    quote::{arguments, word},
};

#[derive(Subcommand)]
pub(crate) enum DeadlockVerb {
    /// List deadlocks: cycles of requests that wait for each other
    #[command(visible_alias = "query")]
    List,
}

/// The response of `willow why` for programs.
#[derive(Serialize)]
struct Why {
    #[serde(flatten)]
    chain: Chain,
    /// All reasons why the item does not run. Absent if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    explanation: Option<ItemExplanation>,
    /// The unfinished dependencies that lead to the item that is really blocked, which is the last one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dependencies: Vec<Item>,
    /// The chain and the explanation of the last of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    blocked_dependency: Option<Box<Self>>,
}

impl Why {
    /// What blocks the item itself.
    async fn of(items: &Items, item: &Item) -> Result<Self, Failure> {
        let nothing = Chain { links: Vec::new(), end: ChainEnd::Works, back_to: None };
        let chain = if item.state == ItemState::Dead { nothing } else { items.chain(item.id).await? };
        let explanation = if item.state == ItemState::InFlight { None } else { Some(items.explain(item.id).await?) };
        Ok(Self { chain, explanation, dependencies: Vec::new(), blocked_dependency: None })
    }
}

/// `willow why`
pub(crate) async fn of_item(client: &Client, queue: &str, id: Id, output: &Output) -> Result<(), Failure> {
    let items = client.queue(queue).items();
    let item = match items.get(id).await {
        Err(error) if error.code() == Some(ErrorCode::ItemNotFound) => {
            return Err(ended(client, queue, id, error).await);
        }
        item => item?,
    };
    let dependencies = dependencies::path(&items, &item).await?;
    let last = dependencies.last().unwrap_or(&item);
    let of_last = Why::of(&items, last).await?;
    if output.format() != Format::Table {
        if dependencies.is_empty() {
            return output.one(&of_last);
        }
        let blocked_dependency = Some(Box::new(of_last));
        return output.one(&Why { dependencies, blocked_dependency, ..Why::of(&items, &item).await? });
    }
    for (dependent, dependency) in std::iter::once(&item).chain(&dependencies).zip(&dependencies) {
        output.line(&printable(&depends(dependent, dependency)))?;
    }
    if !dependencies.is_empty() && !last.after.is_empty() {
        eprintln!("that item has dependencies, too; continue with `willow why {} {}`", word(queue), last.id);
        return Ok(());
    }
    let subject = if dependencies.is_empty() { "it".to_owned() } else { printable(&last.key_values.to_string()) };
    print(client, queue, (last, &subject), of_last, output).await
}

/// Says how a job has ended, if it has a record. Otherwise, returns `not_found`.
async fn ended(client: &Client, queue: &str, id: Id, not_found: Error) -> Failure {
    let Ok(job) = client.queue(queue).jobs().get(id).await else { return not_found.into() };
    let (queue, ago) = (word(queue), human_ms(job.ended_ago_ms.unwrap_or(0)));
    let detail = if job.archived {
        format!(
            "it failed {ago} ago, and is an archived dead letter; to retry it, use `willow dead-letter redrive {queue} {id}`"
        )
    } else {
        format!("it ended {ago} ago, and is {}; see `willow item get {queue} {id}`", job.state.as_str())
    };
    Error::Refused(Box::new(Problem::new(ErrorCode::ItemNotFound, detail))).into()
}

/// One step from an item to a dependency.
fn depends(item: &Item, dependency: &Item) -> String {
    let others = if item.after.len() > 1 { format!(" (1 of {})", item.after.len()) } else { String::new() };
    let delay = item.due_in_ms.map(|ms| format!(", and is delayed for {}", human_ms(ms))).unwrap_or_default();
    format!("{} waits for its dependency {}{others}{delay}", item.key_values, dependency.key_values)
}

/// Prints what blocks an item. `subject` refers to it in a sentence.
async fn print(
    client: &Client,
    queue: &str,
    (item, subject): (&Item, &str),
    Why { chain, explanation, .. }: Why,
    output: &Output,
) -> Result<(), Failure> {
    let who = match (item.state, &item.consumer) {
        (ItemState::InFlight, Some(consumer)) => format!("{consumer} has {}, and", item.key_values),
        (ItemState::InFlight, None) => format!("a worker has {}, and", item.key_values),
        _ if chain.links.is_empty() && chain.end == ChainEnd::Works => {
            if item.state == ItemState::Delayed && !item.after_groups.is_empty() {
                eprintln!("`willow group results` lists the members of a group, and `willow why` explains each");
            } else {
                eprintln!("{subject} is not blocked by a lock or limit");
            }
            return explain::item(client, queue, item.id, output).await;
        }
        _ if item.weight > 1 => format!("{}, with the weight {},", item.key_values, item.weight),
        _ => item.key_values.to_string(),
    };
    let lines = text(&who, &chain);
    // Successes or time lift such a limit, so the lack of a holder explains nothing.
    let is_throttled = |reason: &Reason| matches!(reason, Reason::Limited { denied_by } if denied_by.iter().any(|it| it.is_throttled().is_some()));
    let mut reasons = explanation.iter().flat_map(|it| &it.channel).flat_map(|channel| &channel.reasons);
    let omits_end = chain.end == ChainEnd::Nobody && chain.links.len() == 1 && reasons.any(is_throttled);
    output.line(lines.rsplit_once('\n').filter(|_| omits_end).map_or(lines.as_str(), |(start, _)| start))?;
    explain::note_declined(item);
    // The chain has one limit. If it has no holder, only the explanation says why it has no capacity.
    let has_holder = chain.links.first().is_some_and(|link| link.party.is_some());
    let is_news = |reason: &&Reason| match reason {
        Reason::Limited { denied_by } => {
            denied_by.len() > 1
                || !has_holder
                || denied_by.iter().any(|it| it.unit.is_some() || it.adaptive.is_some() || it.paced)
        }
        Reason::NoConsumerMatches { .. } => false,
        _ => true,
    };
    let Some(ItemExplanation { channel: Some(channel), ahead, .. }) = explanation else { return Ok(()) };
    explain::print_more(channel.reasons.iter().filter(is_news), &channel, queue, output)?;
    let has_cost = |reason: &Reason| matches!(reason, Reason::Limited { denied_by } if denied_by.iter().any(|limit| limit.unit.is_some()));
    if ahead.is_some_and(|ahead| ahead.in_channel > 0) && channel.reasons.iter().any(has_cost) {
        eprintln!("note: that is the cost of the first item of its channel; this item is behind it");
    }
    Ok(())
}

/// `willow lock why`
pub(crate) async fn of_lock(client: &Client, lock: Id, output: &Output) -> Result<(), Failure> {
    let chain = client.locks().chain(lock).await?;
    if output.format() == Format::Table { output.line(&text("a new request", &chain)) } else { output.one(&chain) }
}

/// `willow deadlock list`
pub(crate) async fn deadlocks(client: &Client, output: &Output) -> Result<(), Failure> {
    let found = client.deadlocks().await?;
    if output.format() == Format::Json {
        return output.one(&found);
    }
    if output.format() != Format::Table {
        output.list(&found.circles, &["end", "back_to", "links"])?;
    } else if found.circles.is_empty() {
        eprintln!("no deadlocks among the requests that declare the work they belong to");
    } else {
        let last = |cycle: &Chain| cycle.links.last().and_then(|link| Some(link.party.as_ref()?.to_string()));
        let texts = found.circles.iter().map(|cycle| text(&last(cycle).unwrap_or_default(), cycle));
        output.line(&texts.collect::<Vec<_>>().join("\n\n"))?;
    }
    if found.is_cut_short {
        eprintln!("note: there may be more; resolve these deadlocks, and check again");
    }
    Ok(())
}

/// A chain for people. `who` waits for its first link.
fn text(who: &str, chain: &Chain) -> String {
    let mut lines = Vec::new();
    let mut who = format!("{who} ");
    for link in &chain.links {
        lines.push(format!("{}waits for {}{}", std::mem::take(&mut who), link.awaited(), usage(link)));
        lines.extend(party(link).map(|party| format!("  ← {party}")));
        who = "    ".to_owned();
    }
    let mut say = |text: &str| lines.push(format!("{who}{text}"));
    match chain.end {
        ChainEnd::Works if chain.links.last().is_some_and(|link| link.party.is_none()) => {
            say("that item has not started, and is not blocked by a limit");
        }
        ChainEnd::Works => say("is not waiting for a lock or limit"),
        ChainEnd::Unnamed => say("is anonymous, so it is unknown whether it waits for anything"),
        ChainEnd::Unlinked => {
            say("may wait, too: a request with this name waits, but does not declare the work it belongs to");
        }
        ChainEnd::Nobody => say("there is no holder that could release it"),
        ChainEnd::TooLong => say("waits for more than one response can show"),
        ChainEnd::Hidden if chain.links.last().is_some_and(|link| link.party.is_none()) => {
            say("you do not have permission to see what blocks it");
        }
        ChainEnd::Hidden => say("waits for something that you do not have permission to see"),
        ChainEnd::Circle => {
            let cycle = chain.links.get(chain.back_to.unwrap_or(0) as usize..).unwrap_or_default();
            say(&format!("waits for {}: deadlock", cycle.first().map(ChainLink::awaited).unwrap_or_default()));
            lines.push("None of them can proceed. Any one of these resolves the deadlock:".to_owned());
            for remedy in cycle.iter().flat_map(|link| remedies(link).into_iter().chain(cancel_awaited(link))) {
                let line = format!("  {remedy}");
                // The awaited item can also be a party.
                if !lines.contains(&line) {
                    lines.push(line);
                }
            }
        }
    }
    lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n")
}

fn usage(link: &ChainLink) -> String {
    let Some(limit) = &link.limit else { return String::new() };
    let rest = if limit.reserved {
        "; the rest is reserved for an earlier or more urgent request that needs more"
    } else {
        ""
    };
    if limit.limit == 0 {
        return format!(" (it admits nothing now{rest})");
    }
    format!(" ({} of {} in use{rest})", limit.used, limit.limit)
}

fn party(link: &ChainLink) -> Option<String> {
    let party = link.party.as_ref()?;
    let time = party.for_ms.map(|ms| format!(", for {}", human_ms(ms))).unwrap_or_default();
    let others = match link.others_stuck {
        0 => String::new(),
        1 => ", and 1 other that is stuck, too".to_owned(),
        others => format!(", and {others} others that are stuck, too"),
    };
    Some(format!("{party}{time}{others}"))
}

/// The command that ends a wait for a result.
fn cancel_awaited(link: &ChainLink) -> Option<String> {
    link.result_of.as_ref().map(|awaited| format!("willow item cancel {} {}", word(&awaited.queue), awaited.item))
}

/// Commands that resolve a deadlock at this link.
fn remedies(link: &ChainLink) -> Vec<String> {
    let Some(party) = link.party.as_ref().filter(|party| party.kind != PartyKind::FirstInLine) else {
        return Vec::new();
    };
    let cancel = party.queue.as_deref().zip(party.item);
    let cancel = cancel.map(|(queue, item)| format!("willow item cancel {} {item}", word(queue)));
    let force = link.lock.as_ref().map(|lock| format!("willow lock force-release {}", arguments(&lock.key_values)));
    let raise = link.limit.as_ref().filter(|_| cancel.is_none());
    let raise = raise.map(|limit| format!("allow more than {} under the rule {}", limit.limit, limit.rule_name));
    [cancel, force, raise].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn cancelling_the_awaited_item_resolves_a_deadlock() {
        let (parent, child) = ("0190163d-8694-739b-aea5-966c26f8ad98", "0190163d-8694-739b-aea5-966c26f8ad99");
        let link = json!({
            "limit": {"rule": parent, "rule_name": "one", "key_values": {"a": 1}, "used": 1, "limit": 1}, "others_stuck": 0,
            "result_of": {"queue": "q", "item": child, "key_values": {"a": 1}},
            "party": {"kind": "item", "queue": "q", "item": parent, "key_values": {"a": 1}}
        });
        let chain = serde_json::from_value(json!({"links": [link, link], "end": "circle", "back_to": 0})).unwrap();
        let remedies = format!("deadlock:\n  willow item cancel q {parent}\n  willow item cancel q {child}");
        assert!(text("a=1", &chain).ends_with(&remedies), "{}", text("a=1", &chain));
    }

    #[test]
    fn a_chain_reads_from_the_top() {
        let id = "0190163d-8694-739b-aea5-966c26f8ad99";
        let links = json!([
            {"limit": {"rule": id, "rule_name": "gpu", "key_values": {"pool": "a100"}, "used": 2, "limit": 2}, "others_stuck": 1,
             "party": {"kind": "item", "name": "worker-3", "queue": "builds", "item": id, "key_values": {"pool": "a100"}, "for_ms": 95000}},
            {"lock": {"id": id, "key_values": {"deploy": "prod"}}, "others_stuck": 0,
             "party": {"kind": "holder", "name": "ci-7\u{1b}[31m", "for_ms": 1200}},
        ]);
        let chain = |end: &str| serde_json::from_value(json!({"links": links, "end": end, "back_to": 0})).unwrap();
        expect![[r#"
            job=train waits for the limit gpu for pool=a100 (2 of 2 in use)
              ← worker-3 with the item pool=a100 of builds, for 1m 35s, and 1 other that is stuck, too
                waits for the lock deploy=prod
              ← ci-7\u{1b}[31m, for 1.2s
                waits for the limit gpu for pool=a100: deadlock
            None of them can proceed. Any one of these resolves the deadlock:
              willow item cancel builds 0190163d-8694-739b-aea5-966c26f8ad99
              willow lock force-release deploy=prod"#]]
        .assert_eq(&text("job=train", &chain("circle")));
        expect![[r#"
            job=train waits for the limit gpu for pool=a100 (2 of 2 in use)
              ← worker-3 with the item pool=a100 of builds, for 1m 35s, and 1 other that is stuck, too
                waits for the lock deploy=prod
              ← ci-7\u{1b}[31m, for 1.2s
                may wait, too: a request with this name waits, but does not declare the work it belongs to"#]]
        .assert_eq(&text("job=train", &chain("unlinked")));
    }
}
