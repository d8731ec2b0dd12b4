//! The runs must find each of these bugs. A server has many threads, so each bug gets a process of its own.

use std::process::Command;

use willow_model::bugs::{self, Bug};

use super::{
    lines,
    run::{PLACEMENTS, Placement},
};

const IN_CHILD: &str = "WILLOW_TEST_HAS_BUG";

fn catches(test: &str, bug: Bug, broken: &[&str]) {
    if std::env::var_os(IN_CHILD).is_none() {
        let output = Command::new(std::env::current_exe().unwrap()).arg(test).env(IN_CHILD, "1").output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        return assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
    }
    bugs::switch_for_process(bug);
    let can_show = |seed: &u64| match (bug, PLACEMENTS[*seed as usize % PLACEMENTS.len()]) {
        (Bug::HandlerSkipsRouting, placement) => placement == Placement::PartitionedBy("task"),
        (_, placement) => placement == Placement::Default && seed.is_multiple_of(11) == (bug == Bug::OldRuleEndsEarly),
    };
    let is_caught = |seed| super::run(seed).is_err_and(|fault| broken.iter().any(|line| fault.starts_with(line)));
    assert!((0..).filter(can_show).take(40).any(is_caught), "no run has found {bug:?}");
}

macro_rules! known_bugs {
    ($(fn $test:ident: $bug:ident breaks $($line:ident)|+;)+) => {$(
        #[test]
        fn $test() {
            catches(stringify!($test), Bug::$bug, &[$(lines::$line),+]);
        }
    )+};
}

known_bugs! {
    fn failure_163_a_replaced_rule_ends_early: OldRuleEndsEarly breaks DECLARED | RATE;
    fn failure_163_a_deployment_refills_a_budget: UsageNotInherited breaks RATE;
    fn failure_163_a_stopped_pool_loses_its_limits: StoppedPoolDropped breaks DECLARED | RATE | SCHEDULE;
    fn failure_164_a_declaration_exceeds_its_grant: DeclarationExceedsGrant breaks GRANTS;
    fn failure_164_a_signal_exceeds_its_grant: SignalExceedsGrant breaks GRANTS;
    fn failure_164_a_dependency_reveals_a_job: HiddenDependencyShown breaks GRANTS;
    fn failure_164_a_cancelled_merge_exceeds_its_grant: MergeExceedsGrant breaks GRANTS;
    fn failure_165_a_redrive_runs_an_old_version: OutdatedLetterReturns breaks NEWEST;
    fn failure_165_a_handler_runs_after_the_retry: HandlerNotWithdrawn breaks HANDLER;
    fn failure_166_a_handler_is_in_the_wrong_partition: HandlerSkipsRouting breaks DELIVERED | HANDLER;
}
