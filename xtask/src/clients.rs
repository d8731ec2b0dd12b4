//! Tests the Python and the TypeScript client with real servers.

use std::path::Path;

use anyhow::Context as _;
use willow_harness::promises;
use xshell::{Shell, cmd};

use crate::{demo, packages, setup, skip, tasks};

/// The folder of the Python tools for the client.
pub(crate) const VENV: &str = "target/venv-clients";

/// Python code outside the client, which follows the client's rules. mypy gets the examples from the client's settings.
const PYTHON_EXAMPLES: &str = "../../examples";
const PYTHON_TOOLS: [&str; 2] = ["../../bench/clients/python", "../../packaging/server"];

/// JavaScript with types in comments.
const JAVASCRIPT: [&str; 2] = ["../../bench/clients/typescript/main.mjs", "../../packaging/server/npm/willow.cjs"];

/// Needs the `willow` binary, which the other tests have built.
pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    let _program = sh.push_env("WILLOW_BIN", demo::willow(sh)?);
    python(sh)?;
    typescript(sh)
}

fn python(sh: &Shell) -> anyhow::Result<()> {
    let is_new = "import sys; sys.exit(sys.version_info < (3, 11))";
    if cmd!(sh, "python3 -c {is_new}").quiet().ignore_stderr().run().is_err() {
        skip::note("Python 3.11 is missing, so the Python client is not tested");
        return Ok(());
    }
    // Container images often set this. Each process that a test starts would then compile its modules again.
    let _bytecode = sh.push_env("PYTHONDONTWRITEBYTECODE", "");
    setup::postgres(sh)?;
    setup::venv(sh, VENV)?;
    let tools = sh.current_dir().join(VENV).join("bin");
    let others = ["-r", packages::REQUIREMENTS, "-r", "bench/clients/python/requirements.txt"];
    // Most modules are never imported, and to compile them would take longer than to install them.
    let install = cmd!(sh, "{tools}/pip install --quiet --no-compile --editable clients/python[test] {others...}");
    install.run().context("pip install")?;
    let _client = sh.push_dir("clients/python");
    cmd!(sh, "{tools}/ruff check --quiet . {PYTHON_EXAMPLES} {PYTHON_TOOLS...}")
        .run()
        .context("run `ruff check --fix` on these files, from clients/python")?;
    cmd!(sh, "{tools}/ruff format --quiet --check . {PYTHON_EXAMPLES} {PYTHON_TOOLS...}")
        .run()
        .context("run `ruff format` on these files, from clients/python")?;
    cmd!(sh, "{tools}/mypy").run()?;
    cmd!(sh, "{tools}/mypy {PYTHON_TOOLS...}").run()?;
    check_task_suite(sh, &tools)?;
    cmd!(sh, "{tools}/pytest --quiet").run()?;
    cmd!(sh, "{tools}/pytest --quiet -p no:asyncio ../../packaging/server").run()?;
    promises::check("python.txt", &cmd!(sh, "{tools}/python ../promises/python.py").quiet().read()?)
}

/// The lane `tasks` runs this code. It is checked here, where mypy has already analyzed the client.
fn check_task_suite(sh: &Shell, tools: &Path) -> anyhow::Result<()> {
    let suite = format!("../../{}", tasks::SUITE);
    cmd!(sh, "{tools}/ruff check --quiet {suite}").run()?;
    cmd!(sh, "{tools}/ruff format --quiet --check {suite}").run()?;
    Ok(cmd!(sh, "{tools}/mypy --exclude node_modules {suite}").run()?)
}

fn typescript(sh: &Shell) -> anyhow::Result<()> {
    if cmd!(sh, "npm --version").quiet().ignore_stderr().read().is_err() {
        skip::note("Node.js is missing, so the TypeScript client is not tested");
        return Ok(());
    }
    let _client = sh.push_dir("clients/typescript");
    cmd!(sh, "npm ci --no-audit --no-fund --ignore-scripts").run()?;
    cmd!(sh, "npm test").run()?;
    setup::node_modules(sh, "../../bench/clients/typescript")?;
    let options = ["--strict", "--skipLibCheck", "--target", "es2022", "--module", "nodenext", "--types", "node"];
    cmd!(sh, "node node_modules/typescript/bin/tsc --noEmit --checkJs {options...} {JAVASCRIPT...}").run()?;
    let driver = format!("../../{}/drivers/typescript", tasks::SUITE);
    cmd!(sh, "node node_modules/typescript/bin/tsc --project {driver}").run()?;
    promises::check("typescript.txt", &cmd!(sh, "node ../promises/typescript.mjs .").quiet().read()?)
}
