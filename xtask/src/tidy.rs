//! House rules that the compiler does not check. They also run as tests.

mod cycles;
mod imports;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use cargo_metadata::{DependencyKind, Metadata, MetadataCommand};
use xshell::{Shell, cmd};

use crate::version;

/// The crates of this repository that each crate may use outside its tests. ARCHITECTURE.md has the same table.
const ARROWS: &[(&str, &[&str])] = &[
    ("willow-model", &[]),
    ("willow-query", &["willow-model"]),
    ("willow-encoding", &[]),
    ("willow-core", &["willow-encoding", "willow-model", "willow-query"]),
    ("willow-forecast", &["willow-core", "willow-model", "willow-query"]),
    ("willow-storage", &[]),
    ("willow-archive", &["willow-input"]),
    ("willow-node", &["willow-core", "willow-encoding", "willow-model", "willow-query", "willow-storage"]),
    ("willow-input", &[]),
    ("willow-peer", &["willow-input", "willow-node"]),
    ("willow-api", &["willow-model", "willow-query"]),
    (
        "willow-server",
        &[
            "willow-api",
            "willow-archive",
            "willow-core",
            "willow-forecast",
            "willow-input",
            "willow-model",
            "willow-node",
            "willow-peer",
            "willow-query",
        ],
    ),
    ("willow-client", &["willow-api", "willow-input", "willow-model", "willow-query"]),
    ("willow-relay", &["willow-api", "willow-client", "willow-input"]),
    (
        "willow",
        &[
            "willow-api",
            "willow-archive",
            "willow-client",
            "willow-input",
            "willow-load",
            "willow-model",
            "willow-peer",
            "willow-query",
            "willow-relay",
            "willow-server",
        ],
    ),
    ("willow-harness", &[]),
    ("willow-load", &[]),
    ("willow-sim", &["willow-core", "willow-model", "willow-node", "willow-query", "willow-storage"]),
    ("willow-chaos", &["willow-api", "willow-client", "willow-harness", "willow-model", "willow-query", "willow-sim"]),
    ("willow-examples", &["willow-api", "willow-client", "willow-harness", "willow-model", "willow-query"]),
    ("willow-bench", &["willow-api", "willow-client", "willow-harness", "willow-load", "willow-model", "willow-query"]),
    ("xtask", &["willow-harness"]),
];

/// Pure crates. They must not use dependencies that do IO or read the clock.
const PURE: &[&str] = &["willow-model", "willow-query", "willow-core", "willow-forecast"];
const IMPURE: &[&str] = &["tokio", "rand", "tracing", "parking_lot", "rustix", "hyper", "uuid"];

/// What would make the outcome of a pure crate depend on how it was built. Replicas must agree, whatever built them.
const BUILD_SETTINGS: &[&str] =
    &["cfg!(debug_assertions", "cfg(debug_assertions", "cfg(not(debug_assertions", "cfg!(target_"];

/// Features that put known bugs back, shrink budgets or simulate time. Only tests may turn them on.
const TEST_FEATURES: &[&str] = &["bugs", "visits", "sim"];

/// Longest file. Split longer ones.
const MAX_LINES: usize = 600;

/// Where `Queues` may have methods. The check for import cycles does not see method calls: see ADR 30.
const QUEUES_METHODS: &[&str] = &["crates/core/src/queue/state/", "crates/core/src/queue/facade.rs"];

pub(crate) fn run(root: &Path) -> anyhow::Result<()> {
    let metadata = metadata(root)?;
    let mut faults = arrows(&metadata);
    faults.extend(undocumented_dependencies(&metadata, root)?);
    let package = metadata.workspace_packages().into_iter().next().context("a package")?;
    faults.extend(version::faults(root, &package.version.to_string())?);
    let files = rust_files(root)?;
    for file in &files {
        faults.extend(file_faults(root, file)?);
    }
    faults.extend(untested_failures(root, &files)?);
    faults.extend(cycles::faults(root)?);
    faults.extend(test_features(root, "willow")?);
    if faults.is_empty() {
        return Ok(());
    }
    bail!("{}", faults.join("\n"))
}

fn metadata(root: &Path) -> anyhow::Result<Metadata> {
    MetadataCommand::new().manifest_path(root.join("Cargo.toml")).no_deps().exec().context("cargo metadata")
}

/// Finds dependencies between crates that `ARROWS` does not allow, and impure dependencies of pure crates.
fn arrows(metadata: &Metadata) -> Vec<String> {
    let allowed: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    let mut faults = Vec::new();
    for package in metadata.workspace_packages() {
        let name = package.name.as_str();
        let Some(allowed) = allowed.get(name) else {
            faults.push(format!("{name}: a new crate; say in xtask/src/tidy.rs and ARCHITECTURE.md what it may use"));
            continue;
        };
        for dependency in package.dependencies.iter().filter(|dependency| dependency.kind == DependencyKind::Normal) {
            let used = dependency.name.as_str();
            if dependency.path.is_some() && !allowed.contains(&used) {
                faults.push(format!("{name} must not use {used}: see ARCHITECTURE.md"));
            }
            if PURE.contains(&name) && IMPURE.contains(&used) {
                faults.push(format!("{name} is pure and must not use {used}"));
            }
        }
    }
    faults
}

/// Finds [`TEST_FEATURES`] in a release build of the package.
fn test_features(root: &Path, package: &str) -> anyhow::Result<Vec<String>> {
    let sh = Shell::new()?;
    sh.change_dir(root);
    let options = ["--edges=normal", "--prefix=none", "--format={f} {p}"];
    let tree = cmd!(sh, "cargo tree --package {package} {options...}").quiet().read()?;
    let own = tree.lines().filter_map(|line| line.split_once(" willow-"));
    let features = own.flat_map(|(features, _)| features.split(',')).filter(|name| TEST_FEATURES.contains(name));
    let fault = |name| format!("{package} is built with the feature `{name}`; turn it on only in dev-dependencies");
    Ok(BTreeSet::from_iter(features).into_iter().map(fault).collect())
}

