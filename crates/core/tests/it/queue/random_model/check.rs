//! Compares what reads show with the naive queue.

use std::collections::BTreeSet;

use willow_core::{
    limiter::{CounterView, QueryCounters},
    queue::{GetQueue, ItemView, QueryDeadLetters, QueryItems},
};
use willow_model::{Id, reserved};
use willow_query::Query;

use super::{Channel, Item, Run, State, name};

impl Run {
    pub(crate) fn check(&mut self) {
        // If a channel is created again, it has no earlier deliveries.
        let gone: Vec<Channel> = self.delivered.keys().copied().filter(|channel| !self.is_there(*channel)).collect();
        gone.iter().for_each(|channel| {
            self.delivered.remove(channel);
        });
        let logged = &self.logged;
        let view = logged.look(&GetQueue { queue: name() });
        let count = |state: fn(&State) -> bool| self.items.iter().filter(|item| state(&item.state)).count() as u64;
        assert_eq!(view.counts.waiting, count(|state| *state == State::Waiting));
        assert_eq!(view.counts.delayed, count(|state| matches!(state, State::Delayed(_))));
        assert_eq!(view.counts.in_flight, count(|state| matches!(state, State::InFlight(..))));
        let read = QueryDeadLetters { queue: name(), query: Query::default(), with_data: false };
        let letters: BTreeSet<Id> = logged.look(&read).items.iter().map(|letter| letter.id).collect();
        assert_eq!(
            (view.dead_letters, letters),
            (self.dead.len() as u64, self.dead.iter().map(|item| item.id).collect())
        );
        // The Limiter must count exactly the items in flight.
        let counters = logged.look(&QueryCounters { query: Query::default() });
        self.check_backlog(&counters.items);
        let running = |counter: &&CounterView| counter.key_values.get(reserved::QUEUE_WAITING).is_none();
        let held: u64 = counters.items.iter().filter(running).map(|counter| counter.held).sum();
        let weights: u64 =
            self.items.iter().filter(|item| matches!(item.state, State::InFlight(..))).map(|item| item.weight).sum();
        assert_eq!(held, weights, "in flight is not what is held");
        // No item may be lost, appear twice, or be in another state.
        let mut listed = Vec::new();
        let mut page = Query { limit: 3, ..Query::default() };
        loop {
            let read = QueryItems { queue: name(), query: page.clone(), states: vec![], with_data: false };
            let found = logged.look(&read);
            let facts = |item: &ItemView| (item.id, item.attempts, item.options.priority, item.due_in_ms);
            listed.extend(found.items.iter().map(facts));
            page.page_token = found.next_page_token;
            if page.page_token.is_none() {
                break;
            }
        }
        let now_ms = logged.machine.space(logged.space).expect("the space is there").now_ms();
        let due_in_ms =
            |item: &Item| if let State::Delayed(due_ms) = item.state { Some(due_ms - now_ms) } else { None };
        let facts = |item: &Item| (item.id, item.attempts, item.priority, due_in_ms(item));
        let mut known: Vec<_> = self.items.iter().map(facts).collect();
        listed.sort_unstable();
        known.sort_unstable();
        assert_eq!(listed, known);
    }
}
