//! The home's record of the [`Ceilings`] of each partition.

use serde::{Deserialize, Serialize};

use crate::{
    SpaceNumber,
    partition_map::PartitionMap,
    table::{Row, Table},
    types::partition::{Ceilings, PartitionError},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredCeilings {
    space: SpaceNumber,
    /// That of the latest command.
    fence: (u64, u64),
    pub(crate) ceilings: Option<Ceilings>,
}

impl Row for StoredCeilings {
    type Key = SpaceNumber;

    fn key(&self) -> SpaceNumber {
        self.space
    }
}

/// Returns the ceilings of a partition, and refuses earlier commands for it from now on.
pub(super) fn claim(
    table: &mut Table<StoredCeilings>,
    map: &PartitionMap,
    (space, fence): (SpaceNumber, (u64, u64)),
) -> Result<Option<Ceilings>, PartitionError> {
    let spaces: std::collections::BTreeSet<_> = map.partitions.values().map(|partition| partition.space).collect();
    let ceilings = table.by_key(&space).and_then(|row| row.ceilings.clone());
    set(table, (space, fence), ceilings.clone())?;
    table.retain(|row| spaces.contains(&row.space));
    Ok(ceilings)
}

pub(super) fn set(
    table: &mut Table<StoredCeilings>,
    (space, fence): (SpaceNumber, (u64, u64)),
    ceilings: Option<Ceilings>,
) -> Result<(), PartitionError> {
    if table.by_key(&space).is_some_and(|row| row.fence > fence) {
        return Err(PartitionError::StaleMap);
    }
    table.replace(StoredCeilings { space, fence, ceilings });
    Ok(())
}
