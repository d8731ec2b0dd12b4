//! Wait queues: the order in which waiters are served, and that no wake-up is lost.

use super::*;
use crate::Operation;

fn one_bucket(limit: u64) -> (World, KeyValues) {
    let mut world = World::at(1_000);
    world.rule("all", pattern(&[("job", "*")]), limit);
    (world, counter(&[("job", "build")]))
}

#[test]
fn a_large_request_is_not_starved_by_small_ones() {
    let (mut world, job) = one_bucket(4);
    world.try_increment(&job, 3).unwrap();
    let large = world.wait(&job, 3);
    // There is capacity for one, but a request is in the wait queue.
    let Err(Error::LimitReached { denied_by, .. }) = world.try_increment(&job, 1) else { panic!() };
    assert_eq!(names(&denied_by), ["all [job=build] 3+1/4 waiting 1"]);
    let small = world.wait(&job, 1);
    world.decrement(&job, 1).unwrap();
    assert_eq!(world.resolved(), []);
    world.decrement(&job, 1).unwrap();
    assert_eq!(world.resolved(), [(large, true)]);
    assert_eq!(world.amount(&job), 4);
    world.decrement(&job, 4).unwrap();
    assert_eq!(world.resolved(), [(small, true)]);
}

#[test]
fn a_claim_in_line_knows_how_many_are_before_it() {
    let (mut world, job) = one_bucket(2);
    world.try_increment(&job, 2).unwrap();
    world.wait(&job, 1);
    let claim = world.cx.new_waiter_without_caller();
    world.limiter.wait_to_claim(claim, &job, &Demand::from(1), &mut world.cx);
    world.wait(&job, 1);
    let blocking = |waiter| names(&world.limiter.explain_claim(&job, &Demand::from(1), waiter, 1_000));
    assert_eq!(blocking(Some(claim)), ["all [job=build] 2+1/2 waiting 1"]);
    assert_eq!(blocking(None), ["all [job=build] 2+1/2 waiting 3"]);
}

#[test]
fn a_waiter_that_another_limit_blocks_lets_the_next_one_pass() {
    let mut world = World::at(1_000);
    world.rule("machine", pattern(&[("machine", "*")]), 2);
    world.rule("user", pattern(&[("user", "*")]), 1);
    let (ann, bob) = (counter(&[("machine", "m"), ("user", "ann")]), counter(&[("machine", "m"), ("user", "bob")]));
    let other = counter(&[("machine", "n"), ("user", "ann")]);
    world.try_increment(&counter(&[("machine", "m")]), 2).unwrap();
    let first = world.wait(&ann, 1);
    let second = world.wait(&bob, 1);
    world.try_increment(&other, 1).unwrap();
    world.decrement(&counter(&[("machine", "m")]), 1).unwrap();
    assert_eq!(world.resolved(), [(second, true)], "ann is busy on the other machine");
    world.decrement(&other, 1).unwrap();
    assert_eq!(world.resolved(), [], "and now the machine is full again");
    world.decrement(&bob, 1).unwrap();
    assert_eq!(world.resolved(), [(first, true)]);
}

#[test]
fn a_wait_ends_in_a_denial_and_the_next_is_served() {
    let (mut world, job) = one_bucket(4);
    world.try_increment(&job, 3).unwrap();
    let Ok(Answer::Waiting(large)) = world.increment(&job, 2, None, 500) else { panic!() };
    let small = world.wait(&job, 1);
    world.advance(1_499);
    assert_eq!(world.resolved(), []);
    world.advance(1_500);
    let resolved = std::mem::take(&mut world.cx.resolved);
    let [(first, Err(Refusal::Limit(Error::LimitReached { denied_by, .. }))), (second, Ok(_))] = &resolved[..] else {
        panic!("{resolved:?}")
    };
    assert_eq!((*first, *second), (large, small));
    assert_eq!(names(denied_by), ["all [job=build] 3+2/4 waiting 1"]);
}

#[test]
fn a_request_that_can_never_fit_blocks_nobody() {
    let (mut world, job) = one_bucket(4);
    let huge = world.wait(&job, 5);
    world.try_increment(&job, 2).unwrap();
    world.limit("all", 7, RuleMode::Enforce);
    assert_eq!(world.resolved(), [(huge, true)]);
    assert_eq!(world.amount(&job), 7);
}

/// Users of a single key. At any time, one has it and another waits.
struct Users {
    key: KeyValues,
    waits: WaiterId,
    /// Number of users served since the last count.
    served: usize,
}

impl Users {
    fn new(world: &mut World, key: &str) -> Self {
        let key = counter(&[(key, "1")]);
        world.try_increment(&key, 1).unwrap();
        Self { waits: world.wait(&key, 1), key, served: 0 }
    }

