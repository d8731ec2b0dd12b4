//! The Go modules that programs can import require each other at a commit, because a tag exists only after a release. In this
//! repository, `replace` lines override that, so only [`check`] sees what a program gets.

use std::path::Path;

use anyhow::Context as _;
use xshell::{Shell, cmd};

use crate::skip;

/// A folder of this repository follows it in the path of a module.
const PREFIX: &str = "github.com/willow-project/willow/";
/// A time and a commit follow it in a pseudo-version.
const UNTAGGED: &str = "v0.0.0-";

/// Makes all modules require each other at the current commit.
pub(crate) fn set(sh: &Shell) -> anyhow::Result<()> {
    let options = ["--no-show-signature", "--date=format-local:%Y%m%d%H%M%S", "--abbrev=12", "--format=%cd-%h"];
    let commit = cmd!(sh, "git log -1 {options...}").env("TZ", "UTC").quiet().read()?;
    for file in cmd!(sh, "git ls-files *go.mod").quiet().read()?.lines() {
        for (folder, _) in required(&sh.read_file(file)?) {
            cmd!(sh, "go mod edit -require={PREFIX}{folder}@{UNTAGGED}{commit} {file}").run()?;
        }
    }
    Ok(())
}

/// Compiles a module with the commits that it requires.
pub(super) fn check(sh: &Shell, module: &Path, options: &[&str]) -> anyhow::Result<()> {
    let (text, copy) = (sh.read_file(module.join("go.mod"))?, sh.create_temp_dir()?);
    let (copy, file) = (copy.path(), copy.path().join("go.mod"));
    if required(&text).next().is_none() {
        return Ok(());
    }
    sh.write_file(&file, &text)?;
    sh.copy_file(module.join("go.sum"), copy)?;
    for (folder, version) in required(&text) {
        let commit = version.strip_prefix(UNTAGGED).and_then(|rest| Some(rest.split_once('-')?.1));
        let commit = commit
            .with_context(|| format!("{}: {version} is no commit; run `cargo xtask pin-go`", module.display()))?;
        if cmd!(sh, "git cat-file -e {commit}").quiet().ignore_stderr().run().is_err() {
            skip::leave_out(&format!(
                "compiling {} with the commit {commit}, which this clone lacks",
                module.display()
            ));
            return Ok(());
        }
        let archive = cmd!(sh, "git archive {commit} {folder}").quiet().output()?.stdout;
        cmd!(sh, "tar --extract --directory {copy}").stdin(archive).quiet().run()?;
        cmd!(sh, "go mod edit -replace={PREFIX}{folder}={copy}/{folder} {file}").quiet().run()?;
    }
    let advice = || {
        format!(
            "{} needs a newer commit of another module; commit that, and run `cargo xtask pin-go`",
            module.display()
        )
    };
    cmd!(sh, "go build -C {module} -mod=mod -modfile={file} {options...} ./...").run().with_context(advice)
}

/// The folders and versions of this repository's modules that a `go.mod` requires.
fn required(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().filter(|line| !line.contains("=>") && !line.starts_with("module "));
    lines.filter_map(|line| {
        let mut words = line.split_once(PREFIX)?.1.split_whitespace();
        words.next().zip(words.next())
    })
}
