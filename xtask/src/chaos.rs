//! Runs three real servers under load, and kills, pauses and disconnects them.

use xshell::{Shell, cmd};

use crate::demo::target;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Passed on: --seed, --seconds, --faults, --acquisitions, --items, --partition-changes, --output, --plot and more. Or a
    /// measurement: `distance` or `zones`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    cmd!(sh, "cargo build --release --package willow --package willow-chaos").run()?;
    let chaos = format!("{}/release/willow-chaos", target(sh));
    let arguments = &arguments.arguments;
    let run = arguments.first().is_none_or(|first| first.starts_with('-')).then_some("run");
    Ok(cmd!(sh, "{chaos} {run...} {arguments...}").run()?)
}