    /// The holder releases it and joins the wait queue again.
    fn turn(&mut self, world: &mut World) -> Vec<WaiterId> {
        if world.amount(&self.key) == 0 {
            // No request has it, because capacity is kept.
            return Vec::new();
        }
        world.decrement(&self.key, 1).unwrap();
        let served: Vec<WaiterId> = world.resolved().into_iter().map(|(waiter, _)| waiter).collect();
        if served.contains(&self.waits) {
            self.served += 1;
            self.waits = world.wait(&self.key, 1);
        }
        served
    }
}

/// Failure 17.
#[test]
fn a_request_that_needs_two_limits_is_overtaken_a_limited_number_of_times() {
    let mut world = World::at(1_000);
    world.rule("a", pattern(&[("a", "*")]), 1);
    world.rule("b", pattern(&[("b", "*")]), 1);
    let (mut a, mut b) = (Users::new(&mut world, "a"), Users::new(&mut world, "b"));
    let both = counter(&[("a", "1"), ("b", "1")]);
    let waiter = world.wait(&both, 1);
    for _ in 0..=2 * crate::limits::OVERTAKING_MAX {
        // These users were there before.
        let served = [a.turn(&mut world), b.turn(&mut world)].concat();
        if served.contains(&waiter) {
            assert!(a.served <= crate::limits::OVERTAKING_MAX + 1 && b.served <= crate::limits::OVERTAKING_MAX + 1);
            assert_eq!(world.amount(&both), 1);
            return;
        }
        world = world.restored();
    }
    panic!("{} and {} younger ones went first", a.served, b.served);
}

#[test]
fn capacity_is_kept_for_a_request_that_has_come_back_to_a_limit_twice() {
    let mut world = World::at(1_000);
    world.rule("a", pattern(&[("a", "*")]), 1);
    world.rule("b", pattern(&[("b", "*")]), 1);
    let (a, b) = (counter(&[("a", "1")]), counter(&[("b", "1")]));
    world.try_increment(&a, 1).unwrap();
    let waiter = world.wait(&counter(&[("a", "1"), ("b", "1")]), 1);
    for (blocking, other) in [(&a, &b), (&b, &a), (&a, &b), (&b, &a)] {
        for _ in 0..=crate::limits::OVERTAKING_MAX {
            world.try_increment(other, 1).unwrap();
            world.decrement(other, 1).unwrap();
        }
        world.try_increment(other, 1).unwrap();
        world.decrement(blocking, 1).unwrap();
        world = world.restored();
    }
    let Err(Error::LimitReached { denied_by, .. }) = world.try_increment(&b, 1) else { panic!() };
    assert_eq!(names(&denied_by), ["b [b=\"1\"] 0+1/1 waiting 1"]);
    world.decrement(&a, 1).unwrap();
    assert_eq!(world.resolved(), [(waiter, true)]);
}

#[test]
fn an_older_log_keeps_capacity_for_requests_that_were_overtaken_too_often() {
    let mut world = World::at(1_000);
    world.cx.version = LogVersion(22);
    world.limiter.follow_version(world.cx.version);
    world.rule("a", pattern(&[("a", "*")]), 1);
    world.rule("b", pattern(&[("b", "*")]), 4);
    let (a, b) = (counter(&[("a", "1")]), counter(&[("b", "1")]));
    world.try_increment(&a, 1).unwrap();
    let waiter = world.wait(&counter(&[("a", "1"), ("b", "1")]), 2);
    let place = world.cx.new_waiter_without_caller();
    world.limiter.wait_to_claim(place, &counter(&[("a", "1"), ("b", "1")]), &Demand::from(1), &mut world.cx);
    assert_eq!(world.resolved(), [], "it wants more than a allows");
    world.limit("a", 2, RuleMode::Enforce);
    for _ in 0..crate::limits::OVERTAKING_MAX {
        world.try_increment(&b, 4).unwrap();
        world.decrement(&b, 4).unwrap();
    }
    let Err(Error::LimitReached { denied_by, .. }) = world.try_increment(&b, 2) else { panic!() };
    assert_eq!(names(&denied_by), ["b [b=\"1\"] 0+2/4 waiting 2"]);
    world.try_increment(&b, 1).unwrap();
    world.decrement(&a, 1).unwrap();
    assert_eq!(world.resolved(), [(waiter, true)]);
    assert_eq!(world.limiter.take_ready_claims(), []);
    world.decrement(&counter(&[("a", "1"), ("b", "1")]), 1).unwrap();
    assert_eq!(world.limiter.take_ready_claims(), [place]);
    // Until the queue has answered, no request gets the capacity.
    assert!(world.try_increment(&a, 1).is_err());
    world.limiter.cancel_claim(place, &mut world.cx);
    world.try_increment(&a, 1).unwrap();
}

