//! `willow whatif`: the past again, with another limit, another share, or other workers.

use std::time::Duration;

use clap::{ArgGroup, Subcommand};
use willow_api::{
    forecast::{WhatIfGroup, WhatIfLimit, WhatIfReply, WhatIfRequest, WhatIfShare, WhatIfWorkers},
    limiter::Limit,
};
use willow_client::Client;
use willow_model::{Value, reserved::QUEUE_NAME};

use crate::{
    args::{duration, limit, ms, pattern},
    output::{Format, Output, failure::Failure, human_ms, printable},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Simulate a different limit for a rule, such as: willow whatif rule gpu --limit 6 --since 24h
    Rule {
        /// The rule's name or id
        rule: String,
        /// Limit per bucket: a number, or unlimited
        #[arg(long, value_parser = limit)]
        limit: Limit,
        #[command(flatten)]
        of: OfRule,
    },
    /// Simulate a different limit for an override
    Override {
        /// The rule's name or id
        rule: String,
        /// The override's name or id
        name: String,
        /// Limit per bucket: a number, or unlimited
        #[arg(long, value_parser = limit)]
        limit: Limit,
        #[command(flatten)]
        of: OfRule,
    },
    /// Simulate a new share or a different guarantee, such as: willow whatif share gpu team=search --guarantee 2
    Share {
        /// The rule's name or id
        rule: String,
        /// Key values of the tenant
        #[arg(required = true, value_name = "KEY=VALUE")]
        key_values: Vec<String>,
        /// Guaranteed part of the limit; 0 removes the share
        #[arg(long)]
        guarantee: u64,
        #[command(flatten)]
        of: OfRule,
    },
    /// Simulate more or fewer workers, such as: willow whatif workers builds --add 2
    #[command(group(ArgGroup::new("how_many").required(true)))]
    Workers {
        /// Queue name
        queue: String,
        /// Number of worker slots to add; a slot processes one item at a time
        #[arg(long, group = "how_many", value_parser = clap::value_parser!(i32).range(0..))]
        add: Option<i32>,
        /// Number of worker slots to remove
        #[arg(long, group = "how_many", value_parser = clap::value_parser!(i32).range(0..))]
        remove: Option<i32>,
        /// Total number of worker slots
        #[arg(long, group = "how_many")]
        places: Option<u32>,
        /// Only workers that request the same work as this one, given by its name in the history
        #[arg(long, value_name = "CONSUMER")]
        like: Option<String>,
        #[command(flatten)]
        shown: Shown,
    },
}

/// What to play for a change of a rule.
#[derive(clap::Args)]
pub(crate) struct OfRule {
    /// Queue to simulate [default: all whose history has work under the rule]
    #[arg(long)]
    queue: Option<String>,
    #[command(flatten)]
    shown: Shown,
}

/// What an answer shows.
#[derive(clap::Args)]
pub(crate) struct Shown {
    /// Start the simulation this long ago, such as 24h [default: the start of the history]
    #[arg(long, value_parser = duration)]
    since: Option<Duration>,
    /// Group the work by this key; can be repeated [default: the keys of the rule]
    #[arg(long)]
    by: Vec<String>,
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let reply = client.queues().what_if(&request(verb)?).await?;
    if output.format() != Format::Table {
        return output.one(&reply);
    }
    let (headings, rows) = table(&reply);
    output.line(&summary(&reply))?;
    output.table(&reply, &headings, rows)?;
    for gap in &reply.gaps {
        eprintln!("note: {}", printable(&gap.detail));
    }
    Ok(())
}

fn request(verb: Verb) -> Result<WhatIfRequest, Failure> {
    let mut request = WhatIfRequest::default();
    let OfRule { queue, shown } = match verb {
        Verb::Rule { rule, limit, of } => {
            request.limits.push(WhatIfLimit { rule, override_: None, limit });
            of
        }
        Verb::Override { rule, name, limit, of } => {
            request.limits.push(WhatIfLimit { rule, override_: Some(name), limit });
            of
        }
        Verb::Share { rule, key_values, guarantee, of } => {
            request.shares.push(WhatIfShare { rule, key_values: pattern(&key_values)?.into(), guarantee });
            of
        }
        Verb::Workers { queue, add, remove, places, like, shown } => {
            request.workers.push(WhatIfWorkers { add: add.or_else(|| remove.map(|fewer| -fewer)), places, like });
            OfRule { queue: Some(queue), shown }
        }
    };
    let group_by = Some(shown.by).filter(|keys| !keys.is_empty());
    Ok(WhatIfRequest { queue, since_ms: shown.since.map(ms), group_by, ..request })
}

