//! Finds import cycles between the top-level modules of a crate. Tests may import anything.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use anyhow::Context as _;

use super::files_in;

/// The roots of the crates whose modules are layered. ARCHITECTURE.md has their layers.
const LAYERED: &[&str] = &["crates/node/src/lib.rs", "crates/cli/src/main.rs"];

type Imports = BTreeMap<String, BTreeSet<String>>;

pub(super) fn faults(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut faults = Vec::new();
    for crate_root in LAYERED {
        if let Some(cycle) = find_cycle(&read_imports(&root.join(crate_root))?) {
            let cycle = cycle.join(" -> ");
            faults.push(format!("{crate_root}: import cycle {cycle}; move what they share into a lower module"));
        }
    }
    Ok(faults)
}

/// For each top-level module, the others that it names.
fn read_imports(crate_root: &Path) -> anyhow::Result<Imports> {
    let folder = crate_root.parent().context("a crate has a folder")?;
    let root_source = code(&fs::read_to_string(crate_root)?);
    let exported = re_exports(&root_source);
    let mut imports = Imports::new();
    for file in files_in(&[folder.to_path_buf()], &["rs"])? {
        let path = file.strip_prefix(folder)?.to_string_lossy().into_owned();
        if file == crate_root || path.contains("tests") {
            continue;
        }
        let (module, source) = (first_word(&path), code(&fs::read_to_string(&file)?));
        let named = source.split("crate::").skip(1).flat_map(first_segments);
        let modules = named.map(|name| exported.get(name).copied().unwrap_or(name)).filter(|other| *other != module);
        imports.entry(module.to_owned()).or_default().extend(modules.map(str::to_owned));
    }
    Ok(imports)
}

/// The source without its comments, and without the module of tests at its end.
fn code(source: &str) -> String {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// The module behind each name that the root of a crate imports.
fn re_exports(root_source: &str) -> BTreeMap<&str, &str> {
    let mut exported = BTreeMap::new();
    for path in root_source.split("use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        let path = path.trim_start_matches("crate::");
        let names = path.split(',').filter_map(|leaf| leaf.split(is_separator).rfind(|word| !word.is_empty()));
        exported.extend(names.filter(|name| *name != "self").map(|name| (name, first_word(path))));
    }
    exported
}

/// The first segments of the paths at the start of the text: `a` and `b` for `{a::{x, y}, b}`.
fn first_segments(text: &str) -> Vec<&str> {
    if !text.starts_with('{') {
        return vec![first_word(text)];
    }
    let (mut depth, mut segments) = (0, Vec::new());
    for (at, letter) in text.char_indices() {
        depth += i32::from(letter == '{') - i32::from(letter == '}');
        if depth == 0 {
            break;
        }
        if depth == 1 && matches!(letter, '{' | ',') {
            segments.push(first_word(text[at + 1..].trim_start()));
        }
    }
    segments
}

fn first_word(text: &str) -> &str {
    text.split(is_separator).next().unwrap_or_default()
}

fn is_separator(letter: char) -> bool {
    !letter.is_alphanumeric() && letter != '_'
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

    #[test]
    fn a_cycle_is_found_through_nested_imports_and_re_exports() {
        let shell = xshell::Shell::new().unwrap();
        let folder = shell.create_temp_dir().unwrap();
        shell.change_dir(folder.path());
        shell.write_file("lib.rs", "pub use high::{One, Top};").unwrap();
        shell.write_file("high.rs", "use crate::{\n    base::{a, b},\n    low::Part,\n};").unwrap();
        shell.write_file("low/part.rs", "/// See [`crate::high`].\nmod tests {\n    use crate::high;\n}").unwrap();
        let imports = || read_imports(&folder.path().join("lib.rs")).unwrap();
        assert_eq!(find_cycle(&imports()), None);
        shell.write_file("low/part.rs", "fn part(top: crate::Top) {}").unwrap();
        assert_eq!(find_cycle(&imports()), Some(vec!["high", "low", "high"]));
    }
}
