//! What nodes report about their own state, in addition to the responses to clients.

use serde::{Deserialize, Serialize};

use super::Micros;

/// Reports of the nodes, mostly from the end of the run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Facts {
    /// Hashes of the states.
    pub digests: Vec<Digest>,
    /// The stored data when everything was quiet.
    pub census: Option<Census>,
    /// The jobs at the same time.
    #[serde(default)]
    pub jobs: Option<Jobs>,
    /// When the last fault had ended, and all nodes ran and reached each other.
    pub healed_us: Option<Micros>,
    /// Longest time that anything may take after that.
    pub bound_us: Micros,
    /// When the run ended.
    pub ended_us: Micros,
    /// When nodes died. What they knew about their callers was then lost.
    #[serde(default)]
    pub deaths_us: Vec<Micros>,
    /// Whether the history has every response that a node has written, also if its caller had disconnected. For real processes,
    /// these are unknown.
    #[serde(default)]
    pub knows_all_answers: bool,
    /// When a new leader may have started. It ignores waiting callers until they are known to be connected.
    #[serde(default)]
    pub leaders_us: Vec<Micros>,
    /// For each transfer between partitions, a time at which it had ended.
    #[serde(default)]
    pub transfers_us: Vec<Micros>,
    /// Spaces with the same name that were created one after the other.
    #[serde(default)]
    pub short_lived: Vec<ShortLived>,
    /// How often a scheduled item was due, and how often it was added.
    #[serde(default)]
    pub recurring: Option<Recurring>,
    /// What identities got after they had lost their permissions.
    pub granted_to_guests: Vec<String>,
    /// Problems that the test itself noticed after healing.
    pub stuck: Vec<String>,
    /// Violations that probes have found.
    #[serde(default)]
    pub broken: Vec<Broken>,
}

/// A property that needs no history. A probe checks it directly, because it knows what the right response is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Property {
    /// A group with a healthy majority serves requests, however long a fault lasts.
    Progress,
    /// Durations keep their length, and wall-clock times their meaning, across idle periods, restarts and moves.
    Time,
    /// A transfer, a deletion or the rebuilding of a replica completes, or is aborted.
    OperationsEnd,
    /// The fencing tokens of a lost partition are never given out again.
    Tokens,
    /// With three zones, none has a majority of a group that the cluster has placed.
    Zones,
    /// The status says of each group whether it can commit.
    Health,
    /// An item group ends after its last member, and has the result of each.
    ItemGroups,
    /// Checks and costs use up exactly the capacity of a rate limit.
    Quotas,
    /// Capacity that is neither used nor awaited is available.
    Capacity,
    /// Overlapping attempts of a dequeue get the same items.
    OverlappingAttempts,
    /// Each item has exactly one record, and a dead letter in the records comes back exactly once.
    Records,
    /// The limits and schedules of an app are those of its newest versions with workers, and a shared limit holds across queues.
    Declarations,
    /// A job that a worker declines loses no attempt, and runs in the end.
    Versions,
    /// Each dead letter gets exactly one failure handler, and no other job gets any.
    FailureHandlers,
    /// A map has one merge, which runs after all members, and is cancelled and retried with them.
    Maps,
    /// An adaptive bucket follows its signals, with one probe at a time, and a paced one spreads its starts.
    FlowControl,
    /// After an erasure, no job has the value.
    Erasure,
}

impl Property {
    /// The name of its checker.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Progress => "progress during faults",
            Self::Time => "time holds",
            Self::OperationsEnd => "operations end",
            Self::Tokens => "lost tokens never repeat",
            Self::Zones => "no zone has a majority",
            Self::Health => "health is accurate",
            Self::ItemGroups => "item groups are exact",
            Self::Quotas => "quotas are exact",
            Self::Capacity => "capacity is available",
            Self::OverlappingAttempts => "overlapping attempts",
            Self::Records => "one record for each item",
            Self::Declarations => "declarations are in force",
            Self::Versions => "versions meet without harm",
            Self::FailureHandlers => "one handler for each dead letter",
            Self::FlowControl => "limits adapt and pace",
            Self::Erasure => "erased data is gone",
            Self::Maps => "one merge for each map",
        }
    }
}

/// A violation that a probe has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broken {
    pub property: Property,
    /// What happened.
    pub what: String,
}

/// What a client saw in a space before it deleted it. The client takes the only lock there, and never releases it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShortLived {
    /// The fencing token of the lock.
    pub token: u64,
    /// The token of another client that got the lock later, after the space had moved.
    pub taken_again: Option<u64>,
}

/// A schedule whose items no worker takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recurring {
    /// How often it was added.
    pub items: u64,
    /// How often it was due.
    pub due_times: u64,
}

/// The hash of a replica's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    pub node: u32,
    pub group: u32,
    /// The last log entry that the replica has applied.
    pub applied: u64,
    /// The hash.
    pub digest: String,
}

/// Everything that is stored, from a single linearizable read when everything was quiet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Census {
    /// Items, including dead letters.
    pub items: Vec<Stored>,
    /// Counters, including those of channels.
    pub counters: Vec<CounterCensus>,
    /// The weight of each channel's items in flight.
    pub channels: Vec<ChannelCensus>,
    /// How long the oldest unhandled deadline is overdue, in ms.
    pub overdue_ms: u64,
    /// Number of locks in use.
    pub locks: u64,
    /// The holders: the lock and the label of the acquire.
    #[serde(default)]
    pub holders: Vec<(String, String)>,
    /// Number of waiting callers.
    pub waiting: u64,
}

/// A stored item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub queue: String,
    pub channel: String,
    /// The id of the item.
    pub item: String,
    /// The revision of its data.
    pub revision: u64,
    pub data: String,
    pub state: ItemState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ItemState {
    /// Due, and not delivered yet.
    Waiting,
    /// Not due yet.
    Delayed,
    /// Delivered; its lease is running.
    InFlight,
    /// A dead letter.
    Dead,
}

/// The jobs of all queues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jobs {
    /// From this time on, the log of every group had a version with records.
    pub since_us: Micros,
    /// Everything that their pages had.
    pub all: Vec<Job>,
}

/// An item in any state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub queue: String,
    pub channel: String,
    /// The id of the item.
    pub item: String,
    /// `None` if it is no longer kept, or was not read.
    pub data: Option<String>,
    pub state: JobState,
}

/// How a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// It waits, is delayed, or is in flight.
    Unfinished,
    /// A dead letter.
    Dead,
    /// A worker has acknowledged it.
    Done,
    /// A client has cancelled it.
    Cancelled,
    /// It was deleted.
    Purged,
    /// A newer item has replaced it.
    Superseded,
}

/// A stored counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterCensus {
    /// The counter, or the channel whose deliveries it counts.
    pub counter: String,
    /// Its value.
    pub amount: u64,
    /// The part that belongs to holds and deliveries.
    pub held: u64,
}

/// A stored channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelCensus {
    pub channel: String,
    /// The weight of its items in flight.
    pub in_flight: u64,
}
