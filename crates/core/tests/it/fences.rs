//! An identity that has lost rights gets nothing more, whatever its node believes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use willow_core::access::{IdentityNumber, Right};
use willow_core::locker::{Acquire, LockRequest, Mode};
use willow_core::{
    Batch, CallId, Command, Effect, Envelope, LogVersion, Machine, Outcome, Refusal, Reply, Request, RequestId,
    SpaceNumber, machine,
};
use willow_model::{KeyValues, Origin};

const OLD: Right = Right { identity: IdentityNumber(7), epoch: 0 };

fn acquire(wait_ms: u64) -> Command {
    let key_values = KeyValues::parse(Origin::User, "a=1").unwrap();
    let locks = vec![LockRequest { key_values, mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: None, wait_ms, owner: None, within: Box::default() }.into()
}

/// Applies a command like a node that has checked the rights of the caller.
fn apply(machine: &mut Machine, number: u128, right: Right, command: Command) -> (Reply, Vec<Effect>) {
    let request = Request::unnamed(number, CallId::first(number), Some(right.identity));
    let command = command.on_behalf_of(right);
    let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: Some(request), entropy: number, command };
    let mut applied = machine.apply(Batch { time_ms: 1, envelopes: vec![envelope] });
    (applied.replies.remove(0), applied.effects)
}

fn fence(machine: &mut Machine, right: Right) -> (Reply, Vec<Effect>) {
    let command = machine::Command::Fence(right).into();
    let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command };
    let mut applied = machine.apply(Batch { time_ms: 1, envelopes: vec![envelope] });
    (applied.replies.remove(0), applied.effects)
}

#[test]
fn failure_24_waits_end_and_later_commands_are_refused() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    let other = Right { identity: IdentityNumber(8), epoch: 0 };
    assert!(matches!(apply(&mut machine, 1, other, acquire(0)).0, Ok(Outcome::Lock(_))));
    let Ok(Outcome::Waiting(waiter)) = apply(&mut machine, 2, OLD, acquire(9000)).0 else { panic!("it must wait") };
    let Ok(Outcome::Waiting(of_other)) = apply(&mut machine, 3, other, acquire(9000)).0 else { panic!("it must wait") };

    let new = Right { epoch: 1, ..OLD };
    assert_eq!(machine.missing_fences([new].into_iter()), [new]);
    let (done, effects) = fence(&mut machine, new);
    assert_eq!(done, Ok(Outcome::Cancelled { undone: false }));
    let ended = effects.iter().filter_map(|effect| match effect {
        Effect::Resolve { waiter, reply } => Some((*waiter, reply.clone())),
        Effect::Audit(_) | Effect::StorePayload(..) | Effect::DeadLettersDiscarded { .. } => None,
    });
    assert_eq!(ended.collect::<Vec<_>>(), [(waiter, Err(Refusal::RightsChanged))]);
    assert_eq!(machine.missing_fences([new].into_iter()), []);
    assert_ne!(waiter, of_other);

    assert_eq!(apply(&mut machine, 4, OLD, acquire(9000)).0, Err(Refusal::RightsChanged));
    assert!(matches!(apply(&mut machine, 5, new, acquire(9000)).0, Ok(Outcome::Waiting(_))));
    // The same entry again, from a leader that did not know of it.
    fence(&mut machine, OLD).0.unwrap();
    assert_eq!(apply(&mut machine, 6, OLD, acquire(0)).0, Err(Refusal::RightsChanged));
}

#[test]
fn failure_211_a_wait_with_the_new_rights_that_precedes_the_fence_can_be_retried() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    let new = Right { epoch: 1, ..OLD };
    assert!(matches!(apply(&mut machine, 1, OLD, acquire(0)).0, Ok(Outcome::Lock(_))));
    let Ok(Outcome::Waiting(waiter)) = apply(&mut machine, 2, new, acquire(9000)).0 else { panic!("it must wait") };
    assert_eq!(fence(&mut machine, new).1, [Effect::Resolve { waiter, reply: Err(Refusal::RightsChanged) }]);
    assert!(matches!(apply(&mut machine, 2, new, acquire(9000)).0, Ok(Outcome::Waiting(_))));
}

#[test]
fn many_waits_end_in_several_entries() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    apply(&mut machine, 0, Right { identity: IdentityNumber(8), epoch: 0 }, acquire(0)).0.unwrap();
    for number in 1..=700 {
        apply(&mut machine, number, OLD, acquire(9000)).0.unwrap();
    }
    let ended = |machine: &mut Machine| fence(machine, Right { epoch: 1, ..OLD });
    let (first, second) = (ended(&mut machine), ended(&mut machine));
    assert_eq!((first.0, first.1.len()), (Ok(Outcome::Cancelled { undone: true }), 500));
    assert_eq!((second.0, second.1.len()), (Ok(Outcome::Cancelled { undone: false }), 200));
}

#[test]
fn failure_245_the_fence_of_anonymous_callers_ends_their_waits_and_no_others() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    apply(&mut machine, 1, OLD, acquire(0)).0.unwrap();
    assert!(matches!(apply(&mut machine, 2, OLD, acquire(9000)).0, Ok(Outcome::Waiting(_))));
    let named = |client| Request::new(RequestId::of(client, "1").unwrap(), &acquire(9000), CallId::first(3));
    let mut expected = BTreeSet::new();
    for request in [named(None), named(Some("a client")), Request::unnamed(4, CallId::first(4), None)] {
        let envelope =
            Envelope { space: SpaceNumber::DEFAULT, request_id: Some(request), entropy: 3, command: acquire(9000) };
        let applied = machine.apply(Batch { time_ms: 1, envelopes: vec![envelope] });
        let Ok(Outcome::Waiting(waiter)) = applied.replies[0] else { panic!("it must wait") };
        expected.insert(waiter);
    }
    let (_, effects) = fence(&mut machine, Right { identity: IdentityNumber::ANONYMOUS, epoch: 0 }.deleted());
    let ended =
        effects.iter().filter_map(|it| if let Effect::Resolve { waiter, .. } = it { Some(*waiter) } else { None });
    assert_eq!(ended.collect::<BTreeSet<_>>(), expected);
}
