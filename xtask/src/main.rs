//! Every task of this repository in one place: `cargo xtask <task>`.

mod alerts;
mod bench;
mod chaos;
mod clients;
mod console;
mod demo;
mod deploy;
mod dist;
mod fuzz_api;
mod fuzz_http;
mod go;
mod installs;
mod instructions;
mod java;
mod keycloak;
mod kubernetes;
mod packages;
#[cfg(test)]
mod promises;
mod proxies;
mod quick_build;
mod release;
mod s3;
mod setup;
mod simulate;
mod site;
mod skip;
mod tasks;
mod test;
mod tidy;
mod try_upgrade;
mod version;

use std::{os::unix::process::CommandExt as _, process::Command};

use clap::{Parser, Subcommand};
use xshell::Shell;

#[derive(Parser)]
#[command(about = "Every task of the Willow repository")]
struct Args {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Install what the tests need, and with --peers also what the benchmarks need
    Setup {
        /// Also install the servers that benchmarks compare Willow with
        #[arg(long)]
        peers: bool,
    },
    /// Benchmarks; `cargo xtask bench --help` lists them
    Bench {
        #[command(subcommand)]
        bench: bench::Bench,
    },
    /// Run a CI over a git history on a temporary server, and with --pods and --nodes also a cluster trace
    Demo(demo::Arguments),
    /// Run schemathesis against a temporary server: no 5xx, and no response that the OpenAPI document does not describe
    FuzzApi {
        /// Examples per operation
        #[arg(long, default_value_t = 50)]
        examples: u32,
    },
    /// Look for requests that the fast path and hyper read differently. Needs a C++ compiler
    FuzzHttp {
        /// How long to look
        #[arg(long, default_value_t = 60)]
        seconds: u32,
    },
    /// Simulate whole clusters in one process, from seeds, with faults and checkers
    Simulate(simulate::Arguments),
    /// Run three real servers under load, kill, pause and disconnect them, and check what their clients saw
    Chaos(chaos::Arguments),
    /// Run real proxies as gateways that enforce limits, and as reverse proxies in front of Willow. Run `cargo build` first
    Proxies(proxies::Arguments),
    /// Run the recipe of docs/operating/login.md against a real Keycloak, and log in. Needs Java, Maven and curl. Run `cargo build` first
    Keycloak(keycloak::Arguments),
    /// Test the storage of backups against a real S3-compatible server. Needs micromamba
    S3,
    /// Walk through pages for minutes, while a tenth of the resources changes per (simulated) second
    SoakPages,
    /// Rebuild the console, and test it in a browser. Run `cargo build` first
    Console,
    /// Test the Go modules with real servers, if Go is installed. Run `cargo build` first
    Go,
    /// Run queued rollouts on a real Kubernetes control plane, and print what happened. Run `cargo build` first
    Kubernetes(kubernetes::Arguments),
    /// Test the Python and the TypeScript client with real servers, if the languages are installed. Run `cargo build` first
    Clients,
    /// Run the conformance suite of the task layers of Python, TypeScript and Go. Run `cargo build` first
    Tasks {
        /// Those of pytest, such as `--seeds 20` or `-k maps`
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        arguments: Vec<String>,
    },
    /// Build the documentation site in target/site/html, and check the links of all pages. Run `cargo build` first
    Site {
        /// Also run the examples of all pages, with real servers, in each language that is installed
        #[arg(long)]
        test: bool,
        /// Run only the examples of these pages
        pages: Vec<std::path::PathBuf>,
    },
    /// Test the Helm chart, the alerts, the dashboard and the runbook, with real servers. Run `cargo build` first
    Deploy,
    /// Break real clusters, and check that a real Prometheus pages in time with the shipped alerts. Run `cargo build` first
    Alerts(alerts::Arguments),
    /// Let 32 clients use a limit of 100 a minute for ten minutes, on a temporary server
    SoakWindow,
    /// Stop a server for more than a minute while recurring items are due
    SoakOutage,
    /// Set the version of the next release, in all files that have it
    Version {
        /// Such as 0.3.0
        version: String,
    },
    /// Make the Go modules require each other at the current commit
    PinGo,
    /// Build the program that users get, with profile-guided optimization. Installs Redis, Zig and llvm-profdata
    Dist,
    /// Make the programs, packages and documents of a release, in target/dist
    Release(release::Arguments),
    /// Make the pip and npm packages of the clients and of the server for this machine, in target/packages
    Packages {
        /// Pack this `willow` program instead of building one
        #[arg(long, value_name = "PROGRAM")]
        willow: Option<std::path::PathBuf>,
    },
    /// Install, upgrade and remove the Debian package of a release in an empty Debian. Run `cargo xtask release` first
    TryPackage {
        /// The package of the previous version
        old: Option<std::path::PathBuf>,
    },
    /// Upgrade a cluster of an older version node by node, and roll it back. Run `cargo build` first
    TryUpgrade {
        /// The older program
        old: std::path::PathBuf,
    },
    /// Run the quick tests, the lanes that are named, or with --all everything
    Test(test::Arguments),
    /// Run one lane in this process
    #[command(hide = true)]
    Lane {
        lane: test::Lane,
        /// Write what the lane leaves out to this file
        #[arg(long)]
        left_out: Option<std::path::PathBuf>,
    },
    /// Check the repository conventions: dependencies between crates, import cycles, file lengths, dependency list, versions
    Tidy,
}

