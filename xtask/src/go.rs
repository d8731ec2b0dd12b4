//! Tests all Go modules of this repository, with a real server and the race detector.

pub(crate) mod pins;

use std::path::{Path, PathBuf};

use willow_harness::promises;
use xshell::{Shell, cmd};

use crate::{demo, skip};

/// The folders with the Go modules.
const FOLDERS: [&str; 3] = [IMPORTABLE, "examples/worker", BENCHMARK];

/// The folder with the modules that programs can import.
const IMPORTABLE: &str = "clients/go";

/// The libraries that this module compares Willow with take a minute to compile.
const BENCHMARK: &str = "bench/clients/go";

/// The module that starts an API server of Kubernetes. To compile that takes six minutes on two cores, and for the race
/// detector ten more.
const WITH_API_SERVER: &str = "e2e";

/// Needs the `willow` binary, which the other tests have built.
pub(crate) fn test_client(sh: &Shell) -> anyhow::Result<()> {
    if !is_installed(sh) {
        return Ok(());
    }
    let offered = cmd!(sh, "go run clients/promises/golang.go clients/go").quiet().read()?;
    promises::check("go.txt", &offered)?;
    test_modules(sh, false)
}

/// The same for the modules that use Kubernetes' libraries, which take minutes to compile.
pub(crate) fn test_controllers(sh: &Shell) -> anyhow::Result<()> {
    if is_installed(sh) { test_modules(sh, true) } else { Ok(()) }
}

fn is_installed(sh: &Shell) -> bool {
    let is_installed = cmd!(sh, "go version").quiet().ignore_stderr().read().is_ok();
    if !is_installed {
        skip::note("Go is missing, so the Go modules are not tested; get it from https://go.dev/dl");
    }
    is_installed
}

fn test_modules(sh: &Shell, with_kubernetes: bool) -> anyhow::Result<()> {
    let modules: Vec<_> = FOLDERS.iter().map(|folder| modules(sh, Path::new(folder))).collect::<Result<_, _>>()?;
    for module in modules.into_iter().flatten() {
        if sh.read_file(module.join("go.mod"))?.contains("k8s.io/") != with_kubernetes {
            continue;
        }
        if module.ends_with(WITH_API_SERVER) && std::env::var_os("CI").is_some() {
            skip::leave_out("the tests with a Kubernetes API server, because the variable CI is set");
            continue;
        }
        if module.ends_with(BENCHMARK) && std::env::var_os("CI").is_some() {
            skip::leave_out(&format!("compiling {BENCHMARK}, because the variable CI is set"));
            check_format(sh, &module)?;
            continue;
        }
        // `go vet` would compile everything again, without the race detector. That takes minutes for Kubernetes.
        let race: &[&str] = if module.ends_with(WITH_API_SERVER) { &[] } else { &["-race"] };
        test_module(sh, &module, race)?;
        if module.starts_with(sh.current_dir().join(IMPORTABLE)) && !module.ends_with(WITH_API_SERVER) {
            pins::check(sh, &module, race)?;
        }
    }
    Ok(())
}

/// Tests the module in this folder.
pub(crate) fn test_module(sh: &Shell, module: &Path, options: &[&str]) -> anyhow::Result<()> {
    let willow = demo::willow(sh)?;
    check_format(sh, module)?;
    let _module = sh.push_dir(module);
    // Go would reuse earlier results, although the server or the pages have changed.
    Ok(cmd!(sh, "go test {options...} -count=1 -vet=all ./...").env("WILLOW_BIN", willow).run()?)
}

pub(crate) fn check_format(sh: &Shell, module: &Path) -> anyhow::Result<()> {
    let unformatted = cmd!(sh, "gofmt -l {module}").read()?;
    anyhow::ensure!(unformatted.is_empty(), "run `gofmt -w .` in {}:\n{unformatted}", module.display());
    Ok(())
}

/// The folders that have a `go.mod`.
fn modules(sh: &Shell, folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if sh.path_exists(folder.join("go.mod")) {
        found.push(folder.to_path_buf());
    }
    for inner in sh.read_dir(folder)? {
        if inner.is_dir() {
            found.extend(modules(sh, &inner)?);
        }
    }
    Ok(found)
}
