//! The interface between scripts and the clients that run them.

use std::future::Future;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::history::{Action, Answer, Micros, Outcome, Refusal};

/// How a client makes a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Call {
    /// Whether to send a request id, which makes retries safe. Ignored for calls without one.
    pub safe: bool,
    /// If given, the client disconnects after this time.
    pub abandon_us: Option<Micros>,
    /// What the client does after disconnecting.
    pub then: Then,
}

/// What a client does after disconnecting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Then {
    /// It never comes back.
    #[default]
    Gone,
    /// After this time, it retries the request, if that has an id.
    Back(Micros),
    /// It cancels the request, if that has an id.
    Cancel,
}

impl Call {
    /// With a request id, and without disconnecting.
    pub const SAFE: Self = Self { safe: true, abandon_us: None, then: Then::Gone };
}

/// The resources that the clients of a run compete for.
#[derive(Clone, Copy, Debug)]
pub struct Stage {
    /// Exclusive locks, at least two.
    pub exclusive: &'static [&'static str],
    /// Semaphores with three permits.
    pub semaphores: &'static [&'static str],
    /// Counters with limits.
    pub counters: &'static [&'static str],
    /// Channels with limits.
    pub channels: &'static [&'static str],
    /// Channels whose items are updated while they wait.
    pub updated: &'static [&'static str],
}

/// A client, as seen by scripts.
pub trait Actor: Send + Sized {
    /// Its random numbers.
    fn rng(&mut self) -> &mut StdRng;
    /// The resources.
    fn stage(&self) -> Stage;
    /// The queue with all these channels.
    fn work(&self) -> String;
    /// A queue from which no worker takes items, if there is one.
    fn shelf(&self) -> Option<String>;
    /// Mean pause between two actions.
    fn think_us(&self) -> Micros;
    /// Whether the client should start something new.
    fn goes_on(&self) -> bool;
    /// A label that is unique in the run.
    fn label(&mut self) -> String;
    /// Another client with the same identity, for simultaneous calls.
    fn other(&mut self) -> Self;
    /// Waits for this long.
    fn pause_us(&self, us: Micros) -> impl Future<Output = ()> + Send + use<Self>;
    /// Makes a call, and handles everything that belongs to it.
    fn call(&mut self, action: Action, call: Call) -> impl Future<Output = Outcome> + Send;
    /// Settles a delivery and takes the next items, if possible in one call.
    fn settle(&mut self, settlement: Action, next: Action, call: Call) -> impl Future<Output = [Outcome; 2]> + Send {
        async move { [self.call(settlement, call).await, self.call(next, call).await] }
    }
    /// Records an item that readers can read.
    fn noted(&self, queue: &str, item: &str);
    /// One of the recently recorded items, and its queue.
    fn recent(&self, dice: usize) -> Option<(String, String)>;

    /// Pauses between two actions, for up to twice the mean.
    fn think(&mut self) -> impl Future<Output = ()> + Send {
        let most_us = self.think_us() * 2;
        let us = self.rng().random_range(0..most_us);
        self.pause_us(us)
    }

    /// True in about `percent` percent of the cases.
    fn chance(&mut self, percent: u32) -> bool {
        self.rng().random_range(0..100) < percent
    }

    /// One of these. Uses no random number if there is only one.
    fn pick(&mut self, from: &'static [&'static str]) -> String {
        let place = if from.len() > 1 { self.rng().random_range(0..from.len()) } else { 0 };
        from.get(place).copied().unwrap_or_default().to_owned()
    }

    /// The usual way of making a call.
    fn usual(&mut self) -> Call {
        Call { safe: self.chance(85), ..Call::default() }
    }
}

/// The response, if the operation succeeded.
#[must_use]
pub fn ok(outcome: Outcome) -> Option<Answer> {
    match outcome {
        Outcome::Ok(answer) => Some(answer),
        Outcome::Refused(_) | Outcome::NotDone(_) | Outcome::Unknown(_) => None,
    }
}

/// Whether the call was rejected because its target no longer exists.
pub(super) fn is_gone(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Refused(refusal) => refusal.says_gone() || *refusal == Refusal::NoSuchItem,
        outcome => *outcome == Outcome::Ok(Answer::Stopped),
    }
}
