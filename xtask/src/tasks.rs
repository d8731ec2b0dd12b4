//! Runs the conformance suite of the three task layers.

use anyhow::Context as _;
use xshell::{Shell, cmd};

use crate::{demo, go, setup, skip};

pub(crate) const SUITE: &str = "clients/conformance/tasks";

/// The lane `clients` may be installing into its own environment at the same time.
const VENV: &str = "target/venv-tasks";

/// Needs the `willow` binary, which the other tests have built. `arguments` are those of pytest.
pub(crate) fn test(sh: &Shell, arguments: &[String]) -> anyhow::Result<()> {
    let is_new = "import sys; sys.exit(sys.version_info < (3, 11))";
    let tools = [cmd!(sh, "python3 -c {is_new}"), cmd!(sh, "npm --version"), cmd!(sh, "go version")];
    if tools.into_iter().any(|tool| tool.quiet().ignore_stderr().read().is_err()) {
        skip::note("Python 3.11, Node.js or Go is missing, so the task layers are not tested together");
        return Ok(());
    }
    let _program = sh.push_env("WILLOW_BIN", demo::willow(sh)?);
    // Container images often set this. Each process that a test starts would then compile its modules again.
    let _bytecode = sh.push_env("PYTHONDONTWRITEBYTECODE", "");
    setup::venv(sh, VENV)?;
    setup::node_modules(sh, SUITE)?;
    let tools = sh.current_dir().join(VENV).join("bin");
    let _suite = sh.push_dir(SUITE);
    let install =
        cmd!(sh, "{tools}/pip install --quiet --no-compile --editable ../../python[tasks] -r requirements.txt");
    install.run().context("pip install")?;
    go::check_format(sh, "drivers/go".as_ref())?;
    Ok(cmd!(sh, "{tools}/pytest --quiet {arguments...}").run()?)
}
