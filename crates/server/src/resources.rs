//! What all callers share, and its limits: memory, open files, connections, and threads.

pub(crate) mod capacity;
pub(crate) mod disk;
pub(crate) mod memory;
pub(crate) mod open_files;
pub(crate) mod threads;
