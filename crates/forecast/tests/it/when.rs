//! When items start.

use willow_core::{
    limiter::{FlowControl, Limit, Selector, SetCounter},
    queue::{
        After, ChangeItemGroup, CreateItemGroup, GetRecentConsumers, GroupChange, Member, OnFailure, Order, Other,
        Pause, PauseKind, Taint, TaintChannels, TaintEffect, Timing,
    },
};
use willow_forecast::when::{Start, Unknown};
use willow_model::{Key, KeyValues, Origin};

use crate::{
    score::{self, Score},
    world::{Job, MINUTE, SECOND, START_MS, World},
};

/// Jobs of a minute each, at the start.
fn jobs(count: usize, key_values: &str) -> Vec<Job> {
    vec![Job::new(0, key_values, MINUTE); count]
}

fn start_of(world: &World, job: usize) -> Start {
    world.forecast().items[&world.items[job]]
}

/// Checks the estimates of these jobs against what happens afterwards.
#[track_caller]
fn check(mut world: World, jobs: &[usize]) {
    let (forecast, asked_ms) = (world.forecast(), world.now_ms);
    world.run_until(asked_ms + 600 * MINUTE);
    for job in jobs {
        let item = world.items[*job];
        let (times, at_ms) = (forecast.items[&item].times.unwrap(), START_MS + world.started_ms[&item]);
        let wait_ms = at_ms - START_MS - asked_ms;
        assert!((times.earliest_ms..=times.latest_ms).contains(&at_ms), "{job} began at {at_ms}: {times:?}");
        assert!(times.likely_ms.abs_diff(at_ms) <= wait_ms / 5, "{job} began at {at_ms}: {times:?}");
    }
}

#[test]
fn an_item_begins_when_those_before_it_have_had_their_places() {
    let mut world = World::new();
    world.rule("two", "repo=*", Limit::At(2));
    world.workers(5, "w", "");
    world.plan(jobs(20, "repo=a"));
    world.run_until(5 * MINUTE + 10 * SECOND);
    assert_eq!((start_of(&world, 12).ahead, start_of(&world, 19).ahead), (0, 7));
    check(world, &[12, 15, 19]);
}

#[test]
fn an_item_waits_for_its_turn_under_a_paced_limit() {
    let (mut world, limit) = (World::new(), Limit::new(Some(6), Some(60 * MINUTE)));
    world.rule_with("slow", "repo=*", limit, FlowControl { is_adaptive: false, burst: Some(1) });
    world.workers(5, "w", "");
    world.plan(jobs(6, "repo=a"));
    world.run_until(12 * MINUTE);
    check(world, &[2, 3, 5]);
}

#[test]
fn like_work_takes_as_long_as_like_work() {
    let mut world = World::new();
    world.workers(1, "w", "");
    let job = |number: usize| match number {
        0..12 if number.is_multiple_of(2) => Job::new(0, &format!("suite=slow commit={number}"), 10 * MINUTE),
        _ => Job::new(0, &format!("suite=fast commit={number}"), 10 * SECOND),
    };
    world.plan((0..20).map(job));
    world.run_until(61 * MINUTE + SECOND);
    check(world, &[14, 19]);
}

#[test]
fn a_number_tells_how_long_work_takes_even_if_it_is_another_each_time() {
    let mut world = World::new();
    world.workers(1, "w", "");
    let job = |pages: u64| Job::new(0, &format!("pages={pages}"), pages * SECOND);
    world.plan((1..=400).map(|number| job(number * 37 % 401)));
    world.finish();
    let at_ms = world.now_ms;
    world.plan((401..411).map(|pages| Job { at_ms, ..job(pages) }));
    world.run_until(at_ms);
    check(world, &[405, 409]);
}

#[test]
fn work_that_began_before_the_history_does_not_make_new_work_look_long() {
    let mut world = World::new();
    world.workers(41, "w", "");
    world.plan(vec![Job::new(0, "kind=pod", 20_000 * MINUTE); 40]);
    world.plan(jobs(1230, "kind=pod"));
    world.run_until(1200 * MINUTE + SECOND);
    check(world, &[1260, 1269]);
}

