//! Installs the clients as their READMEs say, and uses each of them.
//!
//! Git is told to get the repository from a copy on this machine instead of its public address, and nothing from
//! anywhere else. Everything is in a folder of its own, also what the tools would otherwise keep for later.
//!
//! The pages in docs/start install the packages with the server, and run a job: see `site/installed.rs`.

use std::{env, path::PathBuf};

use anyhow::Context;
use xshell::{Shell, TempDir, cmd};

use crate::{release, setup, site, skip};

const GO_PROGRAM: &str = "package main

import willow \"github.com/willow-project/willow/clients/go\"

func main() {
	if _, err := willow.New(\"http://127.0.0.1:7070\"); err != nil {
		panic(err)
	}
}
";

/// The `package.json` in the root of the repository must offer all that the client's own one does.
const NODE_PROGRAM: &str = "
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { Willow } from 'willow-client';

new Willow('http://127.0.0.1:7070');
const require = createRequire(`${process.cwd()}/`);
const [own, installed] = [require(process.argv[1]), require('willow-client/package.json')];
for (const field of ['exports', 'bin', 'dependencies', 'peerDependencies'])
  assert.deepEqual(Object.keys(installed[field] ?? {}), Object.keys(own[field] ?? {}), `${field} in package.json`);
for (const name of Object.keys(own.exports).filter((name) => !name.endsWith('.json'))) {
  const module = `willow-client${name.slice(1)}`;
  assert.deepEqual(Object.keys(require(module)).sort(), Object.keys(await import(module)));
  assert(existsSync(require.resolve(module).replace(/js$/, 'd.ts')), `the types of ${module}`);
}
";

pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    let has = |tool: &str, arguments: &[&str]| {
        let works = cmd!(sh, "{tool} {arguments...}").quiet().ignore_stderr().read().is_ok();
        if !works {
            skip::note(&format!("`{tool}` is missing or too old, so the installation of its client is not tested"));
        }
        works
    };
    if has("python3", &["-c", "import sys; sys.exit(sys.version_info < (3, 11))"]) {
        python(sh)?;
    }
    if has("npm", &["--version"]) {
        typescript(sh)?;
    }
    if has("go", &["version"]) {
        go(sh)?;
    }
    rust(sh)
}

fn python(sh: &Shell) -> anyhow::Result<()> {
    let place = Place::new(sh)?;
    let tools = place.path("venv");
    setup::venv(&place.sh, &tools.to_string_lossy())?;
    place.sh.set_var("PATH", format!("{}/bin:{}", tools.display(), sh.var("PATH")?));
    place.install("clients/python/README.md")?;
    let program = "import willow_client; willow_client.Client('http://127.0.0.1:7070')";
    Ok(cmd!(place.sh, "python -c {program}").run()?)
}

fn typescript(sh: &Shell) -> anyhow::Result<()> {
    let place = Place::new(sh)?;
    place.sh.set_var("npm_config_cache", place.path("cache"));
    // Without this file, npm looks for a program in the folders above.
    place.sh.write_file("package.json", "{}")?;
    // npm would download from the public address by itself, without git.
    let repository = format!("file://{}", place.path("repository").display());
    let commands = place.commands("clients/typescript/README.md")?.replace(site::REPOSITORY, &repository);
    cmd!(place.sh, "bash -euc {commands}").run()?;
    let manifest = place.root.join("clients/typescript/package.json");
    cmd!(place.sh, "node --input-type=module --eval {NODE_PROGRAM} {manifest}").quiet().run()?;
    Ok(cmd!(place.sh, "node_modules/.bin/willow-worker --help").ignore_stdout().run()?)
}

