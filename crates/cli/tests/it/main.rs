//! Tests of the `willow` program, as real processes. They are one binary, which links once.

mod access;
mod chaos;
mod cluster;
mod conformance;
mod controller;
mod damage;
mod dependencies;
mod events;
mod hints;
mod import;
mod input;
mod neighbours;
mod operate;
mod paging;
mod process;
mod producers;
mod relay;
mod releases;
mod schedules;
mod shares;
mod spaces;
mod support;
mod terminal;
mod tls;
mod window;
mod work;
