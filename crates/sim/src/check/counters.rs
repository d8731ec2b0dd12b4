//! **Counters are linearizable, and never over a limit.** For each set of counters that share limits there is
//! a total order of the answered calls on them, and of some of the unanswered ones, that respects real time,
//! such that in that order
//! - an increment, a hold or a delivery is admitted only if each bucket it falls in, with it, stays within its
//!   limit;
//! - what is released was there; a hold that is said to be gone was released, or its lease can have ended;
//! - every response and every read reports the actual amount.

use std::collections::{BTreeMap, BTreeSet};

use super::issued::Issued;
use super::linear::{self, Model, Timed, Window};
use super::{Findings, Violation, violation};
use crate::history::{Action, Answer, History, Micros, Operation, Outcome, Refusal};

const NAME: &str = "counters linearizable";

/// Lists groups of counters whose history is not linearizable.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    search(history).violations
}

/// Searches for an order of the calls on each group of counters.
#[must_use]
pub fn search(history: &History) -> Findings {
    let issued = &Issued::new(history);
    let groups = groups(history, issued);
    let cancelled = history.cancelled_items();
    let mut calls: BTreeMap<usize, Vec<Timed<Call>>> = BTreeMap::new();
    for operation in history.first_calls() {
        for (counter, call) in calls_of(operation, issued).into_iter().chain(taken_back(operation)) {
            let Some(group) = groups.of(counter, &call) else { continue };
            // When the deliveries of cancelled items ended is unknown.
            let call = match call {
                Call::Held { id: Some(id), counter, amount, .. } if is_of(&id, &cancelled) => unheard(&counter, amount),
                Call::GivenBack { id } | Call::Gone { id } | Call::Renewed { id } if is_of(&id, &cancelled) => continue,
                call => call,
            };
            let is_sure = !matches!(&call, Call::Held { id: None, .. });
            let (from_us, until_us) = (operation.invoked_us, operation.over_us().filter(|_| is_sure));
            calls.entry(group).or_default().push(Timed { operation: operation.id, from_us, until_us, call });
        }
    }
    let mut found = Findings::default();
    for calls in calls.into_values() {
        let verdict = linear::check(&Counters { history }, State::default(), &calls);
        found.add(verdict, |operation| violation(NAME, "this answer is impossible".to_owned(), [operation]));
    }
    found
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct State {
    /// The amount that belongs to no hold.
    free: BTreeMap<String, u64>,
    holds: Vec<Hold>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Hold {
    /// Unknown if the call never got a response.
    id: Option<String>,
    counter: String,
    amount: u64,
    ttl_ms: u64,
    /// The hold cannot have ended earlier, unless it was released. 0 if the response was not delivered, because it can then be
    /// revoked at any time.
    until_us: Micros,
}

#[derive(Clone, Debug, PartialEq)]
enum Call {
    /// An amount that was added permanently. `total` is the new value of the counter, if known.
    Added {
        counter: String,
        amount: u64,
        total: Option<u64>,
    },
    /// An amount that was added with a lease, which started at `from_us` or later. `None` means that it may end at any
    /// time.
    Held {
        counter: String,
        amount: u64,
        id: Option<String>,
        ttl_ms: u64,
        from_us: Option<Micros>,
        total: Option<u64>,
    },
    Taken {
        counter: String,
        amount: u64,
        total: Option<u64>,
    },
    Underflow {
        counter: String,
        amount: u64,
    },
    GivenBack {
        id: String,
    },
    Gone {
        id: String,
    },
    Renewed {
        id: String,
    },
    Read {
        counter: String,
        total: u64,
    },
}

struct Counters<'a> {
    history: &'a History,
}

impl Model for Counters<'_> {
    type State = State;
    type Call = Call;

    fn step(&self, state: &State, call: &Call, window: Window) -> Vec<State> {
        let (mut state, latest_us) = (state.clone(), window.until_us);
        match call {
            Call::Added { counter, amount, total } => {
                let add = |mut state: State| {
                    *state.free.entry(counter.clone()).or_default() += amount;
                    state
                };
                let states = self.with_headroom(state, counter, *amount, latest_us).into_iter().map(add);
                states.flat_map(|state| state.totalling(counter, *total, latest_us)).collect()
            }
            Call::Held { counter, amount, id, ttl_ms, from_us, total } => {
                let states = self.with_headroom(state, counter, *amount, latest_us).into_iter().map(|mut state| {
                    let until_us = from_us.map_or(0, |from_us| self.history.lease_end_us(from_us, *ttl_ms));
                    let (id, counter) = (id.clone(), counter.clone());
                    state.holds.push(Hold { id, counter, amount: *amount, ttl_ms: *ttl_ms, until_us });
                    state.holds.sort();
                    state
                });
                states.flat_map(|state| state.totalling(counter, *total, latest_us)).collect()
            }
            Call::Taken { counter, amount, total } => {
                let Some(left) = state.free(counter).checked_sub(*amount) else { return vec![] };
                state.free.insert(counter.clone(), left);
                state.free.retain(|_, amount| *amount > 0);
                state.totalling(counter, *total, latest_us)
            }
            Call::Underflow { counter, amount } if state.free(counter) >= *amount => vec![],
            Call::Underflow { .. } => vec![state],
            Call::GivenBack { id } => {
                let Some(place) = state.place(id) else { return vec![] };
                state.holds.remove(place);
                vec![state]
            }
            Call::Gone { id } => match state.place(id) {
                Some(place) => state.without(place, latest_us).into_iter().collect(),
                None => vec![state],
            },
            Call::Renewed { id } => {
                let Some(place) = state.place(id) else { return vec![] };
                let hold = &mut state.holds[place];
                hold.until_us = hold.until_us.max(self.history.lease_end_us(window.from_us, hold.ttl_ms));
                vec![state]
            }
            Call::Read { counter, total } => state.totalling(counter, Some(*total), latest_us),
        }
    }

    fn needs(&self, call: &Call, unheard: &Call) -> bool {
        // Released amounts free capacity. Added amounts use it, and matter only for callers who saw a total that includes them.
        let Call::Held { counter: unheard, .. } = unheard else { return true };
        match call {
            Call::Added { counter, total: Some(_), .. }
            | Call::Held { counter, total: Some(_), .. }
            | Call::Taken { counter, total: Some(_), .. }
            | Call::Read { counter, .. } => counter == unheard,
            _ => false,
        }
    }
}

