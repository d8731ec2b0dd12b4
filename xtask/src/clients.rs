//! Tests the Python and the TypeScript client with real servers, and how these and the Rust client are installed.

use anyhow::Context as _;
use willow_harness::promises;
use xshell::{Shell, cmd};

use crate::{demo, installs, setup, skip};

/// The folder of the Python tools for the client.
const VENV: &str = "target/venv-clients";

/// Needs the `willow` binary, which the other tests have built.
pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    let _program = sh.push_env("WILLOW_BIN", demo::willow(sh)?);
    python(sh)?;
    typescript(sh)?;
    installs::rust(sh)
}

fn python(sh: &Shell) -> anyhow::Result<()> {
    let is_new = "import sys; sys.exit(sys.version_info < (3, 11))";
    if cmd!(sh, "python3 -c {is_new}").quiet().ignore_stderr().run().is_err() {
        skip::note("Python 3.11 is missing, so the Python client is not tested");
        return Ok(());
    }
    installs::python(sh)?;
    setup::venv(sh, VENV)?;
    let tools = sh.current_dir().join(VENV).join("bin");
    let _client = sh.push_dir("clients/python");
    cmd!(sh, "{tools}/pip install --quiet --editable .[test]").run().context("pip install")?;
    cmd!(sh, "{tools}/ruff check --quiet").run().context("run `ruff check --fix` in clients/python")?;
    cmd!(sh, "{tools}/ruff format --quiet --check").run().context("run `ruff format` in clients/python")?;
    cmd!(sh, "{tools}/mypy").run()?;
    cmd!(sh, "{tools}/pytest --quiet").run()?;
    promises::check("python.txt", &cmd!(sh, "{tools}/python ../promises/python.py").quiet().read()?)
}

fn typescript(sh: &Shell) -> anyhow::Result<()> {
    if cmd!(sh, "npm --version").quiet().ignore_stderr().read().is_err() {
        skip::note("Node.js is missing, so the TypeScript client is not tested");
        return Ok(());
    }
    installs::typescript(sh)?;
    let _client = sh.push_dir("clients/typescript");
    cmd!(sh, "npm ci --no-audit --no-fund --ignore-scripts").run()?;
    cmd!(sh, "npm test").run()?;
    promises::check("typescript.txt", &cmd!(sh, "node ../promises/typescript.mjs .").quiet().read()?)
}
