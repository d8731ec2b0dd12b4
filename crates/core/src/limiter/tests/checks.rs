//! The times that checks report, and the bound on their memory.

use super::*;
use crate::limiter::{CalendarPeriod, Check, CheckEntry, CheckStatus, Checked, WindowBound};

const UNBOUNDED: WindowBound = WindowBound { max_bytes: u64::MAX, fails_open: false };

fn with_rule(limit: Limit) -> World {
    let mut world = World::at(1_000);
    let (mode, zone, anchor, unit) = Default::default();
    world
        .run(Command::CreateRule(CreateRule {
            name: "rate".into(),
            key_values: pattern(&[("user", "*")]),
            limit,
            mode,
            beside: false,
            zone,
            anchor,
            unit,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        }))
        .unwrap();
    world
}

impl World {
    fn check(&mut self, user: u64, amount: u64, bound: WindowBound) -> Checked {
        let entries = vec![CheckEntry {
            key_values: counter(&[("user", &user.to_string())]),
            amount,
            costs: Default::default(),
            is_used: false,
        }];
        match self.run(Command::Check(Check { entries, bound })) {
            Ok(Answer::Limit(Outcome::Checked(checked))) => checked,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_check_passes_exactly_when_its_refusal_said() {
    let mut world = with_rule(Limit::new(Some(3), Some(10_000)));
    let mut at = |now_ms, amount| {
        world.advance(now_ms);
        let checked = world.check(0, amount, UNBOUNDED);
        (checked.is_allowed(), checked.limits[0].remaining, checked.limits[0].reset_ms, checked.retry_after_ms())
    };
    assert_eq!(at(1_000, 1), (true, 2, 10_000, None));
    assert_eq!(at(3_000, 2), (true, 0, 8_000, None));
    assert_eq!(at(4_000, 2), (false, 0, 7_000, Some(9_000)));
    assert_eq!(at(4_000, 4), (false, 0, 7_000, None));
    assert_eq!(at(12_999, 2), (false, 1, 1, Some(1)));
    assert_eq!(at(13_000, 2), (true, 1, 10_000, None));
}

#[test]
fn past_the_bound_known_callers_keep_their_limit_and_stop_growing() {
    let mut world = with_rule(Limit::new(Some(100), Some(10_000)));
    world.check(0, 1, UNBOUNDED);
    let full = WindowBound { max_bytes: world.limiter.window_bytes(), fails_open: false };
    assert_eq!(world.check(1, 1, full).limits[0].status, CheckStatus::MemoryFull);
    assert!(world.check(1, 1, WindowBound { fails_open: true, ..full }).is_allowed());

    let mut passed_ms = vec![1_000];
    for now_ms in (1_000..101_000).step_by(50) {
        world.advance(now_ms);
        passed_ms.extend(world.check(0, 1, full).is_allowed().then_some(now_ms));
        assert!(world.limiter.window_bytes() < 2 * full.max_bytes);
    }
    assert!(passed_ms.windows(101).all(|times| times[100] - times[0] >= 10_000));
    assert!(passed_ms.len() > 800, "{}", passed_ms.len());
    world.advance(120_000);
    assert_eq!(world.limiter.window_bytes(), 0);
}

#[test]
fn a_deleted_rule_frees_its_buckets_in_steps_also_after_a_restart() {
    let mut world = with_rule(Limit::each(CalendarPeriod::Year, Some(1)));
    (0..3_000).for_each(|user| drop(world.check(user, 1, UNBOUNDED)));
    world.delete_rule("rate");
    let mut world = world.restored();
    assert!(world.limiter.window_bytes() > 0);
    while !world.cx.jobs.is_empty() {
        world.cx.work.allow(crate::limits::COMMAND_ROWS);
        world.limiter.continue_window_sweep(&mut world.cx);
    }
    assert_eq!((world.limiter.window_bytes(), world.cx.timers.next_ms()), (0, None));
}

#[test]
fn the_buckets_of_a_quota_leave_gradually_and_their_slots_are_used_again() {
    let mut world = with_rule(Limit::each(CalendarPeriod::Hour, Some(1)));
    for end_ms in [3_600_000, 7_200_000] {
        assert!((0..9_000).all(|user| world.check(user, 1, UNBOUNDED).is_allowed()));
        assert!(!world.check(5_000, 1, UNBOUNDED).is_allowed());
        world.advance(end_ms + 1_000);
        assert!(world.limiter.starts.len() > 8_900);
        world.advance(end_ms + crate::limits::QUOTAS_FORGOTTEN_WITHIN_MS);
        assert_eq!(world.limiter.window_bytes(), 0);
    }
}

#[test]
fn a_shadow_rule_leaves_memory_for_enforced_ones() {
    let (mut world, bound) =
        (with_rule(Limit::new(Some(1), Some(10_000))), WindowBound { max_bytes: 2_000, fails_open: false });
    world.limit("rate", 1, RuleMode::Shadow);
    assert!((0..50).all(|user| world.check(user, 1, bound).is_allowed()));
    world.limit("rate", 1, RuleMode::Enforce);
    assert!(world.check(50, 1, bound).is_allowed());
}
