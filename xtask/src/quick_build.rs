//! The build that `./run demo` and `./run test` share.
//!
//! Cargo chooses features by the packages in a command, and compiles a crate again if they change. So all commands of this build
//! name the same packages, and differ only in their targets.

/// The profile, which is also the folder of the results.
pub(crate) const PROFILE: &str = "quick";

const PACKAGES: [&str; 5] = ["willow", "willow-examples", "willow-query", "willow-server", "willow-storage"];

/// What the tests of `willow-core` turn on. That package is not in [`PACKAGES`], because `--lib` would build its unit tests.
const CORE_TEST_FEATURES: &str = "--features=willow-model/bugs,willow-model/visits";

/// An example makes Cargo choose the features of the tests. This is the smallest one.
pub(crate) const WITH_TEST_FEATURES: &str = "--example=worker";

/// The options of `cargo build` or `cargo test` that select this build.
pub(crate) fn options() -> Vec<String> {
    [vec![format!("--profile={PROFILE}")], selection()].concat()
}

fn selection() -> Vec<String> {
    PACKAGES.iter().map(|name| format!("--package={name}")).chain([CORE_TEST_FEATURES.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use xshell::{Shell, cmd};

    use super::*;

    /// The crates whose features change if the tests of this package are built, too.
    fn changed_by(package: &str) -> Vec<String> {
        let (sh, selection) = (Shell::new().expect("a shell"), &selection());
        let crates = |more: &[&str]| -> BTreeSet<String> {
            let format = ["--prefix=none", "--format={p} {f}"];
            let tree = cmd!(sh, "cargo tree {selection...} {more...} {format...}").read().expect("a tree");
            tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
        };
        crates(&[]).difference(&crates(&["--package", package])).cloned().collect()
    }

    #[test]
    fn the_quick_tests_compile_nothing_of_the_demo_again() {
        assert_eq!(changed_by("willow-core"), [""; 0], "add the features to CORE_TEST_FEATURES");
        assert_ne!(changed_by("willow-sim"), [""; 0], "the simulator needs other features");
    }
}
