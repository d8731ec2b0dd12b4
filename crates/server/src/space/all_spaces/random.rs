//! Picks at random from all spaces. Every match has the same chance, whatever space it is in.
//!
//! First, each space counts its matches. Then we draw how many to pick from each space, and ask these spaces.

use std::collections::BTreeMap;

use rand::{RngExt, seq::SliceRandom};
use willow_core::{
    Listing, ReadOperation, SpaceNumber,
    all_spaces::{Collection, Part, PartOf, Totals},
};
use willow_query::Query;

use super::Spaces;
use crate::reply::Failure;

/// If matches disappear between the two reads, we start again. After this many tries, the result is short.
const TRIES: usize = 3;

impl Spaces<'_> {
    pub(super) async fn pick_at_random<Q: Collection>(
        &self,
        query: Query,
    ) -> Result<Listing<(SpaceNumber, Q::View)>, Failure>
    where
        PartOf<Q>: ReadOperation<Reply = Part<Q::View>>,
    {
        let part = |query: Query| PartOf { query: Q::new(query), after: None, until: None };
        let count = Query { limit: 1, count: true, ..query.clone() };
        let mut tries = 1;
        loop {
            let (mut counts, mut totals) = (BTreeMap::new(), Totals::default());
            let add = |(counts, totals): &mut (&mut BTreeMap<_, _>, &mut Totals), space, mut part: Part<Q::View>| {
                counts.insert(space, part.count.map_or(0, |count| count.value));
                totals.add(&mut part);
            };
            let ask = |_: &_, _| part(count.clone());
            self.read_parts(self.listed.keys(), &mut (&mut counts, &mut totals), ask, add).await?;

            let shares = share_out(counts, query.page_limit(), &mut rand::rng());
            let ask = |_: &Vec<_>, space| {
                let limit = shares.get(&space).copied().unwrap_or_default();
                part(Query { limit, count: false, explain: false, ..query.clone() })
            };
            let add = |picked: &mut Vec<_>, space, part: Part<Q::View>| {
                picked.extend(part.items.into_iter().map(|item| (space, item)));
            };
            let mut picked = Vec::new();
            self.read_parts(shares.keys(), &mut picked, ask, add).await?;
            if picked.len() >= shares.values().sum::<u32>() as usize || tries == TRIES {
                // Until now, they are in the order of their spaces.
                picked.shuffle(&mut rand::rng());
                let listing = totals.listing(picked);
                return Ok(Listing { count: listing.count.filter(|_| query.count), ..listing });
            }
            tries += 1;
        }
    }
}

/// Draws up to `wanted` different matches, and returns how many of them are in each space.
pub(in crate::space) fn share_out(
    mut counts: BTreeMap<SpaceNumber, u64>,
    wanted: usize,
    rng: &mut impl RngExt,
) -> BTreeMap<SpaceNumber, u32> {
    let mut shares = BTreeMap::new();
    let all = counts.values().sum::<u64>();
    for left in (1..=all).rev().take(wanted) {
        let mut place = rng.random_range(0..left);
        for (space, count) in &mut counts {
            if place < *count {
                *count -= 1;
                *shares.entry(*space).or_insert(0) += 1;
                break;
            }
            place -= *count;
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn every_match_has_the_same_chance() {
        let counts: BTreeMap<_, _> =
            [(1, 10), (2, 0), (3, 30), (4, 60)].map(|(space, n)| (SpaceNumber(space), n)).into();
        let mut rng = StdRng::seed_from_u64(1);
        let mut drawn = BTreeMap::new();
        for _ in 0..10_000 {
            let shares = share_out(counts.clone(), 5, &mut rng);
            assert_eq!(shares.values().sum::<u32>(), 5);
            shares.into_iter().for_each(|(space, share)| *drawn.entry(space).or_insert(0) += share);
        }
        for (space, count) in counts {
            let (share, expected) = (drawn.get(&space).copied().unwrap_or(0), count as u32 * 500);
            assert!(share.abs_diff(expected) <= expected / 20, "{space:?}: {share} instead of about {expected}");
        }
    }

    #[test]
    fn nothing_is_drawn_twice() {
        let counts: BTreeMap<_, _> = [(1, 2), (2, 3)].map(|(space, n)| (SpaceNumber(space), n)).into();
        let shares = share_out(counts, 100, &mut StdRng::seed_from_u64(1));
        assert_eq!(shares, BTreeMap::from([(SpaceNumber(1), 2), (SpaceNumber(2), 3)]));
    }
}
