//! Runs the API's tests again in another space, and with their queues isolated. Each run lists the tests that see a difference.
//!
//! Each run is a child process of this test binary. Its harness reads the placement from the environment.

use std::{borrow::Cow, process::Command, sync::LazyLock};

use willow_core::{SpaceNumber, space_list::QueueOfSpace};
use willow_node::Node;

use super::harness::{PATIENCE, POLL_INTERVAL};

const VARIABLE: &str = "WILLOW_TEST_PLACEMENT";
pub(super) const OTHER_SPACE: &str = "other";
/// The parts of the API that belong to a space.
const IN_SPACE: [&str; 13] = [
    "apps",
    "workers",
    "item-groups",
    "changes",
    "deadlocks",
    "limiter",
    "locks",
    "overview",
    "partitions",
    "queues",
    "requests",
    "sessions",
    "what-if",
];
/// The modules whose tests use queues.
const WITH_QUEUES: [&str; 7] = ["queue", "chains", "events", "facets", "in_use", "other_values", "query_support"];

/// Where a test's resources are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    Default,
    /// All of them are in [`OTHER_SPACE`].
    OtherSpace,
    /// Each queue is isolated as soon as it is created.
    IsolatedQueues,
}

pub(super) static PLACEMENT: LazyLock<Placement> = LazyLock::new(|| match std::env::var(VARIABLE).as_deref() {
    Ok("OtherSpace") => Placement::OtherSpace,
    Ok("IsolatedQueues") => Placement::IsolatedQueues,
    _ => Placement::Default,
});

/// Whether a path belongs to a space.
pub(super) fn is_in_space(path: &str) -> bool {
    path.strip_prefix("/v1/").is_some_and(|rest| IN_SPACE.iter().any(|part| rest.starts_with(part)))
}

/// The path to which a request of a test goes.
pub(super) fn place(path: &str) -> Cow<'_, str> {
    match path.strip_prefix("/v1/") {
        Some(rest) if *PLACEMENT == Placement::OtherSpace && is_in_space(path) => {
            format!("/v1/spaces/{OTHER_SPACE}/{rest}").into()
        }
        _ => path.into(),
    }
}

/// Isolates a queue of the default space, and waits until it has moved.
pub(super) async fn isolate(node: &Node, queue: &str) {
    let of = QueueOfSpace { space: SpaceNumber::DEFAULT, queue: queue.into() };
    let space = node.isolate_queue(of, &format!("of-{queue}"), &[], None).await.unwrap().space;
    let has_moved = async {
        loop {
            let spaces = node.spaces().await.unwrap();
            if spaces.iter().any(|other| other.space == space && other.moving_to.is_none()) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(PATIENCE, has_moved).await.expect("the queue moves");
}

fn run(placement: Placement, modules: &[&str], except: &[&str]) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.env(VARIABLE, format!("{placement:?}")).args(modules.iter().map(|module| format!("tests::{module}::")));
    let output = command.args(except.iter().map(|test| format!("--skip={test}"))).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    // Hundreds of passed tests would push the failure out of a shortened log.
    let (passed, rest): (Vec<_>, Vec<_>) = printed.lines().partition(|line| line.ends_with("... ok"));
    assert!(output.status.success(), "with {VARIABLE}={placement:?}: {}", rest.join("\n"));
    assert!(passed.len() >= 30, "only {} tests have run: {printed}", passed.len());
}

#[test]
fn the_api_is_the_same_in_another_space() {
    let except = [
        // These have grants for the default space.
        "callers_hear_only_of_what_they_may_see",
        "callers_see_only_what_is_theirs",
        "hidden_resources_are_not_counted",
        // These name or list spaces.
        "a_declared_schedule_runs_skips_an_overlap",
        "an_isolated_queue_gets_all_rules",
        "an_isolated_queue_orders_versions_like_its_space",
        "an_overview_is_shared_for_a_moment",
        "pages_of_spaces_and_changes",
        "the_header_of_the_call_is_the_trace_of_its_items",
    ];
    run(Placement::OtherSpace, &[&WITH_QUEUES[..], &["limits", "locks"]].concat(), &except);
}

#[test]
fn the_api_is_the_same_with_isolated_queues() {
    let except = [
        // These list spaces, or the rules of all spaces.
        "every_cell_of_the_table_of_resources_is_true",
        "pages_of_spaces_and_changes",
        // Groups, dependencies and failure handlers do not reach into an isolated queue.
        "jobs::groups::",
        "jobs::maps::",
        "an_items_handler_replaces_that_of_its_queue",
        "every_final_failure_enqueues_the_handler_once",
        // The rules that an app declares for such a queue are in its space, where a shared limit counts only that queue.
        "a_renamed_task_keeps_the_pause",
        "a_shared_limit_counts_across_queues",
        "an_operators_change_wins",
        "an_operators_limit_and_overrides_follow",
        "failure_160",
        "jobs::deployments::",
        "of_a_released_task_layer_are_adopted",
        "the_state_follows_the_files",
        // A schedule's pause and last run stay in the space of its old queue.
        "a_schedule_keeps_its_pause_and_its_run_when_its_task_moves",
        // A rule that is created after the isolation does not apply to the queue.
        "a_producer_does_not_see_the_rules",
        "a_rule_limits_how_many_items_wait",
        "explain_names_who_has_the_slot",
        // An item shares a limit with a counter. After the isolation, each has its own copy of the limit.
        "a_deadlock_is_described_as_far_as_the_caller_may_see_it",
        "with_the_keda_recipe",
        // A list has the bucket of a rate limit twice: that of the rule, and that of the isolated queue's copy.
        "callers_see_only_what_is_theirs",
        "everything_in_use_can_be_listed",
        // It would start over a hundred Raft groups.
        "only_the_hundred_busiest_queues",
    ];
    run(Placement::IsolatedQueues, &WITH_QUEUES, &except);
}
