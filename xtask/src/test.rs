//! Runs the tests, in lanes. CONTRIBUTING.md lists the lanes and what each needs.

mod lanes;
mod quick;
mod report;

use std::{
    fs::File,
    path::Path,
    process::Command,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::ensure;
use clap::ValueEnum as _;
use xshell::{Shell, cmd};

pub(crate) use lanes::Lane;
use report::{Report, Verdict};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The lanes to run. By default `quick`, which needs only Rust and a C compiler
    #[arg(conflicts_with = "all", value_delimiter = ',')]
    lanes: Vec<Lane>,
    /// Run every lane
    #[arg(long)]
    all: bool,
    /// Leave these lanes out, separated by commas
    #[arg(long, value_delimiter = ',')]
    except: Vec<Lane>,
}

impl Arguments {
    fn chosen(&self) -> Vec<Lane> {
        let named: &[Lane] = if self.lanes.is_empty() { &[Lane::Quick] } else { &self.lanes };
        let is_chosen = |lane: &Lane| (self.all || named.contains(lane)) && !self.except.contains(lane);
        Lane::value_variants().iter().copied().filter(is_chosen).collect()
    }
}

/// The first two rows wait for servers much of the time, and the third begins by computing. `docs` uses what
/// `clients` and `console` have installed. Clippy comes late, because other commands of Cargo wait while it runs.
const SIDE_BY_SIDE: [&[Lane]; 3] = [
    &[Lane::Clients, Lane::Docs],
    &[Lane::Console, Lane::Process, Lane::Go, Lane::Controllers, Lane::Java, Lane::Deploy, Lane::Proxies, Lane::Push],
    &[Lane::Slow, Lane::Installs, Lane::Sim, Lane::Lints, Lane::Tasks],
];

/// How often a lane whose output is captured shows where it is. Otherwise, one that hangs would leave no trace.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(300);

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let chosen = arguments.chosen();
    ensure!(!chosen.is_empty(), "--except leaves no lane to run");
    let mut reports = Vec::new();
    let has_full_build = chosen.iter().any(|lane| lane.needs_programs() || matches!(lane, Lane::Unit | Lane::Slow));
    let _build = has_full_build.then(|| sh.push_env(quick::FULL_BUILD, "1"));
    if chosen.iter().any(|lane| lane.needs_programs()) {
        lanes::build_programs(sh)?;
    }
    for lane in chosen.iter().filter(|lane| !SIDE_BY_SIDE.concat().contains(lane)) {
        reports.push(run_lane(sh, *lane, None)?);
    }
    reports.extend(side_by_side(sh, &chosen)?);
    eprintln!("\n{}", report::summary(&reports));
    let is_ci = std::env::var_os("CI").is_some();
    let bad = reports.iter().filter(|report| !report.verdict.is_acceptable(is_ci));
    let bad: Vec<String> = bad.map(|report| report.lane.name()).collect();
    ensure!(
        bad.is_empty(),
        "not all lanes have passed; see their output above, and rerun `./run test {}`",
        bad.join(" ")
    );
    Ok(())
}

fn side_by_side(sh: &Shell, chosen: &[Lane]) -> anyhow::Result<Vec<Report>> {
    let folder = sh.create_dir("target/test-output")?;
    let captured = (chosen.len() > 1).then_some(folder.as_path());
    let run = |lanes: &[Lane]| -> anyhow::Result<Vec<Report>> {
        let sh = Shell::new()?;
        lanes.iter().filter(|lane| chosen.contains(lane)).map(|lane| run_lane(&sh, *lane, captured)).collect()
    };
    let [first, second, third] = thread::scope(|scope| {
        SIDE_BY_SIDE.map(|lanes| scope.spawn(move || run(lanes))).map(|running| running.join().expect("no panic"))
    });
    Ok(first?.into_iter().chain(second?).chain(third?).collect())
}

