//! Tests of a node through its public interface. They are one binary, which links once.

mod backup;
mod cluster;
mod durability;
mod recorded;
mod spaces;
mod support;
mod waiting;
