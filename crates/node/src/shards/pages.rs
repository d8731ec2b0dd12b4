//! A page in the order of its query, and its token.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use willow_core::{
    Refusal, SpaceNumber,
    all_spaces::{Merge, Part, Place},
    partition::ClockOffsets,
};
use willow_query::{PageTokenError, PageTokens, Position, Query};

use super::{AnyView, Merged, PageClock, ShardReply, ShardSet, gather, scatter};

/// What a page token contains besides a position. A set never changes its layout, because tokens outlive upgrades.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenLayout {
    /// Nothing, for a set of one shard.
    Position,
    /// The shard, for sets in which two resources can have the same id.
    Shard,
    /// The shard, for resources that can move from this home space to another shard. The home's shard number must be
    /// [`Place::ANY_SPACE`], which sorts last. Then a resource that ends a page is not listed again after it has moved.
    MovingFrom(SpaceNumber),
    /// The time of the first page, to which ages refer. Without a shard, the token stays valid when resources move.
    Time {
        /// Counts the moves.
        epoch: u64,
        /// A move makes its resources younger by the length of its pause. In an order by age, some could then pass the end of the
        /// previous page unseen, so the token is refused.
        is_by_age: bool,
    },
    /// The shard and the time.
    ShardAndTime,
}

/// Ends a token with a time: the epoch, and the clock offsets other than 0. Older nodes neither write nor read it.
type ClockSuffix = (u64, BTreeMap<u32, i64>);

impl TokenLayout {
    const fn epoch(self) -> u64 {
        if let Self::Time { epoch, .. } = self { epoch } else { 0 }
    }

    /// Where a page starts, and the clock of the first page if the token has it.
    fn open(self, tokens: &PageTokens<'_>, token: &str) -> Result<(Place, Option<PageClock>), PageTokenError> {
        Ok(match self {
            Self::Position => (Place::in_any_space(tokens.open(token)?), None),
            Self::Shard => {
                let (position, space) = tokens.open_with(token)?;
                (Place { position, space }, None)
            }
            Self::MovingFrom(home) => match tokens.open_with::<SpaceNumber>(token)? {
                // Tokens of older nodes have the home's own number.
                (position, space) if space == home => (Place::in_any_space(position), None),
                (position, space) => (Place { position, space }, None),
            },
            Self::Time { .. } => {
                let (mut position, within, clock) = self.open_with_clock::<Vec<_>>(tokens, token)?;
                position.values.extend(within);
                (Place::in_any_space(position), Some(clock))
            }
            Self::ShardAndTime => {
                let (position, space, clock) = self.open_with_clock(tokens, token)?;
                (Place { position, space }, Some(clock))
            }
        })
    }

    fn open_with_clock<T: DeserializeOwned>(
        self,
        tokens: &PageTokens<'_>,
        token: &str,
    ) -> Result<(Position, T, PageClock), PageTokenError> {
        let Ok((position, (more, at_ms, (epoch, by_group)))) = tokens.open_with::<(T, u64, ClockSuffix)>(token) else {
            let (position, (more, at_ms)) = tokens.open_with(token)?;
            return Ok((position, more, PageClock::new(at_ms, ClockOffsets::default())));
        };
        let has_moved = epoch != self.epoch();
        if has_moved && matches!(self, Self::Time { is_by_age: true, .. }) {
            return Err(PageTokenError::Moved);
        }
        Ok((position, more, PageClock::new(at_ms, ClockOffsets { by_group, is_complete: !has_moved })))
    }

    fn seal(self, tokens: &PageTokens<'_>, query: &Query, end: Place, clock: &PageClock) -> String {
        let (Place { mut position, space }, at_ms) = (end, clock.at_ms);
        let suffix: ClockSuffix = (self.epoch(), clock.offsets().into_iter().filter(|(_, ms)| *ms != 0).collect());
        match self {
            Self::Position => tokens.seal(&position),
            Self::Shard | Self::MovingFrom(_) => tokens.seal_with(&position, &space),
            Self::Time { .. } => {
                // The position of an item has one more value than the query has order keys.
                let within = position.values.split_off(query.order_by.len());
                tokens.seal_with(&position, &(within, at_ms, suffix))
            }
            Self::ShardAndTime => tokens.seal_with(&position, &(space, at_ms, suffix)),
        }
    }
}

