//! Random commands in several spaces of one machine. Each space must behave like a machine of its own.

use std::collections::BTreeMap;

use proptest::{prelude::*, test_runner::RngSeed};
use willow_core::{
    Batch, Command, Effect, Envelope, LogVersion, Machine, Outcome, Reply, SpaceNumber, WaiterId,
    limiter::{CreateRule, Increment, Limit, RuleMode},
    locker::{Acquire, CreateSession, LockRequest, Mode},
    machine::{self, AddSpace},
};
use willow_model::Revision;

use crate::support::{EPOCH_MS, Logged, check_replay_and_restore, kv, pattern};

const SPACES: usize = 3;

#[derive(Clone, Debug)]
enum Op {
    Acquire { lock: u8, ttl_ms: u64, wait_ms: u64 },
    Increment { counter: u8, wait_ms: u64 },
    Session { ttl_ms: u64 },
}

fn op() -> impl Strategy<Value = Op> {
    let wait_ms = || prop::sample::select(vec![0, 300, 5000]);
    let ttl_ms = || 100..2000_u64;
    prop_oneof![
        4 => (0..3_u8, ttl_ms(), wait_ms()).prop_map(|(lock, ttl_ms, wait_ms)| Op::Acquire { lock, ttl_ms, wait_ms }),
        3 => (0..3_u8, wait_ms()).prop_map(|(counter, wait_ms)| Op::Increment { counter, wait_ms }),
        1 => ttl_ms().prop_map(|ttl_ms| Op::Session { ttl_ms }),
    ]
}

impl Op {
    fn command(&self) -> Command {
        match *self {
            Self::Acquire { lock, ttl_ms, wait_ms } => {
                let locks = vec![LockRequest { key_values: kv(&format!("lock={lock}")), mode: Mode::Exclusive }];
                Acquire { locks, session: None, ttl_ms: Some(ttl_ms), wait_ms, owner: None, within: Box::default() }
                    .into()
            }
            Self::Increment { counter, wait_ms } => {
                let key_values = kv(&format!("counter={counter}"));
                Increment {
                    key_values,
                    amount: 1,
                    hold_ttl_ms: Some(700),
                    wait_ms,
                    owner: None,
                    within: Box::default(),
                    costs: Default::default(),
                }
                .into()
            }
            Self::Session { ttl_ms } => CreateSession { ttl_ms, owner: None }.into(),
        }
    }
}

fn rule() -> Command {
    let (key_values, limit) = (pattern("counter=*"), Limit::At(2));
    CreateRule {
        key_values,
        name: "r".into(),
        limit,
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }
    .into()
}

fn envelope(space: usize, entropy: usize, command: Command) -> Envelope {
    Envelope { space: SpaceNumber(space as u64), request_id: None, entropy: entropy as u128, command }
}

/// The answers of a space, in order. The ids of waits are left out, because spaces share them.
#[derive(Debug, Default, PartialEq)]
struct Answers {
    replies: Vec<Reply>,
    resolved: Vec<Reply>,
}

impl Answers {
    fn reply(&mut self, reply: Reply) {
        self.replies.push(if matches!(reply, Ok(Outcome::Waiting(_))) {
            Ok(Outcome::Waiting(WaiterId::default()))
        } else {
            reply
        });
    }
}

/// What each space answers if all of them are in one machine.
fn together(logged: &mut Logged, steps: &[(usize, u64, Op)]) -> Vec<Answers> {
    let mut answers: Vec<Answers> = (0..SPACES).map(|_| Answers::default()).collect();
    let mut waits: BTreeMap<WaiterId, usize> = BTreeMap::new();
    let mut batch = |logged: &mut Logged, space: usize, envelopes: Vec<Envelope>| {
        let applied = logged.batch(envelopes);
        for reply in applied.replies {
            if let Ok(Outcome::Waiting(waiter)) = &reply {
                waits.insert(*waiter, space);
            }
            answers[space].reply(reply);
        }
        for effect in applied.effects {
            let Effect::Resolve { waiter, reply } = effect else { continue };
            answers[waits[&waiter]].resolved.push(reply);
        }
    };
    for space in 0..SPACES {
        batch(logged, space, vec![envelope(space, space, rule())]);
    }
    for (number, (space, pass_ms, op)) in steps.iter().enumerate() {
        logged.now_ms += pass_ms;
        batch(logged, *space, vec![envelope(*space, number, op.command())]);
    }
    while let Some(at_ms) = logged.machine.next_deadline_ms() {
        logged.now_ms = logged.now_ms.max(at_ms);
        batch(logged, 0, vec![]);
    }
    answers
}

/// What one space answers in a machine of its own.
fn alone(space: usize, steps: &[(usize, u64, Op)]) -> Answers {
    let (mut machine, mut answers, mut time_ms) = (Machine::new(LogVersion::NEWEST), Answers::default(), EPOCH_MS);
    let mut batch = |machine: &mut Machine, time_ms: u64, envelopes: Vec<Envelope>| {
        let applied = machine.apply(Batch { time_ms, envelopes });
        applied.replies.into_iter().for_each(|reply| answers.reply(reply));
        answers.resolved.extend(applied.effects.into_iter().filter_map(|effect| match effect {
            Effect::Resolve { reply, .. } => Some(reply),
            Effect::Audit(_) | Effect::StorePayload(..) | Effect::DeadLettersDiscarded { .. } => None,
        }));
    };
    batch(&mut machine, time_ms, vec![envelope(0, space, rule())]);
    for (number, (of, pass_ms, op)) in steps.iter().enumerate() {
        time_ms += pass_ms;
        // Without a command, the space is touched only if a deadline is due.
        let is_due = machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= time_ms);
        if *of == space || is_due {
            let envelopes = (*of == space).then(|| envelope(0, number, op.command()));
            batch(&mut machine, time_ms, envelopes.into_iter().collect());
        }
    }
    while let Some(at_ms) = machine.next_deadline_ms() {
        time_ms = time_ms.max(at_ms);
        batch(&mut machine, time_ms, vec![]);
    }
    answers
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn a_space_is_like_a_machine_of_its_own(
        steps in prop::collection::vec((0..SPACES, 0..400_u64, op()), 1..60),
        seed in any::<u64>(),
    ) {
        let mut logged = Logged::default();
        for space in 1..SPACES as u64 {
            let add = AddSpace { space: SpaceNumber(space), name: "s".into(), after: Revision(0) };
            logged.batch(vec![envelope(0, 0, machine::Command::AddSpace(add).into())]);
        }
        let together = together(&mut logged, &steps);
        for (space, answers) in together.iter().enumerate() {
            assert_eq!(answers, &alone(space, &steps), "space {space}");
        }
        check_replay_and_restore(&mut logged, seed);
    }
}
