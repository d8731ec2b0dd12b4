//! The operations of the model, and how they are drawn from a seed.
//!
//! Every run can have every operation. A run also has a *focus*: features that it uses much more often, so that rare ones meet
//! (swarm testing).

use super::flow::FlowOp;
use willow_core::limiter::{Feedback, Signal};
use willow_core::queue::{GroupChange, ItemChange, PauseKind, Report, RescheduleTo, Settling, SnoozePause};
use willow_model::{Key, limits::WEIGHT_UNIT};
use willow_query::Filter;

use super::features::Feature as F;

/// In each queue. The first channel has a share, and the last one can have an override.
pub(super) const CHANNELS: usize = 3;
/// One for each way to handle a failure.
pub(super) const GROUPS: usize = 3;
pub(super) const LEASE_MS: u64 = 1000;
/// The unit of all costs.
pub(super) const TOKENS: &str = "tokens";

/// A channel, and the number of its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Channel {
    pub(super) queue: usize,
    pub(super) number: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deduplication {
    Key(u64),
    OncePerPeriod,
}

/// A new item.
#[derive(Clone, Debug)]
pub(super) struct New {
    pub(super) channel: Channel,
    pub(super) updatable: bool,
    pub(super) in_order: bool,
    pub(super) weight: u32,
    pub(super) priority: i32,
    pub(super) max_attempts: u32,
    pub(super) delay_ms: u64,
    pub(super) postpone_max_ms: Option<u64>,
    pub(super) expires_in_ms: Option<u64>,
    /// An earlier item, counted back from the newest. It may have ended.
    pub(super) after: Option<usize>,
    /// A channel.
    pub(super) behind: Option<usize>,
    /// Whether `after` and `behind` are in the other queue.
    pub(super) is_across: bool,
    pub(super) after_group: Option<usize>,
    pub(super) group: Option<usize>,
    pub(super) tokens: u64,
    pub(super) max_runtime_ms: Option<u64>,
    pub(super) ignores_failures: bool,
    pub(super) deduplication: Option<Deduplication>,
    /// If it comes from a source: how long ago it was created there.
    pub(super) source_age_ms: Option<u64>,
}

