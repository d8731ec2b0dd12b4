//! Fields: what a resource has besides its key values, such as the state of an item.
//!
//! Queries use a field like a key, by the name `_willow_<field>`, or `@<field>` in text. No user can set a key with such
//! a name, so a field never hides one.

use std::fmt::{self, Display, Formatter};

use crate::{
    Class, ValueRef,
    reserved::{RESERVED_KEYS, WILLOW_PREFIX},
};

/// The fields of one kind of resource that queries can use. They have the names and the values of the API's responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fields {
    /// What has them, in plural.
    pub of: &'static str,
    /// The names, and what each of them can be compared with.
    pub all: &'static [(&'static str, Takes)],
}

/// What a field can be compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takes {
    Number,
    /// Numbers and this text.
    NumberOr(&'static str),
    Text,
    /// Only these texts.
    OneOf(&'static [&'static str]),
    /// `true` and `false`.
    Bool,
}

/// The fields of items.
pub const ITEMS: Fields = Fields {
    of: "items",
    all: &[
        ("state", Takes::OneOf(&["waiting", "delayed", "in_flight"])),
        ("priority", Takes::Number),
        ("weight", Takes::Number),
        ("attempts", Takes::Number),
        ("max_attempts", Takes::NumberOr("unlimited")),
        ("reason", Takes::Text),
        ("consumer", Takes::Text),
        ("cancelled", Takes::Bool),
        ("age_ms", Takes::Number),
        ("due_in_ms", Takes::Number),
        ("expires_in_ms", Takes::Number),
        ("lease_expires_in_ms", Takes::Number),
        ("lease_ms", Takes::Number),
        ("updatable", Takes::Bool),
        ("revision", Takes::Number),
        ("data_bytes", Takes::Number),
        ("content_type", Takes::Text),
    ],
};

/// The fields of dead letters.
pub const DEAD_LETTERS: Fields = Fields {
    of: "dead letters",
    all: &[
        ("death", Takes::OneOf(&["attempts_exhausted", "expired", "given_up"])),
        ("reason", Takes::Text),
        ("error", Takes::Text),
        ("attempts", Takes::Number),
        ("max_attempts", Takes::NumberOr("unlimited")),
        ("priority", Takes::Number),
        ("weight", Takes::Number),
        ("age_ms", Takes::Number),
        ("lease_ms", Takes::Number),
        ("updatable", Takes::Bool),
        ("revision", Takes::Number),
        ("data_bytes", Takes::Number),
        ("content_type", Takes::Text),
    ],
};

/// The fields of finished work, in the history of a queue.
pub const HISTORY: Fields = Fields {
    of: "attempts",
    all: &[
        ("result", Takes::OneOf(&["done", "failed", "dead", "cancelled"])),
        ("reason", Takes::Text),
        ("error", Takes::Text),
        ("consumer", Takes::Text),
        ("attempt", Takes::Number),
        ("waited_ms", Takes::Number),
        ("worked_ms", Takes::Number),
        ("ended_ago_ms", Takes::Number),
    ],
};

/// The fields of jobs: items in any state, unfinished or finished.
pub const JOBS: Fields = Fields {
    of: "jobs",
    all: &[
        (
            "state",
            Takes::OneOf(&["waiting", "delayed", "in_flight", "dead", "done", "cancelled", "purged", "superseded"]),
        ),
        ("death", Takes::OneOf(&["attempts_exhausted", "expired", "given_up"])),
        ("reason", Takes::Text),
        ("error", Takes::Text),
        ("consumer", Takes::Text),
        ("attempts", Takes::Number),
        ("priority", Takes::Number),
        ("age_ms", Takes::Number),
        ("ended_ago_ms", Takes::Number),
        ("waited_ms", Takes::Number),
        ("worked_ms", Takes::Number),
        ("data_bytes", Takes::Number),
        ("output_bytes", Takes::Number),
    ],
};

/// The fields of channels.
pub const CHANNELS: Fields = Fields {
    of: "channels",
    all: &[
        ("waiting", Takes::Number),
        ("delayed", Takes::Number),
        ("in_flight", Takes::Number),
        ("oldest_waiting_ms", Takes::Number),
        ("idle_ms", Takes::Number),
        ("revision", Takes::Number),
    ],
};

/// The fields of queues.
pub const QUEUES: Fields = Fields {
    of: "queues",
    all: &[
        ("state", Takes::OneOf(&["active", "paused", "draining", "deleting", "unreachable"])),
        ("waiting", Takes::Number),
        ("delayed", Takes::Number),
        ("in_flight", Takes::Number),
        ("channels", Takes::Number),
        ("dead_letters", Takes::Number),
        ("data_bytes", Takes::Number),
        ("consumers_waiting", Takes::Number),
        ("revision", Takes::Number),
    ],
};

/// The fields of rules.
pub const RULES: Fields = Fields {
    of: "rules",
    all: &[
        ("limit", Takes::NumberOr("unlimited")),
        ("per_ms", Takes::Number),
        ("mode", Takes::OneOf(&["enforce", "shadow"])),
        ("unit", Takes::Text),
        ("adaptive", Takes::Bool),
        ("revision", Takes::Number),
    ],
};

