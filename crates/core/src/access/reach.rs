//! A caller's grants inside a command. The machine needs them where only it knows what a command touches.

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;
use willow_query::Filter;

/// The queues and the key values that some grants cover: see [`super::Scope::reach`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The queues of each grant, where none means all, and its condition.
    pub(super) grants: Vec<(Box<[Box<str>]>, Filter)>,
}

/// What a caller may give back by cancelling its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoReach {
    /// The locks that it may use.
    pub locks: Reach,
    /// The counters that it may use.
    pub counters: Reach,
    /// The items that it may take.
    pub items: Reach,
}

impl Reach {
    /// What either covers.
    #[must_use]
    pub fn or(mut self, other: Self) -> Self {
        for grant in other.grants {
            if !self.grants.contains(&grant) {
                self.grants.push(grant);
            }
        }
        self
    }

    fn conditions(&self, queue: Option<&str>) -> impl Iterator<Item = &Filter> {
        let applies = move |queues: &[Box<str>]| queues.is_empty() || queues.iter().any(|it| Some(&**it) == queue);
        self.grants.iter().filter(move |(queues, _)| applies(queues)).map(|(_, condition)| condition)
    }

    /// Whether it covers these key values in a queue. `None` stands for all queues, and for what is in none.
    pub(crate) fn contains(&self, queue: Option<&str>, key_values: &KeyValues) -> bool {
        self.conditions(queue).any(|condition| condition.matches(&|key: &str| key_values.get(key)))
    }

    /// The cost of [`Reach::contains`], in rows.
    pub(crate) fn rows_per_test(&self) -> usize {
        self.grants.iter().map(|(queues, condition)| queues.len() + condition.rows_per_test()).sum()
    }

    /// What it covers of a queue.
    pub(crate) fn within(&self, queue: &str) -> Filter {
        Filter::or(self.conditions(Some(queue)).cloned())
    }

    pub(crate) fn has_whole(&self, queue: &str) -> bool {
        self.conditions(Some(queue)).any(Filter::is_all)
    }

    pub(crate) fn has_part_of(&self, queue: &str) -> bool {
        self.conditions(Some(queue)).next().is_some()
    }

    pub(crate) fn is_all(&self) -> bool {
        self.conditions(None).any(Filter::is_all)
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.grants.is_empty()
    }
}
