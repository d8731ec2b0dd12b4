//! Capacity that tenants share: connections, concurrent requests, memory for bodies and replies.
//!
//! No tenant can take all of it: the last fifth is for callers that have less than a fiftieth.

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

/// An identity or an address that shares capacity with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Tenant {
    /// An identity, at all its addresses.
    Identity(IdentityNumber),
    /// An address, if no identity is known.
    Address(IpAddr),
}

impl Tenant {
    /// The tenant that connects from this address. With IPv6, one machine usually has all addresses of a network.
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

impl Default for Tenant {
    fn default() -> Self {
        Self::Address(Ipv4Addr::UNSPECIFIED.into())
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Capacity {
    size: AtomicUsize,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    total: usize,
    by: BTreeMap<Tenant, usize>,
}

impl Used {
    fn has_capacity_for(&self, tenant: Tenant, amount: usize, size: usize) -> bool {
        let Some(left) = size.checked_sub(self.total.saturating_add(amount)) else { return false };
        left >= size / RESERVED || self.by.get(&tenant).copied().unwrap_or_default() < (size / LITTLE).max(1)
    }

    fn add(&mut self, tenant: Tenant, amount: usize) {
        if amount == 0 {
            return;
        }
        self.total += amount;
        *self.by.entry(tenant).or_default() += amount;
    }
}

impl Capacity {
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
    pub(crate) fn has_some_for(&self, tenant: Tenant) -> bool {
        self.used.lock().has_capacity_for(tenant, 1, self.size())
    }

    /// Takes so much, unless there is too little left, or the caller has too large a part.
    pub(crate) fn take(self: &Arc<Self>, tenant: Tenant, amount: usize) -> Option<Reservation> {
        let mut reservation = Reservation { capacity: Arc::clone(self), tenant, amount: 0 };
        reservation.grow(amount).then_some(reservation)
    }

    /// Takes so much, even if there is too little left.
    pub(crate) fn take_anyway(self: &Arc<Self>, tenant: Tenant, amount: usize) -> Reservation {
        self.used.lock().add(tenant, amount);
        Reservation { capacity: Arc::clone(self), tenant, amount }
    }
}

/// Capacity that is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    capacity: Arc<Capacity>,
    tenant: Tenant,
    amount: usize,
}

impl Reservation {
    /// Takes more. Returns false if that is not possible.
    pub(crate) fn grow(&mut self, amount: usize) -> bool {
        let mut used = self.capacity.used.lock();
        let is_possible = used.has_capacity_for(self.tenant, amount, self.capacity.size());
        if is_possible {
            used.add(self.tenant, amount);
            self.amount += amount;
        }
        is_possible
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.amount == 0 {
            return;
        }
        let mut used = self.capacity.used.lock();
        used.total -= self.amount;
        if let Some(own) = used.by.get_mut(&self.tenant) {
            *own -= self.amount;
            if *own == 0 {
                used.by.remove(&self.tenant);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(number: u32) -> Tenant {
        Tenant::Identity(IdentityNumber(number))
    }

    /// Takes as much as possible, one by one.
    fn take_all(capacity: &Arc<Capacity>, tenant: Tenant) -> Vec<Reservation> {
        std::iter::from_fn(|| capacity.take(tenant, 1)).collect()
    }

    #[test]
    fn nobody_gets_the_last_part() {
        let capacity = Capacity::new(1000);
        let first = take_all(&capacity, identity(0));
        assert_eq!(first.len(), 800);
        let greedy: Vec<_> = (1..10).flat_map(|number| take_all(&capacity, identity(number))).collect();
        assert_eq!(greedy.len(), 9 * 20);
        assert!(capacity.take(identity(10), 1).is_some(), "somebody who has nothing still gets something");
        drop(first);
        assert!(!take_all(&capacity, identity(1)).is_empty(), "what was given back can be taken");
    }

    #[test]
    fn what_grows_is_given_back_as_a_whole() {
        let capacity = Capacity::new(100);
        let mut reservation = capacity.take(identity(1), 40).unwrap();
        assert!(reservation.grow(40) && !reservation.grow(1));
        assert!(capacity.take(identity(2), 21).is_none());
        drop(reservation);
        assert!(capacity.take(identity(2), 100).is_some());
        assert_eq!(capacity.used.lock().total, 0);
        assert!(capacity.used.lock().by.is_empty());
    }

    #[test]
    fn the_size_can_change() {
        let capacity = Capacity::new(1);
        let reservation = capacity.take(identity(1), 1);
        assert!(reservation.is_some() && capacity.take(identity(2), 1).is_none());
        capacity.resize(2);
        let more = capacity.take(identity(2), 1);
        assert!(more.is_some());
        capacity.resize(1);
        drop(reservation);
        assert!(capacity.take(identity(1), 1).is_none(), "the other one is still there");
    }

    #[test]
    fn exhausted_capacity_can_still_be_counted() {
        let capacity = Capacity::new(10);
        let reservation = capacity.take_anyway(identity(1), 50);
        assert!(!capacity.has_some_for(identity(2)));
        drop((reservation, capacity.take_anyway(identity(3), 0)));
        assert!(capacity.has_some_for(identity(2)) && capacity.used.lock().by.is_empty());
    }

    #[test]
    fn addresses_of_one_machine_are_one() {
        let at = |address: &str| Tenant::at(address.parse().unwrap());
        assert_eq!(at("2001:db8:1:2:3::4"), at("2001:db8:1:2:9::"));
        assert_ne!(at("2001:db8:1:2::"), at("2001:db8:1:3::"));
        assert_eq!(at("::ffff:10.0.0.1"), at("10.0.0.1"));
        assert_ne!(at("10.0.0.1"), at("10.0.0.2"));
    }
}
