//! The benchmarks that also run as short tests. All others are in the program.
#![warn(missing_docs)]

pub mod backlog;
pub mod neighbours;
