//! Tests the shipped alert rules with a real Prometheus against clusters that are really broken.
//!
//! Each scenario has a cluster of its own, and all run at the same time. One Prometheus scrapes them, and tells them apart by the
//! label `namespace`, as in Kubernetes.

mod prometheus;
mod scenarios;

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    panic::resume_unwind,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use xshell::Shell;

use crate::setup;
use prometheus::{Prometheus, SCRAPE_INTERVAL};
use scenarios::{Expected, SCENARIOS, Scenario, Subject};

/// An outage must page within this time.
const PAGE_WITHIN: Duration = Duration::from_secs(120);
/// How long a new cluster may take to look healthy, even on a busy machine.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Run only the scenarios whose names contain one of these texts
    scenarios: Vec<String>,
    /// The program to test
    #[arg(long, value_name = "PROGRAM", default_value = "target/debug/willow")]
    willow: PathBuf,
}

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let is_chosen = |scenario: &&Scenario| {
        arguments.scenarios.is_empty() || arguments.scenarios.iter().any(|text| scenario.name.contains(text))
    };
    let chosen: Vec<&Scenario> = SCENARIOS.iter().filter(is_chosen).collect();
    let names: Vec<&str> = SCENARIOS.iter().map(|scenario| scenario.name).collect();
    ensure!(!chosen.is_empty(), "no scenario has such a name; choose from {}", names.join(", "));
    let (root, program) = (sh.current_dir(), setup::prometheus(sh, "prometheus")?);
    let willow = root.join(&arguments.willow);
    ensure!(willow.exists(), "{} does not exist; run `cargo build` first", willow.display());
    let willow = launcher(sh, &willow)?;

    eprintln!("starting {} clusters", chosen.len());
    let subjects = concurrently(chosen, |scenario| start(&willow, scenario));
    let subjects = subjects.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    let targets: Vec<_> = subjects.iter().map(|(scenario, subject)| (scenario.name, subject.addresses())).collect();
    let prometheus = Prometheus::start(&program, &root.join("deploy/prometheus/willow.rules.yaml"), &targets)?;
    let passed = concurrently(subjects, |(scenario, mut subject)| {
        let result = check(scenario, &mut subject, &prometheus);
        match &result {
            Ok(seen) => eprintln!("ok      {:<28}{seen}", scenario.name),
            Err(error) => eprintln!("FAILED  {:<28}{error:#}", scenario.name),
        }
        result.is_ok()
    });
    let failed = passed.iter().filter(|has_passed| !**has_passed).count();
    ensure!(failed == 0, "{failed} of {} scenarios failed", passed.len());
    Ok(())
}

/// A script that runs `willow`, so that a write beyond the limit on file sizes fails instead of ending the process.
fn launcher(sh: &Shell, willow: &Path) -> anyhow::Result<PathBuf> {
    let script = sh.current_dir().join("target/alerts/willow");
    sh.write_file(&script, format!("#!/bin/sh\ntrap '' XFSZ\nexec '{}' \"$@\"\n", willow.display()))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

fn start<'a>(willow: &Path, scenario: &'a Scenario) -> anyhow::Result<(&'a Scenario, Subject)> {
    Ok((scenario, Subject::start(willow, scenario).with_context(|| format!("start the cluster of {}", scenario.name))?))
}

fn concurrently<T: Send, R: Send>(inputs: Vec<T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = inputs.into_iter().map(|input| scope.spawn(|| work(input))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}

/// Returns what Prometheus has seen.
fn check(scenario: &Scenario, subject: &mut Subject, prometheus: &Prometheus) -> anyhow::Result<String> {
    let own = format!(r#"namespace="{}""#, scenario.name);
    let has = |query: &str| anyhow::Ok(!prometheus.query(query)?.is_empty());
    let alerts = |selector: &str| prometheus.alert_names(&format!("ALERTS{{{own}, {selector}}}"));
    let pages = || {
        prometheus
            .alert_names(&format!(r#"count_over_time(ALERTS{{{own}, severity="critical", alertstate="firing"}}[1h])"#))
    };

    // An alert that is pending already would get a head start.
    let all_ready = format!("sum(willow_node_ready{{{own}}}) == {}", scenario.nodes);
    let is_healthy = || Ok(has(&all_ready)? && alerts(r#"alertname=~".*Unavailable|.*Replicated|.*Gone""#)?.is_empty());
    ensure!(within(SETTLE_TIMEOUT, is_healthy)?, "the new cluster does not look healthy: {:?}", alerts("")?);
    ensure!(pages()?.is_empty(), "the healthy cluster has paged: {:?}", pages()?);

    let began = Instant::now();
    (scenario.act)(subject)?;
    let quiet = match scenario.expected {
        Expected::Page(alert) => {
            let has_paged = || Ok(pages()?.contains(alert));
            if !within(PAGE_WITHIN.saturating_sub(began.elapsed()), has_paged)? {
                bail!("{alert} has not fired within {PAGE_WITHIN:?}; pending or firing: {:?}", alerts("")?);
            }
            return Ok(format!("{alert} paged after {} s", began.elapsed().as_secs()));
        }
        Expected::Warnings(warnings) => warnings,
    };
    within(PAGE_WITHIN, || Ok(!pages()?.is_empty()))?;
    ensure!(pages()?.is_empty(), "it has paged: {:?}", pages()?);
    // Warnings wait for minutes before they fire. The unit tests of the rules cover that.
    let active = alerts(r#"alertname=~"WillowMemberGone|WillowGroupUnderReplicated""#)?;
    ensure!(active.iter().eq(quiet), "expected the warnings {quiet:?}, but these are pending or firing: {active:?}");
    Ok(format!("nobody was paged in {} s; warnings: {active:?}", began.elapsed().as_secs()))
}

/// Whether `is_done` becomes true within this time.
fn within(limit: Duration, mut is_done: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<bool> {
    let deadline = Instant::now() + limit;
    while Instant::now() < deadline {
        if is_done()? {
            return Ok(true);
        }
        thread::sleep(SCRAPE_INTERVAL / 10);
    }
    Ok(false)
}
