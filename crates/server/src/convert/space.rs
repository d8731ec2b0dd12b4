//! Spaces.

use willow_api::space;
use willow_core::space_list::{DEFAULT_NAME, SpaceRecord};

/// A space as callers see it. `all` is the list of spaces. It has the name of the space that a queue comes from.
pub(crate) fn space(record: SpaceRecord, all: &[SpaceRecord]) -> space::Space {
    debug_assert!(record.space.0 > 0 || &*record.name == DEFAULT_NAME, "only `default` has the number 0");
    let SpaceRecord { name, space: number, group, moving_to, made_for, state, .. } = record;
    let from = made_for.as_ref().and_then(|queue| all.iter().find(|from| from.space == queue.space));
    space::Space {
        name: name.into(),
        number: number.0,
        group,
        moving_to,
        state,
        data_bytes: None,
        max_bytes: None,
        partition_by: None,
        partitions: None,
        scaling: None,
        availability: None,
        queue_from: from.map(|from| from.name.to_string()),
        queue: made_for.map(|queue| queue.queue.into()),
    }
}

pub(crate) fn restored(restored: willow_core::space::Restored) -> willow_api::overview::Restored {
    willow_api::overview::Restored { revision: restored.revision.0, as_of_ms: restored.as_of_ms }
}
