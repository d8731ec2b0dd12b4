//! How many files this process may have open. Each connection is one. If connections used them up, the log could not
//! start a new file, and the server would refuse all changes.
//!
//! ```text
//!  open at the start │ kept free: log, snapshots, backups, other nodes │ connections
//!  ◄──────────────────────────── the limit of the system ────────────────────────────►
//! ```

use crate::os;

/// For new files of the log, snapshots, backups, the keys of issuers, and responses to connections that are refused.
const RESERVED: usize = 128;
/// For the connections to and from other nodes. Each node needs up to eight.
const RESERVED_FOR_NODES: usize = 256;

/// How many connections the limit of the system allows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenFiles {
    /// The limit.
    max: usize,
    for_connections: usize,
}

impl OpenFiles {
    /// To be called when the server has opened its other files.
    pub(crate) fn now(has_other_nodes: bool) -> Self {
        let max = os::open_files_limit().map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        Self::new(max, os::open_files().unwrap_or(0), has_other_nodes)
    }

    fn new(max: usize, open: usize, has_other_nodes: bool) -> Self {
        let reserved = RESERVED + if has_other_nodes { RESERVED_FOR_NODES } else { 0 };
        // Even with a tiny limit, there are some connections.
        let for_connections = max.saturating_sub(open + reserved).max(max / 4);
        Self { max, for_connections }
    }

    /// How many connections there can be if the settings allow so many.
    pub(crate) fn connections(&self, max_connections: usize) -> usize {
        max_connections.min(self.for_connections)
    }

    /// The limit that [`Self::connections`] follows, for people who want to raise it.
    pub(crate) fn name_of_limit(&self, max_connections: usize) -> String {
        match max_connections <= self.for_connections {
            true => format!("max_connections = {max_connections}"),
            false => format!("{} open files, by `ulimit -n` or LimitNOFILE", self.max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_names_what_can_be_raised() {
        let files = OpenFiles::new(1024, 24, false);
        assert_eq!((files.connections(500), files.connections(10_000)), (500, 872));
        assert_eq!(files.name_of_limit(500), "max_connections = 500");
        assert!(files.name_of_limit(10_000).starts_with("1024 open files"));
    }

    #[test]
    fn files_are_reserved_for_the_server() {
        assert_eq!(OpenFiles::new(1024, 24, true).for_connections, 616);
        assert_eq!(OpenFiles::new(100, 24, true).for_connections, 25, "there are always some connections");
        let files = OpenFiles::now(false);
        assert!(files.for_connections < files.max && os::open_files().is_some_and(|open| open > 2), "{files:?}");
    }
}
