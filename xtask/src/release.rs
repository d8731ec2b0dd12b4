//! Makes everything that a release consists of, in `target/dist`.

use std::path::Path;

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use crate::{demo, dist::GLIBC, packages, setup, version::Build};

/// Names of processors: those of Rust, and those of Debian and of container images.
const PROCESSORS: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];
/// The folder for all files of a release.
const FOLDER: &str = "target/dist";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only for these processors
    #[arg(long, value_delimiter = ',', default_value = "x86_64,aarch64")]
    processors: Vec<String>,
    /// Make npm's launcher depend on the programs of all platforms. Only for a registry in which you own their names
    #[arg(long)]
    for_registry: bool,
}

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let dist = sh.current_dir().join(FOLDER);
    sh.remove_path(&dist)?;
    sh.create_dir(&dist)?;
    let build = Build::of_checkout(sh)?;
    let (version, debian_version) = (build.semver(), build.debian());
    let chosen = |(rust, _): &&(&str, &str)| arguments.processors.iter().any(|processor| processor == rust);
    let processors: Vec<_> = PROCESSORS.iter().filter(chosen).collect();
    ensure!(!processors.is_empty(), "there are releases for x86_64 and aarch64");
    tools(sh)?;
    let programs = processors.iter().map(|(rust, debian)| Ok((*debian, crate::dist::build(sh, rust, &build)?)));
    let programs: Vec<_> = programs.collect::<anyhow::Result<_>>()?;
    let runs_here = |((rust, _), _): &(&&(&str, &str), _)| *rust == std::env::consts::ARCH;
    let (_, (_, willow)) =
        processors.iter().zip(&programs).find(runs_here).context("include this machine's processor")?;
    documents(sh, &dist, &build, willow)?;
    sh.create_dir(dist.join("image/data"))?;
    for (debian, program) in &programs {
        let image = dist.join("image").join(debian);
        sh.create_dir(&image)?;
        sh.copy_file(program, &image)?;
        archive(sh, &dist, program, &format!("willow-{version}-linux-{debian}"))?;
    }
    for ((rust, _), (_, program)) in processors.iter().zip(&programs) {
        let target = format!("{rust}-unknown-linux-gnu");
        // This is where `cargo deb` looks for it.
        sh.copy_file(program, sh.create_dir(format!("{}/{target}/release", demo::target(sh)))?)?;
        // The program is stripped already, and the tool for this may not know the other processor.
        cmd!(sh, "cargo deb --package willow --no-build --no-strip --target {target} --output {dist}")
            .args(["--deb-version", &debian_version])
            .run()?;
    }
    cmd!(sh, "cargo cyclonedx --quiet --format json --override-filename willow.cdx")
        .run()
        .context("bill of materials")?;
    sh.copy_file("crates/cli/willow.cdx.json", dist.join(format!("willow-{version}.cdx.json")))?;
    for file in cmd!(sh, "git ls-files --others --exclude-standard -- *.cdx.json").read()?.lines() {
        sh.remove_path(file)?;
    }
    let programs: Vec<_> = programs.into_iter().map(|(_, program)| program).collect();
    let options: Vec<_> =
        ["--glibc", GLIBC].into_iter().chain(arguments.for_registry.then_some("--for-registry")).collect();
    packages::build(sh, &dist, &programs, &build, &options)?;
    check_package(sh, &dist)?;
    checksums(sh, &dist)?;
    eprintln!("everything is in {}", dist.display());
    Ok(())
}

/// Tries the release on a Debian of its own.
pub(crate) fn try_package(sh: &Shell, old: Option<&Path>) -> anyhow::Result<()> {
    setup::debian(sh)?;
    Ok(cmd!(sh, "packaging/try-package.sh {FOLDER} {old...}").run()?)
}

pub(crate) fn version(sh: &Shell) -> anyhow::Result<String> {
    let id = cmd!(sh, "cargo pkgid --package willow").quiet().read()?;
    Ok(id.rsplit(['#', '@']).next().context("a version")?.to_owned())
}