impl Counters<'_> {
    /// The states in which exactly enough leases have ended that `amount` fits everywhere.
    fn with_headroom(&self, state: State, counter: &str, amount: u64, latest_us: Micros) -> Vec<State> {
        let setup = &self.history.setup;
        let buckets = setup.buckets.get(counter).into_iter().flatten();
        let full = buckets.into_iter().find(|bucket| {
            let limit = setup.limits.get(*bucket).copied().unwrap_or(u64::MAX);
            self.used(&state, bucket).saturating_add(amount) > limit
        });
        let Some(full) = full else { return vec![state] };
        let mut states = Vec::new();
        for place in 0..state.holds.len() {
            if self.falls_in(&state.holds[place].counter, full)
                && let Some(state) = state.clone().without(place, latest_us)
            {
                states.extend(self.with_headroom(state, counter, amount, latest_us));
            }
        }
        states.sort();
        states.dedup();
        states
    }

    fn falls_in(&self, counter: &str, bucket: &str) -> bool {
        self.history.setup.buckets.get(counter).is_some_and(|buckets| buckets.iter().any(|other| other == bucket))
    }

    fn used(&self, state: &State, bucket: &str) -> u64 {
        let free = state.free.iter().filter(|(counter, _)| self.falls_in(counter, bucket)).map(|(_, amount)| amount);
        let held = state.holds.iter().filter(|hold| self.falls_in(&hold.counter, bucket)).map(|hold| hold.amount);
        free.sum::<u64>() + held.sum::<u64>()
    }
}

