//! Checks linearizability by trying different orders. This is Wing & Gong's search ("Testing and verifying concurrent
//! objects", 1993) as just-in-time linearization with memory (Lowe, "Testing for linearizability", 2017). Each object
//! is checked on its own (Herlihy & Wing's locality; Horn & Kroening's P-compositionality).
//!
//! The search goes through calls and returns in the order of time. A *configuration* is a state of the object, with the
//! open calls that have already taken effect. When a call returns, it must have taken effect. If it has not in some
//! configuration, open calls take effect there in every order that the model allows, until it has. The history is
//! linearizable if at least one configuration is left after the last return.
//!
//! An *unheard* call has no known outcome (it is indeterminate), so it stays open forever. It may take effect at any time, or
//! never. Each such call would double the number of configurations. So the following cases are not tried, because other orders
//! lead to the same result:
//! - An unheard call takes effect although the next call does not need it ([`Model::needs`]).
//! - It takes effect before an equal one that was called earlier.
//! - More unheard calls have taken effect than in another configuration that is otherwise the same.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::history::{Micros, OpId};

/// The search gives up after this many steps.
const BUDGET: usize = 400_000;

/// The behaviour of an object.
pub trait Model {
    /// The object's state.
    type State: Clone + Ord;
    /// A call, with its response if that is known.
    type Call: PartialEq;

    /// All possible states after `call`, if it takes effect within `window`. Empty if the call cannot have got its response.
    fn step(&self, state: &Self::State, call: &Self::Call, window: Window) -> Vec<Self::State>;

    /// Whether `call` may need that `unheard` took effect right before it. It does not if `call` alone, or followed by
    /// `unheard`, leads to the same states, or to states that allow as much.
    fn needs(&self, call: &Self::Call, unheard: &Self::Call) -> bool;
}

/// The time in which a call took effect.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// When it was called.
    pub from_us: Micros,
    /// When it returned, or when the first call that takes effect after it returned.
    pub until_us: Micros,
}

/// A call on one object.
#[derive(Clone, Debug)]
pub struct Timed<C> {
    /// The operation to which it belongs.
    pub operation: OpId,
    /// When it was called.
    pub from_us: Micros,
    /// When it returned, if its outcome is known.
    pub until_us: Option<Micros>,
    pub call: C,
}

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The history is linearizable.
    Linearizable,
    /// The history is not linearizable: this operation cannot have got its response.
    Impossible(OpId),
    /// There are too many orders to try.
    Undecided,
}

/// Checks whether `calls`, in the order of their start, can have got their responses.
pub fn check<M: Model>(model: &M, initial: M::State, calls: &[Timed<M::Call>]) -> Verdict {
    Search { model, calls, twins: twins(calls), open: BTreeSet::new(), steps: 0 }.run(initial)
}

struct Search<'a, M: Model> {
    model: &'a M,
    calls: &'a [Timed<M::Call>],
    /// For each unheard call, the last equal one before it.
    twins: Vec<Option<usize>>,
    /// Calls that have started but not returned.
    open: BTreeSet<usize>,
    steps: usize,
}

#[derive(Clone)]
struct Configuration<S> {
    state: S,
    /// Open calls that have taken effect and will return.
    done: BTreeSet<usize>,
    /// Unheard calls that have taken effect.
    used: BTreeSet<usize>,
    /// Those of them that no other call has needed yet.
    idle: BTreeSet<usize>,
}

/// Configurations by state and by completed calls. Excludes those that allow no more than another one.
type Best<S> = BTreeMap<(S, BTreeSet<usize>), Vec<Configuration<S>>>;

/// Adds a configuration. Returns false if there is one that allows as much.
fn insert<S: Clone + Ord>(best: &mut Best<S>, new: Configuration<S>) -> bool {
    let alike = best.entry((new.state.clone(), new.done.clone())).or_default();
    let covers = |one: &Configuration<S>, other: &Configuration<S>| {
        one.used.is_subset(&other.used) && one.idle.is_subset(&other.idle)
    };
    if alike.iter().any(|old| covers(old, &new)) {
        return false;
    }
    alike.retain(|old| !covers(&new, old));
    alike.push(new);
    true
}

