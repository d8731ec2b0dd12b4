//! Checks that cannot run, because a tool is missing. A task continues without them, but does not exit as if it had passed.

use std::{
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// The exit code for a skipped test in Automake and Meson.
pub(crate) const EXIT_CODE: u8 = 77;

static HAS_SKIPPED: AtomicBool = AtomicBool::new(false);

/// Reports a check that is left out. `reason` says what is missing, and how to get it.
pub(crate) fn note(reason: &str) {
    eprintln!("SKIPPED: {reason}");
    HAS_SKIPPED.store(true, Relaxed);
}

/// The exit code of a task in which nothing has failed.
pub(crate) fn exit_code() -> ExitCode {
    if HAS_SKIPPED.load(Relaxed) { ExitCode::from(EXIT_CODE) } else { ExitCode::SUCCESS }
}