/// Only adds the client to a program. It is compiled in this workspace, where most of what it needs is compiled
/// already.
fn rust(sh: &Shell) -> anyhow::Result<()> {
    let place = Place::new(sh)?;
    let home = place.path("cargo");
    let usual_home = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cargo")));
    // It can say where to get crates.
    if let Some(settings) = usual_home.map(|home| home.join("config.toml")).filter(|settings| settings.exists()) {
        place.sh.copy_file(settings, place.sh.create_dir(&home)?)?;
    }
    place.sh.set_var("CARGO_HOME", home);
    // Cargo's own git does not know what git is told.
    place.sh.set_var("CARGO_NET_GIT_FETCH_WITH_CLI", "true");
    cmd!(place.sh, "cargo init --quiet --vcs none --name program").run()?;
    place.install("crates/client/README.md")?;
    // Alone, as in a program: other crates of the workspace turn on more features of what it needs.
    Ok(cmd!(sh, "cargo check --quiet --package willow-client").run()?)
}

/// Also finds all Go modules of a release by their tags.
fn go(sh: &Shell) -> anyhow::Result<()> {
    let (place, version) = (Place::new(sh)?, release::version(sh)?);
    let setting = |name: &str| cmd!(sh, "go env {name}").quiet().read();
    let address = site::REPOSITORY.trim_start_matches("https://");
    // Third-party modules come from the usual cache, if they are there.
    let proxy = format!("file://{}/cache/download,{}", setting("GOMODCACHE")?, setting("GOPROXY")?);
    place.sh.set_var("GOPROXY", proxy);
    place.sh.set_var("GOPRIVATE", address);
    place.sh.set_var("GOMODCACHE", place.path("modules"));
    // Otherwise, they could not be deleted.
    place.sh.set_var("GOFLAGS", format!("{} -modcacherw", setting("GOFLAGS")?));
    place.sh.write_file("main.go", GO_PROGRAM)?;
    place.sh.write_file("go.mod", "module program\n")?;
    place.install("clients/go/README.md")?;
    cmd!(place.sh, "go run .").run()?;

    let repository = place.path("repository");
    cmd!(place.sh, "{repository}/packaging/tag-go-modules.sh v{version}").run()?;
    let tags = cmd!(place.sh, "git -C {repository} tag").read()?;
    let module = |tag: &str| Some(format!("-require={address}/{}@v{version}", tag.rsplit_once('/')?.0));
    let modules: Vec<_> = tags.lines().filter_map(module).collect();
    cmd!(place.sh, "go mod edit {modules...}").run()?;
    cmd!(place.sh, "go list -mod=mod -m all").ignore_stdout().run().context("the modules of a release")
}

/// A folder for everything that a test makes, which is deleted in the end.
struct Place {
    /// In the folder of the program that needs the client.
    sh: Shell,
    /// This repository.
    root: PathBuf,
    folder: TempDir,
}

impl Place {
    fn new(sh: &Shell) -> anyhow::Result<Self> {
        let place = Self { sh: Shell::new()?, root: sh.current_dir(), folder: sh.create_temp_dir()? };
        let (sh, root, repository) = (&place.sh, &place.root, place.path("repository"));
        let settings = format!(
            "[core]\ncompression = 0\n[user]\nname = Test\nemail = test@example.com\n[url \"file://{}\"]\ninsteadOf = {}\n",
            repository.display(),
            site::REPOSITORY
        );
        sh.write_file(place.path("gitconfig"), settings)?;
        sh.set_var("GIT_CONFIG_GLOBAL", place.path("gitconfig"));
        sh.set_var("GIT_ALLOW_PROTOCOL", "file");
        // This has what is not committed yet, and does not need the history, which may be incomplete.
        cmd!(sh, "git init --quiet --initial-branch main {repository}").run()?;
        cmd!(sh, "git --git-dir {repository}/.git --work-tree {root} add --all").run()?;
        sh.change_dir(&repository);
        cmd!(sh, "git commit --quiet --message Everything").run()?;
        cmd!(sh, "git reset --quiet --hard").run()?;
        sh.change_dir(sh.create_dir(place.path("program"))?);
        Ok(place)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs the first commands of the page.
    fn install(&self, page: &str) -> anyhow::Result<()> {
        let commands = self.commands(page)?;
        cmd!(self.sh, "bash -euc {commands}").run().with_context(|| page.to_owned())
    }

    fn commands(&self, page: &str) -> anyhow::Result<String> {
        let text = self.sh.read_file(self.root.join(page))?;
        site::first_commands(&text).with_context(|| format!("{page}: no commands"))
    }
}
