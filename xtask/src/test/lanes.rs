//! What each lane runs.

use clap::ValueEnum;
use xshell::{Shell, cmd};

use crate::{clients, console, deploy, go, java, proxies, setup, simulate, site, skip};

/// Takes two or three minutes on two cores, after the simulation was compiled.
const SEEDS: &str = "50";

/// Property tests use the same cases each time, so that a change fails only for what it did. `cargo test` draws new ones.
const CASES: &str = "17";

/// The program, and the packages that start it. Cargo unifies the features of the packages in one command. So these are built
/// apart from the libraries, whose tests switch on the features of the simulator.
pub(crate) const PROGRAM_PACKAGES: [&str; 4] =
    ["--package=willow", "--package=willow-bench", "--package=willow-chaos", "--package=willow-examples"];

/// Parts of the names of library tests that take many seconds each: random models, large states and simulated clusters.
const SLOW: &[&str] = &[
    "_model::",
    "tests::placement::",
    "work::",
    "queue::shares::",
    "queue::starvation::",
    "backups::tests::",
    "distance_tests::",
    "clock_tests::",
    "isolate::tests::",
    "membership_tests::",
    "partitions::tests::",
    "tests::partitions::",
    "repair::tests::",
    "solo::tests::",
    "zone_tests::",
];

/// A part of the tests that can run on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Lane {
    /// rustfmt
    Format,
    /// Clippy, on all code
    Lints,
    /// The tests of all libraries and the repository conventions, except the slow tests
    Unit,
    /// Random models, large states and simulated clusters
    Slow,
    /// The `willow` program as real processes. Needs PostgreSQL
    Process,
    /// The console, in a browser. Needs Node.js and Chromium
    Console,
    /// The Python and TypeScript clients, and how clients are installed. Needs Python and Node.js
    Clients,
    /// The documentation site, and the commands on its pages. Uses what `console` and `clients` install
    Docs,
    /// 50 seeds of the simulator
    Sim,
    /// The Go client and the Kubernetes controllers. Needs Go
    Go,
    /// A Java client that is generated from the API document. Needs Java and Maven
    Java,
    /// The Helm charts, alerts, dashboard and runbook. Needs Go
    Deploy,
    /// Limits at nginx, Caddy and Traefik, and over Envoy's protocol. Needs apt, micromamba and Python
    Proxies,
}

impl Lane {
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("no lane is hidden").get_name().to_owned()
    }

    /// Whether it uses the program that [`build_program`] makes.
    pub(super) fn needs_program(self) -> bool {
        matches!(
            self,
            Self::Console | Self::Clients | Self::Docs | Self::Go | Self::Java | Self::Deploy | Self::Proxies
        )
    }

    pub(crate) fn run(self, sh: &Shell) -> anyhow::Result<()> {
        let _cases = sh.push_env("PROPTEST_RNG_SEED", CASES);
        let mut libraries = vec!["--workspace".to_owned()];
        libraries.extend(PROGRAM_PACKAGES.map(|package| package.replace("--package", "--exclude")));
        // Many tests wait for servers, so there can be more of them than cores.
        let threads = format!("--test-threads={}", 2 * std::thread::available_parallelism()?.get());
        match self {
            Self::Format => if_installed(sh, "fmt", &["--all", "--check"]),
            Self::Lints => if_installed(sh, "clippy", &["--workspace", "--all-targets", "--", "-D", "warnings"]),
            Self::Unit => {
                let skipped = SLOW.iter().map(|name| format!("--skip={name}"));
                Ok(cmd!(sh, "cargo test {libraries...} --no-fail-fast -- --quiet {threads} {skipped...}").run()?)
            }
            Self::Slow => {
                setup::nextest(sh)?;
                Ok(cmd!(sh, "cargo nextest run {libraries...} --no-fail-fast {SLOW...}").run()?)
            }
            Self::Process => {
                setup::nextest(sh)?;
                setup::postgres(sh)?;
                cmd!(sh, "cargo nextest run {PROGRAM_PACKAGES...} --no-fail-fast {threads}").run()?;
                Ok(cmd!(sh, "cargo test {PROGRAM_PACKAGES...} --doc").run()?)
            }
            Self::Console => console::test(sh),
            Self::Clients => clients::test(sh),
            Self::Docs => site::test(sh),
            Self::Sim => simulate::run(sh, &["--seeds", SEEDS]),
            Self::Go => go::test(sh),
            Self::Java => java::test(sh),
            Self::Deploy => deploy::test(sh),
            Self::Proxies => proxies::test(sh),
        }
    }
}

/// Builds `willow` and the examples, with the same features as the lane `process`.
pub(super) fn build_program(sh: &Shell) -> anyhow::Result<()> {
    Ok(cmd!(sh, "cargo build {PROGRAM_PACKAGES...} --bins --examples").run()?)
}

/// Runs a command of cargo that not every toolchain has.
fn if_installed(sh: &Shell, tool: &str, arguments: &[&str]) -> anyhow::Result<()> {
    if cmd!(sh, "cargo {tool} --version").quiet().ignore_stderr().read().is_err() {
        skip::note(&format!("`cargo {tool}` is missing; `rustup component add clippy rustfmt` installs it"));
        return Ok(());
    }
    Ok(cmd!(sh, "cargo {tool} {arguments...}").run()?)
}
