//! Compares estimates with what happens later, and has the work of the CI example.

use willow_core::limiter::Limit;
use willow_forecast::when::Start;
use willow_model::Id;

use crate::world::{Job, START_MS, World};

/// An estimate, and when it was asked for.
pub(crate) type Asked = (u64, Id, Option<Start>);

/// How good some estimates were.
#[derive(Debug)]
pub(crate) struct Score {
    /// Requests about items that started later, and estimates for items that never did.
    pub(crate) asked: usize,
    /// The fraction of them without an estimate.
    pub(crate) unknown: f64,
    /// The fractions of the estimates whose items started before, within and after the range.
    pub(crate) early: f64,
    pub(crate) within: f64,
    pub(crate) late: f64,
    /// The median of: width of the range, divided by the wait that followed.
    pub(crate) width: f64,
}

impl Score {
    /// The world must have finished.
    pub(crate) fn new(world: &World, asked: &[Asked]) -> Self {
        let (mut unknown, mut early, mut late, mut widths) = (0, 0, 0, Vec::new());
        for (asked_ms, item, start) in asked {
            match (start.and_then(|start| start.times.ok()), world.started_ms.get(item)) {
                (None, None) => {}
                (None, Some(_)) => unknown += 1,
                (Some(times), started_ms) => {
                    let at_ms = started_ms.map_or(u64::MAX, |at_ms| START_MS + at_ms);
                    early += usize::from(at_ms < times.earliest_ms);
                    late += usize::from(at_ms > times.latest_ms);
                    widths.push(
                        (times.latest_ms - times.earliest_ms) as f64 / (at_ms - START_MS - asked_ms).max(1) as f64,
                    );
                }
            }
        }
        widths.sort_by(f64::total_cmp);
        let (asked, part) = (unknown + widths.len(), |count: usize| count as f64 / widths.len() as f64);
        Self {
            asked,
            unknown: unknown as f64 / asked as f64,
            early: part(early),
            within: part(widths.len() - early - late),
            late: part(late),
            width: widths.get(widths.len() / 2).copied().unwrap_or(f64::NAN),
        }
    }
}

/// Asks for all items that wait, every `every_ms`, `times` times.
pub(crate) fn ask_for_all(world: &mut World, every_ms: u64, times: u64) -> Vec<Asked> {
    let mut asked = Vec::new();
    for at_ms in (0..times).map(|round| round * every_ms) {
        world.run_until(at_ms);
        asked.extend(world.forecast().items.into_iter().map(|(item, start)| (at_ms, item, Some(start))));
    }
    world.finish();
    asked
}

/// The rules and runners of `examples/src/bin/ci`, with all builds of these branches' commits at the start. A build for Linux
/// takes about `build_ms`. With a `spread`, the others take longer, and the logarithms of the durations have this deviation.
pub(crate) fn ci(branches: &[String], runners: usize, build_ms: u64, spread: f64, seed: u64) -> World {
    let mut world = World::new();
    for (name, key_values, limit, main) in [
        ("one-build-per-branch", "branch=*", 1, "branch=main"),
        ("no-windows-builds", "os=windows", 0, "os=windows branch=main"),
        ("no-mac-builds", "os=mac", 0, "os=mac branch=main"),
    ] {
        let rule = world.rule(name, key_values, Limit::At(limit));
        world.override_(rule, main, Limit::Unlimited);
    }
    let systems = [("linux", runners, 0.0), ("windows", runners.div_ceil(2), 2.0), ("mac", runners.div_ceil(2), 1.0)];
    for (os, count, _) in systems {
        world.workers(count, os, &format!("os = {os:?}"));
    }
    let mut random = Random(seed);
    for (commit, branch) in branches.iter().enumerate() {
        world.plan(systems.map(|(os, _, slower)| {
            let work_ms = build_ms as f64 * (spread * (slower + random.normal())).exp();
            Job::new(0, &format!("branch={branch:?} os={os} commit={commit}"), work_ms as u64)
        }));
    }
    world
}

/// A linear congruential generator with Knuth's constants. It has nothing in common with the one of the forecast.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn unit(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Nearly normal, as the sum of twelve numbers.
    pub(crate) fn normal(&mut self) -> f64 {
        (0..12).map(|_| self.unit()).sum::<f64>() - 6.0
    }
}
