//! Partitioned spaces: everything that a node needs to route their requests, to lend capacity and to move values.
//! docs/internals/partitions.md explains the design.

pub use crate::types::partition::TotalUsage;
pub use crate::{
    command::partition::{
        AbortReason, Anchor, Choose, Definition, Expectation, HomeCommand, LostPartition, PartitionCommand, PlanChange,
        Route, Routed, Transfer,
    },
    declaration::{Merge, Resource, RouteBy},
    partition_map::{HOME, HashRange, MappedPartition, Owners, PartitionIndex, PartitionMap, ValueHash},
    read::{
        loans::GetCeilings,
        partitions::{
            ClockOffsets, FindWork, FoundWork, GetLoad, GetPartition, GetSharedCursor, Locate, Location, PageStart,
            PartByFields, PartitionView, RoutedRead, RoutedReply, ValueLoad,
        },
        transfer::{CheckPartitioning, ExportRows, MeasureRange, RangeSize},
    },
    space::partition::{
        PauseStage,
        home::{Aborts, IsolatedValue, LastStep, Partitioning},
    },
    types::{
        partition::{BoundSession, Ceilings, Choice, PartitionError, PartitionOutcome},
        transfer::{RowPosition, Shipment},
    },
};
