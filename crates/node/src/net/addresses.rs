//! Where the nodes are. Members find each other without a leader, also if all of them have moved.
//!
//! ```text
//!  node 3 starts at another address ──► its number rises ──► "node 3 is at n3:2, number 5" ──► every other node
//!                                                                                              keeps the highest
//! ```
//! The catalogue lists the addresses, too. But it only changes with a leader, and a leader needs a majority that can reach
//! each other. So nodes tell each other directly where they are, and the catalogue follows later.
//!
//! Only the node itself raises its number. So no wall clock decides what is newer. If the file with the number is lost, the
//! node hears its old address from others, and takes a higher number than that.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use willow_core::catalogue::{NODES, TEXT_BYTES};
use willow_storage::vfs::Vfs;

use crate::{NodeId, small_file};

pub(crate) const NAME: &str = "address.json";
/// The most bytes of the file.
const MOST_BYTES: u64 = 4096;

/// A node's own word about where it can be reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AddressClaim {
    pub(crate) node: u64,
    /// Rises each time that the node gets another address.
    pub(crate) number: u64,
    /// `host:port`.
    pub(crate) addr: String,
}

/// The address of this node, and its number. It is also in a small file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnAddress {
    pub(crate) number: u64,
    pub(crate) addr: String,
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct File {
    #[serde(flatten)]
    own: OwnAddress,
    /// The checksum of all other fields.
    checksum: String,
}

impl OwnAddress {
    /// Reads the last address of this node. If there is none, or it cannot be read, the number begins again: see the top of
    /// this file. Blocks the thread.
    pub(crate) fn read(vfs: &dyn Vfs, dir: &Path) -> Self {
        let read = || -> io::Result<Self> {
            let Some(bytes) = small_file::read(vfs, dir, NAME, MOST_BYTES)? else { return Ok(Self::default()) };
            let File { own, checksum } = serde_json::from_slice(&bytes)?;
            if checksum == own.checksum()? { Ok(own) } else { Err(io::Error::other("its checksum is wrong")) }
        };
        read().unwrap_or_else(|error| {
            tracing::warn!(%error, "{NAME} cannot be read; the other nodes will tell this node what it needs");
            Self::default()
        })
    }

    /// The address of this start.
    pub(crate) fn moved_to(&self, addr: &str) -> Self {
        if self.addr == addr { self.clone() } else { Self { number: self.number + 1, addr: addr.to_owned() } }
    }

    /// Another node has heard that this node is elsewhere. Returns whether the number had to rise for that.
    pub(crate) fn contradict(&mut self, heard: &AddressClaim) -> bool {
        let is_outdone = heard.number >= self.number && heard.addr != self.addr;
        if is_outdone {
            self.number = heard.number.saturating_add(1);
        }
        is_outdone
    }

    /// Replaces the file. Blocks the thread.
    pub(crate) fn write(&self, vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
        let content = File { own: self.clone(), checksum: self.checksum()? };
        small_file::replace(vfs, dir, NAME, &serde_json::to_vec(&content)?)
    }

    fn checksum(&self) -> io::Result<String> {
        Ok(blake3::hash(&serde_json::to_vec(self)?).to_hex().to_string())
    }
}

/// Where a node may be.
#[derive(Debug, Default)]
struct Whereabouts {
    /// What the node itself said last, with its number.
    claimed: Option<(u64, String)>,
    /// What the catalogue says, or the members of a group. An old version of Willow changes only this.
    listed: Option<String>,
    /// Whether the listed address is tried next, because no node was at the other one.
    tries_listed: bool,
}

impl Whereabouts {
    fn addr(&self) -> Option<&String> {
        let claimed = self.claimed.as_ref().map(|(_, addr)| addr);
        if self.tries_listed { self.listed.as_ref().or(claimed) } else { claimed.or(self.listed.as_ref()) }
    }
}

/// The addresses of all nodes, as this node knows them.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(BTreeMap<NodeId, Whereabouts>);

impl AddressBook {
    /// Where to reach `node` next.
    pub(crate) fn get(&self, node: NodeId) -> Option<&String> {
        self.0.get(&node).and_then(Whereabouts::addr)
    }

    /// Takes an address from the catalogue.
    pub(crate) fn list(&mut self, node: NodeId, addr: &str) {
        self.0.entry(node).or_default().listed = Some(addr.to_owned());
    }

    /// Takes an address from the members of a group, unless a better one is known.
    pub(crate) fn list_if_unknown(&mut self, node: NodeId, addr: &str) {
        self.0.entry(node).or_default().listed.get_or_insert_with(|| addr.to_owned());
    }

