//! Builds the program that users get, with profile-guided optimization (PGO).
//!
//! ```text
//!  build with counters ─► run the benchmarks on it ─► merge the counts ─► build again with them
//! ```
//! For Linux, it is compiled against an old C library, so that it runs on distributions since 2014. The linker for this, and for
//! processors of another kind, is that of Zig, which PyPI has. The program for macOS needs Apple's SDK, and so a Mac.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use crate::{bench, demo, setup, version};

/// The oldest version of the GNU C library that the programs work with.
pub(crate) const GLIBC: &str = "2.17";
/// Cargo's own folder for the profile would be `target/dist`, which has the files of a release.
const FOLDER: &str = "target/pgo";
const TOOLS: &str = "target/venv-release";
/// Unlike `RUSTFLAGS`, it can have a path with spaces.
const FLAGS: &str = "CARGO_ENCODED_RUSTFLAGS";

/// Commands of `willow-bench`. What none of them runs is optimized for size. The numbers differ from those of the benchmarks in the
/// manual, so that these do not measure the training itself.
const TRAINING: [&str; 6] = [
    "versions WILLOW --clients 3,20 --seconds 1 --rounds 1",
    "checks speed --callers 24 --tenants 3000 --seconds 1 --rounds 1",
    "access --clients 12 --seconds 1 --rounds 1",
    "neighbours --resources 20000 --connections 6 --seconds 1 --one-server",
    "backlog --total-mb 60 --item-kib 6 --wait-seconds 0 --willow-only",
    "backlog-cluster --total-mb 40 --item-kib 3",
];
/// The jobs for each workload of the Python, TypeScript and Go clients.
const CLIENT_JOBS: u32 = 2500;

pub(crate) fn run(sh: &Shell) -> anyhow::Result<()> {
    let program = build(sh, &own_target(sh)?, &version::Build::of_checkout(sh)?)?;
    eprintln!("the program is {}", program.display());
    Ok(())
}

/// Rust's name for the platform of this machine.
pub(crate) fn own_target(sh: &Shell) -> anyhow::Result<String> {
    Ok(cmd!(sh, "rustc --print host-tuple").quiet().read()?)
}

/// Compiles the program for a target, and returns its path. Counts fit only the target that they were taken on, and the training
/// needs Linux. Other programs are compiled without them.
pub(crate) fn build(sh: &Shell, target: &str, version: &version::Build) -> anyhow::Result<PathBuf> {
    let _version = sh.push_env("WILLOW_BUILD_VERSION", version.semver());
    let (folder, options) =
        (sh.current_dir().join(FOLDER), ["--profile", "dist", "--package", "willow", "--target-dir"]);
    let program_in = |folder: &Path| folder.join(target).join("dist/willow");
    if cfg!(not(target_os = "linux")) {
        cmd!(sh, "cargo build {options...} {folder} --target {target}").run()?;
        return Ok(program_in(&folder));
    }
    install_tools(sh, target)?;
    let mut flags = String::new();
    if target == own_target(sh)? {
        let (profdata, counting, counts) =
            (llvm_profdata(sh, &folder)?, folder.join("counting"), folder.join("counts"));
        eprintln!("[1/3] building with counters");
        let generate = format!("-Cprofile-generate={}", counts.display());
        cmd!(sh, "cargo build {options...} {counting} --target {target}").env(FLAGS, generate).run()?;
        eprintln!("[2/3] training");
        let counts = train(sh, &program_in(&counting), &counts)?;
        let merged = folder.join("willow.profdata");
        cmd!(sh, "{profdata} merge --output {merged} {counts...}").quiet().run()?;
        eprintln!("[3/3] building with the counts");
        flags = format!("-Cprofile-use={}", merged.display());
    }
    let path = format!("{}:{}", sh.current_dir().join(TOOLS).join("bin").display(), sh.var("PATH")?);
    cmd!(sh, "cargo zigbuild {options...} {folder} --target {target}.{GLIBC}")
        .env("PATH", path)
        .env(FLAGS, flags)
        .run()?;
    Ok(program_in(&folder))
}

/// Returns the files with the counts. Each server adds to them when it exits.
fn train(sh: &Shell, willow: &Path, folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    cmd!(sh, "cargo build --release --package willow-bench").run()?;
    let program = format!("{}/release/willow-bench", demo::target(sh));
    sh.remove_path(folder)?;
    for workload in TRAINING {
        let words = workload.split(' ').map(|word| if word == "WILLOW" { willow.as_os_str() } else { word.as_ref() });
        cmd!(sh, "{program} --willow {willow} {words...}").ignore_stdout().run()?;
    }
    bench::train_with_clients(sh, willow, CLIENT_JOBS)?;
    let counts = sh.read_dir(folder).unwrap_or_default();
    ensure!(!counts.is_empty(), "the training has left no counts in {}", folder.display());
    Ok(counts)
}

fn install_tools(sh: &Shell, target: &str) -> anyhow::Result<()> {
    let library = cmd!(sh, "rustc --print target-libdir --target {target}").quiet().read()?;
    if !Path::new(&library).exists() {
        cmd!(sh, "rustup target add {target}").run().with_context(|| {
            format!("Rust's library for {target} cannot be installed; leave it out with --processors")
        })?;
    }
    setup::redis(sh)?;
    setup::venv(sh, TOOLS)?;
    cmd!(sh, "{TOOLS}/bin/pip install --quiet cargo-zigbuild ziglang").run().context("pip install")
}

/// The tool must have the major version of the compiler's LLVM. It comes from rustup, or else from conda-forge.
fn llvm_profdata(sh: &Shell, folder: &Path) -> anyhow::Result<PathBuf> {
    let library = PathBuf::from(cmd!(sh, "rustc --print target-libdir").quiet().read()?);
    let of_rustup = library.with_file_name("bin").join("llvm-profdata");
    let about = cmd!(sh, "rustc --version --verbose").quiet().read()?;
    let llvm = about.lines().find_map(|line| line.strip_prefix("LLVM version: ")?.split('.').next());
    let llvm = llvm.context("rustc does not name its version of LLVM")?;
    let environment = folder.join(format!("llvm-{llvm}"));
    let of_conda = environment.join("bin/llvm-profdata");
    if of_conda.exists() {
        return Ok(of_conda);
    }
    if of_rustup.exists() || cmd!(sh, "rustup component add llvm-tools").ignore_stderr().run().is_ok() {
        return Ok(of_rustup);
    }
    cmd!(sh, "micromamba create --quiet --yes -p {environment} --override-channels -c conda-forge llvm-tools={llvm}")
        .run()
        .context(
            "llvm-profdata is missing; install it with `rustup component add llvm-tools`, or install micromamba",
        )?;
    Ok(of_conda)
}