#[test]
fn a_range_begins_now_if_a_place_is_most_likely_to_be_free_soon() {
    let (mut world, mut random) = (World::new(), score::Random(1));
    world.workers(10, "w", "");
    world.plan((0..600).map(|_| Job::new(0, "kind=any", (-10.0 * MINUTE as f64 * random.unit().ln()) as u64)));
    world.run_until(500 * MINUTE);
    // The next of ten slots is free after a minute on average. Of these waits, 87% are shorter than two minutes.
    let times = start_of(&world, world.started_ms.len()).times.unwrap();
    let [earliest, latest] = [times.earliest_ms, times.latest_ms].map(|at_ms| at_ms - START_MS - world.now_ms);
    assert!(earliest < 5 * SECOND && (80 * SECOND..170 * SECOND).contains(&latest), "{earliest} to {latest}");
}

#[test]
fn a_long_queue_takes_bounded_work_and_all_its_items_get_a_range() {
    let mut world = World::new();
    world.workers(20, "w", "");
    world.plan(jobs(2100, "kind=any"));
    world.run_until(4 * MINUTE + SECOND);
    let forecast = world.forecast();
    assert_eq!(forecast.items.values().filter(|start| start.times.is_ok()).count(), 2000);
    assert!((18_000..=45_000).contains(&forecast.work), "{}", forecast.work);
    let last = forecast.items[&world.items[2099]].times.unwrap();
    assert!((last.earliest_ms..=last.latest_ms).contains(&(START_MS + 104 * MINUTE)), "{last:?}");
}