fn tools(sh: &Shell) -> anyhow::Result<()> {
    for (tool, crate_name) in [("deb", "cargo-deb"), ("cyclonedx", "cargo-cyclonedx")] {
        if cmd!(sh, "cargo {tool} --version").quiet().ignore_stderr().read().is_err() {
            cmd!(sh, "cargo install --debug --locked {crate_name}").run()?;
        }
    }
    Ok(())
}

/// Man pages, completion, and what has changed. All of it is the same for every processor.
fn documents(sh: &Shell, dist: &Path, build: &Build, willow: &Path) -> anyhow::Result<()> {
    let man = dist.join("man");
    cmd!(sh, "{willow} man {man}").run()?;
    for (shell, file) in [("bash", "willow.bash"), ("zsh", "_willow"), ("fish", "willow.fish")] {
        let script = cmd!(sh, "{willow} completion {shell}").read()?;
        sh.write_file(dist.join("completion").join(file), script + "\n")?;
    }
    let changes = sh.read_file("CHANGELOG.md")?;
    let notes = section(&changes, &version(sh)?).or_else(|| section(&changes, "Unreleased"));
    sh.write_file(dist.join("NOTES.md"), notes.context("CHANGELOG.md has no section for this version")?)?;
    let (date, version) = (cmd!(sh, "git log -1 --format=%cD").read()?, build.debian());
    let changelog = format!(
        "willow ({version}) stable; urgency=medium\n\n  * See https://github.com/willow-project/willow/releases\n\n \
         -- The Willow developers <maintainers@willow.dev>  {date}\n"
    );
    sh.write_file(dist.join("debian/changelog"), changelog)?;
    Ok(())
}

/// The part of the changelog under the heading of a version.
fn section(changes: &str, version: &str) -> Option<String> {
    let is_heading =
        |line: &str| line.strip_prefix("## ").is_some_and(|name| name.trim_matches(['[', ']']).starts_with(version));
    let mut lines = changes.lines().skip_while(|line| !is_heading(line));
    lines.next()?;
    let lines: Vec<_> = lines.take_while(|line| !line.starts_with("## ")).collect();
    Some(lines.join("\n").trim().to_owned() + "\n")
}

/// A folder with the program and all that belongs to it, in one file.
fn archive(sh: &Shell, dist: &Path, program: &Path, name: &str) -> anyhow::Result<()> {
    let folder = dist.join(name);
    sh.create_dir(&folder)?;
    for file in [program, Path::new("LICENSE"), Path::new("README.md")] {
        sh.copy_file(file, &folder)?;
    }
    let (man, completion) = (dist.join("man"), dist.join("completion"));
    cmd!(sh, "cp --recursive {man} {completion} {folder}").run()?;
    cmd!(sh, "tar --create --gzip --owner=0 --group=0 --file {folder}.tar.gz --directory {dist} {name}").run()?;
    Ok(sh.remove_path(folder)?)
}

/// Debian's own checks, as far as this machine has them.
fn check_package(sh: &Shell, dist: &Path) -> anyhow::Result<()> {
    let has = |tool: &str| cmd!(sh, "which {tool}").quiet().ignore_stderr().read().is_ok();
    if has("lintian") {
        for package in sh.read_dir(dist)?.iter().filter(|file| file.extension().is_some_and(|end| end == "deb")) {
            cmd!(sh, "lintian --allow-root --fail-on error {package}").run()?;
        }
    }
    if has("systemd-analyze") {
        // 20 of 100 means that an attacker who controls the server can do little with the machine.
        cmd!(sh, "systemd-analyze security --offline=true --threshold=20 packaging/debian/willow.service")
            .ignore_stdout()
            .run()
            .context("the service may do more than it needs")?;
    }
    Ok(())
}

fn checksums(sh: &Shell, dist: &Path) -> anyhow::Result<()> {
    let _dist = sh.push_dir(dist);
    let files = sh.read_dir(".")?.into_iter().filter(|file| file.is_file());
    let names: Vec<_> = files.filter_map(|file| Some(file.file_name()?.to_owned())).collect();
    let sums = cmd!(sh, "sha256sum {names...}").read()?;
    Ok(sh.write_file("SHA256SUMS", sums + "\n")?)
}