impl State {
    fn free(&self, counter: &str) -> u64 {
        self.free.get(counter).copied().unwrap_or(0)
    }

    fn place(&self, id: &str) -> Option<usize> {
        self.holds.iter().position(|hold| hold.id.as_deref() == Some(id))
    }

    fn total(&self, counter: &str) -> u64 {
        let held = self.holds.iter().filter(|hold| hold.counter == counter).map(|hold| hold.amount);
        self.free(counter) + held.sum::<u64>()
    }

    /// The state in which the lease of this hold has ended. `None` if it cannot have ended by `latest_us`.
    fn without(mut self, place: usize, latest_us: Micros) -> Option<Self> {
        (self.holds.remove(place).until_us <= latest_us).then_some(self)
    }

    /// The states in which leases have ended such that the counter has the value `total`.
    fn totalling(self, counter: &str, total: Option<u64>, latest_us: Micros) -> Vec<Self> {
        let Some(total) = total else { return vec![self] };
        if self.total(counter) == total {
            return vec![self];
        }
        if self.total(counter) < total {
            return vec![];
        }
        let mut states = Vec::new();
        for place in 0..self.holds.len() {
            if self.holds[place].counter == counter
                && let Some(state) = self.clone().without(place, latest_us)
            {
                states.extend(state.totalling(counter, Some(total), latest_us));
            }
        }
        states.sort();
        states.dedup();
        states
    }
}

/// Groups of counters that share a limit, directly or through others. Each group is one object.
struct Groups<'a> {
    of_counter: BTreeMap<&'a str, usize>,
    of_hold: BTreeMap<String, usize>,
}

impl Groups<'_> {
    /// `counter` is empty if the call only names a hold.
    fn of(&self, counter: &str, call: &Call) -> Option<usize> {
        match call {
            Call::GivenBack { id } | Call::Gone { id } | Call::Renewed { id } => self.of_hold.get(id).copied(),
            _ => self.of_counter.get(counter).copied(),
        }
    }
}

fn groups<'a>(history: &'a History, issued: &Issued) -> Groups<'a> {
    let setup = &history.setup;
    let mut of_bucket: BTreeMap<&str, usize> = BTreeMap::new();
    let mut of_counter: BTreeMap<&str, usize> = BTreeMap::new();
    for (group, (counter, buckets)) in setup.buckets.iter().enumerate() {
        let met: Vec<usize> = buckets.iter().filter_map(|bucket| of_bucket.get(&**bucket).copied()).collect();
        let rename = |known: &mut usize| {
            if met.contains(known) {
                *known = group;
            }
        };
        of_bucket.values_mut().for_each(rename);
        of_counter.values_mut().for_each(rename);
        of_bucket.extend(buckets.iter().map(|bucket| (&**bucket, group)));
        of_counter.insert(counter, group);
    }
    let mut of_hold = BTreeMap::new();
    for operation in history.first_calls() {
        for (counter, call) in calls_of(operation, issued) {
            if let (Call::Held { id: Some(id), .. }, Some(group)) = (call, of_counter.get(counter)) {
                of_hold.insert(id, *group);
            }
        }
    }
    Groups { of_counter, of_hold }
}

/// An id for the claim of a delivery, which has none of its own.
fn claim(item: &str, token: &str) -> String {
    format!("{item} {token}")
}

/// Whether the claim belongs to a delivery of one of these items.
fn is_of(claim: &str, items: &BTreeSet<&str>) -> bool {
    claim.split_once(' ').is_some_and(|(item, _)| items.contains(item))
}

