//! A log gives the same state in every build. A debug build and a release build may use the same data directory, or belong to
//! the same cluster. So nothing that is replicated may depend on how a program was built.

use willow_core::{
    LogVersion,
    queue::{Dequeue, Order, Release},
};
use willow_model::{Key, visits};

use crate::support::queue::{Bench, config, dequeue, item, of, q};

/// Channels of each system. A search for one system passes all channels of the other.
const CHANNELS: usize = 700;
/// More queries than a queue remembers.
const QUERIES: usize = 40;
/// More matches than it remembers for one query.
const MATCHES: usize = 600;

/// The digest of the state after many searches. What a queue remembers of them is replicated, and has bounds.
fn digest_after_searches(version: LogVersion) -> String {
    let mut bench = Bench::with_version(version, config());
    for os in ["linux", "mac"] {
        let items = (0..CHANNELS).map(|at| item(&format!("os={os} team=t{} at={at}", at % 100), os)).collect();
        assert!(bench.try_enqueue(items).iter().all(Result::is_ok));
    }
    let fair = |query: &str, max_items| {
        let order = Order::fair(Key::new("team").expect("a short key"), vec![]);
        Dequeue { order, ..dequeue(query, max_items, 0) }
    };
    for at in 0..QUERIES {
        let query = format!("os = \"mac\" and at >= {at}");
        assert_eq!(bench.take(dequeue(&query, 1, 0)).len(), 1);
        assert_eq!(bench.take(fair(&query, 1)).len(), 1);
        bench.logged.finish_jobs();
    }
    let mut taken = Vec::new();
    while taken.len() < MATCHES {
        taken.extend(bench.take(dequeue("os = \"mac\"", 100, 0)));
    }
    for delivery in &taken {
        bench.logged.call(Release { queue: q(), delivered: of(delivery) });
    }
    bench.take(fair("os = \"mac\"", 100));
    bench.logged.finish_jobs();
    bench.logged.machine.digest().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The second digest changes with the log version. If you change it, also run the test with `--profile quick`, which has neither
/// optimization nor debug assertions.
#[test]
fn every_build_gets_the_same_state_from_a_log() {
    for (version, digest) in [
        (LogVersion::FIRST, "77e7015382f13b1ca40b38bf9d92254245c3111e99672b05964872461d801bdf"),
        (LogVersion::NEWEST, "47871ac833b808259a051de4fcb1063f3faf7b8d3526d102bd9b5b9199b151f5"),
    ] {
        visits::use_small_bounds(false);
        assert_eq!(digest_after_searches(version), digest);
        // The log shows it if a build has other bounds.
        visits::use_small_bounds(true);
        assert_ne!(digest_after_searches(version), digest);
    }
}
