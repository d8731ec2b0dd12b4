//! Makes everything that a release consists of, in `target/dist`.
//!
//! The programs are compiled against an old C library, so that they run on distributions since 2014. The linker for this, and
//! for processors of another kind, is that of Zig, which PyPI has.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use crate::{demo, packages, setup};

/// The oldest version of the GNU C library that the programs work with.
const GLIBC: &str = "2.17";
/// Names of processors: those of Rust, and those of Debian and of container images.
const PROCESSORS: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];
const TOOLS: &str = "target/venv-release";
/// The folder for all files of a release.
const FOLDER: &str = "target/dist";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only for these processors
    #[arg(long, value_delimiter = ',', default_value = "x86_64,aarch64")]
    processors: Vec<String>,
}

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let dist = sh.current_dir().join(FOLDER);
    sh.remove_path(&dist)?;
    sh.create_dir(&dist)?;
    let version = version(sh)?;
    let chosen = |(rust, _): &&(&str, &str)| arguments.processors.iter().any(|processor| processor == rust);
    let processors: Vec<_> = PROCESSORS.iter().filter(chosen).collect();
    ensure!(!processors.is_empty(), "there are releases for x86_64 and aarch64");
    tools(sh)?;
    let programs: Vec<_> =
        processors.iter().map(|(rust, debian)| Ok((*debian, build(sh, rust)?))).collect::<anyhow::Result<_>>()?;
    let runs_here = |((rust, _), _): &(&&(&str, &str), _)| *rust == std::env::consts::ARCH;
    let (_, (_, willow)) =
        processors.iter().zip(&programs).find(runs_here).context("include this machine's processor")?;
    documents(sh, &dist, &version, willow)?;
    sh.create_dir(dist.join("image/data"))?;
    for (debian, program) in &programs {
        let image = dist.join("image").join(debian);
        sh.create_dir(&image)?;
        sh.copy_file(program, &image)?;
        archive(sh, &dist, program, &format!("willow-{version}-linux-{debian}"))?;
    }
    for (rust, _) in &processors {
        let target = format!("{rust}-unknown-linux-gnu");
        // The program is stripped already, and the tool for this may not know the other processor.
        cmd!(sh, "cargo deb --package willow --no-build --no-strip --target {target} --output {dist}").run()?;
    }
    cmd!(sh, "cargo cyclonedx --quiet --format json --override-filename willow.cdx")
        .run()
        .context("bill of materials")?;
    sh.copy_file("crates/cli/willow.cdx.json", dist.join(format!("willow-{version}.cdx.json")))?;
    for file in cmd!(sh, "git ls-files --others --exclude-standard -- *.cdx.json").read()?.lines() {
        sh.remove_path(file)?;
    }
    let programs: Vec<_> = programs.into_iter().map(|(_, program)| program).collect();
    packages::build(sh, &dist, &programs, &["--glibc", GLIBC])?;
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
    setup::venv(sh, TOOLS)?;
    cmd!(sh, "{TOOLS}/bin/pip install --quiet cargo-zigbuild ziglang").run().context("pip install")?;
    for (tool, crate_name) in [("deb", "cargo-deb"), ("cyclonedx", "cargo-cyclonedx")] {
        if cmd!(sh, "cargo {tool} --version").quiet().ignore_stderr().read().is_err() {
            cmd!(sh, "cargo install --debug --locked {crate_name}").run()?;
        }
    }
    Ok(())
}

/// Compiles the program for a processor, and returns its path.
fn build(sh: &Shell, processor: &str) -> anyhow::Result<PathBuf> {
    let target = format!("{processor}-unknown-linux-gnu");
    let has_library = cmd!(sh, "rustc --print target-libdir --target {target}").quiet().read()?;
    if !Path::new(&has_library).exists() {
        cmd!(sh, "rustup target add {target}").run().with_context(|| {
            format!("Rust's library for {processor} cannot be installed; leave it out with --processors")
        })?;
    }
    let path = format!("{}:{}", sh.current_dir().join(TOOLS).join("bin").display(), std::env::var("PATH")?);
    let build = cmd!(sh, "cargo zigbuild --release --package willow --target {target}.{GLIBC}");
    build.env("PATH", path).env("CARGO_PROFILE_RELEASE_STRIP", "true").run()?;
    Ok(sh.current_dir().join(demo::target(sh)).join(target).join("release/willow"))
}

/// Man pages, completion, and what has changed. All of it is the same for every processor.
fn documents(sh: &Shell, dist: &Path, version: &str, willow: &Path) -> anyhow::Result<()> {
    let man = dist.join("man");
    cmd!(sh, "{willow} man {man}").run()?;
    for (shell, file) in [("bash", "willow.bash"), ("zsh", "_willow"), ("fish", "willow.fish")] {
        let script = cmd!(sh, "{willow} completion {shell}").read()?;
        sh.write_file(dist.join("completion").join(file), script + "\n")?;
    }
    let changes = sh.read_file("CHANGELOG.md")?;
    let notes = section(&changes, version).or_else(|| section(&changes, "Unreleased"));
    sh.write_file(dist.join("NOTES.md"), notes.context("CHANGELOG.md has no section for this version")?)?;
    let date = cmd!(sh, "git log -1 --format=%cD").read()?;
    let changelog = format!(
        "willow ({version}-1) stable; urgency=medium\n\n  * See https://github.com/willow-project/willow/releases\n\n \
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