#[test]
fn increments_pass_any_number_of_claims_that_wait_for_a_running_item() {
    let mut world = World::at(1_000);
    world.rule("a", pattern(&[("a", "*")]), 2);
    world.rule("b", pattern(&[("b", "*")]), 2);
    let of_items = |pairs| counter(pairs).with_reserved(willow_model::reserved::QUEUE_NAME, "q").unwrap();
    world.limiter.claim(&of_items(&[("a", "1")]), &Demand::from(1), None, &mut world.cx).unwrap();
    for _ in 0..100 {
        let place = world.cx.new_waiter_without_caller();
        world.limiter.wait_to_claim(place, &of_items(&[("a", "1"), ("b", "1")]), &Demand::from(2), &mut world.cx);
    }
    for key in ["a", "b"] {
        let nested = counter(&[(key, "1")]);
        for _ in 0..2 * crate::limits::OVERTAKING_MAX {
            world.try_increment(&nested, 1).unwrap();
            world.decrement(&nested, 1).unwrap();
        }
    }
    let nested = counter(&[("a", "1")]);
    world.try_increment(&nested, 1).unwrap();
    let waiter = world.wait(&nested, 1);
    world = world.restored();
    world.decrement(&nested, 1).unwrap();
    assert_eq!(world.resolved(), [(waiter, true)]);
}