impl<M: Model> Search<'_, M> {
    fn run(mut self, state: M::State) -> Verdict {
        let none = BTreeSet::new();
        let mut configurations = vec![Configuration { state, done: none.clone(), used: none.clone(), idle: none }];
        for (at_us, is_return, call) in events(self.calls) {
            if !is_return {
                self.open.insert(call);
                continue;
            }
            configurations = self.after_return(configurations, call, at_us);
            if self.steps > BUDGET {
                return Verdict::Undecided;
            }
            if configurations.is_empty() {
                return Verdict::Impossible(self.calls[call].operation);
            }
            self.open.remove(&call);
        }
        Verdict::Linearizable
    }

    /// The configurations in which `returning` has taken effect.
    fn after_return(
        &mut self,
        configurations: Vec<Configuration<M::State>>,
        returning: usize,
        until_us: Micros,
    ) -> Vec<Configuration<M::State>> {
        let (mut seen, mut result) = (Best::new(), Best::new());
        let mut queue = VecDeque::from(configurations);
        while let Some(mut configuration) = queue.pop_front() {
            if configuration.done.remove(&returning) {
                insert(&mut result, configuration);
                continue;
            }
            for &call in &self.open {
                let Some(next) = self.with(&configuration, call) else { continue };
                let Timed { from_us, call, .. } = &self.calls[call];
                // An open call may return later than the current one, but take effect before it.
                let window = Window { from_us: *from_us, until_us };
                for state in self.model.step(&configuration.state, call, window) {
                    self.steps += 1;
                    let next = Configuration { state, ..next.clone() };
                    if insert(&mut seen, next.clone()) {
                        queue.push_back(next);
                    }
                }
            }
            if self.steps > BUDGET {
                break;
            }
        }
        result.into_values().flatten().collect()
    }

    /// `configuration` after `call` has taken effect. `None` if this case need not be tried.
    fn with(&self, configuration: &Configuration<M::State>, call: usize) -> Option<Configuration<M::State>> {
        if configuration.done.contains(&call) || configuration.used.contains(&call) {
            return None;
        }
        let Timed { call: what, until_us, .. } = &self.calls[call];
        let mut next = configuration.clone();
        next.idle.retain(|unheard| !self.model.needs(what, &self.calls[*unheard].call));
        if until_us.is_some() {
            next.done.insert(call);
            // Unheard calls that were not needed so far can just as well take effect later.
            return next.idle.is_empty().then_some(next);
        }
        if self.twins[call].is_some_and(|twin| !next.used.contains(&twin)) {
            return None;
        }
        next.used.insert(call);
        next.idle.insert(call);
        Some(next)
    }
}

/// For each unheard call, the last equal one before it.
fn twins<C: PartialEq>(calls: &[Timed<C>]) -> Vec<Option<usize>> {
    let twin = |call: usize| {
        let Timed { until_us: None, call: what, .. } = &calls[call] else { return None };
        (0..call).rev().find(|other| calls[*other].until_us.is_none() && calls[*other].call == *what)
    };
    (0..calls.len()).map(twin).collect()
}

/// Calls and returns in the order of time. At the same time, calls come first, so that both orders are tried.
fn events<C>(calls: &[Timed<C>]) -> Vec<(Micros, bool, usize)> {
    let mut events: Vec<_> = calls.iter().enumerate().map(|(call, timed)| (timed.from_us, false, call)).collect();
    events.extend(calls.iter().enumerate().filter_map(|(call, timed)| Some((timed.until_us?, true, call))));
    events.sort_unstable();
    events
}

