//! What an entry of the journal says about a resource.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Value};

use super::{
    limit::Limit,
    queue::{QueueConfig, Taint, Timetable},
};
use crate::limiter::commands::create_rule::RuleMode;

/// What was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Thing {
    /// Its id. Spaces have none.
    pub id: Option<Id>,
    /// Its name. Locks, channels, schedules and the space have none.
    pub name: Option<Box<str>>,
    /// The id and the name of the rule or queue that it belongs to.
    pub parent: Option<(Id, Box<str>)>,
    /// The key values that a client must be allowed to see. For an override, they are those of its rule. `None` if there are
    /// none, or if they are too long. Then only those who may see everything can see the entry.
    pub key_values: Option<KeyValues>,
}

/// How something was set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Settings {
    /// A rule or an override. An override has no mode.
    Limit {
        /// The name.
        name: Box<str>,
        /// The limit.
        limit: Limit,
        /// Whether it denies requests.
        mode: Option<RuleMode>,
        /// What a share guarantees.
        #[serde(rename = "+6 guarantee")]
        guarantee: Option<u64>,
    },
    /// A queue.
    Queue {
        /// Its settings.
        config: QueueConfig,
        /// The most bytes of its history.
        history_bytes: u64,
    },
    /// The taints that a queue has for a query.
    Taints(Vec<Taint>),
    /// A channel.
    Channel {
        /// Its metadata.
        metadata: BTreeMap<Key, Value>,
        /// Its taints.
        taints: Vec<Taint>,
    },
    /// A schedule.
    Schedule(Timetable),
    /// A space.
    Space {
        /// The most bytes of data in its queues.
        max_bytes: Option<u64>,
    },
}

/// What is stored about a thing.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) thing: Thing,
    pub(crate) settings: Option<Settings>,
}
