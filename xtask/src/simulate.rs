//! Simulates whole clusters from seeds: see `crates/sim`.

use xshell::{Shell, cmd};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Passed on: --seeds, --from, --seed, --bug, --bugs, --trace, --keep-going, --faults, --check
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<String>,
}

pub(crate) fn run(sh: &Shell, arguments: &[impl AsRef<std::ffi::OsStr>]) -> anyhow::Result<()> {
    Ok(cmd!(sh, "cargo run --quiet --profile sim --package willow-sim --bin simulate -- {arguments...}").run()?)
}
