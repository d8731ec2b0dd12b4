//! `pick round robin`: a walk in the order of ids that starts over at its end.

use willow_core::{Refusal, all_spaces::Place, limits::PAGE_BYTES};
use willow_query::Query;

use super::{CursorKey, Merged, ShardSet};

/// Attempts to move a cursor that others move, too.
const ATTEMPTS: u64 = 64;

impl<E: From<Refusal> + Send> ShardSet<'_, E> {
    pub(super) async fn next_turn(&self, query: &Query, name: &str) -> Result<Merged, E> {
        let (key, coordinator) = (CursorKey { scope: &self.scope, query, name }, self.coordinator);
        let mut walk = Query { pick: None, ..query.clone() };
        walk.set_limit(query.explicit_limit().unwrap_or(1));
        for attempt in 0..ATTEMPTS {
            let cursor = coordinator.cursor(key).await?;
            let page = self.once_around(&walk, cursor.after.clone()).await?;
            let places = page.listing.items.iter();
            let places: Vec<_> =
                places.map(|(space, row)| Place { position: row.position.clone(), space: *space }).collect();
            if places.is_empty() || coordinator.move_cursor(key, cursor, places).await? {
                return Ok(page);
            }
            coordinator.sleep(coordinator.random_below(2 + 4 * attempt)).await;
        }
        Err(Refusal::CursorBusy.into())
    }

    async fn once_around(&self, walk: &Query, after: Option<Place>) -> Result<Merged, E> {
        let is_full = |page: &Merged| page.listing.items.len() >= walk.page_limit() || page.listing.bytes >= PAGE_BYTES;
        let (mut may_wrap, clock) = (after.is_some(), self.clock_now());
        let mut page = self.merge(walk, after, &clock).await?;
        while !is_full(&page) && (page.end.is_some() || std::mem::take(&mut may_wrap)) {
            let more = self.merge(walk, page.end.take(), &clock).await?;
            page.end = more.end;
            for (shard, row) in more.listing.items {
                let is_shown =
                    page.listing.items.iter().any(|(of, shown)| *of == shard && shown.position == row.position);
                if is_shown || is_full(&page) {
                    return Ok(page);
                }
                page.listing.bytes += row.bytes;
                page.listing.items.push((shard, row));
            }
        }
        Ok(page)
    }
}