    /// Takes the word of a node, if it is newer than what is known.
    pub(crate) fn learn(&mut self, claim: AddressClaim) {
        let AddressClaim { node, number, addr } = claim;
        let is_usable = !addr.is_empty() && addr.len() <= TEXT_BYTES;
        if !is_usable || !self.0.contains_key(&NodeId(node)) && self.0.len() >= NODES {
            return;
        }
        let known = self.0.entry(NodeId(node)).or_default();
        if known.claimed.as_ref().is_none_or(|(newest, _)| number > *newest) {
            (known.claimed, known.tries_listed) = (Some((number, addr)), false);
        }
    }

    /// Forgets what a removed node has said.
    pub(crate) fn forget(&mut self, node: NodeId) {
        if let Some(known) = self.0.get_mut(&node) {
            known.claimed = None;
        }
    }

    /// The node was not at this address. If there is another one, that is next.
    pub(crate) fn is_not_at(&mut self, node: NodeId, addr: &str) {
        if let Some(known) = self.0.get_mut(&node)
            && known.addr().is_some_and(|tried| tried == addr)
        {
            known.tries_listed = !known.tries_listed;
        }
    }

    /// What all nodes have said.
    pub(crate) fn claims(&self) -> Vec<AddressClaim> {
        let claims = self.0.iter().filter_map(|(node, known)| {
            let (number, addr) = known.claimed.clone()?;
            Some(AddressClaim { node: node.0, number, addr })
        });
        claims.collect()
    }
}

#[cfg(test)]
mod tests {
    use willow_storage::vfs::FaultVfs;

    use super::*;

    fn claim(number: u64, addr: &str) -> AddressClaim {
        AddressClaim { node: 3, number, addr: addr.to_owned() }
    }

    #[test]
    fn the_number_rises_only_with_another_address_and_survives_a_restart() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(dir).unwrap();
        for (addr, number) in [("a:1", 1), ("a:1", 1), ("b:1", 2), ("a:1", 3)] {
            let own = OwnAddress::read(&vfs, dir).moved_to(addr);
            assert_eq!(own.number, number, "{addr}");
            own.write(&vfs, dir).unwrap();
        }
    }

    #[test]
    fn a_damaged_file_counts_as_lost() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(dir).unwrap();
        OwnAddress::default().moved_to("a:1").write(&vfs, dir).unwrap();
        for bit in 0..vfs.contents(&dir.join(NAME)).unwrap().len() as u64 * 8 {
            vfs.flip_bit(&dir.join(NAME), bit);
            assert_eq!(OwnAddress::read(&vfs, dir), OwnAddress::default(), "bit {bit}");
            vfs.flip_bit(&dir.join(NAME), bit);
        }
        assert_eq!(OwnAddress::read(&vfs, dir).addr, "a:1");
    }

    #[test]
    fn a_node_that_has_lost_its_number_outdoes_what_others_have_heard() {
        let mut own = OwnAddress::default().moved_to("new:1");
        assert!(!own.contradict(&claim(0, "older:1")));
        assert!(own.contradict(&claim(7, "old:1")));
        assert_eq!(own.number, 8);
        assert!(!own.contradict(&claim(8, "new:1")), "this is what it says itself");
    }

    #[test]
    fn the_highest_number_wins_in_any_order() {
        let mut book = AddressBook::default();
        for (number, addr, expected) in [(2, "b:1", "b:1"), (1, "a:1", "b:1"), (3, "c:1", "c:1"), (3, "d:1", "c:1")] {
            book.learn(claim(number, addr));
            assert_eq!(book.get(NodeId(3)).unwrap(), expected);
        }
        assert_eq!(book.claims(), [claim(3, "c:1")]);
        book.learn(claim(4, ""));
        book.learn(claim(5, &"x".repeat(TEXT_BYTES + 1)));
        assert_eq!(book.claims(), [claim(3, "c:1")]);
    }

    /// For example, the node has run with an old version of Willow for some time, which only changes the catalogue.
    #[test]
    fn if_no_node_is_at_one_address_the_other_is_tried() {
        let mut book = AddressBook::default();
        let node = NodeId(3);
        book.list_if_unknown(node, "first:1");
        book.list(node, "listed:1");
        book.list_if_unknown(node, "first:1");
        assert_eq!(book.get(node).unwrap(), "listed:1");
        book.is_not_at(node, "listed:1");
        assert_eq!(book.get(node).unwrap(), "listed:1", "there is no other");
        book.learn(claim(1, "claimed:1"));
        assert_eq!(book.get(node).unwrap(), "claimed:1");
        for _two_calls_fail in 0..2 {
            book.is_not_at(node, "claimed:1");
        }
        assert_eq!(book.get(node).unwrap(), "listed:1");
        book.is_not_at(node, "listed:1");
        assert_eq!(book.get(node).unwrap(), "claimed:1");
        book.forget(node);
        assert_eq!(book.get(node).unwrap(), "listed:1");
    }
}
