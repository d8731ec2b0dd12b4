//! Counts the signals that workers report for adaptive limits.

use prometheus_client::{
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use willow_core::limiter::Signal;

/// Both series exist from the start, so that an alert sees the first increase.
#[derive(Debug)]
pub(crate) struct SignalCounters {
    overloaded: Counter,
    down: Counter,
}

impl SignalCounters {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let family = Family::<[(&str, &str); 1], Counter>::default();
        registry.register("signals", "Signals in settlements and releases of holds, by kind", family.clone());
        let series = |signal: Signal| family.get_or_create(&[("signal", signal.as_str())]).clone();
        Self { overloaded: series(Signal::Overloaded), down: series(Signal::Down) }
    }

    pub(crate) fn count(&self, signal: Signal) {
        match signal {
            Signal::Overloaded => self.overloaded.inc(),
            Signal::Down => self.down.inc(),
        };
    }
}
