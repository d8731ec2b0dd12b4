//! Which module of a crate names which other one. It reads formatted source as text, which is enough for paths.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::Context as _;

/// The path of a module from the root of its crate, or the segments of a path in the source.
type Segments = Vec<String>;

/// More re-exports in a row than any real name has.
const RE_EXPORTS_MAX: usize = 8;

/// The modules of a crate that have a file, without those for tests.
pub(super) struct Crate(BTreeMap<Segments, Module>);

#[derive(Default)]
struct Module {
    /// What each name from a `use` stands for.
    bindings: BTreeMap<String, Segments>,
    /// All paths, in a `use` or elsewhere.
    paths: Vec<Segments>,
}

/// Where a path ends.
enum Target {
    Module(Segments),
    ItemOf(Segments),
}

impl Crate {
    pub(super) fn read(folder: &Path) -> anyhow::Result<Self> {
        let root = ["lib.rs", "main.rs"].map(|name| folder.join(name)).into_iter().find(|file| file.exists());
        let mut unread = vec![(Segments::new(), root.context("a crate has a lib.rs or a main.rs")?)];
        let mut modules = BTreeMap::new();
        while let Some((path, file)) = unread.pop() {
            let source = without_comments_and_tests(&fs::read_to_string(file)?);
            let children = source.lines().filter_map(|line| line.strip_suffix(';')?.split_once("mod "));
            for (_, child) in children {
                let path = [&path[..], &[child.to_owned()]].concat();
                let files = [".rs", "/mod.rs"].map(|end| folder.join(path.join("/") + end));
                unread.extend(files.into_iter().find(|file| file.exists()).map(|file| (path, file)));
            }
            modules.insert(path, Module::parse(&source));
        }
        Ok(Self(modules))
    }

    /// Pairs of a module and one that it names.
    pub(super) fn imports(&self) -> Vec<(Segments, Segments)> {
        let paths = self.0.iter().flat_map(|(from, module)| module.paths.iter().map(move |path| (from, path)));
        let import = |(from, path): (&Segments, &Segments)| {
            let (Target::Module(to) | Target::ItemOf(to)) = self.resolve(from, path, RE_EXPORTS_MAX)?;
            Some((from.clone(), to))
        };
        paths.filter_map(import).collect()
    }

    /// `None` for a path into another crate, or to a local name.
    fn resolve(&self, from: &[String], path: &[String], re_exports: usize) -> Option<Target> {
        let mut at = from.to_vec();
        for (number, name) in path.iter().enumerate() {
            let child = [&at[..], std::slice::from_ref(name)].concat();
            let binding = self.0[&at].bindings.get(name).filter(|bound| bound[0] != *name && re_exports > 0);
            match (name.as_str(), binding) {
                ("crate", _) => at.clear(),
                ("super", _) => drop(at.pop()),
                ("self", _) => {}
                _ if self.0.contains_key(&child) => at = child,
                (_, Some(bound)) => match self.resolve(&at, bound, re_exports - 1)? {
                    Target::Module(module) => at = module,
                    item @ Target::ItemOf(_) => return Some(item),
                },
                (_, None) => return (number > 0).then_some(Target::ItemOf(at)),
            }
        }
        Some(Target::Module(at))
    }
}

impl Module {
    fn parse(source: &str) -> Self {
        let mut module = Self::default();
        for statement in source.split(';') {
            let is_keyword = |at: &usize| *at == 0 || statement[..*at].ends_with([' ', '\n']);
            let start = statement.rmatch_indices("use ").map(|(at, _)| at).find(is_keyword);
            let (code, tree) = statement.split_at(start.unwrap_or(statement.len()));
            let words = code.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
            module.paths.extend(words.filter(|word| word.contains("::")).map(segments));
            for leaf in tree.strip_prefix("use ").map(leaves).unwrap_or_default() {
                let (path, alias) = leaf.split_once(" as ").map_or((&*leaf, None), |(path, alias)| (path, Some(alias)));
                let path = segments(path.trim_end_matches("::self"));
                module.bindings.insert(alias.unwrap_or_else(|| &path[path.len() - 1]).to_owned(), path.clone());
                module.paths.push(path);
            }
        }
        module
    }
}

fn segments(path: &str) -> Segments {
    path.split("::").map(str::to_owned).collect()
}

/// `a::b` and `a::c::d` for `a::{b, c::{d}}`.
fn leaves(tree: &str) -> Vec<String> {
    let (mut leaves, mut prefixes) = (Vec::new(), vec![String::new()]);
    for piece in tree.split_inclusive(['{', '}', ',']) {
        let name = piece.trim_end_matches(['{', '}', ',']).trim();
        let path = format!("{}{name}", prefixes.last().map_or("", String::as_str));
        if piece.ends_with('{') {
            prefixes.push(path);
        } else if !name.is_empty() {
            leaves.push(path);
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    leaves
}

/// Leaves out comments, and the items at the top level that only tests have.
fn without_comments_and_tests(source: &str) -> String {
    let (mut code, mut is_test) = (String::new(), false);
    for line in source.lines().filter_map(|line| line.split("//").next()) {
        is_test |= ["#[cfg(test", "#[cfg(all(test"].iter().any(|start| line.starts_with(start));
        if !is_test {
            code.extend([line, "\n"]);
        } else if !line.starts_with(' ') && line.ends_with([';', '}']) {
            is_test = false;
        }
    }
    code
}
