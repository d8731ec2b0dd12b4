//! Simulates whole clusters from seeds: see `crates/sim`.

use xshell::{Shell, cmd};

use crate::demo::target;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Passed on: --seeds, --from, --seed, --bug, --bugs, --trace, --keep-going, --faults, --seconds, --check
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<String>,
}

pub(crate) fn run(sh: &Shell, arguments: &[String]) -> anyhow::Result<()> {
    // An example makes Cargo choose the features of the tests, so that their libraries are not compiled again.
    cmd!(sh, "cargo build --workspace --bin simulate --example propose").run()?;
    run_built(sh, arguments)
}

pub(crate) fn run_built(sh: &Shell, arguments: &[impl AsRef<std::ffi::OsStr>]) -> anyhow::Result<()> {
    let target = target(sh);
    Ok(cmd!(sh, "{target}/debug/simulate {arguments...}").run()?)
}
