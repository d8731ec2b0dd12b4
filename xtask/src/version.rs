//! The version of a release. `Cargo.toml` has it, and other files have copies, for programs that do not read `Cargo.toml`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

/// Files with the version, and the texts right before it.
const COPIES: [(&str, &[&str]); 9] = [
    ("Cargo.toml", &["[workspace.package]\nversion = \""]),
    ("package.json", &["\"name\": \"willow-client\",\n  \"version\": \""]),
    ("clients/python/version.py", &["\nRELEASE = \""]),
    ("clients/typescript/package.json", &["\"name\": \"willow-client\",\n  \"version\": \""]),
    (
        "clients/typescript/package-lock.json",
        &["\"name\": \"willow-client\",\n  \"version\": \"", "\"name\": \"willow-client\",\n      \"version\": \""],
    ),
    ("deploy/helm/willow/Chart.yaml", &["\nversion: ", "\nappVersion: "]),
    ("deploy/helm/willow-deployments/Chart.yaml", &["\nversion: ", "\nappVersion: "]),
    ("deploy/helm/restore.yaml", &["image: willow:"]),
    ("api/openapi.json", &["\"title\": \"Willow\",\n    \"version\": \""]),
];

/// The version of the packages that are built from this checkout. Only a release has that of `Cargo.toml`.
pub(crate) struct Build(String);

impl Build {
    pub(crate) fn of_checkout(sh: &Shell) -> anyhow::Result<Self> {
        Ok(Self(cmd!(sh, "python3 clients/python/version.py").quiet().read()?))
    }

    /// Such as `0.3.0.dev20261231120000`.
    pub(crate) fn python(&self) -> &str {
        &self.0
    }

    /// For npm, archives and `willow --version`.
    pub(crate) fn semver(&self) -> String {
        self.0.replace(".dev", "-dev.")
    }

    pub(crate) fn debian(&self) -> String {
        format!("{}-1", self.0.replace(".dev", "~dev"))
    }
}

/// Sets the version everywhere.
pub(crate) fn set(sh: &Shell, version: &str) -> anyhow::Result<()> {
    let is_number = |part: &str| part.parse::<u32>().is_ok_and(|number| number.to_string() == part);
    ensure!(version.split('.').count() == 3 && version.split('.').all(is_number), "write the version like 0.3.0");
    write(&sh.current_dir(), version)?;
    // This writes the versions in Cargo.lock, and leaves dependencies as they are.
    Ok(cmd!(sh, "cargo update --quiet --workspace").run()?)
}

fn write(root: &Path, version: &str) -> anyhow::Result<()> {
    for (file, text) in copies(root, version)? {
        fs::write(root.join(file), text)?;
    }
    Ok(())
}

/// Names each file that has another version.
pub(crate) fn faults(root: &Path, version: &str) -> anyhow::Result<Vec<String>> {
    let mut faults = Vec::new();
    for (file, text) in copies(root, version)? {
        if fs::read_to_string(root.join(&file))? != text {
            let file = file.display();
            faults.push(format!("{file}: not the version of Cargo.toml; run `cargo xtask version {version}`"));
        }
    }
    Ok(faults)
}

/// The files with the version, by their path in the repository, and their text with this version.
fn copies(root: &Path, version: &str) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let mut copies = Vec::new();
    for (file, marks) in COPIES {
        let mut text = fs::read_to_string(root.join(file)).context(file)?;
        for mark in marks {
            ensure!(text.contains(mark), "{file}: no version after `{mark}`; see xtask/src/version.rs");
            text = with_version(&text, mark, version);
        }
        copies.push((file.into(), text));
    }
    Ok(copies)
}

/// The text with this version wherever there is one after the mark.
fn with_version(text: &str, mark: &str, version: &str) -> String {
    let mut parts = text.split(mark);
    let first = parts.next().unwrap_or_default().to_owned();
    let is_version = |char: char| char.is_ascii_alphanumeric() || ".-+".contains(char);
    parts.fold(first, |text, part| text + mark + version + part.trim_start_matches(is_version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_with_another_version_is_named() {
        let (root, sh) = (crate::root(), Shell::new().expect("a shell"));
        let folder = sh.create_temp_dir().expect("a folder");
        let originals = copies(&root, "0.0.1").expect("copies");
        for (file, text) in &originals {
            sh.write_file(folder.path().join(file), text).expect("write");
        }
        write(folder.path(), "9.8.7").expect("write");
        assert_eq!(faults(folder.path(), "9.8.7").expect("faults"), Vec::<String>::new());
        for (file, text) in originals {
            let path = folder.path().join(&file);
            let right = fs::read_to_string(&path).expect("read");
            fs::write(&path, &text).expect("write");
            let named = faults(folder.path(), "9.8.7").expect("faults");
            assert_eq!(named.len(), 1, "{named:?}");
            assert!(named.iter().all(|fault| fault.starts_with(&format!("{}: ", file.display()))), "{named:?}");
            fs::write(path, right).expect("write");
        }
    }

    #[test]
    fn only_the_version_after_the_mark_changes() {
        assert_eq!(with_version("a: 0.2.0\nb: 0.2.0\n", "a: ", "0.3.0"), "a: 0.3.0\nb: 0.2.0\n");
    }
}