/// Finds dependencies that docs/dependencies.md does not list, and lines there without a dependency.
fn undocumented_dependencies(metadata: &Metadata, root: &Path) -> anyhow::Result<Vec<String>> {
    let page = fs::read_to_string(root.join("docs/dependencies.md")).context("docs/dependencies.md")?;
    let listed: BTreeSet<&str> =
        page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`')).map(|(name, _)| name).collect();
    let used: BTreeSet<&str> = metadata
        .workspace_packages()
        .into_iter()
        .flat_map(|package| &package.dependencies)
        .filter(|dependency| dependency.path.is_none())
        .map(|dependency| dependency.name.as_str())
        .collect();
    let missing = used.difference(&listed).map(|name| format!("docs/dependencies.md: say why `{name}` is needed"));
    let stale = listed
        .difference(&used)
        .map(|name| format!("docs/dependencies.md: `{name}` is no longer used; remove its line"));
    Ok(missing.chain(stale).collect())
}

/// Finds failures of docs/internals/known-failures.md that no test is named after, and tests of failures that are not there.
fn untested_failures(root: &Path, files: &[PathBuf]) -> anyhow::Result<Vec<String>> {
    let page = fs::read_to_string(root.join("docs/internals/known-failures.md"))
        .context("docs/internals/known-failures.md")?;
    let number = |line: &str| line.strip_prefix("| ")?.split_once(' ')?.0.parse().ok();
    let listed: BTreeSet<u32> = page.lines().filter_map(number).collect();
    let mut tested = BTreeSet::new();
    for file in files.iter().chain(&files_in(&[root.join("clients/python/tests")], &["py"])?) {
        tested.extend(fs::read_to_string(file)?.lines().filter_map(failure_of));
    }
    let untested = listed.difference(&tested).map(|number| {
        format!("docs/internals/known-failures.md: no test finds failure {number}; begin its name with `failure_{number:02}_`")
    });
    let unlisted = tested.difference(&listed).map(|number| {
        format!(
            "docs/internals/known-failures.md: there are tests of failure {number}, but the page does not describe it"
        )
    });
    Ok(untested.chain(unlisted).collect())
}

/// The known failure that a test is for, if this line begins one: 16 for `fn failure_16_…`.
fn failure_of(line: &str) -> Option<u32> {
    let name = line.split_once("fn failure_").or_else(|| line.split_once("def test_failure_"))?.1;
    name.split_once('_')?.0.parse().ok()
}

fn rust_files(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    files_in(&["bench", "crates", "examples", "xtask"].map(|folder| root.join(folder)), &["rs"])
}

/// The files with one of these endings, in these folders and below.
pub(crate) fn files_in(folders: &[PathBuf], endings: &[&str]) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = folders.to_vec();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|ending| endings.iter().any(|one| ending == *one)) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

fn file_faults(root: &Path, file: &Path) -> anyhow::Result<Vec<String>> {
    let text = fs::read_to_string(file)?;
    let shown = file.strip_prefix(root).unwrap_or(file).display().to_string();
    let mut faults = Vec::new();
    let lines = text.lines().count();
    if lines > MAX_LINES {
        faults.push(format!("{shown}: {lines} lines, but at most {MAX_LINES} are allowed; split the file"));
    }
    let has_queues_methods = shown_in(&shown, "willow-core") && text.contains("\nimpl Queues {");
    if has_queues_methods && !QUEUES_METHODS.iter().any(|place| shown.starts_with(place)) {
        faults.push(format!("{shown}: methods of `Queues`; write functions that take the parts that they need"));
    }
    let is_pure = PURE.iter().any(|name| shown_in(&shown, name));
    for (number, line) in text.lines().enumerate() {
        if is_pure && BUILD_SETTINGS.iter().any(|setting| line.contains(setting)) {
            faults.push(format!(
                "{shown}:{}: nothing here may depend on the build; see `willow_model::visits`",
                number + 1
            ));
        }
        // The text is split so that this line does not match itself.
        if line.contains(concat!("todo", "!(")) || line.contains(concat!("unimplemented", "!(")) {
            faults.push(format!("{shown}:{}: a stub; implement it", number + 1));
        }
    }
    Ok(faults)
}

/// Whether this file belongs to the source of the package.
fn shown_in(file: &str, package: &str) -> bool {
    package.strip_prefix("willow-").is_some_and(|folder| file.starts_with(&format!("crates/{folder}/src/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn house_rules_hold() {
        run(&crate::root()).expect("tidy");
    }

    #[test]
    fn an_arrow_against_the_grain_is_found() {
        let metadata = metadata(&crate::root()).expect("metadata");
        let core = metadata.workspace_packages().into_iter().find(|package| *package.name == "willow-core");
        assert!(core.is_some_and(|package| !package.dependencies.is_empty()), "the check must see real dependencies");
        assert_eq!(arrows(&metadata), Vec::<String>::new());
    }

    #[test]
    fn the_features_of_the_simulator_are_found() {
        assert_eq!(test_features(&crate::root(), "willow-sim").expect("a tree").len(), TEST_FEATURES.len());
    }

    #[test]
    fn the_name_of_a_test_says_which_failure_it_finds() {
        assert_eq!(failure_of("    async fn failure_07_a_full_disk() {"), Some(7));
        assert_eq!(failure_of("def test_failure_29_a_fork():"), Some(29));
        assert_eq!(failure_of("fn failure_of(line: &str) {"), None);
    }
}