fn main() -> anyhow::Result<std::process::ExitCode> {
    drop_package_variables()?;
    let sh = Shell::new()?;
    sh.change_dir(root());
    match Args::parse().task {
        Task::Setup { peers } => setup::run(&sh, peers),
        Task::Bench { bench } => bench::run(&sh, bench),
        Task::Demo(arguments) => demo::run(&sh, &arguments),
        Task::FuzzApi { examples } => fuzz_api::run(&sh, examples),
        Task::FuzzHttp { seconds } => fuzz_http::run(&sh, seconds),
        Task::Simulate(simulation) => simulate::run(&sh, &simulation.arguments),
        Task::Chaos(arguments) => chaos::run(&sh, &arguments),
        Task::Proxies(arguments) => proxies::run(&sh, &arguments),
        Task::Keycloak(arguments) => keycloak::run(&sh, &arguments),
        Task::S3 => s3::test(&sh),
        Task::Console => console::test(&sh),
        Task::Go => go::test_client(&sh).and_then(|()| go::test_controllers(&sh)),
        Task::Kubernetes(arguments) => kubernetes::run(&sh, &arguments),
        Task::Clients => clients::test(&sh),
        Task::Tasks { arguments } => tasks::test(&sh, &arguments),
        Task::Site { pages, .. } if !pages.is_empty() => site::read(&sh, &pages),
        Task::Site { test: false, .. } => site::build(&sh).map(drop),
        Task::Site { test: true, .. } => site::test(&sh),
        Task::Deploy => deploy::test(&sh),
        Task::Alerts(arguments) => alerts::run(&sh, &arguments),
        Task::SoakPages => test::soak(&sh, "willow-query", "pages_under_writes", "soak_pages"),
        Task::SoakWindow => test::soak(&sh, "willow", "it", "soak_window"),
        Task::SoakOutage => test::soak(&sh, "willow", "it", "soak_outage"),
        Task::Version { version } => version::set(&sh, &version),
        Task::PinGo => go::pins::set(&sh),
        Task::Dist => dist::run(&sh),
        Task::Release(arguments) => release::run(&sh, &arguments),
        Task::Packages { willow } => packages::run(&sh, willow.as_deref()),
        Task::TryPackage { old } => release::try_package(&sh, old.as_deref()),
        Task::TryUpgrade { old } => try_upgrade::run(&sh, &old),
        Task::Test(arguments) => test::run(&sh, &arguments),
        Task::Lane { lane, left_out } => lane.run(&sh).and_then(|()| skip::save(left_out.as_deref())),
        Task::Tidy => tidy::run(&root()),
    }?;
    Ok(skip::exit_code())
}

/// `cargo run` describes this package in the environment, and the build script of `ring` runs again whenever these variables
/// change. Every switch between a task and a plain `cargo build` would then rebuild the server. Safe Rust cannot remove a variable,
/// so this replaces the process with one that does not have them.
fn drop_package_variables() -> std::io::Result<()> {
    let is_inherited = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    let mut command = Command::new(std::env::current_exe()?);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_inherited)) {
        command.env_remove(name);
    }
    if command.get_envs().len() == 0 { Ok(()) } else { Err(command.args(std::env::args_os().skip(1)).exec()) }
}

/// The repository's root.
fn root() -> std::path::PathBuf {
    let manifest = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.parent().expect("xtask is in the repository's root").to_path_buf()
}
