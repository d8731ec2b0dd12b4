//! One shell for a whole page, as a reader has it: what a command sets or starts is there for the next ones.

use std::{
    fs::read_to_string,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

/// How long commands may take.
const PATIENCE: Duration = Duration::from_secs(600);
const PAUSE: Duration = Duration::from_millis(20);

/// A command that fails does not end the shell, so that its background jobs keep running. `willow_dev` stands for `willow dev`,
/// which readers start in another shell.
const BEGIN: &str = r#"
set -o pipefail
trap 'failed=$?' ERR
willow_dev() {
    TMPDIR=$PWD $launcher willow dev --listen "$WILLOW_SERVER_LISTEN" "$@" 2>.dev &
    until grep --quiet 'Willow runs' .dev; do
        kill -0 $! || { cat .dev >&2; return 1; }
        sleep 0.1
    done
}
"#;
const RUN: &str = "failed=0; . ./.commands </dev/null >.output 2>.errors; echo $failed >.result; mv .result .done\n";

/// For commands that cannot run here. Each `willow` command only checks its arguments, also if another program would
/// run it in a container. Other programs do not run.
const READ_ONLY: &str = r#"(
willow() {
    local arguments=() argument
    for argument in "$@"; do
        [ "$argument" = -- ] && break
        [ "$argument" = … ] || arguments+=("$argument")
    done
    "$WILLOW" "${arguments[@]}" --help >/dev/null || : >.wrong
}
kubectl() {
    while [ $# -gt 0 ] && [ "$1" != -- ]; do shift; done
    [ $# = 0 ] || "${@:2}"
}
command_not_found_handle() { :; }
cd() { :; }
kill() { :; }
PATH=/none
"#;
const READ_ONLY_END: &str = "\n) || true\nif [ -e .wrong ]; then rm .wrong; false; fi\n";

/// How commands ended.
pub(super) struct Outcome {
    pub(super) is_success: bool,
    pub(super) output: String,
    pub(super) errors: String,
}

pub(super) struct Shell {
    bash: Child,
    folder: PathBuf,
}

impl Shell {
    /// Starts a shell in a folder. `settings` are environment variables.
    pub(super) fn start(folder: &Path, settings: &[(&str, String)]) -> anyhow::Result<Self> {
        let mut command = Command::new("bash");
        command.current_dir(folder).envs(settings.iter().map(|(name, value)| (name, value)));
        // Its own group, so that everything that it starts can be ended.
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let bash = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().context("bash")?;
        let mut shell = Self { bash, folder: folder.to_owned() };
        shell.send(BEGIN)?;
        Ok(shell)
    }

    pub(super) fn run(&mut self, commands: &str) -> anyhow::Result<Outcome> {
        let (folder, done) = (self.folder.clone(), self.folder.join(".done"));
        std::fs::write(folder.join(".commands"), commands)?;
        self.send(RUN)?;
        let began = Instant::now();
        while !done.exists() {
            ensure!(self.bash.try_wait()?.is_none(), "the commands ended the shell:\n{commands}");
            ensure!(began.elapsed() < PATIENCE, "still running after {PATIENCE:?}:\n{commands}");
            sleep(PAUSE);
        }
        let is_success = read_to_string(&done)?.trim() == "0";
        std::fs::remove_file(done)?;
        let [output, errors] = [".output", ".errors"].map(|file| read_to_string(folder.join(file)));
        Ok(Outcome { is_success, output: output?, errors: errors? })
    }

    /// Checks commands, without running them.
    pub(super) fn read(&mut self, commands: &str) -> anyhow::Result<Outcome> {
        self.run(&format!("{READ_ONLY}{commands}{READ_ONLY_END}"))
    }

    fn send(&mut self, text: &str) -> anyhow::Result<()> {
        Ok(self.bash.stdin.as_mut().context("the shell has an input")?.write_all(text.as_bytes())?)
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        end(&mut self.bash);
    }
}

/// Ends a process, and everything that it has started.
pub(super) fn end(process: &mut Child) {
    let group = format!("-{}", process.id());
    // There is nothing to end if it has ended already.
    _ = Command::new("kill").args(["-KILL", "--", &group]).stderr(Stdio::null()).status();
    _ = process.wait();
}
