//! What an entry of the journal says about a resource.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Value};
use willow_query::{Filter, Query};

use super::{
    limit::Limit,
    queue::{QueueConfig, Taint, Timetable},
};
use crate::{ids::Selector, limiter::commands::create_rule::RuleMode};

/// A kind of resource that people change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// A rule.
    Rule,
    /// An override of a rule.
    Override,
    /// A lock.
    Lock,
    /// A queue.
    Queue,
    /// A channel of a queue.
    Channel,
    /// A recurring item of a queue.
    Schedule,
    /// The space.
    Space,
}

impl Kind {
    /// The kind of resource to which it belongs. Rules, locks, queues and spaces belong to nothing else.
    #[must_use]
    pub const fn parent(self) -> Self {
        match self {
            Self::Rule | Self::Override => Self::Rule,
            Self::Queue | Self::Channel | Self::Schedule => Self::Queue,
            Self::Lock | Self::Space => self,
        }
    }
}

/// What an operator did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Action {
    /// They created it.
    Created,
    /// They changed its settings.
    Updated,
    /// They deleted it.
    Deleted,
    /// They took a lock away from its holders.
    ForceReleased,
    /// They stopped deliveries.
    Paused,
    /// They stopped new items.
    Draining,
    /// They ended a pause or a drain.
    Resumed,
    /// They changed the taints that a queue has for a query.
    TaintsChanged,
    /// They removed waiting and delayed items.
    ItemsPurged,
    /// They cancelled items.
    ItemsCancelled,
    /// They brought items forward.
    ItemsRescheduled,
    /// They removed dead letters.
    DeadLettersPurged,
    /// They moved dead letters back to their channels.
    DeadLettersRedriven,
    /// They gave it nodes of its own.
    Isolated,
}

/// Where to find what an operation changes.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    Rule(Selector),
    Override(Selector, Selector),
    Lock(Id),
    Queue(Selector),
    QueryTaints(Selector, Filter),
    Channel(Selector, Id),
    ChannelWith(Selector, KeyValues),
    Schedule(Selector, KeyValues),
    Space,
    SpaceSettings,
}

impl Target {
    pub(crate) const fn kind(&self) -> Kind {
        match self {
            Self::Rule(_) => Kind::Rule,
            Self::Override(..) => Kind::Override,
            Self::Lock(_) => Kind::Lock,
            Self::Queue(_) | Self::QueryTaints(..) => Kind::Queue,
            Self::Channel(..) | Self::ChannelWith(..) => Kind::Channel,
            Self::Schedule(..) => Kind::Schedule,
            Self::Space | Self::SpaceSettings => Kind::Space,
        }
    }
}

/// What an operation sets out to change.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) action: Action,
    pub(crate) target: Target,
    pub(crate) query: Option<Query>,
    pub(crate) by: Option<Box<str>>,
    pub(crate) reason: Option<Box<str>>,
    pub(crate) operation: Option<Id>,
}

impl Change {
    pub(crate) const fn new(action: Action, target: Target) -> Self {
        Self { action, target, query: None, by: None, reason: None, operation: None }
    }

    /// The same for a bulk operation, whose final count may come later.
    pub(crate) fn of_operation(self, operation: Option<Id>) -> Self {
        Self { operation, ..self }
    }

    /// A change to what a query selects in a queue.
    pub(crate) fn of_query(action: Action, queue: &Selector, query: Option<&Query>) -> Self {
        Self { query: query.cloned(), ..Self::new(action, Target::Queue(queue.clone())) }
    }
}

/// What was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceRef {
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
        /// Whether it is adaptive or paced.
        #[serde(rename = "+22 flow")]
        flow: super::limit::flow::FlowControl,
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

/// What is stored about a resource.
#[derive(Clone, Debug)]
pub(crate) struct SettingsSnapshot {
    pub(crate) thing: ResourceRef,
    pub(crate) settings: Option<Settings>,
}
