//! A rule on how many items wait, with an override. It comes and goes while there are items.

use willow_core::{
    Command, Outcome,
    limiter::{
        CounterView, CreateOverride, CreateRule, DeleteOverride, DeleteRule, ExplainLimits, Limit, RuleMode, Selector,
        UpdateRule,
    },
    queue::{self, Enqueued},
};
use willow_model::{KeyValues, Origin, reserved};

use super::{BRANCHES, Channel, Run, SYSTEMS, State, channel_kv, pattern};

/// The override is for this channel, and allows so many.
const EXCEPTION: (Channel, u64) = ((0, 1), 1);

/// The limits of the naive queue.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    /// How many items of each branch can wait. `None` if there is no rule.
    limit: Option<u64>,
    has_exception: bool,
}

fn rule() -> Selector {
    Selector::Name("backlog".into())
}

impl Run {
    /// Creates, changes or deletes the rule.
    pub(crate) fn limit_backlog(&mut self, limit: Option<u64>) {
        if self.version == 1 {
            return;
        }
        let at = |limit| Limit::At(limit);
        match (self.backlog.limit, limit) {
            (None, Some(limit)) => self.change_rules(CreateRule {
                name: "backlog".into(),
                key_values: pattern("branch=* _willow_queue_waiting=true"),
                limit: at(limit),
                mode: RuleMode::Enforce,
                beside: false,
                zone: None,
                anchor: None,
                unit: None,
                owner: None,
                spans_queues: false,
                flow: Default::default(),
            }),
            (Some(_), Some(limit)) => self.change_rules(UpdateRule {
                rule: rule(),
                name: None,
                key_values: None,
                limit: at(limit),
                mode: RuleMode::Enforce,
                if_match: None,
                zone: None,
                anchor: None,
                unit: None,
                owner: None,
                successor: None,
                flow: Default::default(),
            }),
            (Some(_), None) => {
                self.change_rules(DeleteRule { rule: rule(), if_match: None, successor: None });
                self.backlog.has_exception = false;
            }
            (None, None) => {}
        }
        self.backlog.limit = limit;
    }

    /// Creates or deletes the override.
    pub(crate) fn except(&mut self, on: bool) {
        if self.backlog.limit.is_none() || self.backlog.has_exception == on {
            return;
        }
        let (name, ((branch, os), limit)) = ("exception", EXCEPTION);
        if on {
            let key_values = pattern(&format!("branch={} os={}", BRANCHES[branch], SYSTEMS[os]));
            let (name, limit) = (name.into(), Limit::At(limit));
            self.change_rules(CreateOverride { rule: rule(), name, key_values, limit, guarantee: None, anchor: None });
        } else {
            self.change_rules(DeleteOverride { rule: rule(), override_: Selector::Name(name.into()), if_match: None });
        }
        self.backlog.has_exception = on;
    }

    /// Changes rules. If the answer comes later, waits for it.
    fn change_rules(&mut self, command: impl Into<Command>) {
        if let Outcome::Waiting(waiter) = self.apply(command).expect("the rule is as the naive queue knows it") {
            self.logged.finish_jobs();
            let answer = self.logged.resolved.iter().position(|(answered, _)| *answered == waiter);
            self.logged.resolved.remove(answer.expect("it is done")).1.expect("it is done");
        }
    }

    /// How many items of a channel wait.
    fn waiting_in(&self, is_counted: impl Fn(Channel) -> bool) -> u64 {
        let waits = |item: &&super::Item| !matches!(item.state, State::InFlight(..)) && is_counted(item.channel);
        self.items.iter().filter(waits).count() as u64
    }

    /// Whether another item of this channel may wait.
    fn may_wait(&self, channel: Channel) -> bool {
        let Backlog { limit: Some(limit), has_exception } = self.backlog else { return true };
        let is_exception = |channel| has_exception && channel == EXCEPTION.0;
        if is_exception(channel) {
            return self.waiting_in(is_exception) < EXCEPTION.1;
        }
        self.waiting_in(|other| other.0 == channel.0 && !is_exception(other)) < limit
    }

    /// The answer to an enqueue. `None` if the item was rightly refused.
    pub(crate) fn accepted(&self, result: Result<Enqueued, queue::Error>, channel: Channel) -> Option<Enqueued> {
        let error = match result {
            Ok(enqueued) => {
                let is_new = enqueued.how == queue::How::Created;
                assert!(!is_new || self.may_wait(channel), "too many wait in {channel:?}");
                return Some(enqueued);
            }
            Err(error) => error,
        };
        assert!(matches!(error, queue::Error::BacklogFull { .. }), "{error:?}");
        assert!(!self.may_wait(channel), "there was capacity: {error}");
        None
    }

    /// The counters must have exactly the items that wait, and exist only with the rule.
    pub(crate) fn check_backlog(&self, counters: &[CounterView]) {
        let channels = (0..BRANCHES.len()).flat_map(|branch| (0..SYSTEMS.len()).map(move |os| (branch, os)));
        for channel in channels {
            let own = channel_kv(channel);
            let name = [(reserved::QUEUE_NAME, "q".into()), (reserved::QUEUE_WAITING, true.into())];
            let pairs = own.iter().map(|(key, value)| (key, value.to_value())).chain(name);
            let key_values = KeyValues::collect(Origin::Willow, pairs).expect("few pairs");
            let counted = counters.iter().find(|counter| counter.key_values == key_values);
            let waiting = if self.backlog.limit.is_some() { self.waiting_in(|other| other == channel) } else { 0 };
            assert_eq!(counted.map_or(0, |counter| counter.held), waiting, "{channel:?}");
            let explain = ExplainLimits { key_values, amount: 1, rules: vec![], costs: Default::default() };
            assert_eq!(self.logged.look(&explain).allowed, self.may_wait(channel), "{channel:?}");
        }
    }
}
