//! Finds import cycles between sibling modules, at every level of a crate.
//!
//! A module stands for everything below it. Imports between a parent and its children do not count, and tests may import
//! anything. A name that is re-exported counts for the module that defines it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::imports::Crate;

/// The crates whose modules are layered. ARCHITECTURE.md has the layers of the large ones.
const LAYERED: &[&str] = &[
    "api", "chaos", "cli", "client", "core", "encoding", "forecast", "harness", "input", "node", "peer", "query",
    "relay", "server", "storage",
];

/// For each child of one module, the siblings that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

pub(super) fn faults(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut faults = Vec::new();
    for name in LAYERED {
        for cycle in cycles(&root.join(format!("crates/{name}/src")))? {
            faults.push(format!("crates/{name}: import cycle {cycle}; move what they share into a lower module"));
        }
    }
    Ok(faults)
}

/// One cycle for each module whose children have any.
fn cycles(folder: &Path) -> anyhow::Result<Vec<String>> {
    let mut by_parent: BTreeMap<Vec<String>, Imports> = BTreeMap::new();
    for (from, to) in Crate::read(folder)?.imports() {
        let shared = from.iter().zip(&to).take_while(|(one, other)| one == other).count();
        if let (Some(child), Some(sibling)) = (from.get(shared), to.get(shared)) {
            let imports = by_parent.entry(from[..shared].to_vec()).or_default();
            imports.entry(child.clone()).or_default().insert(sibling.clone());
        }
    }
    let describe = |(parent, imports): (&Vec<String>, &Imports)| {
        let parent: String = parent.iter().flat_map(|name| ["::", name]).collect();
        Some(format!("in crate{parent}: {}", find_cycle(imports)?.join(" -> ")))
    };
    Ok(by_parent.iter().filter_map(describe).collect())
}

/// Removes the modules that import no remaining one. Each module that is left then leads into a cycle.
fn find_cycle(imports: &Imports) -> Option<Vec<&str>> {
    let mut left: BTreeSet<&str> = imports.keys().map(String::as_str).collect();
    let next = |module: &str, left: &BTreeSet<&str>| {
        imports[module].iter().map(String::as_str).find(|other| left.contains(other))
    };
    while let Some(lowest) = left.iter().copied().find(|module| next(module, &left).is_none()) {
        left.remove(lowest);
    }
    let mut path = vec![*left.first()?];
    loop {
        let module = next(path.last()?, &left)?;
        let seen = path.iter().position(|earlier| *earlier == module);
        path.push(module);
        if let Some(start) = seen {
            return Some(path.split_off(start));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cycles of a small crate, whose module `low::part` has this source.
    fn cycles_with(part: &str) -> Vec<String> {
        let shell = xshell::Shell::new().unwrap();
        let folder = shell.create_temp_dir().unwrap();
        shell.change_dir(folder.path());
        shell.write_file("lib.rs", "mod high;\nmod low;\npub use high::{One, Top as Peak};").unwrap();
        shell.write_file("high.rs", "use crate::{\n    base::{a, b},\n    low::Part,\n};").unwrap();
        shell.write_file("low/mod.rs", "mod part;\nmod whole;\npub use part::Part;\nuse whole::Whole;").unwrap();
        shell.write_file("low/whole.rs", "use super::Part;").unwrap();
        shell.write_file("low/part.rs", part).unwrap();
        cycles(folder.path()).unwrap()
    }

    #[test]
    fn a_cycle_is_found_by_every_kind_of_path() {
        for part in ["fn part(top: crate::Peak) {}", "use super::super::high::{self, Top};", "use crate::high::*;"] {
            assert_eq!(cycles_with(part), ["in crate: high -> low -> high"], "{part}");
        }
        assert_eq!(cycles_with("use super::Whole;"), ["in crate::low: part -> whole -> part"]);
    }

    #[test]
    fn comments_tests_and_parents_make_no_cycle() {
        let part = "/// See [`crate::high`].\nuse super::Own;\n#[cfg(test)]\nmod tests {\n    use crate::high;\n}";
        assert_eq!(cycles_with(part), [""; 0]);
    }
}
