//! Counts the keys and values of the matches in one collection.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, ValueRef, fields};
use willow_query::{Divided, FacetQuery, FacetSearch, Facets, Filter, Index, Op, Query};

use crate::ids::{Selector, id_of};

/// What has the keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FacetsOf {
    /// The locks of the space.
    Locks,
    /// Its rules.
    Rules,
    /// Its counters.
    Counters,
    /// Its queues.
    Queues,
    /// The channels of this queue.
    Channels(Selector),
    /// The live items of this queue.
    Items(Selector),
    /// The dead letters of this queue.
    DeadLetters(Selector),
}

impl FacetsOf {
    /// The id of the queue, if it is about one.
    pub(crate) fn queue(&self) -> Option<Id> {
        match self {
            Self::Locks | Self::Rules | Self::Counters | Self::Queues => None,
            Self::Channels(queue) | Self::Items(queue) | Self::DeadLetters(queue) => Some(id_of(queue)),
        }
    }
}

/// Asks which keys and values the matches of a query have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindFacets {
    /// Whose keys.
    pub of: FacetsOf,
    /// Selects the resources. Its order, limit and page do not matter.
    pub query: Query,
    /// Only this key, or this field.
    pub key: Option<Key>,
    /// With a key: only resources where it has a string that starts with this. Otherwise: only keys that start with this.
    pub prefix: Box<str>,
    /// The most values of each key.
    pub values: u32,
}

declare_read! {
    FindFacets as it;
    since: Feature::RuleFields.since_if(it.of == FacetsOf::Rules && it.has_fields()),
    queue: it.of.queue(),
    with_isolated: it.of == FacetsOf::Counters,
    route: ReadRoute::Custom,
}

/// The progress of [`FindFacets`].
#[derive(Debug, Default)]
pub struct FacetRead {
    pub(crate) search: Option<Box<FacetSearch>>,
    /// The time to which ages and other durations refer.
    pub(crate) at_ms: Option<u64>,
    /// Whether some numbers are estimates although all documents were counted.
    pub(crate) is_estimate: bool,
}

/// Expected number of rows that are read to test the fields of a resource.
const ROWS_PER_TEST: usize = 3;

impl FindFacets {
    /// The query, with the condition for the values of the key.
    pub(crate) fn selection(&self) -> Query {
        let mut query = self.query.clone();
        if let Some(key) = self.key.as_ref().filter(|_| !self.prefix.is_empty()) {
            query.filter = Filter::and([query.filter, Filter::term(key.clone(), Op::Prefix(self.prefix.clone()))]);
        }
        query
    }

    /// The field that is asked for.
    pub(crate) fn field(&self) -> Option<&str> {
        self.key.as_ref().and_then(|key| fields::field(key))
    }

    /// What the index has to count. `query` must not look at fields.
    pub(crate) fn for_index(&self, query: Query) -> FacetQuery {
        let key_prefix = if self.key.is_none() { self.prefix.clone() } else { Box::default() };
        FacetQuery { query, key: self.key.clone(), key_prefix, values: self.values as usize }
    }

    /// Whether the answer depends on fields.
    #[must_use]
    pub fn has_fields(&self) -> bool {
        self.query.fields().chain(self.field()).next().is_some()
    }

    /// Continues to count the resources of an index that has one document for each. `field` returns a field of a document,
    /// and `cost` is the number of rows that are read for this, besides its own. `None` if another step must follow.
    pub fn count<'a>(
        &self,
        read: &mut FacetRead,
        index: &'a Index,
        field: impl Fn(u32, &str) -> Option<ValueRef<'a>>,
        cost: impl Fn(u32) -> usize,
        rows: usize,
    ) -> Option<Facets> {
        let (Divided { keys, rest }, asked) = (self.selection().divide(), self.field());
        let resources = |doc: u32, each: &mut dyn FnMut(u64, Option<ValueRef<'_>>)| {
            let value = |key: &str| match fields::field(key) {
                Some(name) => field(doc, name),
                None => index.value(doc, key),
            };
            if rest.matches(&value) {
                each(1, asked.and_then(|name| field(doc, name)));
            }
            ROWS_PER_TEST + rest.rows_per_test() + cost(doc)
        };
        let has_fields = !rest.is_all() || asked.is_some();
        let rows_per_match = if has_fields { ROWS_PER_TEST + rest.rows_per_test() } else { 0 };
        let begin = || Box::new(index.facets(self.for_index(keys), rows_per_match));
        let search = read.search.get_or_insert_with(begin);
        index.facets_on(search, if has_fields { Some(&resources) } else { None }, rows)
    }
}
