//! The results of items.

use std::{convert::Infallible, time::Duration};

use serde::Deserialize;
use willow_api::{Consistency, ErrorCode, Id, Problem};
use willow_core::queue::{self, AwaitResult, GetItemResult};
use willow_model::{METADATA_PREFIX, fields::Fields};
use willow_query::{Filter, Query, TextError};

use super::items::read_until;
use crate::{
    access::{Allowed, ItemsAdd},
    caller::{Caller, Receipts},
    convert::item as to,
    extract::{Args, Named, Parameters, Within},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
};

/// A shorter wait for a result is not in wait chains, and so costs no log entries.
const UNDECLARED_WAIT: Duration = Duration::from_millis(250);

/// Query parameters of a wait for a result.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct ResultParams {
    /// The long-poll timeout, in ms, at most 60000. With 0, the default, the request does not wait for the result.
    #[cfg_attr(test, param(example = 0, maximum = 60000))]
    wait_ms: u64,
    /// A condition on the key values of the item, in the text form of the query language. An item that does not match gets
    /// `ITEM_NOT_FOUND`. By default, every item matches.
    #[cfg_attr(test, param(example = "repo = \"willow\""))]
    query: String,
}

pub(crate) async fn get_item_result(
    app: Allowed<ItemsAdd>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(ResultParams { wait_ms, query }): Parameters<ResultParams>,
    within: Within,
    caller: Caller,
) -> HandlerResult {
    let filter = filter_of(&query)?;
    let read = |wait_ms| {
        let read = GetItemResult { queue: queue.clone(), item, wait_ms, within: filter.clone() };
        app.read(read, Consistency::Linearizable)
    };
    let result = read_until(&app, wait_ms, read, |result| matches!(result, queue::ItemResult::Ended { .. }));
    let wait = AwaitResult { queue: queue.clone(), item, wait_ms, within: within.of_wait(wait_ms) };
    let result = tokio::select! {
        biased;
        result = result => result,
        never = Box::pin(declare_wait(&app, wait, caller)) => match never {},
    };
    let mut result = result.map_err(|failure| say_if_forgotten(failure, &query))?;
    super::payloads::outputs(&app, vec![&mut result]).await;
    let bytes = if let queue::ItemResult::Ended { output: Some(output), .. } = &result { output.len() } else { 0 };
    app.make_reply(bytes, move || reply::json(&to::result(result))).await
}

fn filter_of(text: &str) -> Result<Filter, Failure> {
    if text.is_empty() {
        return Ok(Filter::all());
    }
    let refused = |detail: String| Failure::from(Problem::new(ErrorCode::InvalidQuery, detail).at("query"));
    let query: Query = text.parse().map_err(|error: TextError| refused(error.to_string()))?;
    query.check_fields(&Fields::none("queries for a result")).map_err(|error| refused(error.reason))?;
    // An item that has finished has no channel, and so no metadata.
    if query != Query::of(query.filter.clone()) || query.keys().any(|key| key.starts_with(METADATA_PREFIX)) {
        return Err(refused("write only comparisons of key values, such as task = \"resize\"".to_owned()));
    }
    Ok(query.filter)
}

/// Makes a wait for a result visible in wait chains, until this is dropped.
async fn declare_wait(app: &InSpace, wait: AwaitResult, caller: Caller) -> Infallible {
    if !wait.within.is_empty() {
        tokio::time::sleep(UNDECLARED_WAIT).await;
        // The result does not depend on this, and the request stays a read. It fails during an upgrade, for example.
        let _declared = app.propose(wait, Caller { receipts: Receipts::default(), ..caller.on_the_side() }).await;
    }
    std::future::pending().await
}

/// An item that is missing here may well have been done: results are not kept for ever.
fn say_if_forgotten(failure: Failure, query: &str) -> Failure {
    if failure.0.code != ErrorCode::ItemNotFound {
        return failure;
    }
    let detail = if query.is_empty() {
        "nothing is known of this item any more: it was done or removed, or never existed".to_owned()
    } else {
        format!("this item does not match {query}, or nothing is known of it any more")
    };
    let advice = "a queue keeps results for its `keep_results_ms`, and outcomes for its `keep_records_ms`";
    Problem::new(ErrorCode::ItemNotFound, detail).advise(advice).into()
}
