//! `pick random`: every match has the same chance, whatever shard it is in.
//!
//! Each shard sends its number of matches and a small sample. The shard of each result is drawn in proportion to these numbers. A
//! shard that is drawn more often than it has sent results is asked for a larger sample.

use willow_core::{
    Refusal,
    all_spaces::{PartOf, Placed, Totals, first_part_limit},
    limits::PAGE_BYTES,
};
use willow_query::Query;

use super::{AnyView, Merged, ShardSet, gather};

/// If matches disappear between two reads, the draw is repeated. After this many draws, the result is short.
const DRAWS: usize = 3;

/// A uniform sample of the matches in one shard.
#[derive(Default)]
struct Sample {
    rows: Vec<Placed<AnyView>>,
    matches: u64,
}

impl Sample {
    /// Whether it has this many results, or enough to fill a page by their size.
    fn suffices(&self, share: usize) -> bool {
        self.rows.len() >= share || self.rows.iter().map(|row| row.bytes).sum::<usize>() >= PAGE_BYTES
    }
}

impl<E: From<Refusal> + Send> ShardSet<'_, E> {
    pub(super) async fn sample(&self, query: &Query, clock: &super::PageClock) -> Result<Merged, E> {
        let read = |at: usize, limit: usize, is_first: bool| {
            let mut query = Query { count: is_first, explain: is_first && query.explain, ..query.clone() };
            query.set_limit(limit as u32);
            (self.read_part)(self.shards[at], PartOf { query, after: None, until: None }, clock.clone())
        };
        let (limit, all): (_, Vec<_>) = (query.page_limit(), (0..self.shards.len()).collect());
        let (mut totals, mut samples) = (Totals::default(), Vec::new());
        for reply in gather(&all, self.concurrency, |at| read(*at, first_part_limit(limit, all.len()), true)).await? {
            totals.unreachable += u64::from(reply.is_unreachable());
            samples.push(reply.found().map_or_else(Sample::default, |mut part| {
                totals.add(&mut part);
                Sample { matches: part.count.map_or(0, |count| count.value), rows: part.items }
            }));
        }
        let mut drawn = Vec::new();
        for _ in 0..DRAWS {
            let matches = samples.iter().map(|sample| sample.matches).collect();
            drawn = draw(matches, limit, |end| self.coordinator.random_below(end));
            let mut shares = vec![0; samples.len()];
            drawn.iter().for_each(|at| shares[*at] += 1);
            let mut short: Vec<_> = all.iter().copied().filter(|at| !samples[*at].suffices(shares[*at])).collect();
            let replies = gather(&short, self.concurrency, |at| read(*at, shares[*at], false)).await?;
            for (at, reply) in short.iter().zip(replies) {
                totals.unreachable += u64::from(reply.is_unreachable());
                samples[*at].rows = reply.found().map(|part| part.items).unwrap_or_default();
            }
            short.retain(|at| !samples[*at].suffices(shares[*at]));
            if short.is_empty() {
                break;
            }
            short.into_iter().for_each(|at| samples[at].matches = samples[at].rows.len() as u64);
        }
        let (mut picked, mut bytes) = (Vec::new(), 0);
        for at in drawn {
            let rows = &mut samples[at].rows;
            if bytes < PAGE_BYTES && !rows.is_empty() {
                let row = rows.swap_remove(self.coordinator.random_below(rows.len() as u64) as usize);
                bytes += row.bytes;
                picked.push((self.shards[at], row));
            }
        }
        let mut listing = totals.listing(picked);
        listing.count = listing.count.filter(|_| query.count);
        Ok(Merged { listing, end: None })
    }
}

/// Draws up to `wanted` different matches, given their number in each shard. Returns the shard of each.
fn draw(mut matches: Vec<u64>, wanted: usize, mut random_below: impl FnMut(u64) -> u64) -> Vec<usize> {
    let all = matches.iter().sum::<u64>();
    let one = |left| {
        let mut place = random_below(left);
        let at = matches.iter().position(|count| place.checked_sub(*count).map(|rest| place = rest).is_none())?;
        matches[at] -= 1;
        Some(at)
    };
    (1..=all).rev().take(wanted).filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    #[test]
    fn every_match_has_the_same_chance() {
        let (matches, mut rng, mut drawn) = ([10, 0, 30, 60], StdRng::seed_from_u64(1), [0_u64; 4]);
        for _ in 0..10_000 {
            let shards = draw(matches.to_vec(), 5, |end| rng.random_range(0..end));
            assert_eq!(shards.len(), 5);
            shards.into_iter().for_each(|at| drawn[at] += 1);
        }
        for (share, expected) in drawn.into_iter().zip(matches.map(|count| count * 500)) {
            assert!(share.abs_diff(expected) <= expected / 20, "{share} instead of about {expected}");
        }
    }

    #[test]
    fn nothing_is_drawn_twice() {
        let mut rng = StdRng::seed_from_u64(1);
        let mut shards = draw(vec![2, 3], 100, |end| rng.random_range(0..end));
        shards.sort_unstable();
        assert_eq!(shards, [0, 0, 1, 1, 1]);
    }
}