#[test]
fn busy_workers_keep_their_queries() {
    let mut world = World::new();
    world.workers(4, "linux", r#"os = "linux""#);
    world.workers(1, "mac", r#"os = "mac""#);
    world.plan([jobs(40, "os=linux"), jobs(10, "os=mac"), jobs(1, "os=plan9")].concat());
    world.run_until(4 * MINUTE + SECOND);
    assert_eq!((start_of(&world, 49).ahead, start_of(&world, 50).times), (4, Err(Unknown::NoWorker)));
    check(world, &[39, 49]);
}

#[test]
fn priorities_and_fair_turns_mean_what_they_mean() {
    let mut world = World::new();
    world.workers_with(1, "w", |request| request.order = Order::fair(Key::new("team").unwrap(), Vec::new()));
    let mut urgent = Job::new(0, "team=b", MINUTE);
    urgent.item.options.priority = Some(5);
    world.plan([jobs(30, "team=a"), jobs(8, "team=b")].concat());
    world.plan([Job { at_ms: 8 * MINUTE + SECOND, ..urgent }]);
    world.run_until(8 * MINUTE + 2 * SECOND);
    let (last, urgent) = (start_of(&world, 37), start_of(&world, 38));
    assert!(urgent.ahead <= 1 && (8..=10).contains(&last.ahead), "{urgent:?} {last:?}");
}

#[test]
fn urgent_work_that_keeps_coming_goes_first() {
    let mut world = World::new();
    world.workers(1, "w", "");
    world.plan(jobs(30, "kind=batch"));
    world.plan((0..100).map(|number| {
        let mut job = Job::new(SECOND + 2 * number * MINUTE, "kind=urgent", MINUTE);
        job.item.options.priority = Some(1);
        job
    }));
    world.run_until(30 * MINUTE + 2 * SECOND);
    check(world, &[29]);
}

#[test]
fn a_window_remembers_what_has_begun() {
    let mut world = World::new();
    world.rule("hourly", "repo=*", Limit::new(Some(3), Some(60 * MINUTE)));
    world.workers(1, "w", "");
    world.plan(jobs(8, "repo=a"));
    world.run_until(20 * MINUTE);
    check(world, &[3, 6]);
}

#[test]
fn other_queues_give_their_places_back() {
    let mut world = World::new();
    world.queue("other", 100_000);
    world.rule("one", "gpu=*", Limit::At(1));
    world.workers_with(1, "w", |request| request.queue = Selector::Name("other".into()));
    world.plan(jobs(5, "gpu=a").into_iter().map(|job| Job { queue: "other", ..job }));
    world.run_until(4 * MINUTE + SECOND);
    world.workers(1, "w", "");
    world.plan([Job::new(world.now_ms, "gpu=a", MINUTE)]);
    world.run_until(4 * MINUTE + 2 * SECOND);
    check(world, &[5]);
}

/// Under a limit of 4, jobs of `q` start every 30 seconds. From the fifth minute on, a job of this queue needs all of it.
fn with_heavy_job(queue: &'static str) -> World {
    let mut world = World::new();
    world.queue("other", 100_000);
    world.rule("four", "gpu=*", Limit::At(4));
    world.workers(4, "w", "");
    world.workers_with(1, "other", |request| request.queue = Selector::Name("other".into()));
    let mut heavy = Job { queue, ..Job::new(5 * MINUTE + SECOND, "gpu=a size=large", MINUTE) };
    heavy.item.options.weight = Some(4);
    let light = |number: u64| Job::new(number * 30 * SECOND, "gpu=a", MINUTE);
    world.plan((0..=10).map(light).chain([heavy, light(11), Job::new(331 * SECOND, "gpu=a n=2", MINUTE)]));
    world.run_until(335 * SECOND);
    world
}

#[test]
fn an_item_behind_a_reservation_does_not_start_now() {
    check(with_heavy_job("q"), &[11, 12, 13]);
    assert_eq!(start_of(&with_heavy_job("other"), 13).times, Err(Unknown::HeldBack));
}

#[test]
fn an_item_waits_for_its_delay_and_for_others() {
    let mut world = World::new();
    world.workers(2, "w", "");
    world.plan(jobs(13, "step=build"));
    let (mut deploy, mut later) = (Job::new(0, "step=deploy", MINUTE), Job::new(0, "step=report", MINUTE));
    let others = vec![Other::Channel(KeyValues::parse(Origin::User, "step=build").unwrap())];
    let after = Some(After { others, ignores_failures: false, ended: Vec::new(), within: None });
    deploy.item.timing = Some(Box::new(Timing { due_ms: None, postpone_max_ms: None, after, newest_known: None }));
    later.item.delay_ms = 90 * MINUTE;
    world.plan([deploy, later]);
    world.run_until(3 * MINUTE + SECOND);
    check(world, &[13, 14]);
}

#[test]
fn without_a_ground_there_is_no_estimate() {
    let mut world = World::new();
    let queue = || Selector::Name("q".into());
    world.rule("one", "repo=*", Limit::At(1));
    world.ask(Pause {
        queue: queue(),
        query: r#"repo = "paused""#.parse().ok(),
        kind: PauseKind::Dequeue,
        for_ms: None,
    });
    let taints = vec![Taint { key: "frozen".into(), value: "".into(), effect: TaintEffect::NoSchedule }];
    let filter = r#"repo = "frozen""#.parse::<willow_query::Query>().unwrap().filter;
    world.ask(TaintChannels { queue: queue(), filter, taints, only_removes: None });
    let key_values = KeyValues::parse(Origin::User, "repo=held").unwrap();
    world.ask(SetCounter { key_values, amount: 1, only_begun: false, unit: None });
    world.workers(2, "w", "");
    world.plan([jobs(1, "repo=paused"), jobs(1, "repo=frozen"), jobs(1, "repo=held"), jobs(4, "repo=a")].concat());
    world.run_until(SECOND);
    assert_eq!(start_of(&world, 6).times, Err(Unknown::NoHistory));
    world.run_until(MINUTE + SECOND);
    let reasons = [0, 1, 2, 6].map(|job| start_of(&world, job).times.err());
    assert_eq!(reasons, [Some(Unknown::Paused), Some(Unknown::HeldBack), Some(Unknown::HeldBack), None]);
}

#[test]
fn work_of_unknown_duration_that_has_used_a_quota_gives_no_estimate() {
    let mut world = World::new();
    world.rule("one", "repo=*", Limit::At(1));
    world.rule("rate", "team=*", Limit::new(Some(4), Some(60 * MINUTE)));
    world.workers(2, "w", "");
    world.plan(jobs(2, "repo=a team=a"));
    world.run_until(SECOND);
    assert_eq!(start_of(&world, 1).times, Err(Unknown::NoHistory));
}

#[test]
fn most_builds_of_a_ci_begin_within_a_narrow_range() {
    let topics = (0..15).map(|commit| format!("topic-{}", commit % 3));
    let branches: Vec<String> = std::iter::repeat_n("main".to_owned(), 15).chain(topics).collect();
    let (mut asked, mut within) = (0.0, 0.0);
    for seed in 1..=3 {
        let mut world = score::ci(&branches, 3, 5 * MINUTE, 0.4, seed);
        let questions = score::ask_for_all(&mut world, 20 * MINUTE, 3);
        let score = Score::new(&world, &questions);
        assert!(score.width <= 1.5 && score.unknown < 0.6 && score.early < 0.5 && score.late < 0.5, "{score:?}");
        let known = score.asked as f64 * (1.0 - score.unknown);
        (asked, within) = (asked + known, within + known * score.within);
    }
    assert!(asked > 100.0 && within >= 0.8 * asked, "{within} of {asked}");
}

#[test]
fn a_node_remembers_the_newest_consumers_in_bounded_memory() {
    let mut world = World::new();
    world.workers(3000, "w", "");
    let requests = world
        .machine
        .read(&GetRecentConsumers { queue: Selector::Name("q".into()), joins_partitions: false })
        .unwrap()
        .requests;
    let knows = |name: &str| requests.iter().any(|request| request.dequeue.consumer.as_deref() == Some(name));
    assert!(knows("w-2999") && knows("w-2000") && !knows("w-0"), "{} requests", requests.len());
}

#[test]
fn an_estimate_counts_tokens_and_expects_refunds() {
    let (mut world, _) = World::with_token_limit(4000);
    world.run_until(25 * MINUTE);
    for job in [30, 59] {
        let likely_ms = start_of(&world, job).times.unwrap().likely_ms - START_MS;
        let (mut later, _) = World::with_token_limit(4000);
        later.run_until(200 * MINUTE);
        let real_ms = later.started_ms[&later.items[job]];
        assert!(likely_ms.abs_diff(real_ms) < 2 * MINUTE, "{job}: {likely_ms} instead of {real_ms}");
    }
}

#[test]
fn an_estimate_of_zero_is_expected_to_use_what_others_have() {
    let (mut world, _) = World::with_estimate(4000, 0);
    world.run_until(15 * MINUTE);
    check(world, &[40, 59]);
}

#[test]
fn an_item_starts_after_a_timed_pause() {
    let mut world = World::new();
    world.workers(1, "w", "");
    world.plan(jobs(20, "tenant=a"));
    world.run_until(10 * MINUTE + SECOND);
    let query = Some(r#"tenant = "a""#.parse().unwrap());
    world.ask(Pause { queue: Selector::Name("q".into()), query, kind: PauseKind::Dequeue, for_ms: Some(30 * MINUTE) });
    check(world, &[11, 19]);
}

#[test]
fn an_item_starts_after_its_group_in_another_queue_once_that_is_sealed() {
    let (mut world, group) = (World::new(), KeyValues::parse(Origin::User, "doc=7").unwrap());
    world.queue("pages", 1 << 20);
    world.ask(CreateItemGroup { key_values: group.clone(), on_failure: OnFailure::Fail, keep_ms: 600 * MINUTE });
    world.workers(1, "w", "");
    world.workers_with(2, "pages", |request| request.queue = Selector::Name("pages".into()));
    let (mut summary, mut page) =
        (Job::new(0, "tenant=a", MINUTE), Job { queue: "pages", ..Job::new(0, "tenant=a", MINUTE) });
    let after = Some(After {
        others: vec![Other::Group(group.clone())],
        ignores_failures: false,
        ended: Vec::new(),
        within: None,
    });
    summary.item.timing = Some(Box::new(Timing { due_ms: None, postpone_max_ms: None, after, newest_known: None }));
    page.item.member = Some(Box::new(Member { group: group.clone(), index: None }));
    world.plan([vec![summary], vec![page; 60]].concat());
    world.run_until(10 * MINUTE + SECOND);
    assert_eq!(start_of(&world, 0).times, Err(Unknown::AfterOthers));
    world.ask(ChangeItemGroup { key_values: group, change: GroupChange::Seal { total: Some(60) } });
    check(world, &[0]);
}
