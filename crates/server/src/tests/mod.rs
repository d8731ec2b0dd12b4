//! Tests of the server over real sockets, and of its document.

mod bounds;
mod calls;
mod chains;
mod changes;
mod codes;
mod continuous_backups;
mod document;
mod erasure;
mod events;
mod every_read;
mod examples;
mod facets;
mod fast_path;
mod faults;
mod gateway;
mod guarantees;
mod harness;
mod http;
mod in_use;
mod isolated;
mod large_batches;
mod limits;
mod locks;
mod other_values;
mod pages;
mod partitions;
mod placement;
mod query_support;
mod queue;
mod security;
mod shard_sets;
mod slow;
mod spaces;
mod waits;

pub(crate) use security::tls::certificate;
