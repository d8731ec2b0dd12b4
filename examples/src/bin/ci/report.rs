//! What the demo prints. Without [`tables`], it fits a terminal of 80 columns and 24 lines.

use std::collections::BTreeMap;

use anyhow::ensure;
use willow_api::limiter::ExplainRequest;
use willow_client::Client;
use willow_examples::{
    print, table,
    timeline::{Span, peaks},
};
use willow_model::{KeyValues, Origin};

use crate::{Done, QUEUE};

const QUERY: &str = r#"os = "mac" order by branch desc, commit limit 3"#;

/// Prints a title, with these lines beside it.
fn section(title: &str, lines: impl IntoIterator<Item = String>) {
    let lines: Vec<String> = lines.into_iter().collect();
    let text = if lines.is_empty() { "nothing".to_owned() } else { lines.join(&format!("\n{:11}", "")) };
    print(format_args!("\n{title:11}{text}"));
}

/// Prints how many builds ran, and how many at once.
pub(crate) fn summary(done: &[Done], main: &str) {
    let (on_main, others): (Vec<Span>, Vec<Span>) =
        done.iter().map(|done| done.span.clone()).partition(|span| span.group == main);
    let peak = |spans: &[Span]| peaks(spans).into_values().max().unwrap_or(0);
    let lines = [
        format!("{} builds on {main}: up to {} at once (no limit)", on_main.len(), peak(&on_main)),
        format!("{} builds on other branches: up to {} at once per branch (limit 1)", others.len(), peak(&others)),
    ];
    section("Ran", lines);
}

pub(crate) fn held_back(builds_by_rule: &BTreeMap<String, usize>) {
    section("Held back", builds_by_rule.iter().map(|(rule, builds)| format!("{builds} builds by the rule {rule}")));
}

/// Asks the server whether a Windows build could start on a branch other than `main`.
pub(crate) async fn dry_run(client: &Client, main: &str) -> anyhow::Result<()> {
    let branch = if main == "fix" { "dev" } else { "fix" };
    let build = format!("_willow_queue_name={QUEUE} branch={branch} os=windows");
    let key_values = KeyValues::parse(Origin::Probe, &build)?.into();
    let request = ExplainRequest { key_values, amount: None, rules: Vec::new(), costs: Default::default() };
    let answer = client.rules().explain(&request).await?;
    ensure!(!answer.allowed, "a dry run allows a forbidden build");
    let denials =
        answer.denied_by.iter().map(|by| format!("  denied by the rule {} (limit {})", by.rule_name, by.limit));
    section("Dry run", [format!("willow limit explain {build}")].into_iter().chain(denials));
    Ok(())
}

/// Finds some of the builds that still wait.
pub(crate) async fn ordered_query(client: &Client) -> anyhow::Result<()> {
    let page = client.queue(QUEUE).items().query(&QUERY.parse()?).await?;
    let builds = page.items.iter().map(|item| format!("  {}", item.key_values));
    section("Query", [format!("waiting builds with {QUERY}")].into_iter().chain(builds));
    Ok(())
}

/// Prints which builds ran where.
pub(crate) fn tables(done: &[Done], main: &str) {
    let spans: Vec<Span> = done.iter().map(|done| done.span.clone()).collect();
    let peaks = peaks(&spans);
    let mut branches: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    let mut runners: BTreeMap<&str, usize> = BTreeMap::new();
    for done in done {
        *branches.entry(&done.build.branch).or_default().entry(done.build.os).or_default() += 1;
        *runners.entry(&done.runner).or_default() += 1;
    }
    let mut rows = table(["branch", "limit", "linux", "windows", "mac", "most at once"]);
    for (branch, systems) in branches {
        let limit = if branch == main { "unlimited" } else { "1" };
        let count = |os| systems.get(os).copied().unwrap_or(0).to_string();
        let peak = peaks.get(branch).copied().unwrap_or(0).to_string();
        rows.add_row([branch.to_owned(), limit.into(), count("linux"), count("windows"), count("mac"), peak]);
    }
    print(format_args!("\nBuilds that ran, by branch and system. `limit` is how many of a branch may run at once:"));
    print(rows);
    let mut rows = table(["runner", "builds"]);
    for (runner, count) in runners {
        rows.add_row([runner.to_owned(), count.to_string()]);
    }
    print("\nWho ran them:");
    print(rows);
}
