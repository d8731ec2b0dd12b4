//! Large item groups, many dependents, many costs and many timed pauses.

use willow_core::{
    Command, Outcome,
    limiter::{CreateRule, Limit, RuleMode},
    limits,
    queue::{
        self, Ack, After, ChangeItemGroup, CreateItemGroup, CreateQueue, DeleteQueue, Delivery, Enqueue, GetItemGroup,
        GetQueue, GroupChange, ItemGroupState, Member, NewItem, OnFailure, Other, Pause, PauseKind, QueueConfig,
        QueueView, Timing,
    },
};

use super::World;
use crate::support::{
    kv, pattern,
    queue::{config, dequeue, item, of, q},
};

/// So many that one entry for all of them would be far over the bound.
const MEMBERS: usize = 20_000;
const KEEP_MS: u64 = limits::GROUP_KEEP_MIN_MS;

fn world() -> World {
    let mut world = World::new();
    let config = QueueConfig { max_dead_letters: 100_000, ..config() };
    world.fill([CreateQueue { name: "q".into(), key_values: None, config }.into()]);
    world
}

fn add(world: &mut World, count: usize, new: impl Fn(usize) -> NewItem) {
    let items: Vec<_> = (0..count).map(new).collect();
    world.fill(items.chunks(1000).map(|items| Enqueue { queue: q(), items: items.to_vec() }.into()));
}

fn with_sealed_group() -> World {
    let mut world = world();
    world.fill([CreateItemGroup { key_values: kv("g=1"), on_failure: OnFailure::Fail, keep_ms: KEEP_MS }.into()]);
    let member = || Some(Member { group: kv("g=1"), index: None }.into());
    add(&mut world, MEMBERS, |at| NewItem { member: member(), ..item(&format!("page={}", at % 100), "x") });
    world.fill(change(GroupChange::Seal { total: Some(MEMBERS as u32) }));
    world
}

fn add_dependents(world: &mut World, other: &Other) {
    let after = Some(After { others: vec![other.clone()], ignores_failures: false, ended: Vec::new(), within: None });
    let timing = Some(Box::new(Timing { after, ..Timing::default() }));
    add(world, limits::WAITING_FOR_ONE, |at| NewItem { timing: timing.clone(), ..item(&format!("reader={at}"), "x") });
}

fn change(change: GroupChange) -> Vec<Command> {
    vec![ChangeItemGroup { key_values: kv("g=1"), change }.into()]
}

fn state(world: &World) -> Option<ItemGroupState> {
    world.machine.read(&GetItemGroup { key_values: kv("g=1"), wait_ms: 0 }).ok().map(|group| group.state)
}

fn view(world: &World) -> QueueView {
    world.machine.read(&GetQueue { queue: q() }).expect("it exists")
}

fn take(world: &mut World, max_items: u32) -> Vec<Delivery> {
    match world.call("dequeue", vec![dequeue("", max_items, 0).into()]).pop() {
        Some(Ok(Outcome::Queue(queue::Outcome::Dequeued(items)))) => items,
        other => panic!("{other:?}"),
    }
}

fn ack(items: &[Delivery]) -> Vec<Command> {
    vec![Ack { queue: q(), items: items.iter().map(of).collect() }.into()]
}

#[test]
fn failure_16_a_large_group_is_cancelled_retried_and_deleted_in_steps() {
    let mut world = with_sealed_group();
    add_dependents(&mut world, &Other::Group(kv("g=1")));
    world.call("cancel a group", change(GroupChange::Cancel));
    assert_eq!((state(&world), view(&world).dead_letters), (Some(ItemGroupState::Cancelled), 1000));
    world.call("retry a group", change(GroupChange::Retry));
    let counts = view(&world).counts;
    assert_eq!((counts.waiting, counts.delayed), (MEMBERS as u64, 1000));
    world.call("cancel a group", change(GroupChange::Cancel));
    world.call("delete a group", change(GroupChange::Delete));
    assert_eq!((state(&world), view(&world).finished.items), (None, 0));
    world.check();
}

#[test]
fn failure_16_a_large_group_expires_in_steps() {
    let mut world = with_sealed_group();
    world.pass("keep a group in use", 2 * KEEP_MS);
    while state(&world) == Some(ItemGroupState::Running) {
        let items = take(&mut world, 200);
        world.call("complete members", ack(&items));
    }
    assert_eq!(view(&world).finished.items, MEMBERS as u64);
    world.pass("expire a group", KEEP_MS);
    assert_eq!((state(&world), view(&world).finished.items), (None, MEMBERS as u64));
    for ms in [limits::KEEP_RESULTS_DEFAULT_MS, 1000] {
        world.pass("expire finished items", ms);
    }
    assert_eq!(view(&world).finished.items, 0);
    world.check();
}

#[test]
fn failure_16_the_queue_of_a_large_group_is_deleted_in_steps() {
    let mut world = with_sealed_group();
    world.call("delete the queue of a group", vec![DeleteQueue { queue: q(), if_match: None }.into()]);
    assert_eq!(state(&world), Some(ItemGroupState::Failed));
    world.check();
}

#[test]
fn failure_16_many_dependents_are_released_in_steps() {
    let mut world = world();
    add(&mut world, 16, |_| item("first=1", "x"));
    let items = take(&mut world, 16);
    items.iter().for_each(|first| add_dependents(&mut world, &Other::Item(first.item)));
    world.call("end items with many dependents", ack(&items));
    assert_eq!(view(&world).counts.waiting, 16_000);
    world.check();
}

#[test]
fn failure_16_many_different_costs_and_timed_pauses_take_short_steps() {
    let mut world = world();
    let (name, key_values, unit) = ("tokens".into(), pattern("model=*"), Some("tokens".into()));
    let (limit, mode) = (Limit::At(20_000), RuleMode::Enforce);
    world.fill([CreateRule {
        name,
        key_values,
        limit,
        mode,
        zone: None,
        beside: false,
        unit,
        anchor: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }
    .into()]);
    add(&mut world, 3000, |at| NewItem {
        costs: std::iter::once(("tokens", 5000 + at as u64)).collect(),
        ..item(&format!("model=m tenant={at}"), "x")
    });
    let pause = |at| Pause {
        queue: q(),
        query: format!("tenant = {at}").parse().ok(),
        kind: PauseKind::Dequeue,
        for_ms: Some(60_000),
    };
    world.fill((0..limits::VALUE_PAUSES_PER_QUEUE).map(|at| pause(at).into()));
    for _ in 0..3 {
        let items = take(&mut world, 3);
        assert_eq!((items.len(), take(&mut world, 1)), (3, vec![]));
        world.call("free tokens", ack(&items));
        world.pass("end pauses", 60_000);
    }
    assert_eq!(view(&world).pause_ends_ms, []);
    world.check();
}
