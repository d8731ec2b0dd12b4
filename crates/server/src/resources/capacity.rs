//! Room that callers share: connections, calls at once, memory for bodies and replies.
//!
//! Nobody can take all of it: the last fifth is for callers that have less than a fiftieth.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use willow_core::access::IdentityNumber;

/// This part is for callers that have little.
const RESERVED: usize = 5;
/// Less than this part is little.
const LITTLE: usize = 50;

/// Somebody who shares room with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Sharer {
    /// An identity, at all its addresses.
    Identity(IdentityNumber),
    /// An address, if no identity is known.
    Address(IpAddr),
}

impl Sharer {
    /// Whoever connects from this address. With IPv6, one machine usually has all addresses of a network.
    pub(crate) fn at(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX))),
            address @ IpAddr::V4(_) => address,
        })
    }

    /// A number that others rarely have.
    pub(crate) fn number(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

impl Default for Sharer {
    fn default() -> Self {
        Self::Address(Ipv4Addr::UNSPECIFIED.into())
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Room {
    size: AtomicUsize,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    total: usize,
    by: BTreeMap<Sharer, usize>,
}

impl Used {
    fn leaves_room_for(&self, sharer: Sharer, amount: usize, size: usize) -> bool {
        let Some(left) = size.checked_sub(self.total.saturating_add(amount)) else { return false };
        left >= size / RESERVED || self.by.get(&sharer).copied().unwrap_or_default() < (size / LITTLE).max(1)
    }

    fn add(&mut self, sharer: Sharer, amount: usize) {
        if amount == 0 {
            return;
        }
        self.total += amount;
        *self.by.entry(sharer).or_default() += amount;
    }
}

impl Room {
    pub(crate) fn new(size: usize) -> Arc<Self> {
        Arc::new(Self { size: AtomicUsize::new(size), used: Mutex::default() })
    }

    /// How much there is, with what is taken.
    pub(crate) fn size(&self) -> usize {
        self.size.load(Relaxed)
    }

    /// Changes how much there is. What was taken stays taken.
    pub(crate) fn resize(&self, size: usize) {
        self.size.store(size, Relaxed);
    }

    /// Whether this caller may have more.
    pub(crate) fn has_some_for(&self, sharer: Sharer) -> bool {
        self.used.lock().leaves_room_for(sharer, 1, self.size())
    }

    /// Takes so much, unless there is too little left, or the caller has too large a part.
    pub(crate) fn take(self: &Arc<Self>, sharer: Sharer, amount: usize) -> Option<Taken> {
        let mut taken = Taken { room: Arc::clone(self), sharer, amount: 0 };
        taken.grow(amount).then_some(taken)
    }

    /// Takes so much, even if there is too little left.
    pub(crate) fn take_anyway(self: &Arc<Self>, sharer: Sharer, amount: usize) -> Taken {
        self.used.lock().add(sharer, amount);
        Taken { room: Arc::clone(self), sharer, amount }
    }
}

/// Room that is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct Taken {
    room: Arc<Room>,
    sharer: Sharer,
    amount: usize,
}

impl Taken {
    /// Takes more. Returns false if that is not possible.
    pub(crate) fn grow(&mut self, amount: usize) -> bool {
        let mut used = self.room.used.lock();
        let is_possible = used.leaves_room_for(self.sharer, amount, self.room.size());
        if is_possible {
            used.add(self.sharer, amount);
            self.amount += amount;
        }
        is_possible
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        if self.amount == 0 {
            return;
        }
        let mut used = self.room.used.lock();
        used.total -= self.amount;
        if let Some(own) = used.by.get_mut(&self.sharer) {
            *own -= self.amount;
            if *own == 0 {
                used.by.remove(&self.sharer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(number: u32) -> Sharer {
        Sharer::Identity(IdentityNumber(number))
    }

    /// Takes as much as possible, one by one.
    fn take_all(room: &Arc<Room>, sharer: Sharer) -> Vec<Taken> {
        std::iter::from_fn(|| room.take(sharer, 1)).collect()
    }

    #[test]
    fn nobody_gets_the_last_part() {
        let room = Room::new(1000);
        let first = take_all(&room, identity(0));
        assert_eq!(first.len(), 800);
        let greedy: Vec<_> = (1..10).flat_map(|number| take_all(&room, identity(number))).collect();
        assert_eq!(greedy.len(), 9 * 20);
        assert!(room.take(identity(10), 1).is_some(), "somebody who has nothing still gets something");
        drop(first);
        assert!(!take_all(&room, identity(1)).is_empty(), "what was given back can be taken");
    }

    #[test]
    fn what_grows_is_given_back_as_a_whole() {
        let room = Room::new(100);
        let mut taken = room.take(identity(1), 40).unwrap();
        assert!(taken.grow(40) && !taken.grow(1));
        assert!(room.take(identity(2), 21).is_none());
        drop(taken);
        assert!(room.take(identity(2), 100).is_some());
        assert_eq!(room.used.lock().total, 0);
        assert!(room.used.lock().by.is_empty());
    }

    #[test]
    fn the_size_can_change() {
        let room = Room::new(1);
        let taken = room.take(identity(1), 1);
        assert!(taken.is_some() && room.take(identity(2), 1).is_none());
        room.resize(2);
        let more = room.take(identity(2), 1);
        assert!(more.is_some());
        room.resize(1);
        drop(taken);
        assert!(room.take(identity(1), 1).is_none(), "the other one is still there");
    }

    #[test]
    fn room_that_is_used_up_can_still_be_counted() {
        let room = Room::new(10);
        let taken = room.take_anyway(identity(1), 50);
        assert!(!room.has_some_for(identity(2)));
        drop((taken, room.take_anyway(identity(3), 0)));
        assert!(room.has_some_for(identity(2)) && room.used.lock().by.is_empty());
    }

    #[test]
    fn addresses_of_one_machine_are_one() {
        let at = |address: &str| Sharer::at(address.parse().unwrap());
        assert_eq!(at("2001:db8:1:2:3::4"), at("2001:db8:1:2:9::"));
        assert_ne!(at("2001:db8:1:2::"), at("2001:db8:1:3::"));
        assert_eq!(at("::ffff:10.0.0.1"), at("10.0.0.1"));
        assert_ne!(at("10.0.0.1"), at("10.0.0.2"));
    }
}