impl<E: From<Refusal> + Send> ShardSet<'_, E> {
    pub(super) async fn page(&self, query: &Query) -> Result<Merged, E> {
        let (mut after, mut clock, mut key) = (None, self.clock_now(), None);
        if let Some(token) = &query.page_token {
            let tokens = PageTokens::new(key.insert(self.coordinator.page_token_key().await?), &self.scope, query);
            let (start, first) = self.tokens.open(&tokens, token).map_err(Refusal::PageToken)?;
            (after, clock) = (Some(start), first.unwrap_or(clock));
        }
        let mut page = self.merge(query, after, &clock).await?;
        if let Some(end) = page.end.clone() {
            let key = if let Some(key) = key { key } else { self.coordinator.page_token_key().await? };
            let tokens = PageTokens::new(&key, &self.scope, query);
            page.listing.next_page_token = Some(self.tokens.seal(&tokens, query, end, &clock));
        }
        Ok(page)
    }

    /// The page after a position.
    pub(super) async fn merge(&self, query: &Query, after: Option<Place>, clock: &PageClock) -> Result<Merged, E> {
        let add = |merge: &mut Merge<AnyView>, shard, reply: ShardReply<Part<AnyView>>| match reply {
            ShardReply::Found(part) => merge.add(shard, part),
            reply => merge.skip(shard, reply.is_unreachable()),
        };
        let (mut merge, shards) = (Merge::new(query.clone(), after, self.shards.len()), &self.shards);
        scatter(
            (shards.len(), self.concurrency),
            &mut merge,
            |merge, at| (self.read_part)(shards[at], merge.first_part(shards[at]), clock.clone()),
            |merge, at, reply| add(merge, shards[at], reply),
        )
        .await?;
        loop {
            let parts = merge.further_parts(self.concurrency);
            if parts.is_empty() {
                let (listing, end) = merge.finish();
                return Ok(Merged { listing, end });
            }
            let replies =
                gather(&parts, self.concurrency, |(shard, part)| (self.read_part)(*shard, part.clone(), clock.clone()))
                    .await?;
            parts.iter().zip(replies).for_each(|((shard, _), reply)| add(&mut merge, *shard, reply));
        }
    }
}

#[cfg(test)]
mod tests {
    use willow_model::Id;

    use super::*;

    const END: Position = Position { values: Vec::new(), id: Id::from_u128(7) };

    const fn layout(epoch: u64, is_by_age: bool) -> TokenLayout {
        TokenLayout::Time { epoch, is_by_age }
    }

    #[test]
    fn later_pages_have_the_clock_offsets_of_the_first() {
        let query = Query::default();
        let tokens = PageTokens::new(&[1; 32], b"jobs", &query);
        let measured = ClockOffsets { by_group: [(2, 0), (3, -60_000)].into(), is_complete: false };
        let token = layout(4, true).seal(&tokens, &query, Place::in_any_space(END), &PageClock::new(9, measured));
        let start = |layout: TokenLayout, token| layout.open(&tokens, token).map(|(_, it)| it.unwrap().start(None));

        let next = start(layout(4, true), &token).unwrap();
        assert_eq!((next.at_ms, next.clocks), (9, ClockOffsets { by_group: [(3, -60_000)].into(), is_complete: true }));
        assert_eq!(start(layout(5, true), &token), Err(PageTokenError::Moved));
        assert!(!start(layout(5, false), &token).unwrap().clocks.is_complete, "a new partition measures its offset");

        let as_older_node = tokens.open_with::<(Vec<u8>, u64)>(&token).unwrap();
        assert_eq!(as_older_node, (END, (Vec::new(), 9)));
        assert_eq!(start(layout(5, true), &tokens.seal_with(&END, &as_older_node.1)).unwrap().at_ms, 9);
    }
}
