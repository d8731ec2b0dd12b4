//! Checks that a task leaves out. If a tool is missing, the task continues, but does not exit as if it had passed.

use std::{
    path::Path,
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// The exit code for a skipped test in Automake and Meson.
pub(crate) const EXIT_CODE: u8 = 77;

static HAS_SKIPPED: AtomicBool = AtomicBool::new(false);
static LEFT_OUT: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Reports a check that cannot run. `reason` says what is missing, and how to get it.
pub(crate) fn note(reason: &str) {
    leave_out(reason);
    HAS_SKIPPED.store(true, Relaxed);
}

/// Reports a check that is left out on purpose. The task can still succeed, and the result of its lane has this line.
pub(crate) fn leave_out(what_and_why: &str) {
    eprintln!("SKIPPED: {what_and_why}");
    LEFT_OUT.lock().expect("no panic").push(what_and_why.to_owned());
}

/// Writes a line for each check that was left out.
pub(crate) fn save(file: Option<&Path>) -> anyhow::Result<()> {
    let Some(file) = file else { return Ok(()) };
    Ok(std::fs::write(file, LEFT_OUT.lock().expect("no panic").join("\n"))?)
}

/// The exit code of a task in which nothing has failed.
pub(crate) fn exit_code() -> ExitCode {
    if HAS_SKIPPED.load(Relaxed) { ExitCode::from(EXIT_CODE) } else { ExitCode::SUCCESS }
}
