//! Compares pages that end at a given position with the naive reference.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use proptest::prelude::*;
use willow_model::{Id, Key, KeyValues, ValueRef};

use crate::ast::{Direction, Missing, OrderBy, Query};
use crate::index::{Index, Options};
use crate::naive::{self, Doc};
use crate::position::Position;
use crate::testing::{docs, list_query};

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_page_ends_at_the_given_position_and_has_everything_before_it(
        docs in docs(60),
        query in list_query(),
        (after, until) in any::<(prop::sample::Index, prop::sample::Index)>(),
        rows in 1..20_usize,
        budget in prop_oneof![5..60_usize, Just(usize::MAX)],
    ) {
        let mut index = Index::new(Options::default());
        for (slot, doc) in (0..).zip(&docs) {
            let extra: Vec<(&str, ValueRef<'_>)> =
                doc.extra.iter().map(|(key, value)| (key.as_str(), value.as_ref())).collect();
            index.insert(slot, doc.id, &doc.key_values, &extra);
        }
        let compare = |one: &Position, other: &Position| one.compare(other, &query.order_by);
        let mut places: Vec<Position> = docs.iter().filter_map(|doc| doc.position(&query)).collect();
        places.sort_by(compare);
        prop_assume!(!places.is_empty());
        let (after, until) = (after.index(places.len()), until.index(places.len()));
        let (after, until) = (&places[after.min(until)], &places[after.max(until)]);

        let mut search = index.search_after(&query, Some(after.clone()), budget).until(Some(until.clone()));
        let mut found = Vec::new();
        for _ in 0..1000 {
            if search.is_done() {
                break;
            }
            found.extend(index.search_on(&mut search, None, rows).0.into_iter().map(|doc| docs[doc as usize].id));
        }
        prop_assert!(search.is_done(), "the steps end");
        prop_assert!(found.len() <= query.page_limit());
        let mut expected = naive::all(&docs, &query);
        expected.retain(|place| compare(place, after) == Ordering::Greater);
        if let Some(next) = search.next() {
            prop_assert!(after == until || compare(next, after) == Ordering::Greater, "the page makes progress");
            expected.retain(|place| compare(place, next) != Ordering::Greater && compare(place, until) != Ordering::Greater);
        }
        prop_assert_eq!(found, expected.iter().map(|place| place.id).collect::<Vec<_>>());
    }
}

/// If no index has the order, a step sorts and finds documents, and later steps return them.
#[test]
fn sorted_documents_are_returned_before_the_page_ends() {
    let docs: Vec<Doc> = (1..=3_u32)
        .map(|number| Doc {
            id: Id::from_u128(number.into()),
            key_values: KeyValues::user([("number", number)]).unwrap(),
            extra: BTreeMap::default(),
        })
        .collect();
    let mut index = Index::new(Options::default());
    for (slot, doc) in (0..).zip(&docs) {
        index.insert(slot, doc.id, &doc.key_values, &[]);
    }
    let order_by =
        vec![OrderBy { key: Key::new("other").unwrap(), direction: Direction::Desc, missing: Missing::First }];
    let query = Query { order_by, limit: 1, ..Query::default() };
    let place = |doc: &Doc| doc.position(&query).unwrap();
    let until = Some(place(&docs[1]));
    let mut search = index.search_after(&query, Some(place(&docs[0])), usize::MAX).until(until);
    let mut found = Vec::new();
    while !search.is_done() {
        found.append(&mut index.search_on(&mut search, None, 1).0);
    }
    assert_eq!(found, [1]);
}
