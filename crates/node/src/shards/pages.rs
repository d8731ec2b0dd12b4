//! A page in the order of its query, and its token.

use willow_core::{
    Refusal, SpaceNumber,
    all_spaces::{Merge, Part, Place},
};
use willow_query::{PageTokenError, PageTokens, Query};

use super::{AnyView, Merged, ShardReply, ShardSet, gather, scatter};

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
    Time,
    /// The shard and the time.
    ShardAndTime,
}

impl TokenLayout {
    /// Where a page starts, and the time of the first page if the token has it.
    fn open(self, tokens: &PageTokens<'_>, token: &str) -> Result<(Place, Option<u64>), PageTokenError> {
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
            Self::Time => {
                let (mut position, (within, at_ms)): (_, (Vec<_>, u64)) = tokens.open_with(token)?;
                position.values.extend(within);
                (Place::in_any_space(position), Some(at_ms))
            }
            Self::ShardAndTime => {
                let (position, (space, at_ms)): (_, (SpaceNumber, u64)) = tokens.open_with(token)?;
                (Place { position, space }, Some(at_ms))
            }
        })
    }

    fn seal(self, tokens: &PageTokens<'_>, query: &Query, Place { mut position, space }: Place, at_ms: u64) -> String {
        match self {
            Self::Position => tokens.seal(&position),
            Self::Shard | Self::MovingFrom(_) => tokens.seal_with(&position, &space),
            Self::Time => {
                // The position of an item has one more value than the query has order keys.
                let within = position.values.split_off(query.order_by.len());
                tokens.seal_with(&position, &(within, at_ms))
            }
            Self::ShardAndTime => tokens.seal_with(&position, &(space, at_ms)),
        }
    }
}

impl<E: From<Refusal> + Send> ShardSet<'_, E> {
    pub(super) async fn page(&self, query: &Query) -> Result<Merged, E> {
        let (mut after, mut at_ms, mut key) = (None, self.coordinator.log_time_ms(), None);
        if let Some(token) = &query.page_token {
            let tokens = PageTokens::new(key.insert(self.coordinator.page_token_key().await?), &self.scope, query);
            let (start, first_ms) = self.tokens.open(&tokens, token).map_err(Refusal::PageToken)?;
            (after, at_ms) = (Some(start), first_ms.unwrap_or(at_ms));
        }
        let mut page = self.merge(query, after, at_ms).await?;
        if let Some(end) = page.end.clone() {
            let key = if let Some(key) = key { key } else { self.coordinator.page_token_key().await? };
            let tokens = PageTokens::new(&key, &self.scope, query);
            page.listing.next_page_token = Some(self.tokens.seal(&tokens, query, end, at_ms));
        }
        Ok(page)
    }

    /// The page after a position.
    pub(super) async fn merge(&self, query: &Query, after: Option<Place>, at_ms: u64) -> Result<Merged, E> {
        let add = |merge: &mut Merge<AnyView>, shard, reply: ShardReply<Part<AnyView>>| match reply {
            ShardReply::Found(part) => merge.add(shard, part),
            reply => merge.skip(shard, reply.is_unreachable()),
        };
        let (mut merge, shards) = (Merge::new(query.clone(), after, self.shards.len()), &self.shards);
        scatter(
            (shards.len(), self.concurrency),
            &mut merge,
            |merge, at| (self.read_part)(shards[at], merge.first_part(shards[at]), at_ms),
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
                gather(&parts, self.concurrency, |(shard, part)| (self.read_part)(*shard, part.clone(), at_ms)).await?;
            parts.iter().zip(replies).for_each(|((shard, _), reply)| add(&mut merge, *shard, reply));
        }
    }
}