/// A worker's request for items.
#[derive(Clone, Copy, Debug)]
pub(super) struct Take {
    pub(super) queue: usize,
    pub(super) channel: Option<usize>,
    pub(super) worker: usize,
    pub(super) order: TakeOrder,
    pub(super) max_items: u32,
    pub(super) tolerates: bool,
    pub(super) mode: TakeMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TakeOrder {
    Priority,
    Oldest,
    Random,
    LongestIdle,
    Fair,
    RoundRobin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TakeMode {
    Once,
    Wait,
    Prefetch,
    /// The reply does not reach the worker, so its node cancels the request.
    Lost,
    /// With a key, all items are of one channel.
    Batch {
        has_key: bool,
    },
}

/// `at` selects one of the candidates, counted back from the newest.
#[derive(Clone, Debug)]
pub(super) enum Op {
    /// One request, with items of one queue.
    Enqueue(Vec<New>),
    Resend {
        at: usize,
    },
    Resolve {
        at: usize,
    },
    SetSchedule(New),
    DeleteSchedule(Channel),
    PauseSchedule(Channel, bool),
    /// A deleted group is created again.
    Group(usize, GroupChange),
    PauseFor(Channel, u64),
    /// The leader enqueues the items of due schedules.
    Fire {
        is_skipped: bool,
    },
    /// A former leader does the same again.
    Refire {
        at: usize,
    },
    Take(Take),
    Settle {
        at: usize,
        how: Settling,
        report: Option<Box<Report>>,
        next: Option<Take>,
    },
    /// The workers renew all their leases.
    Renew,
    Reschedule {
        at: usize,
        to: RescheduleTo,
        change: Option<ItemChange>,
    },
    FrontOfChannel(Channel),
    Redrive {
        queue: usize,
        channel: Option<usize>,
        ignores_failures: bool,
    },
    Correct {
        at: usize,
    },
    Cancel {
        at: usize,
    },
    Remove(Channel, Removal),
    Bury {
        queue: usize,
    },
    Pause {
        channel: Channel,
        kind: PauseKind,
        on: bool,
    },
    Taint {
        channel: Channel,
        by_query: bool,
        on: bool,
    },
    Settings {
        queue: usize,
        max_items: Option<u64>,
        is_forgetful: bool,
    },
    /// The second queue is deleted, and created again.
    Recreate,
    Isolate,
    NewLeader,
    Limits(LimitOp),
    Pass(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Removal {
    Purge,
    Cancel,
    DeleteChannel,
}

/// `None` deletes a rule or an override.
#[derive(Clone, Copy, Debug)]
pub(super) enum LimitOp {
    Concurrency { limit: u64, is_shadow: bool },
    Rate(Option<u64>),
    Override(Option<u64>),
    Guarantee(u64),
    Tokens(u64),
    Flow(FlowOp),
    Backlog(u64),
    SetBegun { channel: usize, amount: u64 },
    Increment { channel: usize, is_hold: bool, waits: bool },
    Decrement { channel: usize },
    SetCounter { channel: usize, amount: u64 },
    Heartbeat { at: usize },
    ReleaseHold { at: usize },
}

/// The operations of a run.
pub(super) fn draw(seed: u64, focus: &[F], count: usize) -> Vec<Op> {
    draw_with(Dice { state: seed, focus, is_newest: true }, count)
}

fn draw_with(mut dice: Dice<'_>, count: usize) -> Vec<Op> {
    // Some features have no effect under the initial limits.
    let mut ops = Vec::new();
    for feature in dice.focus {
        ops.extend(match feature {
            F::Share => Some(LimitOp::Concurrency { limit: 1, is_shadow: false }),
            F::Limit | F::Hold | F::SecondQueue => {
                Some(LimitOp::Concurrency { limit: 1 + dice.below(2), is_shadow: false })
            }
            F::RateLimit => Some(LimitOp::Rate(Some(1))),
            F::Override => Some(LimitOp::Override(Some(dice.below(2)))),
            F::Backlog => Some(LimitOp::Backlog(2)),
            F::Adaptive if dice.is_newest => Some(LimitOp::Flow(FlowOp::Adapt)),
            F::Pace if dice.is_newest => Some(LimitOp::Flow(FlowOp::Pace(true))),
            _ => None,
        });
    }
    ops.into_iter().map(Op::Limits).chain((0..count).map(|_| dice.op())).collect()
}

/// The operations of a run with a focus of up to five features.
pub(super) fn draw_any(seed: u64, is_newest: bool) -> Vec<Op> {
    let mut dice = Dice { state: seed, focus: &[], is_newest };
    let focus: Vec<F> = (0..dice.below(6)).map(|_| dice.one_of(F::ALL)).collect();
    let count = 20 + dice.index(60);
    draw_with(Dice { focus: &focus, ..dice }, count)
}

struct Dice<'a> {
    state: u64,
    focus: &'a [F],
    /// Whether the log has the features from [`F::Cost`] on.
    is_newest: bool,
}

/// A weight, the features whose focus raises it, and how the value is made.
type Choice<'a, T> = (u64, &'static [F], fn(&mut Dice<'a>) -> T);

impl<'a> Dice<'a> {
    /// `SplitMix64`.
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (bits ^ (bits >> 31)) % bound
    }

    fn index(&mut self, bound: usize) -> usize {
        self.below(bound as u64) as usize
    }

    fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.index(values.len())]
    }

    fn is_focus(&self, features: &[F]) -> bool {
        features.iter().any(|feature| self.focus.contains(feature))
    }

    fn has_flow_control(&self) -> bool {
        self.is_newest && self.is_focus(&[F::Adaptive, F::Pace])
    }

    fn has_any(&self, features: &[F]) -> bool {
        self.is_newest || features.first().is_none_or(|first| *first < F::Cost)
    }

    fn chance(&mut self, percent: u64, features: &[F]) -> bool {
        self.has_any(features) && self.below(100) < if self.is_focus(features) { 65 } else { percent }
    }

    fn choose<T>(&mut self, choices: &[Choice<'a, T>]) -> T {
        let raised = |weight, of| if self.is_focus(of) { weight + 30 } else { weight };
        let weights: Vec<u64> =
            choices.iter().map(|(weight, of, _)| if self.has_any(of) { raised(*weight, of) } else { 0 }).collect();
        let mut left = self.below(weights.iter().sum());
        let chosen = weights.iter().position(|weight| left.checked_sub(*weight).map(|rest| left = rest).is_none());
        choices[chosen.expect("the number is below the sum")].2(self)
    }

    fn queue(&mut self) -> usize {
        let percent = if self.is_focus(&[F::SecondQueue, F::CrossQueue]) { 45 } else { 12 };
        usize::from(self.chance(percent, &[]))
    }

    fn number(&mut self) -> usize {
        if self.chance(0, &[F::Override]) { CHANNELS - 1 } else { self.index(CHANNELS) }
    }

    fn channel(&mut self) -> Channel {
        Channel { queue: self.queue(), number: self.number() }
    }

    fn item(&mut self) -> New {
        let is_debounced = self.chance(5, &[F::Debounce]);
        let is_delayed = is_debounced || self.chance(12, &[F::Delay]);
        let key = self.chance(6, &[F::IdempotencyKey]).then(|| Deduplication::Key(self.below(20)));
        let once = self.chance(6, &[F::OncePer]).then_some(Deduplication::OncePerPeriod);
        let updatable = is_debounced || self.chance(15, &[F::Update]);
        New {
            channel: self.channel(),
            updatable,
            is_across: self.chance(15, &[F::CrossQueue]),
            after_group: self.chance(5, &[F::FanIn]).then(|| self.index(GROUPS)),
            group: (!updatable && self.chance(20, &[F::Group])).then(|| self.index(GROUPS)),
            tokens: if self.chance(12, &[F::Cost, F::Usage]) { self.one_of(&[1, 2, 3, 5, 7]) } else { 0 },
            max_runtime_ms: self.chance(10, &[F::Timeout]).then(|| self.one_of(&[300, LEASE_MS + 100])),
            in_order: self.chance(35, &[F::StrictOrder]),
            weight: if self.chance(20, &[F::Weight]) { self.one_of(&[2, 2, 3, 4]) } else { 1 },
            priority: if self.chance(40, &[F::Priority]) { self.one_of(&[-1, 1, 2]) } else { 0 },
            max_attempts: self.one_of(&[2, 2, 3]),
            delay_ms: if is_delayed { 1 + self.below(400) } else { 0 },
            postpone_max_ms: is_debounced.then(|| 200 + self.below(1500)),
            expires_in_ms: self.chance(8, &[F::Expiry]).then(|| self.one_of(&[500, 1500])),
            after: self.chance(20, &[F::Dependency, F::CrossQueue]).then(|| self.index(4)),
            behind: self.chance(10, &[]).then(|| self.index(CHANNELS)),
            ignores_failures: self.chance(20, &[]),
            deduplication: if self.chance(50, &[]) { key.or(once) } else { once.or(key) },
            source_age_ms: self.chance(10, &[F::Source]).then(|| self.one_of(&[0, 0, 0, 200, 600])),
        }
    }

    /// The model knows the queue only as it was before a request, so only the first item has dependencies.
    fn batch(&mut self) -> Vec<New> {
        let mut items = vec![self.item()];
        while self.chance(15, &[]) {
            let channel = Channel { number: self.number(), ..items[0].channel };
            items.push(New { channel, after: None, behind: None, ..self.item() });
        }
        items
    }

    fn recurring_item(&mut self) -> New {
        New {
            group: None,
            after_group: None,
            after: None,
            behind: None,
            deduplication: None,
            source_age_ms: None,
            ..self.item()
        }
    }

    fn take(&mut self) -> Take {
        let order = self.choose(&[
            (4, &[F::Priority], |_| TakeOrder::Priority),
            (6, &[], |dice| dice.one_of(&[TakeOrder::Oldest, TakeOrder::Random, TakeOrder::LongestIdle])),
            (4, &[F::FairOrder], |dice| dice.one_of(&[TakeOrder::Fair, TakeOrder::RoundRobin])),
        ]);
        let mode = self.choose(&[
            (40, &[], |_| TakeMode::Once),
            (30, &[], |_| TakeMode::Wait),
            (8, &[F::Prefetch], |_| TakeMode::Prefetch),
            (3, &[F::Prefetch], |_| TakeMode::Lost),
            (8, &[F::Batch], |dice| TakeMode::Batch { has_key: dice.chance(50, &[]) }),
        ]);
        Take {
            queue: self.queue(),
            channel: self.chance(25, &[]).then(|| self.number()),
            worker: self.index(2),
            order,
            max_items: self.one_of(&[1, 1, 1, 3]) + u32::from(matches!(mode, TakeMode::Batch { .. })),
            tolerates: self.chance(25, &[]),
            mode,
        }
    }

    fn settle(&mut self) -> Op {
        let how = self.choose(&[
            (10, &[F::Result], |dice| dice.ack(None)),
            (2, &[F::Repeat], |dice| dice.ack(Some(5))),
            (4, &[F::Retry], |dice| dice.nack(false)),
            (5, &[F::Redrive], |dice| dice.nack(true)),
            (2, &[], |_| Settling::Release),
            (3, &[F::Snooze, F::Checkpoint], Self::snooze),
            (3, &[F::Prefetch], |_| Settling::ReleaseUnstarted),
            (2, &[], |_| Settling::Extend { lease_ms: None, progress: None }),
        ]);
        let next = self.chance(15, &[]).then(|| Take { mode: TakeMode::Once, ..self.take() });
        Op::Settle { at: self.index(4), how, report: self.report(), next }
    }

    fn snooze(&mut self) -> Settling {
        let pause = SnoozePause { key: Key::new("c").expect("a key"), within: Filter::all() };
        Settling::Snooze {
            delay_ms: self.one_of(&[0, 50, 400]),
            pause: self.chance(25, &[F::TimedPause]).then(|| pause.into()),
        }
    }

    fn report(&mut self) -> Option<Box<Report>> {
        let tokens = self.chance(15, &[F::Usage]).then(|| (TOKENS, self.below(8)));
        let weight = self.chance(5, &[F::Usage]).then(|| (WEIGHT_UNIT, self.below(3)));
        let checkpoint = self.chance(15, &[F::Checkpoint]).then(|| self.below(1000).to_string().as_bytes().into());
        let feedback = (self.has_flow_control() && self.chance(5, &[F::Adaptive])).then(|| {
            let signal = self.one_of(&[Signal::Overloaded, Signal::Down, Signal::Down]);
            Box::new(Feedback { signal, retry_after_ms: self.chance(20, &[]).then_some(300), rule: None, within: None })
        });
        let report =
            Report { used: tokens.into_iter().chain(weight).collect(), checkpoint, feedback, ..Report::default() };
        (report != Report::default()).then(|| report.into())
    }

    fn change_of_group(&mut self) -> Op {
        use GroupChange::{Cancel, Delete, Retry};
        let seal = GroupChange::Seal { total: None };
        Op::Group(self.index(GROUPS), self.one_of(&[seal, seal, Cancel, Retry, Retry, Retry, Delete]))
    }

    fn output(&mut self) -> Option<willow_core::queue::Data> {
        self.chance(30, &[F::Result]).then(|| self.below(1000).to_string().as_bytes().into())
    }

    fn ack(&mut self, again_in_ms: Option<u64>) -> Settling {
        Settling::Ack { again_in_ms, output: self.output() }
    }

    fn nack(&mut self, gives_up: bool) -> Settling {
        let delay_ms = Some(self.one_of(&[0, 50]));
        Settling::Nack { delay_ms, position: None, reason: None, gives_up, output: self.output() }
    }

    fn reschedule(&mut self) -> Op {
        let delay_ms = self.chance(50, &[]).then(|| self.below(300));
        let priority = self.chance(50, &[]).then(|| self.one_of(&[-1, 0, 1, 2]));
        let change = self.chance(25, &[]).then_some(ItemChange { delay_ms, due_ms: None, priority });
        let to = self.one_of(&[RescheduleTo::Front, RescheduleTo::Front, RescheduleTo::Now]);
        Op::Reschedule { at: self.index(9), to, change }
    }

    fn pause(&mut self, kind: PauseKind) -> Op {
        Op::Pause { channel: self.channel(), kind, on: self.chance(45, &[]) }
    }

    fn change_of_rule(&mut self) -> LimitOp {
        let limit = 1 + self.below(4);
        match self.below(9) {
            0..3 => LimitOp::Concurrency { limit, is_shadow: self.chance(15, &[]) },
            3 | 4 => LimitOp::Rate(self.chance(75, &[]).then_some(limit)),
            5 | 6 => LimitOp::Override(self.chance(65, &[]).then_some(limit - 1)),
            7 => LimitOp::Guarantee(1 + self.below(2)),
            _ => LimitOp::Backlog(2 * limit),
        }
    }

    fn use_of_limit(&mut self) -> LimitOp {
        let (channel, at) = (self.number(), self.index(3));
        match self.below(10) {
            0..4 => LimitOp::Increment { channel, is_hold: self.chance(75, &[]), waits: self.chance(50, &[]) },
            4 => LimitOp::Decrement { channel },
            5 => LimitOp::SetCounter { channel, amount: self.below(2) },
            6 => LimitOp::SetBegun { channel, amount: self.below(3) },
            7 => LimitOp::Heartbeat { at },
            _ => LimitOp::ReleaseHold { at },
        }
    }

    fn op(&mut self) -> Op {
        self.choose(&[
            (55, &[F::Update, F::Debounce, F::Backlog, F::Drain], |dice| Op::Enqueue(dice.batch())),
            (5, &[F::IdempotencyKey, F::OncePer, F::Source], |dice| Op::Resend { at: dice.index(3) }),
            (1, &[], |dice| Op::Resolve { at: dice.index(3) }),
            (3, &[F::Schedule], |dice| Op::SetSchedule(dice.recurring_item())),
            (1, &[], |dice| Op::DeleteSchedule(dice.channel())),
            (4, &[F::Schedule], |dice| Op::Fire { is_skipped: dice.chance(10, &[]) }),
            (2, &[], |dice| Op::Refire { at: dice.index(3) }),
            (55, &[F::Share, F::Crash, F::Prefetch, F::Timeout, F::Checkpoint], |dice| Op::Take(dice.take())),
            (45, &[F::Retry, F::Repeat, F::Result, F::Usage, F::Snooze, F::Checkpoint], Self::settle),
            (if self.is_focus(&[F::Share]) { 70 } else { 6 }, &[], |_| Op::Renew),
            (10, &[F::Reschedule], Self::reschedule),
            (1, &[], |dice| Op::FrontOfChannel(dice.channel())),
            (9, &[F::Redrive], |dice| {
                let channel = dice.chance(30, &[]).then(|| dice.number());
                Op::Redrive { queue: dice.queue(), channel, ignores_failures: dice.chance(10, &[]) }
            }),
            (3, &[], |dice| Op::Correct { at: dice.index(4) }),
            (5, &[F::Cancel], |dice| Op::Cancel { at: dice.index(9) }),
            (3, &[], |dice| {
                Op::Remove(dice.channel(), dice.one_of(&[Removal::Purge, Removal::Cancel, Removal::DeleteChannel]))
            }),
            (2, &[], |dice| Op::Bury { queue: dice.queue() }),
            (3, &[F::Pause], |dice| dice.pause(PauseKind::Dequeue)),
            (2, &[F::Drain], |dice| dice.pause(PauseKind::Enqueue)),
            (3, &[F::Taint], |dice| Op::Taint {
                channel: dice.channel(),
                by_query: dice.chance(50, &[]),
                on: dice.chance(45, &[]),
            }),
            (2, &[], |dice| {
                let max_items = dice.chance(40, &[]).then(|| 2 + dice.below(6));
                Op::Settings { queue: dice.queue(), max_items, is_forgetful: dice.chance(30, &[]) }
            }),
            (1, &[], |_| Op::Recreate),
            (8, &[F::Group, F::FanIn], Self::change_of_group),
            (2, &[F::TimedPause], |dice| Op::PauseFor(dice.channel(), 1 + dice.below(900))),
            (2 * u64::from(self.is_newest), &[], |dice| Op::PauseSchedule(dice.channel(), dice.chance(60, &[]))),
            (2 * u64::from(self.is_newest), &[], |dice| Op::Limits(LimitOp::Tokens(dice.below(9)))),
            (3 * u64::from(self.has_flow_control()), &[], |dice| {
                Op::Limits(LimitOp::Flow(dice.one_of(&[
                    FlowOp::Adapt,
                    FlowOp::Reset,
                    FlowOp::Pace(true),
                    FlowOp::Pace(false),
                ])))
            }),
            (if self.is_focus(&[F::Isolation]) { 12 } else { 2 }, &[], |_| Op::Isolate),
            (1, &[], |_| Op::NewLeader),
            (8, &[], |dice| Op::Limits(dice.change_of_rule())),
            (8, &[F::Hold], |dice| Op::Limits(dice.use_of_limit())),
            (14, &[F::Expiry, F::Debounce, F::Delay, F::Timeout], |dice| Op::Pass(1 + dice.below(700))),
            // The workers crash.
            (6, &[F::Crash], |_| Op::Pass(LEASE_MS + 200)),
        ])
    }
}
