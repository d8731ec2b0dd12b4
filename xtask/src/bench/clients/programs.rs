//! Installs and runs the programs in bench/clients.

use anyhow::{Context as _, ensure};
use xshell::{Shell, cmd};

use crate::setup;

const VENV: &str = "target/bench-clients/venv";
const GO_PROGRAM: &str = "target/bench-clients/go";
/// A program that waits for a lost job would never end.
const TIMEOUT: &str = "5m";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Language {
    Python,
    TypeScript,
    Go,
}

/// The result of one measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) per_second: f64,
    /// The client's CPU time per request or, for a worker, per job.
    pub(super) cpu_ms: f64,
}

impl Language {
    pub(super) const ALL: [Self; 3] = [Self::Python, Self::TypeScript, Self::Go];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Python => "python",
            Self::TypeScript => "typescript",
            Self::Go => "go",
        }
    }

    /// Installs the peers' libraries, and the client of this checkout.
    pub(super) fn install(self, sh: &Shell) -> anyhow::Result<()> {
        let install = || -> anyhow::Result<()> {
            match self {
                Self::Python => {
                    setup::venv(sh, VENV)?;
                    let peers = "bench/clients/python/requirements.txt";
                    cmd!(sh, "{VENV}/bin/pip install --quiet ./clients/python[tasks] --requirement {peers}").run()?;
                }
                Self::TypeScript => {
                    setup::node_modules(sh, "clients/typescript")?;
                    cmd!(sh, "npm run --silent --prefix clients/typescript build").run()?;
                    setup::node_modules(sh, "bench/clients/typescript")?;
                }
                Self::Go => cmd!(sh, "go build -C bench/clients/go -o ../../../{GO_PROGRAM} .").run()?,
            }
            Ok(())
        };
        install().with_context(|| format!("cannot install the {self:?} benchmark; --only selects other languages"))
    }

    pub(super) fn measure(self, sh: &Shell, system: &str, job: &str, url: &str, count: u32) -> anyhow::Result<Sample> {
        let (python, count) = (format!("{VENV}/bin/python"), count.to_string());
        let program: &[&str] = match self {
            Self::Python => &[&python, "bench/clients/python/main.py"],
            Self::TypeScript => &["node", "bench/clients/typescript/main.mjs"],
            Self::Go => &[GO_PROGRAM],
        };
        let command = cmd!(sh, "timeout --verbose --kill-after 5s {TIMEOUT} {program...}");
        let arguments = ["--system", system, "--job", job, "--url", url, "--count", &count];
        let output = command.args(arguments).ignore_status().output()?;
        ensure!(output.status.success(), "{}\n{}", output.status, String::from_utf8_lossy(&output.stderr));
        let printed = String::from_utf8_lossy(&output.stdout);
        parse(&printed)
            .with_context(|| format!("expected JSON with per_second and cpu_ms_per_call, but got: {printed}"))
    }
}

/// Libraries may print lines of their own.
fn parse(printed: &str) -> Option<Sample> {
    printed.lines().rev().find_map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).ok()?;
        Some(Sample { per_second: line["per_second"].as_f64()?, cpu_ms: line["cpu_ms_per_call"].as_f64()? })
    })
}
