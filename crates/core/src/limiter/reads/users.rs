//! Finds the counters that use up a limit, to show who has the capacity.

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};

use crate::limiter::{
    Limiter, Selector, Unit,
    state::{
        bucket::{Bucket, pairs, values_of},
        rows::{Counter, LimitRef},
    },
};
use crate::table::Slot;

/// The bucket of a limit, as [`crate::limiter::Blocking`] names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedBucket {
    /// The rule.
    pub rule: Id,
    /// The override that replaces its limit, if one does.
    pub override_: Option<Id>,
    /// The values of the bucket.
    pub values: KeyValues,
}

/// A counter that uses a part of a limit.
#[derive(Clone, Debug)]
pub(crate) struct User {
    pub(crate) key_values: KeyValues,
    /// The amount that belongs to no hold and to no item in flight.
    pub(crate) free: u64,
    /// The first of its holds.
    pub(crate) holds: Vec<UsersHold>,
    /// The unit of the limit, and of the amounts here.
    pub(crate) unit: Option<Unit>,
}

/// A hold of such a counter.
#[derive(Clone, Debug)]
pub(crate) struct UsersHold {
    /// A secret.
    pub(crate) id: Id,
    pub(crate) amount: u64,
    pub(crate) since_ms: Option<u64>,
    pub(crate) expires_ms: u64,
    pub(crate) owner: Option<Box<str>>,
}

/// Some of the counters that use up a limit.
#[derive(Debug, Default)]
pub(crate) struct Users {
    pub(crate) found: Vec<User>,
    /// Where the search continues.
    pub(crate) next: Option<u32>,
}

impl Limiter {
    /// The counters in a bucket, starting with the one at `from`. Reads about `rows` counters, and `holds` holds of each that it
    /// finds. If the limit has a window, there are none: it counts what has started, and not what is in use.
    pub(crate) fn users_of(&self, bucket: &NamedBucket, from: u32, rows: usize, holds: usize) -> Users {
        let Some(wanted) = self.find_bucket(bucket) else { return Users::default() };
        self.users_in(wanted, &bucket.values, from, rows, holds)
    }

    /// The same for a bucket with these values.
    pub(in crate::limiter) fn users_in(
        &self,
        wanted: Slot<Bucket>,
        values: &KeyValues,
        from: u32,
        rows: usize,
        holds: usize,
    ) -> Users {
        let index = &self.counters.index;
        let few = index.rows_to_match(values);
        let (counters, next) = if from == 0 && few <= rows {
            (index.matched_by(values, few).unwrap_or_default(), None)
        } else {
            let found = index.matched_from(values, from, rows);
            (found.docs, found.next)
        };
        let counters = counters.into_iter().map(Slot::of_doc);
        let users = counters.filter(|counter| self.counters.buckets_of(*counter).contains(&wanted));
        let unit = self.rule_set.shared_unit(self.buckets.get(wanted).limit);
        Users { found: users.map(|counter| self.user(counter, unit.cloned(), holds)).collect(), next }
    }

    fn find_bucket(&self, bucket: &NamedBucket) -> Option<Slot<Bucket>> {
        let rule = self.rule_set.find_rule(&Selector::Id(bucket.rule))?;
        let limit = match bucket.override_ {
            Some(id) => LimitRef::Override(self.rule_set.find_override(rule, &Selector::Id(id))?),
            None => LimitRef::Rule(rule),
        };
        if self.rule_set.terms(limit).limit.per_ms().is_some() {
            return None;
        }
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(&bucket.values), &mut values);
        self.buckets.find(limit, &values)
    }

    fn user(&self, slot: Slot<Counter>, unit: Option<Unit>, holds: usize) -> User {
        let counter = self.counters.row(slot);
        let ends = self.counters.holds_by_end.range((slot, 0, Slot::MIN)..=(slot, u64::MAX, Slot::MAX)).take(holds);
        let holds = ends.filter_map(|(_, at_ms, hold)| {
            let hold = self.counters.holds.get(*hold)?;
            Some(UsersHold {
                id: hold.id,
                amount: Some(hold.demand().of(unit.as_deref())).filter(|amount| *amount > 0)?,
                since_ms: hold.since_ms,
                expires_ms: *at_ms,
                owner: hold.owner.clone(),
            })
        });
        User {
            key_values: counter.key_values.clone(),
            free: counter.free_costs.counted(unit.as_deref(), counter.free),
            holds: holds.collect(),
            unit,
        }
    }
}