type Change = (&'static str, fn(&mut World));

#[test]
fn every_change_of_a_rule_wakes_the_waiters_that_it_blocked() {
    let open: [Change; 6] = [
        ("raised", |world| world.limit("all", 2, RuleMode::Enforce)),
        ("shadow", |world| world.limit("all", 1, RuleMode::Shadow)),
        ("deleted", |world| world.delete_rule("all")),
        ("overridden", |world| {
            world.override_("all", "more", pattern(&[("job", "build")]), 2);
        }),
        ("set", |world| {
            let command =
                SetCounter { key_values: counter(&[("job", "build")]), amount: 0, only_begun: false, unit: None };
            world.run(Command::SetCounter(command)).unwrap();
        }),
        ("decremented", |world| {
            world.decrement(&counter(&[("job", "build")]), 1).unwrap();
        }),
    ];
    for (what, change) in open {
        let (mut world, job) = one_bucket(1);
        world.try_increment(&job, 1).unwrap();
        let waiter = world.wait(&job, 1);
        change(&mut world);
        assert_eq!(world.resolved(), [(waiter, true)], "{what}");

        let (mut world, job) = one_bucket(1);
        world.try_increment(&job, 1).unwrap();
        let bucket = world.limiter.claim(&job, &Demand::from(1), None, &mut world.cx).unwrap_err().bucket;
        world.limiter.watch(bucket, 1);
        assert_eq!(world.take_buckets_with_capacity(), []);
        change(&mut world);
        assert_eq!(world.take_buckets_with_capacity(), [(bucket, 1)], "{what}");
        world.limiter.unwatch(bucket, 1);
        assert_eq!(world.limiter.claim(&job, &Demand::from(1), None, &mut world.cx).map(drop), Ok(()), "{what}");
    }
}

#[test]
fn deleting_an_override_wakes_the_waiters_that_it_blocked() {
    let (mut world, job) = one_bucket(2);
    world.override_("all", "none", pattern(&[("job", "build")]), 0);
    let waiter = world.wait(&job, 1);
    let bucket = world.limiter.claim(&job, &Demand::from(1), None, &mut world.cx).unwrap_err().bucket;
    world.limiter.watch(bucket, 1);
    let command = DeleteOverride { rule: by_name("all"), override_: by_name("none"), if_match: None };
    world.run(Command::DeleteOverride(command)).unwrap();
    assert_eq!(world.resolved(), [(waiter, true)]);
    assert_eq!(world.take_buckets_with_capacity(), [(bucket, 1)]);
    assert!(world.limiter.has_capacity(bucket, 1, 0), "it is not there any more");
    assert_eq!(world.limiter.claim(&job, &Demand::from(1), None, &mut world.cx).map(drop), Ok(()));
}

#[test]
fn waiters_come_before_the_queue_and_larger_weights_before_smaller() {
    let (mut world, job) = one_bucket(4);
    world.limiter.claim(&job, &Demand::from(4), None, &mut world.cx).unwrap();
    let waiter = world.wait(&job, 2);
    for weight in [1, 2] {
        let bucket = world.limiter.claim(&job, &Demand::from(weight), None, &mut world.cx).unwrap_err().bucket;
        world.limiter.watch(bucket, weight);
    }
    world.limiter.release_claim(&job, &Demand::from(1), &mut world.cx);
    assert_eq!(world.take_buckets_with_capacity(), [], "somebody stands in line");
    world.limiter.release_claim(&job, &Demand::from(3), &mut world.cx);
    assert_eq!(world.resolved(), [(waiter, true)]);
    let weights: Vec<u64> = world.take_buckets_with_capacity().into_iter().map(|(_, weight)| weight).collect();
    assert_eq!(weights, [2, 1]);
    assert_eq!(world.take_buckets_with_capacity(), [], "each once");
}

#[test]
fn the_end_of_a_line_wakes_the_queue() {
    let (mut world, job) = one_bucket(4);
    world.try_increment(&job, 2).unwrap();
    let waiter = world.wait(&job, 3);
    let bucket = world.limiter.claim(&job, &Demand::from(1), None, &mut world.cx).unwrap_err().bucket;
    world.limiter.watch(bucket, 1);
    assert_eq!(world.take_buckets_with_capacity(), []);
    world.limiter.cancel_wait(waiter, &Refusal::WaitCancelled, &mut world.cx);
    assert_eq!(world.resolved(), [(waiter, false)]);
    assert_eq!(world.take_buckets_with_capacity(), [(bucket, 1)]);
}

#[test]
fn a_bucket_that_opened_before_it_was_watched_is_reported() {
    let (mut world, job) = one_bucket(1);
    world.try_increment(&job, 1).unwrap();
    let bucket = world.limiter.claim(&job, &Demand::from(1), None, &mut world.cx).unwrap_err().bucket;
    world.decrement(&job, 1).unwrap();
    world.limiter.watch(bucket, 1);
    assert_eq!(world.take_buckets_with_capacity(), [(bucket, 1)]);
}

#[test]
fn a_grant_whose_answer_was_lost_is_undone() {
    for ttl_ms in [None, Some(1_000)] {
        let (mut world, job) = one_bucket(2);
        world.try_increment(&job, 2).unwrap();
        let Ok(Answer::Waiting(_)) = world.increment(&job, 2, ttl_ms, 500) else { panic!() };
        world.decrement(&job, 2).unwrap();
        let (_, reply) = world.cx.resolved.pop().unwrap();
        let next = world.wait(&job, 1);
        let granted = Increment::reply(reply.unwrap()).unwrap();
        let hold = granted.hold.map(|hold| hold.id);
        world.limiter.undo_lost_answer(
            (granted.counter.id, granted.counter.revision),
            &granted.amount.into(),
            hold,
            &mut world.cx,
        );
        assert_eq!(world.resolved(), [(next, true)]);
        assert_eq!(world.amount(&job), 1);
    }
}

#[test]
fn an_override_also_wakes_channels_behind_one_that_stays_blocked() {
    let mut world = World::at(1_000);
    world.rule("none", pattern(&[("job", "*")]), 0);
    let (stays, runs) = (counter(&[("job", "a")]), counter(&[("job", "a"), ("fast", "yes")]));
    let bucket = world.limiter.claim(&stays, &Demand::from(1), None, &mut world.cx).unwrap_err().bucket;
    assert_eq!(
        world.limiter.claim(&runs, &Demand::from(1), None, &mut world.cx).map_err(|denied| denied.bucket),
        Err(bucket)
    );
    world.limiter.watch(bucket, 1);
    assert_eq!(world.take_buckets_with_capacity(), []);
    world.override_("none", "fast", pattern(&[("job", "*"), ("fast", "yes")]), 1);
    assert_eq!(world.take_buckets_with_capacity(), [(bucket, 1)]);
    // The queue tries one channel after the other until one is blocked by this very bucket. The bucket has a new id
    // now, so the second channel is tried, too.
    let new_id = world.limiter.claim(&stays, &Demand::from(1), None, &mut world.cx).unwrap_err().bucket;
    assert_ne!(new_id, bucket);
    assert_eq!(world.limiter.claim(&runs, &Demand::from(1), None, &mut world.cx).map(drop), Ok(()));
}

#[test]
fn watches_outlive_a_restore() {
    let (mut world, job) = one_bucket(0);
    let bucket = world.limiter.claim(&job, &Demand::from(2), None, &mut world.cx).unwrap_err().bucket;
    world.limiter.watch(bucket, 2);
    assert_eq!(world.take_buckets_with_capacity(), []);
    let mut restored = world.restored();
    restored.limiter.watch(bucket, 2);
    assert_eq!(restored.take_buckets_with_capacity(), []);
    restored.limit("all", 2, RuleMode::Enforce);
    assert_eq!(restored.take_buckets_with_capacity(), [(bucket, 2)]);
}
