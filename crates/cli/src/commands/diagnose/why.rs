//! `willow why`, `willow lock why` and `willow deadlock`: who waits for whom.

use clap::Subcommand;
use serde::Serialize;
use willow_api::{
    Id,
    chain::{Chain, ChainEnd, ChainLink, PartyKind},
    channel::{ItemExplanation, Reason},
    item::ItemState,
};
use willow_client::Client;

use super::explain;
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
}

/// `willow why`
pub(crate) async fn of_item(client: &Client, queue: &str, id: Id, output: &Output) -> Result<(), Failure> {
    let items = client.queue(queue).items();
    let item = items.get(id).await?;
    let nothing = Chain { links: Vec::new(), end: ChainEnd::Works, back_to: None };
    let chain = if item.state == ItemState::Dead { nothing } else { items.chain(id).await? };
    let explanation = if item.state == ItemState::InFlight { None } else { Some(items.explain(id).await?) };
    if output.format() != Format::Table {
        return output.one(&Why { chain, explanation });
    }
    let who = match (item.state, &item.consumer) {
        (ItemState::InFlight, Some(consumer)) => format!("{consumer} has {}, and", item.key_values),
        (ItemState::InFlight, None) => format!("a worker has {}, and", item.key_values),
        _ if chain.links.is_empty() && chain.end == ChainEnd::Works => {
            eprintln!("it is not blocked by a lock or limit");
            return explain::item(client, queue, id, output).await;
        }
        _ if item.weight > 1 => format!("{}, with the weight {},", item.key_values, item.weight),
        _ => item.key_values.to_string(),
    };
    output.line(&text(&who, &chain))?;
    // The chain has one limit. If it has no holder, only the explanation says why it has no capacity.
    let has_holder = chain.links.first().is_some_and(|link| link.party.is_some());
    let is_news = |reason: &&Reason| match reason {
        Reason::Limited { denied_by } => denied_by.len() > 1 || !has_holder,
        Reason::NoConsumerMatches { .. } => false,
        _ => true,
    };
    let channel = explanation.and_then(|explanation| explanation.channel);
    let reasons = channel.iter().flat_map(|channel| &channel.reasons);
    explain::print_more(reasons.filter(is_news), queue, output)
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
            lines.extend(cycle.iter().flat_map(remedies).map(|remedy| format!("  {remedy}")));
        }
    }
    lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n")
}

fn usage(link: &ChainLink) -> String {
    link.limit.as_ref().map(|limit| format!(" ({} of {} in use)", limit.used, limit.limit)).unwrap_or_default()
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
