//! The past with a change is the same as a world that has had this change.

use willow_core::{
    limiter::{Limit, Selector},
    queue::{After, ChangeItemGroup, CreateItemGroup, GroupChange, Member, OnFailure, Other, Pause, PauseKind, Timing},
};
use willow_forecast::what_if::{Answer, Change, Gap, Places, Waits};
use willow_model::Id;

use crate::{
    score::Random,
    world::{Job, MINUTE, World, pattern},
};

/// Five hours of work of two teams, with priorities and weights. Returns the rule and its override, too.
fn day(limit: u64, of_small: u64, (linux, mac): (usize, usize)) -> (World, Id, Id) {
    let mut world = World::new();
    let rule = world.rule("gpu", "team=*", Limit::At(limit));
    let small = world.override_(rule, "team=small", Limit::At(of_small));
    world.workers(linux, "linux", r#"os = "linux""#);
    world.workers(mac, "mac", r#"os = "mac""#);
    let mut random = Random(7);
    world.plan((0..150).map(|number| {
        let team = if random.unit() < 0.7 { "big" } else { "small" };
        let os = if random.unit() < 0.75 { "linux" } else { "mac" };
        let work_ms = (4.0 * MINUTE as f64 * (0.5 * random.normal()).exp()) as u64;
        let mut job = Job::new(2 * number * MINUTE + number, &format!("team={team} os={os}"), work_ms);
        job.item.options.priority = Some(i32::from(random.unit() < 0.2));
        job.item.options.weight = Some(1 + u32::from(random.unit() < 0.3));
        job
    }));
    world.finish();
    world.run_until(2000 * MINUTE);
    (world, rule, small)
}

fn real(world: &World) -> Waits {
    world.what_if("q", None, Vec::new()).total.real
}

#[track_caller]
fn assert_near(played: Waits, real: Waits) {
    assert!(played.mean_ms.abs_diff(real.mean_ms) <= real.mean_ms / 20, "{played:?} {real:?}");
}

#[test]
fn without_a_change_the_waits_are_those_that_happened() {
    let answer = day(3, 2, (3, 1)).0.what_if("q", None, Vec::new());
    assert!(answer.total.count == 150 && answer.total.real.mean_ms > MINUTE, "{answer:?}");
    for group in answer.groups.iter().chain([&answer.total]) {
        assert_eq!((group.unchanged, group.changed), (group.real, group.real));
    }
    assert_eq!(Vec::from_iter(answer.gaps), [Gap::Places, Gap::NotInHistory]);
}

#[test]
fn another_limit_gives_the_waits_of_a_world_with_this_limit() {
    let (world, rule, small) = day(2, 2, (3, 1));
    let answer = world.what_if("q", None, vec![Change::Limit { rule, override_: None, limit: Some(4) }]);
    assert_eq!((answer.group_by, answer.groups.len()), (vec!["team".to_owned()], 2));
    assert!(answer.total.changed.mean_ms < answer.total.real.mean_ms / 2);
    assert_near(answer.total.changed, real(&day(4, 2, (3, 1)).0));
    let answer = world.what_if("q", None, vec![Change::Limit { rule, override_: Some(small), limit: None }]);
    assert_near(answer.total.changed, real(&day(2, 100, (3, 1)).0));
}

#[test]
fn other_workers_give_the_waits_of_a_world_with_these() {
    let world = day(9, 9, (2, 1)).0;
    for (like, places, workers) in [
        (Some("mac-0"), Places::More(1), (2, 2)),
        (Some("linux-1"), Places::More(-1), (1, 1)),
        (None, Places::Exactly(6), (4, 2)),
    ] {
        let answer = world.what_if("q", None, vec![Change::Workers { like: like.map(Into::into), places }]);
        assert_eq!(answer.places, [(3, (workers.0 + workers.1) as u32)]);
        assert_near(answer.total.changed, real(&day(9, 9, workers).0));
    }
}

/// One worker with this many slots has processed eight one-minute items under a limit. Returns the result for a limit of 4.
fn with_limit_of_four(places: usize, limit: u64, has_left: bool) -> Answer {
    let mut world = World::new();
    let rule = world.rule("gpu", "team=*", Limit::At(limit));
    world.workers_with(places, "w", |request| request.consumer = Some("w".into()));
    world.plan(vec![Job::new(0, "team=ads", MINUTE); 8]);
    world.finish();
    if has_left {
        world.workers_leave();
    }
    world.what_if("q", None, vec![Change::Limit { rule, override_: None, limit: Some(4) }])
}

#[test]
fn a_worker_that_has_left_may_have_had_more_places_than_a_limit_let_it_use() {
    let answer = with_limit_of_four(4, 1, true);
    assert_eq!((answer.total.unchanged.max_ms, answer.total.changed.max_ms), (7 * MINUTE, MINUTE));
    assert_eq!(answer.places, [(1, 4)]);
    assert_eq!(Vec::from_iter(answer.gaps), [Gap::AssumedPlaces, Gap::NotInHistory]);
}

#[test]
fn places_are_known_if_a_worker_shows_them_or_was_full_while_work_was_free_to_run() {
    for (limit, has_left) in [(1, false), (3, true)] {
        let answer = with_limit_of_four(2, limit, has_left);
        assert_eq!((answer.total.changed.max_ms, &*answer.places), (3 * MINUTE, &[(2, 2)][..]));
        assert_eq!(Vec::from_iter(answer.gaps), [Gap::Places, Gap::NotInHistory]);
    }
}

#[test]
fn a_share_takes_capacity_back_from_those_who_have_borrowed_it() {
    let mut world = World::new();
    let rule = world.rule("gpu", "gpu=a100", Limit::At(2));
    world.workers(4, "w", "");
    world.plan(vec![Job::new(0, "gpu=a100 team=big", 60 * MINUTE); 6]);
    world.plan([Job::new(MINUTE, "gpu=a100 team=small", MINUTE)]);
    world.run_until(600 * MINUTE);
    let answer =
        world.what_if("q", None, vec![Change::Share { rule, key_values: pattern("team=small"), guarantee: 1 }]);
    let small = answer.groups.iter().find(|group| group.values == [Some("small".into())]).unwrap();
    assert!(small.real.mean_ms == 179 * MINUTE && small.changed.mean_ms < MINUTE, "{small:?}");
}

#[test]
fn an_answer_begins_where_it_was_asked_to_or_where_the_history_does() {
    let mut world = World::new();
    world.queue("short", 2000);
    world.workers_with(1, "w", |request| request.queue = Selector::Name("short".into()));
    world.plan((0..60).map(|number| Job { queue: "short", ..Job::new(number * MINUTE, "n=1", 2 * MINUTE) }));
    world.run_until(100 * MINUTE + 1);
    let answer = world.what_if("short", Some(1440 * MINUTE), Vec::new());
    assert!(answer.gaps.contains(&Gap::ShortHistory) && answer.since_ms < 30 * MINUTE, "{answer:?}");
    let answer = world.what_if("short", Some(9 * MINUTE), Vec::new());
    assert!(!answer.gaps.contains(&Gap::ShortHistory) && answer.gaps.contains(&Gap::Durations), "{answer:?}");
    assert_eq!((answer.since_ms, answer.total.count, answer.total.real.still_waiting), (9 * MINUTE, 14, 9));
    assert_eq!(answer.total.unchanged, answer.total.real);
}

#[test]
fn paused_work_gains_nothing() {
    let mut world = World::new();
    let rule = world.rule("gpu", "team=*", Limit::At(1));
    let query = r#"team = "paused""#.parse().ok();
    world.ask(Pause { queue: Selector::Name("q".into()), query, kind: PauseKind::Dequeue, for_ms: None });
    world.workers(2, "w", "");
    world.plan([Job::new(0, "team=paused", MINUTE), Job::new(0, "team=ads", MINUTE)]);
    world.run_until(60 * MINUTE);
    let total = world.what_if("q", None, vec![Change::Limit { rule, override_: None, limit: Some(2) }]).total;
    assert_eq!((total.count, total.changed), (1, total.real));
}

#[test]
fn a_token_limit_is_replayed_with_the_reported_usage() {
    let [(tight, rule), (wide, _)] = [4000, 8000].map(|limit| {
        let (mut world, rule) = World::with_token_limit(limit);
        world.run_until(200 * MINUTE);
        (world, rule)
    });
    let total = tight.what_if("q", None, vec![Change::Limit { rule, override_: None, limit: Some(8000) }]).total;
    assert_near(total.unchanged, total.real);
    assert_near(total.changed, real(&wide));
    assert!(total.changed.mean_ms < total.real.mean_ms / 2, "{total:?}");
}

#[test]
fn a_timed_pause_delays_work_under_any_limit() {
    assert_replays_a_higher_limit(|world| {
        world.plan(vec![Job::new(0, "team=ads", MINUTE); 20]);
        world.run_until(5 * MINUTE / 2);
        let query = r#"team = "ads""#.parse().ok();
        world.ask(Pause {
            queue: Selector::Name("q".into()),
            query,
            kind: PauseKind::Dequeue,
            for_ms: Some(30 * MINUTE),
        });
    });
}

#[test]
fn the_dependents_of_a_group_are_due_earlier_under_a_higher_limit() {
    assert_replays_a_higher_limit(|world| {
        let group = pattern("doc=7");
        world.ask(CreateItemGroup { key_values: group.clone(), on_failure: OnFailure::Fail, keep_ms: 600 * MINUTE });
        let (mut page, mut summary) = (Job::new(0, "team=ads", MINUTE), Job::new(0, "team=ads", 5 * MINUTE));
        page.item.member = Some(Member { group: group.clone(), index: None }.into());
        let after = Some(After {
            others: vec![Other::Group(group.clone())],
            ignores_failures: false,
            ended: Vec::new(),
            within: None,
        });
        summary.item.timing = Some(Timing { after, ..Timing::default() }.into());
        // These wait behind the summaries only if the pages take 20 minutes.
        let later = Job::new(21 * MINUTE, "team=ads", MINUTE);
        world.plan([vec![page; 20], vec![summary; 4], vec![later; 10]].concat());
        world.run_until(MINUTE);
        world.ask(ChangeItemGroup { key_values: group, change: GroupChange::Seal { total: None } });
    });
}

fn assert_replays_a_higher_limit(begin: impl Fn(&mut World)) {
    let [(tight, rule), (wide, _)] = [1, 2].map(|limit| {
        let mut world = World::new();
        let rule = world.rule("gpu", "team=*", Limit::At(limit));
        world.workers(4, "w", "");
        begin(&mut world);
        world.run_until(200 * MINUTE);
        (world, rule)
    });
    let total = tight.what_if("q", None, vec![Change::Limit { rule, override_: None, limit: Some(2) }]).total;
    assert_eq!((total.unchanged, total.changed), (total.real, real(&wide)));
}
