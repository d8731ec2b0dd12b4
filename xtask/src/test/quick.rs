//! The lane `quick`: the tests that show that Willow works. It starts the test programs itself, so that it needs no nextest.

use std::{
    io::{Read as _, Write as _},
    process::{Command, Stdio},
};

use anyhow::{Context as _, ensure};
use cargo_metadata::{Artifact, Message};
use xshell::{Shell, cmd};

use crate::quick_build;

/// If this variable is set, the lane uses the build of the other lanes instead of the demo's.
pub(super) const FULL_BUILD: &str = "WILLOW_FULL_BUILD";

/// Some tests of one test program.
struct Suite {
    title: &'static str,
    package: &'static str,
    /// The name of an integration test, or `None` for the unit tests of the library.
    target: Option<&'static str>,
    /// Parts of the names of its tests. Empty for all of them.
    only: &'static [&'static str],
}

const SUITES: &[Suite] = &[
    Suite {
        title: "the scripts of the state machine",
        package: "willow-core",
        target: Some("it"),
        only: &["scripts::"],
    },
    Suite { title: "the query engine", package: "willow-query", target: None, only: &[] },
    Suite { title: "storage", package: "willow-storage", target: None, only: &[] },
    Suite { title: "storage, with crashes and damage", package: "willow-storage", target: Some("it"), only: &[] },
    Suite { title: "the API", package: "willow-server", target: None, only: &[] },
    Suite { title: "the demo's check", package: "willow-examples", target: None, only: &[] },
    Suite {
        title: "real servers, with kill -9 and failover",
        package: "willow",
        target: Some("it"),
        only: &[
            "process::commands_speak_to_a_real_server",
            "process::kill_dash_nine_loses_nothing_acknowledged",
            "process::a_call_that_waits_outlasts_a_restart_of_its_server",
            "cluster::three_nodes_outlive_their_leader_and_take_in_another",
            "cluster::every_waiter_gets_its_turn_when_the_leader_dies",
        ],
    },
];

/// The suites as a filter of nextest, so that other lanes can leave them out. It includes their slow tests.
pub(super) fn filter() -> String {
    let of_suite = |suite: &Suite| {
        let target = suite.target.map(|name| format!("::{name}")).unwrap_or_default();
        let tests = if suite.only.is_empty() { "all()".to_owned() } else { super::name_filter(suite.only) };
        format!("(binary_id(={}{target}) & ({tests}))", suite.package)
    };
    SUITES.iter().map(of_suite).collect::<Vec<_>>().join(" | ")
}

/// `slow` has parts of the names of the tests that another lane runs.
pub(super) fn run(sh: &Shell, slow: &[&str]) -> anyhow::Result<()> {
    let programs = build(sh)?;
    let mut counts = Vec::new();
    for suite in SUITES {
        let program = programs.iter().find(|program| suite.is_in(program));
        let program = program.with_context(|| format!("Cargo has built no tests for {}", suite.title))?;
        counts.push(suite.run(sh, program, slow)?);
    }
    for (suite, Count { passed, failed }) in SUITES.iter().zip(&counts) {
        let failures = if *failed == 0 { String::new() } else { format!(", {failed} FAILED") };
        eprintln!("{:<42} {passed:>4} passed{failures}", suite.title);
    }
    let passed: usize = counts.iter().map(|count| count.passed).sum();
    let failed: usize = counts.iter().map(|count| count.failed).sum();
    eprintln!("\n{passed} passed, {failed} failed");
    ensure!(failed == 0, "not all quick tests have passed");
    Ok(())
}

/// Builds the test programs.
fn build(sh: &Shell) -> anyhow::Result<Vec<Artifact>> {
    let cargo = || cmd!(sh, "cargo test --no-run --message-format=json-render-diagnostics");
    let messages = if sh.var_os(FULL_BUILD).is_some() {
        cargo().arg("--workspace").read()?
    } else {
        let quick = || cargo().args(quick_build::options());
        [quick().arg("--lib").read()?, quick().args(["--package=willow-core", "--test=it"]).read()?].join("\n")
    };
    let mut programs = Vec::new();
    for message in Message::parse_stream(messages.as_bytes()) {
        match message? {
            Message::CompilerArtifact(artifact) if artifact.profile.test => programs.push(artifact),
            _ => {}
        }
    }
    Ok(programs)
}

impl Suite {
    fn is_in(&self, program: &Artifact) -> bool {
        let is_target = self.target.map_or_else(|| program.target.is_lib(), |name| program.target.name == name);
        is_target && program.package_id.repr.contains(&format!("#{}@", self.package))
    }

    fn run(&self, sh: &Shell, program: &Artifact, slow: &[&str]) -> anyhow::Result<Count> {
        eprint!("Testing {}", self.title);
        let path = program.executable.as_ref().context("a test has a program")?;
        let folder = program.manifest_path.parent().context("a manifest is in a folder")?;
        // Many tests wait for a server.
        let threads = format!("--test-threads={}", 2 * std::thread::available_parallelism()?.get());
        let skipped = slow.iter().map(|name| format!("--skip={name}"));
        let mut command = Command::from(cmd!(sh, "{path} --quiet {threads} {skipped...}").args(self.only));
        let output = show_and_capture(command.current_dir(folder).env("CARGO_MANIFEST_DIR", folder))?;
        let count = Count::parse(&output).with_context(|| format!("the tests of {} have crashed", self.title))?;
        let is_complete = count.passed + count.failed >= self.only.len().max(1);
        ensure!(is_complete, "tests of {} are missing; update SUITES in {}", self.title, file!());
        Ok(count)
    }
}

/// Runs a command, and shows its output while it arrives.
fn show_and_capture(command: &mut Command) -> anyhow::Result<String> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut pipe = child.stdout.take().context("it has a pipe")?;
    let (mut output, mut buffer) = (Vec::new(), [0; 4096]);
    while let length @ 1.. = pipe.read(&mut buffer)? {
        std::io::stderr().write_all(&buffer[..length])?;
        output.extend_from_slice(&buffer[..length]);
    }
    let status = child.wait()?;
    ensure!(status.code().is_some(), "{} has ended with {status}", command.get_program().display());
    Ok(String::from_utf8_lossy(&output).into_owned())
}

#[derive(Debug, PartialEq, Eq)]
struct Count {
    passed: usize,
    failed: usize,
}

impl Count {
    /// Reads the last line of a test program.
    fn parse(output: &str) -> Option<Self> {
        let result = output.trim_end().lines().last()?.strip_prefix("test result: ")?;
        let number = |word: &str| result.split_once(word)?.0.rsplit(' ').next()?.parse().ok();
        Some(Self { passed: number(" passed;")?, failed: number(" failed;")? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_line_counts() {
        let of_child = "test result: ok. 9 passed; 0 failed; 0 ignored\n";
        let output = format!("{of_child}\ntest result: FAILED. 12 passed; 1 failed; 0 ignored\n\n");
        assert_eq!(Count::parse(&output), Some(Count { passed: 12, failed: 1 }));
        assert_eq!(Count::parse(&format!("{of_child}....")), None);
    }
}
