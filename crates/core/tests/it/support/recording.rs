//! Lets the random models and the scripts write logs of any version, for [`crate::recorded_runs`].

use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, catch_unwind},
};

use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use willow_core::{Batch, Command, Envelope, LogVersion, Refusal, SpaceNumber, machine};
use willow_encoding::Layout;

use super::Logged;

/// The number of operations in the run of a random model.
pub(crate) const STEPS: usize = 120;

/// The versions of a log in ascending order, each with the position from which it applies. The first position is 0.
pub(crate) type Versions = [(usize, LogVersion)];

thread_local! {
    /// Empty unless this thread is in [`generate`].
    static VERSIONS: RefCell<Vec<(usize, LogVersion)>> = const { RefCell::new(Vec::new()) };
}

/// Runs a generator with these versions, whichever it asks for. `None` if its setup needs a newer version.
pub(crate) fn generate(versions: &Versions, generator: impl FnOnce() -> Vec<Batch>) -> Option<Vec<Batch>> {
    VERSIONS.set(versions.to_vec());
    let log = attempt(generator);
    VERSIONS.take();
    log
}

/// The version that the generated log has at this position. `None` outside of [`generate`].
pub(crate) fn version_at(position: usize) -> Option<LogVersion> {
    VERSIONS.with_borrow(|versions| versions.iter().rfind(|(from, _)| *from <= position).map(|(_, version)| *version))
}

/// Runs a step, and ignores its failure. Models and scripts expect the newest behaviour, which an older log may not have.
pub(crate) fn attempt<T>(step: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(step)).ok()
}

/// Attempts `count` random operations.
pub(crate) fn play<S: Strategy>(seed: u64, count: usize, operations: &S, mut step: impl FnMut(&S::Value)) {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, blake3::hash(&seed.to_le_bytes()).as_bytes());
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    for _ in 0..count {
        let operation = operations.new_tree(&mut runner).expect("the strategy rejects nothing").current();
        attempt(|| step(&operation));
    }
}

impl Logged {
    /// In [`generate`], acts like a node: raises the version when that is due, and removes or refuses what the log cannot carry.
    pub(super) fn admit(&mut self, command: Command) -> Result<Command, Refusal> {
        let Some(version) = version_at(self.log.len()) else { return Ok(command) };
        let raise = Command::from(machine::Command::RaiseVersion { to: version });
        if matches!(command, Command::Machine(machine::Command::RaiseVersion { .. })) {
            return Ok(raise);
        }
        // Nothing precedes the first entry of a leader.
        if self.machine.version() < version && !matches!(command, Command::NewLeader) {
            self.batch(vec![Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command: raise }]);
        }
        let command = if command.complete_since() > version { command.without_extras(version) } else { command };
        let since = first_version(&command);
        if since > version { Err(Refusal::NodeTooOld { version: since }) } else { Ok(command) }
    }
}

/// The first version of the log that has the command and all fields that it uses.
pub(crate) fn first_version(command: &Command) -> LogVersion {
    let written = willow_encoding::write(Layout::Growing, Vec::new(), command).expect("a command has an encoding");
    command.since().max(LogVersion(written.since))
}