/// What was played, and how well the play without changes fits.
fn summary(reply: &WhatIfReply) -> String {
    let queues = reply.queues.iter().map(|queue| {
        let name = printable(&queue.name);
        match (queue.places, queue.changed_places) {
            (1, 1) => format!("{name} (1 slot)"),
            (before, after) if before == after => format!("{name} ({before} slots)"),
            (before, after) => format!("{name} ({before} → {after} slots)"),
        }
    });
    format!(
        "The last {} of {}: waits as they were → with the change.\nSimulated without it, the average is {}.\n",
        rough(reply.since_ms),
        queues.collect::<Vec<_>>().join(", "),
        rough(reply.total.unchanged.mean_ms),
    )
}

fn table(reply: &WhatIfReply) -> (Vec<String>, Vec<Vec<String>>) {
    let keys = reply.group_by.iter().map(|key| if key == QUEUE_NAME { "queue" } else { key });
    let figures = ["attempts", "average", "median", "90%", "longest", "still_waiting"];
    let headings = keys.chain(figures).map(printable).collect();
    let row = |group: &WhatIfGroup, absent: &str| {
        let value = |key: &String| match group.values.get(key) {
            None => absent.to_owned(),
            Some(Value::String(text)) => text.to_string(),
            Some(value) => value.to_string(),
        };
        let WhatIfGroup { count, real, changed, .. } = group;
        let times = [
            (real.mean_ms, changed.mean_ms),
            (real.median_ms, changed.median_ms),
            (real.p90_ms, changed.p90_ms),
            (real.max_ms, changed.max_ms),
        ];
        let times = times.map(|(before, after)| format!("{} → {}", rough(before), rough(after)));
        let waiting = format!("{} → {}", real.still_waiting, changed.still_waiting);
        reply.group_by.iter().map(value).chain([count.to_string()]).chain(times).chain([waiting]).collect()
    };
    // Without keys, the only group is the total.
    let groups = reply.groups.iter().filter(|_| !reply.group_by.is_empty());
    (headings, groups.map(|group| row(group, "-")).chain([row(&reply.total, "(all)")]).collect())
}

/// A duration with no more digits than a play can know.
fn rough(ms: u64) -> String {
    if (86_400_000..3 * 86_400_000).contains(&ms) {
        return format!("{}h", (ms + 1_800_000) / 3_600_000);
    }
    let unit_ms = match ms {
        0..1000 => 1,
        1000..10_000 => 100,
        10_000..600_000 => 1000,
        600_000..86_400_000 => 60_000,
        _ => 3_600_000,
    };
    human_ms((ms + unit_ms / 2) / unit_ms * unit_ms)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn waits_are_shown_as_they_were_and_with_the_change() {
        let waits = |ms: u64| json!({"mean_ms": ms, "median_ms": ms / 2, "p90_ms": 3 * ms, "max_ms": 9 * ms, "still_waiting": 0});
        let group = |values| json!({"values": values, "count": 31, "real": waits(95_321), "unchanged": waits(94_000), "changed": waits(1234)});
        let reply = json!({
            "since_ms": 86_400_000, "queues": [{"name": "builds", "places": 4, "changed_places": 6}], "gaps": [],
            "group_by": ["repo"], "groups": [group(json!({"repo": "shop"}))], "total": group(json!({})),
        });
        let reply: WhatIfReply = serde_json::from_value(reply).unwrap();
        let (headings, rows) = table(&reply);
        let lines: Vec<String> = std::iter::once(headings).chain(rows).map(|row| row.join(" | ")).collect();
        expect![[r"
            The last 24h of builds (4 → 6 slots): waits as they were → with the change.
            Simulated without it, the average is 1m 34s.
            repo | attempts | average | median | 90% | longest | still_waiting
            shop | 31 | 1m 35s → 1.2s | 48s → 617ms | 4m 46s → 3.7s | 14m → 11s | 0 → 0
            (all) | 31 | 1m 35s → 1.2s | 48s → 617ms | 4m 46s → 3.7s | 14m → 11s | 0 → 0"]]
        .assert_eq(&(summary(&reply) + &lines.join("\n")));
    }
}
