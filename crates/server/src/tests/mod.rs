//! Tests of the server over real sockets, and of its document.

mod access;
mod bounds;
mod chains;
mod changes;
mod codes;
mod cross_origin;
mod document;
mod enqueue;
mod events;
mod examples;
mod facets;
mod faults;
mod forecast;
mod harness;
mod hidden;
mod history;
mod http;
mod in_use;
mod issuers;
mod limits;
mod locks;
mod other_values;
mod pages;
mod producers;
mod queue_settings;
mod queues;
mod room;
mod slow;
mod smaller_world;
mod spaces;
mod taints;
mod tls;
mod traces;
mod waits;

pub(crate) use tls::certificate;
