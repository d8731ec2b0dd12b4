//! Queries over all spaces. Each space is asked for its part, by a read of its own. So it does not matter where a space is.
//!
//! ```text
//!  list of spaces ─► some parts at once ─► core::all_spaces::Merge ─► one page, with one token
//! ```
//! A space that is deleted meanwhile has no part. If another part cannot be read, there is no result.

mod random;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use willow_api::{Consistency, ErrorCode, Problem};
use willow_core::{
    Listing, ReadOperation, Refusal, SpaceNumber,
    all_spaces::{Collection, GetPageTokenKey, Merge, Part, PartOf, Place},
    space_list::{SpaceRecord, SpaceState},
};
use willow_model::fields::Fields;
use willow_query::{PageTokens, Pick, Query};

pub(super) use random::share_out;

use crate::{
    app::App,
    convert::{invalid, refusal},
    reply::Failure,
};

/// The most parts that one query reads at once. While one of them waits for another node, the others continue.
const MAX_CONCURRENT: usize = 8;
/// After this time, other calls on the thread have their turn. Most parts take only microseconds.
const TURN: Duration = Duration::from_micros(500);

/// All spaces, for one query.
struct Spaces<'a> {
    app: &'a App,
    listed: BTreeMap<SpaceNumber, SpaceRecord>,
    consistency: Consistency,
}

/// Runs a query over all spaces. Each resource comes with the name of its space.
pub(super) async fn query<Q: Collection>(
    app: &App,
    query: Query,
    consistency: Consistency,
) -> Result<Listing<(String, Q::View)>, Failure>
where
    PartOf<Q>: ReadOperation<Reply = Part<Q::View>>,
{
    let checked = query.check_fields(&Fields::none("queries over all spaces"));
    checked.map_err(|error| Failure::from(invalid::query(&error, "")))?;
    let listed = app.backend.spaces(consistency).await.map_err(refusal::read_error)?;
    let listed = listed.into_iter().filter(|space| space.state != SpaceState::Deleting);
    let spaces = Spaces { app, listed: listed.map(|space| (space.space, space)).collect(), consistency };
    let listing = match &query.pick {
        None => spaces.page::<Q>(query).await?,
        Some(Pick::Random) => spaces.pick_at_random::<Q>(query).await?,
        Some(Pick::RoundRobin { .. }) => {
            let detail = "a round robin goes through one space; name the space, or pick at random";
            return Err(Problem::new(ErrorCode::InvalidQuery, detail).at("pick").into());
        }
    };
    Ok(listing.map(|(space, view)| (spaces.listed[&space].name.to_string(), view)))
}

impl Spaces<'_> {
    async fn page<Q: Collection>(&self, query: Query) -> Result<Listing<(SpaceNumber, Q::View)>, Failure>
    where
        PartOf<Q>: ReadOperation<Reply = Part<Q::View>>,
    {
        let mut after = None;
        if let Some(token) = &query.page_token {
            let key = self.page_token_key().await?;
            let opened = PageTokens::new(&key, Q::NAME, &query).open_with(token);
            let (position, space) =
                opened.map_err(|error| Failure::from(refusal::problem(Refusal::PageToken(error))))?;
            after = Some(Place { position, space });
        }
        let mut merge = Merge::new(query.clone(), after);
        self.read_parts(self.listed.keys(), &mut merge, Merge::part::<Q>, Merge::add).await?;
        let (mut listing, next) = merge.finish();
        if let Some(Place { position, space }) = next {
            let key = self.page_token_key().await?;
            listing.next_page_token = Some(PageTokens::new(&key, Q::NAME, &query).seal_with(&position, &space));
        }
        Ok(listing)
    }

    /// The key is always the same, so it does not matter how fresh the result is.
    async fn page_token_key(&self) -> Result<[u8; 32], Failure> {
        Ok(self.app.read(SpaceNumber::DEFAULT, GetPageTokenKey, self.consistency).await?.0)
    }

    /// Whether a space that could not be found was deleted or is still being created. Anything else must not leave a gap
    /// in the result.
    async fn may_be_missing(&self, space: SpaceNumber) -> Result<bool, Failure> {
        let record = &self.listed[&space];
        if self.consistency == Consistency::Stale || record.state == SpaceState::Creating {
            return Ok(true);
        }
        let now = self.app.backend.find_space(&record.name, Some(space)).await.map_err(refusal::read_error)?;
        Ok(now != Some(space))
    }

    /// Reads a part of each of these spaces. `ask` makes the read, and `add` gets the part. Both see what the parts before
    /// have changed.
    async fn read_parts<Q: Collection, T>(
        &self,
        spaces: impl Iterator<Item = &SpaceNumber>,
        state: &mut T,
        ask: impl Fn(&T, SpaceNumber) -> PartOf<Q>,
        add: impl Fn(&mut T, SpaceNumber, Part<Q::View>),
    ) -> Result<(), Failure>
    where
        PartOf<Q>: ReadOperation<Reply = Part<Q::View>>,
    {
        let (mut spaces, mut reading, mut turn) = (spaces.copied(), FuturesUnordered::new(), Instant::now());
        loop {
            while reading.len() < MAX_CONCURRENT
                && let Some(space) = spaces.next()
            {
                let part = ask(state, space);
                reading.push(async move { (space, self.app.read(space, part, self.consistency).await) });
            }
            match reading.next().await {
                None => return Ok(()),
                Some((space, Ok(part))) => add(state, space, part),
                Some((space, Err(failure))) => {
                    if failure.0.code != ErrorCode::SpaceNotFound || !self.may_be_missing(space).await? {
                        return Err(failure);
                    }
                }
            }
            if turn.elapsed() > TURN {
                tokio::task::yield_now().await;
                turn = Instant::now();
            }
        }
    }
}
