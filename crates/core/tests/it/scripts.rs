//! Scripts: text commands with the expected replies, effects and state in the same file.
//!
//! `REWRITE=1 cargo test -p willow-core --test it scripts::` accepts the current results. Then review the diff.

use crate::script;

#[test]
fn limiter() {
    script::run_folder("limiter", &mut script::limiter::Vocabulary::default);
}

#[test]
fn locker() {
    script::run_folder("locker", &mut script::locker::Vocabulary::default);
}

#[test]
fn queue() {
    script::run_folder("queue", &mut script::queue::Vocabulary::default);
}
