//! The cursor of a round robin over several spaces. It is an ordinary cursor of one of them.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::Place;
use crate::{
    Space, SpaceNumber,
    answer::{Answer, Answered, Lookup, Step},
    cursor::{AdvanceCursor, CursorName, Match, PageSize, Stop},
};

/// Reads the last resource that a cursor has picked, and its space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetCursor {
    name: CursorName,
    shared: CursorName,
}

declare_read! {
    GetCursor as it;
    since: Feature::ShardedQueries.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl GetCursor {
    /// The cursor with this name, for a query over the collection that `scope` names.
    #[must_use]
    pub fn new(scope: &[u8], query: &Query, name: &str) -> Self {
        let shared = CursorName::new(scope, name);
        Self { name: shared.for_conditions(&query.hash_of_conditions()), shared }
    }

    /// Moves the cursor to the end of a page that was read after `from`, unless another caller has taken a part of it.
    #[must_use]
    pub fn advance(self, from: Option<&Place>, page: &[Place]) -> AdvanceCursor {
        let stop = |Place { position, space }: &Place| match *space {
            Place::ANY_SPACE => Stop::at(position.id),
            space => Stop::within(position.id, (0, space.0.cast_signed())),
        };
        AdvanceCursor {
            name: self.name,
            from: from.map(stop),
            matches: page.iter().map(|place| Match::new(place.position.id, stop(place))).collect(),
            is_all: false,
            shared: Some(self.shared),
            page: Some(PageSize { matches: page.len() as u32, bytes: u32::MAX }),
        }
    }
}

impl Answer for GetCursor {
    type Input<'a> = &'a Space;
    type Reply = Option<(Id, SpaceNumber)>;
    type Progress = ();

    fn answer(&self, (): &mut (), _: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let last = lookup.cursors.last(&self.name).or_else(|| lookup.cursors.last(&self.shared));
        let space = |stop: Stop| stop.place.map_or(Place::ANY_SPACE, |(_, space)| SpaceNumber(space.cast_unsigned()));
        Ok(Step::Done(last.map(|stop| (stop.id, space(stop)))))
    }
}
