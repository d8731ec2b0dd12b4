//! All checks that CI runs.

use std::{fs::File, path::Path, process::Command, thread, time::Instant};

use anyhow::{Context as _, ensure};
use xshell::{Shell, cmd};

use crate::setup;

/// Takes about a minute on two cores, after the simulation was compiled.
const SEEDS: u32 = 50;

/// Property tests use the same cases each time, so that a change fails only for what it did. `cargo nextest run` draws
/// new ones.
const CASES: &str = "17";

pub(crate) fn run(sh: &Shell) -> anyhow::Result<()> {
    setup::nextest(sh)?;
    // A test of `willow relay` needs it.
    setup::postgres(sh)?;
    let steps: [(&str, Step); 4] = [
        ("format", |sh| if_installed(sh, "fmt", &["--all", "--check"])),
        ("lints", |sh| if_installed(sh, "clippy", &["--workspace", "--all-targets", "--", "-D", "warnings"])),
        ("examples in the code", |sh| Ok(cmd!(sh, "cargo test --workspace --doc").run()?)),
        ("Rust tests", |sh| {
            // Many tests wait for servers, so there can be more of them than cores.
            let threads = (2 * thread::available_parallelism()?.get()).to_string();
            let nextest = cmd!(sh, "cargo nextest run --workspace --no-fail-fast --test-threads {threads}");
            Ok(nextest.env("PROPTEST_RNG_SEED", CASES).run()?)
        }),
    ];
    let mut summary = String::new();
    for (name, step) in steps {
        let start = Instant::now();
        step(sh).with_context(|| format!("{name}: failed"))?;
        summary += &line(name, start, true);
    }
    let (lines, is_success) = two_lanes(sh)?;
    eprintln!("\n{summary}{lines}");
    ensure!(is_success, "some of it has failed; its output is above");
    Ok(())
}

type Step = fn(&Shell) -> anyhow::Result<()>;

/// Runs a command of cargo that not every toolchain has.
fn if_installed(sh: &Shell, tool: &str, arguments: &[&str]) -> anyhow::Result<()> {
    if cmd!(sh, "cargo {tool} --version").quiet().ignore_stderr().read().is_err() {
        eprintln!(
            "`cargo {tool}` is missing, so this is not checked; `rustup component add clippy rustfmt` installs it"
        );
        return Ok(());
    }
    Ok(cmd!(sh, "cargo {tool} {arguments...}").run()?)
}

fn line(name: &str, start: Instant, is_success: bool) -> String {
    let end = if is_success { "" } else { ": FAILED" };
    format!("{:>5} s  {name}{end}\n", start.elapsed().as_secs())
}

/// Runs the other tasks. There are always two at the same time, because most of them often wait. Returns a line for each,
/// and whether all have passed.
fn two_lanes(sh: &Shell) -> anyhow::Result<(String, bool)> {
    let seeds = SEEDS.to_string();
    // The site needs what the tasks before it install. Both lanes take about as long.
    let lanes: [&[&[&str]]; 2] =
        [&[&["console"], &["clients"], &["site", "--test"], &["simulate", "--seeds", &seeds]], &[&["go"], &["deploy"]]];
    let folder = sh.create_dir("target/test-output")?;
    let run = |tasks: &[&[&str]]| tasks.iter().map(|task| run_task(&folder, task)).collect::<anyhow::Result<Vec<_>>>();
    let ended = thread::scope(|scope| {
        let lanes = lanes.map(|tasks| scope.spawn(move || run(tasks)));
        lanes.map(|lane| lane.join().expect("no panic"))
    });
    let [first, second] = ended;
    let ended = [first?, second?].concat();
    Ok((ended.iter().map(|(line, _)| line.as_str()).collect(), ended.iter().all(|(_, is_success)| *is_success)))
}

/// Runs a task of this program, and shows its output when it has ended.
fn run_task(folder: &Path, task: &[&str]) -> anyhow::Result<(String, bool)> {
    let (start, name) = (Instant::now(), task[0]);
    eprintln!("{name}: started");
    let path = folder.join(name);
    let output = File::create(&path)?;
    let status =
        Command::new(std::env::current_exe()?).args(task).stdout(output.try_clone()?).stderr(output).status()?;
    eprintln!("\n{name}:\n{}", String::from_utf8_lossy(&std::fs::read(&path)?));
    Ok((line(name, start, status.success()), status.success()))
}

/// Runs the long version of a test that is short in CI.
pub(crate) fn soak(sh: &Shell, package: &str, binary: &str, test: &str) -> anyhow::Result<()> {
    let test = ["--package", package, "--test", binary, test];
    Ok(cmd!(sh, "cargo test --release {test...} -- --ignored --nocapture").run()?)
}