/// The fields of overrides.
pub const OVERRIDES: Fields = Fields {
    of: "overrides",
    all: &[
        ("limit", Takes::NumberOr("unlimited")),
        ("per_ms", Takes::Number),
        ("guarantee", Takes::Number),
        ("revision", Takes::Number),
    ],
};

/// The fields of counters.
pub const COUNTERS: Fields =
    Fields { of: "counters", all: &[("amount", Takes::Number), ("held", Takes::Number), ("revision", Takes::Number)] };

/// The fields of buckets.
pub const BUCKETS: Fields = Fields {
    of: "buckets",
    all: &[
        ("rule", Takes::Text),
        ("mode", Takes::OneOf(&["enforce", "shadow"])),
        ("unit", Takes::Text),
        ("used", Takes::Number),
        ("limit", Takes::NumberOr("unlimited")),
        ("fullness", Takes::Number),
        ("waiting", Takes::Number),
        ("held_back", Takes::Number),
        ("current_limit", Takes::Number),
        ("breaker", Takes::OneOf(&["closed", "open", "probing"])),
    ],
};

/// The fields of item groups.
pub const ITEM_GROUPS: Fields = Fields {
    of: "item groups",
    all: &[
        ("state", Takes::OneOf(&["open", "running", "cancelling", "done", "failed", "cancelled", "deleting"])),
        ("total", Takes::Number),
        ("pending", Takes::Number),
        ("done", Takes::Number),
        ("failed", Takes::Number),
        ("cancelled", Takes::Number),
        ("age_ms", Takes::Number),
    ],
};

/// The fields of finished items.
pub const FINISHED_ITEMS: Fields = Fields {
    of: "finished items",
    all: &[
        ("result", Takes::OneOf(&["done", "dead", "cancelled"])),
        ("attempts", Takes::Number),
        ("output_bytes", Takes::Number),
        ("ended_ago_ms", Takes::Number),
    ],
};

/// The fields of holds.
pub const HOLDS: Fields = Fields {
    of: "holds",
    all: &[
        ("amount", Takes::Number),
        ("owner", Takes::Text),
        ("ttl_ms", Takes::Number),
        ("expires_in_ms", Takes::Number),
    ],
};

/// The fields of locks. Of several holders, the one that came first counts.
pub const LOCKS: Fields = Fields {
    of: "locks",
    all: &[
        ("owner", Takes::Text),
        ("held_for_ms", Takes::Number),
        ("holding", Takes::Number),
        ("waiting", Takes::Number),
    ],
};

/// The fields of the past and present holders of a lock.
pub const PAST_HOLDERS: Fields = Fields {
    of: "past holders",
    all: &[
        ("lock", Takes::Text),
        ("owner", Takes::Text),
        ("token", Takes::Number),
        ("began_ago_ms", Takes::Number),
        ("ended_ago_ms", Takes::Number),
        ("held_for_ms", Takes::Number),
        ("end", Takes::OneOf(&["held", "released", "expired", "forced"])),
    ],
};

/// The fields of sessions.
pub const SESSIONS: Fields = Fields {
    of: "sessions",
    all: &[
        ("owner", Takes::Text),
        ("locks", Takes::Number),
        ("waiting", Takes::Number),
        ("expires_in_ms", Takes::Number),
    ],
};

/// The fields of waiting workers.
pub const CONSUMERS: Fields = Fields {
    of: "consumers",
    all: &[
        ("consumer", Takes::Text),
        ("max_items", Takes::Number),
        ("waits_ms", Takes::Number),
        ("ends_in_ms", Takes::Number),
    ],
};

impl Fields {
    /// No fields: `of` can only use keys.
    #[must_use]
    pub const fn none(of: &'static str) -> Self {
        Self { of, all: &[] }
    }

    /// What a field can be compared with. `None` if there is no such field.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Takes> {
        self.all.iter().find(|(field, _)| *field == name).map(|(_, takes)| *takes)
    }
}

impl Takes {
    /// Whether a field can have this value.
    #[must_use]
    pub fn has(self, value: ValueRef<'_>) -> bool {
        match self {
            Self::Number => value.class() == Class::Number,
            Self::NumberOr(text) => value.class() == Class::Number || value.as_str() == Some(text),
            Self::Text => value.class() == Class::String,
            Self::OneOf(texts) => value.as_str().is_some_and(|text| texts.contains(&text)),
            Self::Bool => value.class() == Class::Bool,
        }
    }
}

impl Display for Takes {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number => f.write_str("a number"),
            Self::NumberOr(text) => write!(f, "a number or {text:?}"),
            Self::Text => f.write_str("a text in quotes"),
            Self::OneOf(texts) => {
                for (index, text) in texts.iter().enumerate() {
                    let before = if index == 0 {
                        ""
                    } else if index + 1 < texts.len() {
                        ", "
                    } else {
                        " or "
                    };
                    write!(f, "{before}{text:?}")?;
                }
                Ok(())
            }
            Self::Bool => f.write_str("true or false"),
        }
    }
}

/// The key by which queries use a field.
#[must_use]
pub fn key_of(field: &str) -> String {
    format!("{WILLOW_PREFIX}{field}")
}

/// The field that a key in a query stands for. `None` if it is an ordinary key.
#[must_use]
pub fn field(key: &str) -> Option<&str> {
    let field = key.strip_prefix(WILLOW_PREFIX)?;
    RESERVED_KEYS.iter().all(|reserved| reserved.key != key).then_some(field)
}
