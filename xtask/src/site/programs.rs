//! The programs on the pages, ready to run. Those in Rust are in the example `guides` of `willow-examples`, because
//! they are then compiled together with everything else.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use super::steps::{Language, Step, steps};
use crate::skip;

/// The address of the server in all programs.
const ADDRESS: &str = "\"http://127.0.0.1:7070\"";
const GO_MODULE: &str = "module guides

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0

replace github.com/willow-project/willow/clients/go => ";
const PYTHON_SERVER: &str = "__import__(\"os\").environ[\"WILLOW_SERVER\"]";
const GO_SERVER: &str = "package main

import \"os\"

var server = os.Getenv(\"WILLOW_SERVER\")
";

/// Where `cargo xtask clients` has installed the Python client.
const PYTHON: &str = "target/venv-clients/bin";
/// Inside the client, so that the programs find it.
const TYPESCRIPT: &str = "clients/typescript/dist/guides";

/// The programs of all pages.
pub(super) struct Programs {
    root: PathBuf,
    /// The folder with the programs of this workspace.
    debug: PathBuf,
    /// The languages that are installed.
    pub(super) languages: Vec<Language>,
}

impl Programs {
    /// Writes the programs to files, checks and compiles them. `pages` has the path and the text of each page.
    pub(super) fn new(sh: &Shell, debug: &Path, pages: &[(PathBuf, String)]) -> anyhow::Result<Self> {
        let mut programs = Self { root: sh.current_dir(), debug: debug.to_owned(), languages: vec![Language::Shell] };
        if !pages.iter().any(|(_, text)| steps(text).into_iter().any(|step| started(step).is_some())) {
            return Ok(programs);
        }
        for folder in ["target/guides", TYPESCRIPT] {
            sh.remove_path(folder)?;
        }
        programs.write(sh, pages)?;
        programs.rust(sh)?;
        programs.python(sh)?;
        programs.typescript(sh)?;
        programs.go(sh)?;
        Ok(programs)
    }

    /// The command that runs a program.
    pub(super) fn command(&self, language: Language, page: &Path, code: &str) -> Command {
        let page = name(page);
        let built = |folder: &str| self.root.join("target/guides").join(folder);
        let with = |program: PathBuf, argument: &OsStr| {
            let mut command = Command::new(program);
            command.arg(argument);
            command
        };
        match language {
            Language::Python => {
                with(self.root.join(PYTHON).join("python"), built("python").join(page).with_extension("py").as_ref())
            }
            Language::TypeScript => {
                with("node".into(), self.root.join(TYPESCRIPT).join(page).with_extension("js").as_ref())
            }
            Language::Go => Command::new(built("go/bin").join(page)),
            Language::Rust => with(self.debug.join("examples/guides"), page.as_ref()),
            Language::Shell => {
                let mut command = with("bash".into(), "-c".as_ref());
                command.arg(code);
                command
            }
        }
    }

    fn write(&self, sh: &Shell, pages: &[(PathBuf, String)]) -> anyhow::Result<()> {
        for (page, text) in pages {
            let name = name(page);
            for (language, code) in steps(text).into_iter().filter_map(started).flatten() {
                let (file, server) = match language {
                    Language::Python => (format!("target/guides/python/{name}.py"), PYTHON_SERVER),
                    Language::TypeScript => (format!("{TYPESCRIPT}/{name}.ts"), "process.env.WILLOW_SERVER!"),
                    Language::Go => (format!("target/guides/go/{name}/main.go"), "server"),
                    Language::Rust | Language::Shell => continue,
                };
                ensure!(code.contains(ADDRESS), "{name}.md: a program has to call the server at {ADDRESS}");
                sh.write_file(&file, code.replace(ADDRESS, server))?;
                if language == Language::Go {
                    sh.write_file(Path::new(&file).with_file_name("server.go"), GO_SERVER)?;
                }
            }
        }
        Ok(())
    }

    fn rust(&mut self, sh: &Shell) -> anyhow::Result<()> {
        // With all packages, so that their dependencies have the same features as in other builds.
        cmd!(sh, "cargo build --workspace --example guides").run()?;
        self.languages.push(Language::Rust);
        Ok(())
    }

    fn python(&mut self, sh: &Shell) -> anyhow::Result<()> {
        let (tools, settings) = (self.root.join(PYTHON), "clients/python/pyproject.toml");
        if !sh.path_exists(&tools) {
            skip::note("the Python client is not installed, so its programs are not tested; run `./run test clients`");
            return Ok(());
        }
        let folder = "target/guides/python";
        cmd!(sh, "{tools}/ruff format --quiet --diff --config {settings} {folder}").run().context("format Python")?;
        cmd!(sh, "{tools}/ruff check --quiet --config {settings} {folder}").run()?;
        self.languages.push(Language::Python);
        Ok(())
    }

    fn typescript(&mut self, sh: &Shell) -> anyhow::Result<()> {
        // `dist` itself exists in any case, because the programs are written there.
        if !sh.path_exists("clients/typescript/dist/src") {
            skip::note("the TypeScript client is not built, so its programs are not tested; run `./run test clients`");
            return Ok(());
        }
        let _folder = sh.push_dir(TYPESCRIPT);
        let files = sh.read_dir(".")?;
        let options = ["--strict", "--skipLibCheck", "--target", "es2022", "--module", "nodenext", "--types", "node"];
        cmd!(sh, "node ../../node_modules/typescript/bin/tsc {options...} {files...}").run()?;
        self.languages.push(Language::TypeScript);
        Ok(())
    }

    fn go(&mut self, sh: &Shell) -> anyhow::Result<()> {
        if cmd!(sh, "go version").quiet().ignore_stderr().read().is_err() {
            skip::note("Go is missing, so its programs are not tested");
            return Ok(());
        }
        let _folder = sh.push_dir("target/guides/go");
        sh.write_file("go.mod", format!("{GO_MODULE}{}/clients/go\n", self.root.display()))?;
        let unformatted = cmd!(sh, "gofmt -d .").read()?;
        ensure!(unformatted.is_empty(), "format the Go programs:\n{unformatted}");
        sh.create_dir("bin")?;
        cmd!(sh, "go build -o bin ./...").run()?;
        self.languages.push(Language::Go);
        Ok(())
    }
}

/// The name of the programs on a page.
fn name(page: &Path) -> &str {
    page.file_stem().and_then(OsStr::to_str).unwrap_or_default()
}

pub(super) fn started(step: Step) -> Option<Vec<(Language, String)>> {
    if let Step::Start(programs) = step { Some(programs) } else { None }
}