#[cfg(test)]
pub(super) mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Checks linearizability by its definition: tries every order of `calls` that respects real time.
    fn has_order<M: Model>(model: &M, state: &M::State, calls: &[&Timed<M::Call>]) -> bool {
        let Some(until_us) = calls.iter().filter_map(|call| call.until_us).min() else { return true };
        (0..calls.len()).filter(|first| calls[*first].from_us <= until_us).any(|first| {
            let mut others = calls.to_vec();
            let Timed { from_us, call, .. } = others.remove(first);
            let states = model.step(state, call, Window { from_us: *from_us, until_us });
            states.iter().any(|state| has_order(model, state, &others))
        })
    }

    /// Checks that the search and the definition agree for short random histories.
    pub(in crate::check) fn agrees_with_definition<M: Model>(
        model: &M,
        initial: &M::State,
        random: impl Fn(&mut StdRng) -> (M::Call, bool),
    ) where
        M::Call: std::fmt::Debug,
    {
        let mut rng = StdRng::seed_from_u64(1);
        let mut linearizable = 0;
        for _ in 0..HISTORIES {
            let mut calls: Vec<Timed<M::Call>> = (0..rng.random_range(2..8))
                .map(|operation| {
                    let (call, is_answered) = random(&mut rng);
                    let from_us = rng.random_range(0..20) * 1000;
                    let until_us = is_answered.then(|| from_us + rng.random_range(1..10) * 1000);
                    Timed { operation, from_us, until_us, call }
                })
                .collect();
            calls.sort_by_key(|call| call.from_us);
            let expected = has_order(model, initial, &calls.iter().collect::<Vec<_>>());
            linearizable += u32::from(expected);
            let verdict = check(model, initial.clone(), &calls);
            assert_eq!(verdict == Verdict::Linearizable, expected, "{verdict:?}: {calls:?}");
        }
        assert!((HISTORIES / 10..HISTORIES / 10 * 9).contains(&linearizable), "{linearizable} were linearizable");
    }

    const HISTORIES: u32 = 5000;

    /// A register, the simplest possible object.
    struct Register;

    #[derive(Clone, Debug, PartialEq)]
    enum Call {
        Write(u64),
        Read(u64),
    }

    impl Model for Register {
        type State = u64;
        type Call = Call;

        fn step(&self, state: &u64, call: &Call, _window: Window) -> Vec<u64> {
            match call {
                Call::Write(value) => vec![*value],
                Call::Read(value) if value == state => vec![*state],
                Call::Read(_) => vec![],
            }
        }

        fn needs(&self, call: &Call, _unheard: &Call) -> bool {
            matches!(call, Call::Read(_))
        }
    }

    #[test]
    fn a_register_agrees_with_the_definition() {
        agrees_with_definition(&Register, &0, |rng| {
            let value = rng.random_range(0..3);
            if rng.random_ratio(1, 2) { (Call::Write(value), rng.random()) } else { (Call::Read(value), true) }
        });
    }

    fn verdict(calls: &[(Micros, Option<Micros>, Call)]) -> Verdict {
        let timed = (1..).zip(calls).map(|(operation, (from_us, until_us, call))| Timed {
            operation,
            from_us: *from_us,
            until_us: *until_us,
            call: match call {
                Call::Write(value) => Call::Write(*value),
                Call::Read(value) => Call::Read(*value),
            },
        });
        check(&Register, 0, &timed.collect::<Vec<_>>())
    }

    #[test]
    fn overlapping_calls_may_take_effect_in_any_order() {
        let calls = [(0, Some(10), Call::Write(1)), (1, Some(9), Call::Read(0)), (2, Some(8), Call::Read(1))];
        assert_eq!(verdict(&calls), Verdict::Linearizable);
    }

    #[test]
    fn a_read_that_goes_back_is_found() {
        let calls = [(0, Some(10), Call::Write(1)), (1, Some(3), Call::Read(1)), (4, Some(6), Call::Read(0))];
        assert_eq!(verdict(&calls), Verdict::Impossible(3));
    }

    #[test]
    fn an_unanswered_call_may_take_effect_late_or_never() {
        let late = [(0, None, Call::Write(1)), (5, Some(6), Call::Read(0)), (7, Some(8), Call::Read(1))];
        assert_eq!(verdict(&late), Verdict::Linearizable);
        let undone = [(0, None, Call::Write(1)), (5, Some(6), Call::Read(1)), (7, Some(8), Call::Read(0))];
        assert_eq!(verdict(&undone), Verdict::Impossible(3));
    }
}
