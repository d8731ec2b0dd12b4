//! Random programs take locks and capacity under limits, one within the other. The machine itself is the oracle for what the search for
//! circles says: everybody who can go on gives everything back, and whoever waits after that would wait for ever.
#![expect(clippy::unwrap_used, reason = "tests")]

use proptest::prelude::*;
use willow_core::{
    Command, Outcome, Refusal, Reply, WaiterId,
    chain::{FindDeadlocks, Holding},
    limiter::{self, Increment, ReleaseHold},
    locker::{self, Acquire, EndSession, LockRequest, Mode},
    queue,
};

use crate::support;
use crate::support::{
    Logged, check_replay_and_restore, kv,
    queue::{Bench, config, dequeue, item, of},
    recording,
};

const PROGRAMS: usize = 4;
const LONG_MS: u64 = 600_000;

#[derive(Clone, Debug)]
enum Step {
    Lock { name: u8, is_shared: bool },
    Permits(u32),
    Hold { team: u8, amount: u64 },
    Item { team: u8 },
    GiveBack,
    SetLimit(u64),
}

fn step() -> impl Strategy<Value = (usize, Step)> {
    let step = prop_oneof![
        5 => (0..3_u8, any::<bool>()).prop_map(|(name, is_shared)| Step::Lock { name, is_shared }),
        2 => (1..3_u32).prop_map(Step::Permits),
        4 => (0..2_u8, 1..3_u64).prop_map(|(team, amount)| Step::Hold { team, amount }),
        2 => (0..2_u8).prop_map(|team| Step::Item { team }),
        2 => Just(Step::GiveBack),
        1 => (2..5_u64).prop_map(Step::SetLimit),
    ];
    (0..PROGRAMS, step)
}

#[derive(Clone, Default)]
struct Program {
    /// What it has, and how it gives it back.
    has: Vec<(Holding, Command)>,
    waits: Option<WaiterId>,
}

struct World {
    bench: Bench,
    programs: Vec<Program>,
    /// The programs whose last call was refused because of a circle.
    refused: Vec<usize>,
}

impl World {
    fn new() -> Self {
        let mut bench = Bench::new(config());
        bench.rule("all", "pool=*", 3);
        bench.rule("team", "team=*", 2);
        Self { bench, programs: vec![Program::default(); PROGRAMS], refused: Vec::new() }
    }

    /// The world after these steps. With `is_linked` false, the last call does not say what it is within.
    fn after(steps: &[(usize, Step)], is_linked: bool) -> Self {
        let mut world = Self::new();
        for (at, (program, step)) in steps.iter().enumerate() {
            world.step(*program, step, is_linked || at + 1 < steps.len());
        }
        world
    }

    fn step(&mut self, program: usize, step: &Step, is_linked: bool) {
        self.refused.clear();
        if self.programs[program].waits.is_some() {
            return;
        }
        let has = self.programs[program].has.iter().filter(|_| is_linked);
        let within: Box<[Holding]> = has.map(|(holding, _)| *holding).collect();
        let lock = |name: String, mode| {
            let (locks, within) = (vec![LockRequest { key_values: kv(&name), mode }], within.clone());
            Command::from(Acquire {
                locks,
                session: None,
                ttl_ms: Some(LONG_MS),
                wait_ms: LONG_MS,
                owner: None,
                within,
            })
        };
        let command = match *step {
            _ if self.programs[program].has.len() == Holding::MOST => return self.give_back(program),
            Step::Lock { name, is_shared } => {
                lock(format!("lock={name}"), if is_shared { Mode::Shared } else { Mode::Exclusive })
            }
            Step::Permits(permits) => lock("permits=1".to_owned(), Mode::Semaphore { permits, max_permits: 3 }),
            Step::Hold { team, amount } => {
                let (key_values, hold_ttl_ms) = (kv(&format!("pool=a team={team}")), Some(LONG_MS));
                Increment {
                    key_values,
                    amount,
                    hold_ttl_ms,
                    wait_ms: LONG_MS,
                    owner: None,
                    within,
                    costs: Default::default(),
                }
                .into()
            }
            Step::Item { team } => {
                self.bench.enqueue(item(&format!("pool=a team={team}"), "data"));
                dequeue("", 1, 0).into()
            }
            Step::GiveBack => return self.give_back(program),
            Step::SetLimit(limit) => {
                self.bench.set_limit("all", limit);
                return self.hear_all();
            }
        };
        let reply = self.bench.apply(command);
        self.hear(program, reply);
        self.hear_all();
    }

    fn give_back(&mut self, program: usize) {
        if let Some((_, command)) = self.programs[program].has.pop() {
            self.bench.apply(command).unwrap();
            self.hear_all();
        }
    }

    fn hear_all(&mut self) {
        self.bench.logged.finish_jobs();
        for (waiter, reply) in self.bench.logged.take_resolved() {
            self.hear(self.programs.iter().position(|program| program.waits == Some(waiter)).unwrap(), reply);
        }
    }

    fn hear(&mut self, number: usize, reply: Reply) {
        let program = &mut self.programs[number];
        program.waits = None;
        match reply {
            Ok(Outcome::Waiting(waiter)) => program.waits = Some(waiter),
            Ok(Outcome::Lock(locker::Outcome::Acquired(got))) => {
                let holding = Holding::of_grant(got.locks[0].lock, got.locks[0].token, got.session.0);
                program.has.push((holding, EndSession { session: got.session }.into()));
            }
            Ok(Outcome::Limit(limiter::Outcome::Incremented(got))) => {
                let hold = got.hold.unwrap().id;
                program
                    .has
                    .push((Holding::Hold(hold), ReleaseHold { hold, used: Default::default(), feedback: None }.into()));
            }
            Ok(Outcome::Queue(queue::Outcome::Dequeued(items))) => {
                let ack = |delivery| queue::Ack { queue: support::queue::q(), items: vec![of(delivery)] }.into();
                program.has.extend(items.iter().map(|delivery| (Holding::Item(delivery.item), ack(delivery))));
            }
            Err(Refusal::Circle(_)) => self.refused.push(number),
            other => panic!("{other:?}"),
        }
    }

    /// Everybody who does not wait gives everything back, until nothing changes.
    fn finish(&mut self) {
        while let Some(free) =
            self.programs.iter().position(|program| program.waits.is_none() && !program.has.is_empty())
        {
            self.give_back(free);
        }
    }

    fn logged(&mut self) -> &mut Logged {
        &mut self.bench.logged
    }
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let mut world = World::new();
    recording::play(seed, recording::STEPS, &step(), |(program, step)| world.step(*program, step, true));
    world.bench.logged.log
}

proptest! {
    #[test]
    fn circles_are_refused_or_listed_and_never_made_up(steps in prop::collection::vec(step(), 1..40), seed: u64) {
        let mut world = World::new();
        for (at, (program, step)) in steps.iter().enumerate() {
            world.step(*program, step, true);
            if world.refused == [*program] {
                let mut silent = World::after(&steps[..=at], false);
                silent.finish();
                prop_assert!(silent.programs[*program].waits.is_some(), "step {at} would have been granted");
            }
        }
        let is_listed = !world.logged().read(FindDeadlocks).circles.is_empty();
        world.finish();
        let is_stuck = world.programs.iter().any(|program| program.waits.is_some());
        prop_assert!(is_stuck || !is_listed, "a circle was listed, but everybody got on");
        prop_assert_eq!(is_stuck, !world.logged().read(FindDeadlocks).circles.is_empty());
        check_replay_and_restore(world.logged(), seed);
    }
}
