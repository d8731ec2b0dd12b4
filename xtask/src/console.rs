//! Rebuilds the console, compares it with the built files in the repository, and tests it in a browser.

use anyhow::Context as _;
use xshell::{Shell, cmd};

use crate::{demo, setup, skip};

/// The built files, which the server contains.
const BUILT: &str = "crates/server/src/console";

/// Needs the `willow` binary, which the other tests have built.
pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    if cmd!(sh, "npm --version").quiet().ignore_stderr().read().is_err() {
        skip::note("Node.js is missing, so the console is not tested");
        return Ok(());
    }
    let browser = setup::chromium(sh)?;
    let target = sh.current_dir().join(demo::target(sh));
    let (willow, again) = (target.join("debug/willow"), target.join("console"));
    {
        let _console = sh.push_dir("console");
        cmd!(sh, "npm ci --no-audit --no-fund").run()?;
        cmd!(sh, "npm run check").run()?;
        cmd!(sh, "npm run build -- --outDir {again}").run()?;
    }
    cmd!(sh, "diff -r {BUILT} {again}")
        .ignore_stdout()
        .run()
        .context("the built files of the console are old; run `npm run build` in `console`, and commit them")?;
    let _console = sh.push_dir("console");
    Ok(cmd!(sh, "npm test").env("WILLOW", willow).env("CHROMIUM", browser).run()?)
}

/// Prints the figures of `console/bench.mjs`.
pub(crate) fn bench(sh: &Shell) -> anyhow::Result<()> {
    let browser = setup::chromium(sh)?;
    cmd!(sh, "cargo build --release --package willow").run()?;
    let willow = sh.current_dir().join(demo::target(sh)).join("release/willow");
    let _console = sh.push_dir("console");
    cmd!(sh, "npm ci --no-audit --no-fund").run()?;
    Ok(cmd!(sh, "node bench.mjs").env("WILLOW", willow).env("CHROMIUM", browser).run()?)
}
