//! Items that wait for others of the same file. Their copies wait for the copies of these.

use std::collections::HashMap;

use willow_api::{Id, item::NewItem};

use super::read::ParsedItem;

/// What has become of the items whose old ids are in the file.
#[derive(Default)]
pub(super) struct Copies(HashMap<Id, Copy>);

#[derive(Clone, Copy)]
enum Copy {
    /// It comes with this call, or a later one.
    Expected,
    Added(Id),
    /// The item in this line was refused.
    Refused(usize),
}

impl Copies {
    pub(super) fn of(items: &[ParsedItem]) -> Self {
        Self(items.iter().filter_map(|found| Some((found.id?, Copy::Expected))).collect())
    }

    /// Whether the item has to wait for the response of the call that is being made.
    pub(super) fn must_wait(&self, item: &NewItem) -> bool {
        item.after.iter().filter_map(|other| self.0.get(&other.item?)).any(|copy| matches!(copy, Copy::Expected))
    }

    /// Puts the new ids of what the item waits for in the place of the old ones. Items that are not in the file keep their ids. The
    /// error is the line of an item that was refused.
    pub(super) fn rename(&self, item: &mut NewItem) -> Result<(), usize> {
        for id in item.after.iter_mut().filter_map(|other| other.item.as_mut()) {
            match self.0.get(id) {
                Some(Copy::Added(new)) => *id = *new,
                Some(Copy::Refused(line)) => return Err(*line),
                Some(Copy::Expected) | None => {}
            }
        }
        Ok(())
    }

    /// Notes the new id of an item, or that it was refused.
    pub(super) fn note(&mut self, old: Option<Id>, line: usize, new: Option<Id>) {
        if let Some(old) = old {
            self.0.insert(old, new.map_or(Copy::Refused(line), Copy::Added));
        }
    }
}

/// The same items, each behind those for which it waits. Apart from this, exported ones are in the order in which they were added,
/// and others keep theirs.
pub(super) fn in_order(mut items: Vec<ParsedItem>) -> Vec<ParsedItem> {
    items.sort_by_key(|found| found.revision);
    let indexes: HashMap<Id, usize> =
        items.iter().enumerate().filter_map(|(at, found)| Some((found.id?, at))).collect();
    let others = |at: usize| items[at].item.after.iter().filter_map(|other| indexes.get(&other.item?).copied());
    if (0..items.len()).all(|at| others(at).all(|other| other < at)) {
        return items;
    }
    let (mut order, mut is_seen) = (Vec::with_capacity(items.len()), vec![false; items.len()]);
    for first in 0..items.len() {
        let mut open = if std::mem::replace(&mut is_seen[first], true) { vec![] } else { vec![first] };
        while let Some(at) = open.last().copied() {
            match others(at).find(|other| !is_seen[*other]) {
                Some(other) => {
                    is_seen[other] = true;
                    open.push(other);
                }
                None => order.extend(open.pop()),
            }
        }
    }
    let mut items: Vec<Option<ParsedItem>> = items.into_iter().map(Some).collect();
    order.into_iter().filter_map(|at| items[at].take()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_come_behind_those_for_which_they_wait() {
        let id = |number: usize| Id::from_u128(number as u128);
        let found = |line: usize, after: &[usize]| {
            let mut item: NewItem = "a=1".parse().unwrap();
            item.after = super::super::exported::earlier(after.iter().copied().map(id).collect());
            ParsedItem { line, item, bytes: 0, id: Some(id(line)), revision: 0, is_in_front: false }
        };
        let lines = |items: Vec<ParsedItem>| in_order(items).iter().map(|found| found.line).collect::<Vec<_>>();
        assert_eq!(lines(vec![found(1, &[]), found(2, &[1]), found(3, &[1, 9])]), [1, 2, 3]);
        let added = |line, revision| ParsedItem { revision, ..found(line, &[]) };
        assert_eq!(lines(vec![added(1, 9), added(2, 7), added(3, 7), added(4, 8)]), [2, 3, 4, 1]);
        assert_eq!(lines(vec![found(1, &[3]), found(2, &[]), found(3, &[4]), found(4, &[])]), [4, 3, 1, 2]);

        let items = [found(1, &[]), found(2, &[1, 7])];
        let mut copies = Copies::of(&items);
        let [_, ParsedItem { mut item, .. }] = items;
        assert!(copies.must_wait(&item));
        copies.note(Some(id(1)), 1, Some(id(5)));
        assert!(!copies.must_wait(&item) && copies.rename(&mut item).is_ok());
        assert_eq!(item.after, super::super::exported::earlier(vec![id(5), id(7)]));
        copies.note(Some(id(5)), 3, None);
        assert_eq!(copies.rename(&mut item), Err(3));
    }
}
