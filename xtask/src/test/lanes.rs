//! What each lane runs.

use clap::ValueEnum;
use xshell::{Shell, cmd};

use super::{name_filter, quick};
use crate::{clients, console, deploy, go, installs, java, proxies, setup, simulate, site, skip, tasks};

/// Each takes several seconds of CPU time.
const SEEDS: [&str; 2] = ["--seeds", "30"];

/// Property tests use the same cases each time, so that a change fails only for what it did. `cargo test` draws new ones.
const CASES: &str = "17";

/// The tests of the program, and of the packages that start it, as a filter of nextest. These lanes build the whole workspace and
/// then filter, because Cargo would compile each crate again for another set of packages, with their features.
const PROCESS: &str = "package(willow) | package(willow-bench) | package(willow-chaos) | package(willow-examples)";

/// Parts of the names of library tests that take many seconds each: random models, large states and simulated clusters.
const SLOW: &[&str] = &[
    "_model::",
    "tests::guarantees::",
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
    "node::scrub::tests::",
    "solo::tests::",
    "zone_tests::",
];

/// A part of the tests that can run on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Lane {
    /// The scripts of the state machine, the query engine, storage, the API, and real servers that are killed
    Quick,
    /// rustfmt
    Format,
    /// Clippy, on all code
    Lints,
    /// The other tests of all libraries and the repository conventions, except the slow tests
    Unit,
    /// Random models, large states and simulated clusters
    Slow,
    /// The `willow` program as real processes. Needs PostgreSQL
    Process,
    /// The console, in a browser. Needs Node.js and Chromium
    Console,
    /// The Python and TypeScript clients. Needs Python and Node.js
    Clients,
    /// How the four clients are installed from git. Needs Python, Node.js and Go
    Installs,
    /// The documentation site, and the commands on its pages. Uses what `console` and `clients` install
    Docs,
    /// 30 seeds of the simulator
    Sim,
    /// The conformance suite of the task layers. Needs Python, Node.js and Go
    Tasks,
    /// The Go client. Needs Go
    Go,
    /// The Kubernetes controllers. Needs Go
    Controllers,
    /// A Java client that is generated from the API document. Needs Java and Maven
    Java,
    /// The Helm charts, alerts, dashboard and runbook. Needs Go
    Deploy,
    /// Limits at nginx, Caddy, Traefik and Envoy. Needs apt, micromamba and Python
    Proxies,
    /// The guide to push delivery, with receivers in PHP and workerd. Needs apt and Node.js
    Push,
}

impl Lane {
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("no lane is hidden").get_name().to_owned()
    }

    /// Whether it uses what [`build_programs`] makes.
    pub(super) fn needs_programs(self) -> bool {
        !matches!(self, Self::Quick | Self::Format | Self::Lints | Self::Unit | Self::Slow | Self::Installs)
    }

    /// Whether it only computes, so that it can use the time in which other lanes wait for their servers.
    pub(super) fn is_background(self) -> bool {
        matches!(self, Self::Lints | Self::Sim)
    }

    pub(crate) fn run(self, sh: &Shell) -> anyhow::Result<()> {
        let _cases = sh.push_env("PROPTEST_RNG_SEED", CASES);
        let (slow, quick) = (name_filter(SLOW), quick::filter());
        match self {
            Self::Quick => quick::run(sh, SLOW),
            Self::Format => if_installed(sh, "fmt", &["--all", "--check"]),
            Self::Lints => lints(sh),
            Self::Unit => {
                nextest(sh, &format!("not ({PROCESS} | {slow} | {quick})"), 2)?;
                Ok(cmd!(sh, "cargo test --workspace --doc -- --quiet").run()?)
            }
            Self::Slow => nextest(sh, &format!("({slow}) - ({PROCESS})"), 1),
            Self::Process => {
                setup::postgres(sh)?;
                nextest(sh, &format!("({PROCESS}) - (({quick}) - ({slow}))"), 2)
            }
            Self::Console => console::test(sh),
            Self::Clients => clients::test(sh),
            Self::Installs => installs::test(sh),
            Self::Docs => site::test(sh),
            Self::Sim => simulate::run_built(sh, &SEEDS),
            Self::Tasks => tasks::test(sh, &[]),
            Self::Go => go::test_client(sh),
            Self::Controllers => go::test_controllers(sh),
            Self::Java => java::test(sh),
            Self::Deploy => deploy::test(sh),
            Self::Proxies => proxies::test(sh),
            Self::Push => site::test_receivers(sh),
        }
    }
}

/// Builds the programs and examples with the features of the tests, so that no library is compiled again. Unlike a release,
/// this `willow` contains the simulator's hooks. Nothing in it turns them on.
pub(super) fn build_programs(sh: &Shell) -> anyhow::Result<()> {
    Ok(cmd!(sh, "cargo build --workspace --bins --examples").run()?)
}

/// In `.ci/run`, Clippy is the compiler and warnings are errors. Then only what no test needs, such as benchmarks, is left to lint.
fn lints(sh: &Shell) -> anyhow::Result<()> {
    let has = |variable: &str, text: &str| sh.var(variable).is_ok_and(|value| value.contains(text));
    if has("RUSTC_WORKSPACE_WRAPPER", "clippy-driver") && has("RUSTFLAGS", "-D warnings") {
        return Ok(cmd!(sh, "cargo build --workspace --all-targets").run()?);
    }
    if_installed(sh, "clippy", &["--workspace", "--all-targets", "--", "-D", "warnings"])
}

/// Tests that wait for servers can have more threads than there are cores.
fn nextest(sh: &Shell, filter: &str, threads_per_core: usize) -> anyhow::Result<()> {
    setup::nextest(sh)?;
    let threads = format!("--test-threads={}", threads_per_core * std::thread::available_parallelism()?.get());
    Ok(cmd!(sh, "cargo nextest run --workspace --no-fail-fast {threads} --filterset {filter}").run()?)
}

/// Runs a command of cargo that not every toolchain has.
fn if_installed(sh: &Shell, tool: &str, arguments: &[&str]) -> anyhow::Result<()> {
    if cmd!(sh, "cargo {tool} --version").quiet().ignore_stderr().read().is_err() {
        skip::note(&format!("`cargo {tool}` is missing; `rustup component add clippy rustfmt` installs it"));
        return Ok(());
    }
    Ok(cmd!(sh, "cargo {tool} {arguments...}").run()?)
}
