//! Makes everything that a release consists of, in `target/dist`.

use std::{
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use crate::{
    demo,
    dist::{self, GLIBC},
    packages, setup,
    version::Build,
};

/// A platform that a release has a program for.
struct Platform {
    /// Its name in Rust.
    target: &'static str,
    system: &'static str,
    /// As Debian and container images name it.
    processor: &'static str,
}

const PLATFORMS: [Platform; 4] = [
    Platform { target: "x86_64-unknown-linux-gnu", system: "linux", processor: "amd64" },
    Platform { target: "aarch64-unknown-linux-gnu", system: "linux", processor: "arm64" },
    Platform { target: "x86_64-apple-darwin", system: "macos", processor: "amd64" },
    Platform { target: "aarch64-apple-darwin", system: "macos", processor: "arm64" },
];
/// The folder for all files of a release.
const FOLDER: &str = "target/dist";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Build programs for Linux only for these processors
    #[arg(long, value_delimiter = ',', default_value = "x86_64,aarch64")]
    processors: Vec<String>,
    /// Programs that `cargo xtask dist` has built on other machines, each as TARGET/willow in this folder. Without it, the release has
    /// none for macOS
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// Make npm's launcher depend on the programs of all platforms. Only for a registry in which you own their names
    #[arg(long)]
    for_registry: bool,
}

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    ensure!(cfg!(target_os = "linux"), "this task needs Linux; `cargo xtask packages` makes packages for this machine");
    let (dist, build, own) = (sh.current_dir().join(FOLDER), Build::of_checkout(sh)?, dist::own_target(sh)?);
    let version = build.semver();
    let sources = sources(arguments)?;
    let own = sources.iter().position(|(platform, _)| platform.target == own);
    let own = own.context("a release needs a program that runs here; add this machine's processor to --processors")?;
    tools(sh)?;
    let program =
        |(platform, given): &Source| given.clone().map_or_else(|| dist::build(sh, platform.target, &build), Ok);
    let programs: Vec<_> = sources.iter().map(program).collect::<anyhow::Result<_>>()?;
    sh.remove_path(&dist)?;
    sh.create_dir(dist.join("image/data"))?;
    documents(sh, &dist, &build, &programs[own])?;
    for ((platform, _), program) in sources.iter().zip(&programs) {
        let name = format!("willow-{version}-{}-{}", platform.system, platform.processor);
        let archive = archive(sh, &dist, program, &name)?;
        if platform.system == "linux" {
            sh.copy_file(program, sh.create_dir(dist.join("image").join(platform.processor))?)?;
            debian_package(sh, &dist, platform, program, &build)?;
            try_archive(sh, &archive, platform)?;
        }
    }
    cmd!(sh, "cargo cyclonedx --quiet --format json --override-filename willow.cdx")
        .run()
        .context("bill of materials")?;
    sh.copy_file("crates/cli/willow.cdx.json", dist.join(format!("willow-{version}.cdx.json")))?;
    for file in cmd!(sh, "git ls-files --others --exclude-standard -- *.cdx.json").read()?.lines() {
        sh.remove_path(file)?;
    }
    let options: Vec<_> =
        ["--glibc", GLIBC].into_iter().chain(arguments.for_registry.then_some("--for-registry")).collect();
    packages::build(sh, &dist, &programs, &build, &options)?;
    check_package(sh, &dist)?;
    checksums(sh, &dist)?;
    eprintln!("everything is in {}", dist.display());
    Ok(())
}

/// A platform, and its program unless that has to be built.
type Source = (&'static Platform, Option<PathBuf>);

fn sources(arguments: &Arguments) -> anyhow::Result<Vec<Source>> {
    let is_known = |name: &String| ["x86_64", "aarch64"].contains(&name.as_str());
    ensure!(arguments.processors.iter().all(is_known), "--processors: there are releases for x86_64 and aarch64");
    let given =
        |platform: &Platform| arguments.programs.as_ref()?.join(platform.target).join("willow").canonicalize().ok();
    if let Some(folder) = arguments.programs.as_ref().filter(|_| PLATFORMS.iter().all(|it| given(it).is_none())) {
        anyhow::bail!("--programs: there is no program such as {}/{}/willow", folder.display(), PLATFORMS[3].target);
    }
    let mut sources = Vec::new();
    for platform in &PLATFORMS {
        let given = given(platform);
        let is_chosen = arguments.processors.iter().any(|name| platform.target == format!("{name}-unknown-linux-gnu"));
        if let Some(program) = &given {
            // A download may have lost them.
            std::fs::set_permissions(program, std::fs::Permissions::from_mode(0o755))?;
        } else if !is_chosen {
            eprintln!("this release has no program for {}", platform.target);
            continue;
        }
        sources.push((platform, given));
    }
    Ok(sources)
}

fn debian_package(sh: &Shell, dist: &Path, platform: &Platform, program: &Path, build: &Build) -> anyhow::Result<()> {
    let (target, version) = (platform.target, build.debian());
    // This is where `cargo deb` looks for it.
    sh.copy_file(program, sh.create_dir(format!("{}/{target}/release", demo::target(sh)))?)?;
    // The program is stripped already, and the tool for this may not know the other processor.
    let deb = cmd!(sh, "cargo deb --package willow --no-build --no-strip --target {target} --output {dist}");
    Ok(deb.args(["--deb-version", &version]).run()?)
}

/// Runs the main job with the program of an archive: under emulation, if it is for another processor.
fn try_archive(sh: &Shell, archive: &Path, platform: &Platform) -> anyhow::Result<()> {
    let folder = sh.create_temp_dir()?;
    let (folder, mut program) = (folder.path(), folder.path().join("willow"));
    cmd!(sh, "tar --extract --file {archive} --directory {folder} --strip-components 1").run()?;
    if platform.target != dist::own_target(sh)? {
        setup::emulator(sh, platform.processor)?;
        let processor = platform.target.split('-').next().unwrap_or_default();
        let script =
            format!("#!/bin/sh\nexec qemu-{processor} -L /usr/{processor}-linux-gnu \"${{0%/*}}/willow\" \"$@\"\n");
        program = folder.join("emulated");
        sh.write_file(&program, script)?;
        cmd!(sh, "chmod +x {program}").quiet().run()?;
    }
    demo::main_job(sh, &program)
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
fn archive(sh: &Shell, dist: &Path, program: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let (folder, file) = (dist.join(name), dist.join(format!("{name}.tar.gz")));
    sh.create_dir(&folder)?;
    for file in [program, Path::new("LICENSE"), Path::new("README.md")] {
        sh.copy_file(file, &folder)?;
    }
    let (man, completion) = (dist.join("man"), dist.join("completion"));
    cmd!(sh, "cp --recursive {man} {completion} {folder}").run()?;
    cmd!(sh, "tar --create --gzip --owner=0 --group=0 --file {file} --directory {dist} {name}").run()?;
    sh.remove_path(folder)?;
    Ok(file)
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