fn calls_of<'a>(operation: &'a Operation, issued: &Issued) -> Vec<(&'a str, Call)> {
    let Operation { action, outcome, .. } = operation;
    match (action, outcome) {
        (Action::Increment { counter, amount, hold_ttl_ms, .. }, outcome) => {
            let (total, id) = match outcome {
                Outcome::Ok(Answer::Incremented { amount, hold }) => (Some(*amount), hold.clone()),
                // A retry gets this response if the original grant has ended in the meantime.
                Outcome::Unknown(_) | Outcome::Refused(Refusal::NoSuchHold) => {
                    return vec![(counter, unheard(counter, *amount))];
                }
                _ => return vec![],
            };
            let (named, amount) = (counter.clone(), *amount);
            let call = match hold_ttl_ms {
                Some(ttl_ms) => {
                    let (ttl_ms, from_us) = (*ttl_ms, Some(operation.invoked_us));
                    Call::Held { counter: named, amount, id, ttl_ms, from_us, total }
                }
                None => Call::Added { counter: named, amount, total },
            };
            vec![(counter, call)]
        }
        (Action::Decrement { counter, amount }, outcome) => {
            let (named, amount) = (counter.clone(), *amount);
            let call = match outcome {
                Outcome::Ok(Answer::Decremented { amount: total }) => {
                    Call::Taken { counter: named, amount, total: Some(*total) }
                }
                Outcome::Unknown(_) => Call::Taken { counter: named, amount, total: None },
                Outcome::Refused(Refusal::Underflow) => Call::Underflow { counter: named, amount },
                _ => return vec![],
            };
            vec![(counter, call)]
        }
        (Action::ReadCounter { counter, stale: false }, Outcome::Ok(Answer::Counter { amount })) => {
            vec![(counter, Call::Read { counter: counter.clone(), total: *amount })]
        }
        (Action::ReleaseHold { hold }, outcome) => ends(hold.clone(), outcome),
        (Action::RenewHold { hold }, outcome) => renews(hold.clone(), outcome),
        (Action::Dequeue { lease_ms, .. }, Outcome::Ok(Answer::Delivered(deliveries))) => {
            let held = deliveries.iter().map(|delivery| {
                let id = Some(claim(&delivery.item, &delivery.token));
                let (counter, amount) = (delivery.channel.clone(), delivery.weight);
                (
                    &*delivery.channel,
                    Call::Held {
                        counter,
                        amount,
                        id,
                        ttl_ms: *lease_ms,
                        from_us: Some(issued.not_before(delivery.fence)),
                        total: None,
                    },
                )
            });
            held.collect()
        }
        (Action::Extend { item, token, .. }, outcome) => renews(claim(item, token), outcome),
        (action, outcome) => match action.delivery() {
            Some((_, item, token)) => ends(claim(item, token), outcome),
            None => vec![],
        },
    }
}

/// The amount that an earlier attempt of an answered increment may have added for a while.
fn taken_back(operation: &Operation) -> Option<(&str, Call)> {
    let Action::Increment { counter, amount, hold_ttl_ms, .. } = &operation.action else { return None };
    let may_have_lost = operation.may_have_lost(hold_ttl_ms.unwrap_or(u64::MAX));
    (may_have_lost && !operation.is_unknown()).then(|| (&**counter, unheard(counter, *amount)))
}

/// An amount from a call whose response did not reach the caller. It can be revoked at any time.
fn unheard(counter: &str, amount: u64) -> Call {
    Call::Held { counter: counter.to_owned(), amount, id: None, ttl_ms: 0, from_us: None, total: None }
}

fn ends(id: String, outcome: &Outcome) -> Vec<(&'static str, Call)> {
    match outcome {
        Outcome::Ok(_) | Outcome::Unknown(_) => vec![("", Call::GivenBack { id })],
        Outcome::Refused(refusal) if refusal.says_gone() => vec![("", Call::Gone { id })],
        Outcome::Refused(_) | Outcome::NotDone(_) => vec![],
    }
}

fn renews(id: String, outcome: &Outcome) -> Vec<(&'static str, Call)> {
    match outcome {
        Outcome::Ok(_) => vec![("", Call::Renewed { id })],
        Outcome::Refused(refusal) if refusal.says_gone() => vec![("", Call::Gone { id })],
        Outcome::Refused(_) | Outcome::NotDone(_) | Outcome::Unknown(_) => vec![],
    }
}

#[cfg(test)]
mod tests;