/// Runs a lane in a process of its own. With a `folder`, its output goes there, and is shown when the lane has ended.
fn run_lane(sh: &Shell, lane: Lane, folder: Option<&Path>) -> anyhow::Result<Report> {
    let (start, name) = (Instant::now(), lane.name());
    eprintln!("{name}: started");
    let (program, temporary) = (own_program()?, sh.create_temp_dir()?);
    let (niceness, left_out) = (if lane.is_background() { "10" } else { "0" }, temporary.path().join("left-out"));
    sh.write_file(&left_out, "")?;
    let mut command = Command::from(cmd!(sh, "nice -n {niceness} {program} lane {name} --left-out {left_out}"));
    let path = folder.map(|folder| folder.join(&name));
    if let Some(path) = &path {
        let output = File::create(path)?;
        command.stdout(output.try_clone()?).stderr(output);
    }
    let (ended, end) = mpsc::channel();
    thread::spawn(move || ended.send(command.status()));
    let status = loop {
        match (end.recv_timeout(PROGRESS_INTERVAL), &path) {
            (Err(RecvTimeoutError::Timeout), Some(path)) => {
                let (output, minutes) = (std::fs::read(path)?, start.elapsed().as_secs() / 60);
                eprintln!("{name}: running for {minutes} minutes: {}", position(&String::from_utf8_lossy(&output)));
            }
            (Err(RecvTimeoutError::Timeout), None) => {}
            (status, _) => break status??,
        }
    };
    let verdict = Verdict::of(status.code());
    if let Some(path) = &path {
        eprintln!("\n{name}:\n{}", String::from_utf8_lossy(&std::fs::read(path)?));
    }
    let left_out = sh.read_file(left_out)?.lines().map(str::to_owned).collect();
    Ok(Report { lane, seconds: start.elapsed().as_secs(), verdict, left_out })
}

/// The last command in the output of a lane, and the last line that it has printed.
fn position(output: &str) -> String {
    let since_command = output.rfind("\n$ ").map_or(output, |start| &output[start..]);
    let mut lines = since_command.lines().map(str::trim).filter(|line| !line.is_empty());
    [lines.next(), lines.next_back()].into_iter().flatten().collect::<Vec<_>>().join(" … ")
}

/// The path of this program. Another task may have built it again, and Linux then marks the path of the running one.
fn own_program() -> anyhow::Result<String> {
    Ok(std::env::current_exe()?.to_string_lossy().trim_end_matches(" (deleted)").to_owned())
}

/// A filter of nextest for the tests whose names contain one of these parts.
fn name_filter(parts: &[&str]) -> String {
    parts.iter().map(|part| format!("test({part})")).collect::<Vec<_>>().join(" | ")
}

/// Runs the long version of a test that is short in CI.
pub(crate) fn soak(sh: &Shell, package: &str, binary: &str, test: &str) -> anyhow::Result<()> {
    let test = ["--package", package, "--test", binary, test];
    Ok(cmd!(sh, "cargo test --release {test...} -- --ignored --nocapture").run()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_calls_of_ci_leave_out_only_the_integrations() {
        let mut left_out = Arguments { lanes: vec![], all: false, except: vec![] }.chosen();
        left_out.extend([Lane::Controllers, Lane::Java, Lane::Deploy, Lane::Proxies, Lane::Push]);
        let names: Vec<String> = left_out.iter().map(|lane| lane.name()).collect();
        let calls = format!("./run test\n./run test --all --except {}\n", names.join(","));
        assert!(include_str!("../../.ci/run").ends_with(&calls));
    }

    #[test]
    fn the_workflow_runs_every_lane() {
        let workflow = include_str!("../../.github/workflows/pull-request.yml");
        let matrix = workflow.lines().find_map(|line| line.trim().strip_prefix("lanes: ")).expect("a matrix");
        let named: Vec<&str> = matrix.split(|letter: char| !letter.is_alphabetic()).collect();
        assert!(Lane::value_variants().iter().all(|lane| named.contains(&lane.name().as_str())), "{matrix}");
    }

    #[test]
    fn progress_names_the_running_command() {
        assert_eq!(position("$ mypy\nSuccess\n$ pytest\n.... [ 50%]\n..\n\n"), "$ pytest … ..");
        assert_eq!(position("$ mypy\n"), "$ mypy");
        assert_eq!(position(""), "");
    }
}
