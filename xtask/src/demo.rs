//! Runs the examples: a CI over a git history, and a cluster trace.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

use xshell::{Shell, cmd};

use crate::quick_build;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The git repository whose history is built
    #[arg(long, default_value = ".")]
    repo: PathBuf,
    /// Pods of a cluster trace
    #[arg(long, requires = "nodes")]
    pods: Option<PathBuf>,
    /// Nodes of a cluster trace
    #[arg(long, requires = "pods")]
    nodes: Option<PathBuf>,
    /// Run on three servers, and kill the leader this often, such as every `5s`
    #[arg(long)]
    kill_leader_every: Option<String>,
    /// Also print the builds of each branch and each runner
    #[arg(long)]
    tables: bool,
    /// Build with all optimizations. This takes more than twice as long, and pays off for large inputs
    #[arg(long)]
    release: bool,
}

/// Duration of a build while leaders are killed. All builds together then take longer than several leaders live.
const OUTLASTS_LEADERS_MS: &str = "500";

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let built = build(sh, arguments)?;
    let mut around = Vec::new();
    if let Some(every) = &arguments.kill_leader_every {
        let host = [format!("{built}/willow-chaos"), "host".into(), "--kill-leader-every".into(), every.clone()];
        around.extend(host);
    }
    let mut ci: Vec<&OsStr> = vec![OsStr::new("--repo"), arguments.repo.as_os_str()];
    if arguments.kill_leader_every.is_some() {
        ci.extend(["--build-ms", OUTLASTS_LEADERS_MS].map(OsStr::new));
    }
    ci.extend(arguments.tables.then_some(OsStr::new("--tables")));
    run_example(sh, &around, &format!("{built}/ci"), &ci)?;
    if let (Some(pods), Some(nodes)) = (&arguments.pods, &arguments.nodes) {
        let files = ["--pods".as_ref(), pods.as_os_str(), "--nodes".as_ref(), nodes.as_os_str()];
        run_example(sh, &around, &format!("{built}/cluster-trace"), &files)?;
    }
    eprintln!("\nNext: `{built}/willow dev` serves a console at http://127.0.0.1:7070");
    Ok(())
}

/// Builds the programs that this run needs, and returns their folder.
fn build(sh: &Shell, arguments: &Arguments) -> anyhow::Result<String> {
    let mut cargo = cmd!(sh, "cargo build --bin=willow --bin=ci");
    if arguments.pods.is_some() {
        cargo = cargo.arg("--bin=cluster-trace");
    }
    if arguments.kill_leader_every.is_some() {
        cargo = cargo.args(["--package=willow-chaos", "--bin=willow-chaos"]);
    }
    if arguments.release {
        cargo
            .args(["--release", "--package=willow", "--package=willow-examples"])
            .env("CARGO_INCREMENTAL", "0")
            .run()?;
        return Ok(format!("{}/release", target(sh)));
    }
    cargo.args(quick_build::options()).arg(quick_build::WITH_TEST_FEATURES).run()?;
    Ok(format!("{}/{}", target(sh), quick_build::PROFILE))
}

/// Runs a short version of the demo on a server of this program.
pub(crate) fn main_job(sh: &Shell, willow: &Path) -> anyhow::Result<()> {
    let profile = quick_build::PROFILE;
    let job =
        cmd!(sh, "cargo run --profile {profile} --package willow-examples --bin ci -- --commits 20 --willow {willow}");
    Ok(job.ignore_stdout().run()?)
}

/// Runs an example. `around` is a program that starts a cluster for it, if there is one.
fn run_example(sh: &Shell, around: &[String], program: &str, arguments: &[&OsStr]) -> anyhow::Result<()> {
    match around.split_first() {
        Some((host, flags)) => cmd!(sh, "{host} {flags...} {program} {arguments...}").run()?,
        None => cmd!(sh, "{program} {arguments...}").run()?,
    }
    Ok(())
}

/// The folder with cargo's build results.
pub(crate) fn target(sh: &Shell) -> String {
    sh.var("CARGO_TARGET_DIR").unwrap_or_else(|_| "target".into())
}

/// The absolute path of the program that `--willow` names. Without that option, this builds an optimized one.
pub(crate) fn release_willow(sh: &Shell, given: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(given) = given {
        anyhow::ensure!(
            given.is_file(),
            "--willow: {} is not a file; pass the path of a `willow` program",
            given.display()
        );
        return Ok(given.canonicalize()?);
    }
    cmd!(sh, "cargo build --release --package willow").run()?;
    Ok(sh.current_dir().join(target(sh)).join("release/willow"))
}

/// The program that `cargo build` makes.
pub(crate) fn willow(sh: &Shell) -> anyhow::Result<PathBuf> {
    let willow = sh.current_dir().join(target(sh)).join("debug/willow");
    anyhow::ensure!(willow.exists(), "{} is missing; run `cargo build` first", willow.display());
    Ok(willow)
}
