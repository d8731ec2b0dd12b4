//! Queries as text.

use willow_api::query_text::{Mistake, ParseQueryReply, ParseQueryRequest};
use willow_query::Query;

use crate::{
    access::{Allowed, InCluster, Nothing},
    extract::Body,
    reply::{self, HandlerResult},
};

pub(crate) async fn parse_query(_app: Allowed<Nothing, InCluster>, body: Body<ParseQueryRequest>) -> HandlerResult {
    let parsed = match body.value.text.parse::<Query>() {
        Ok(query) => ParseQueryReply { query: Some(query.into()), mistake: None },
        Err(error) => {
            let (line, column) = (error.line, error.column);
            ParseQueryReply { query: None, mistake: Some(Mistake { reason: error.reason, line, column }) }
        }
    };
    Ok(reply::json(&parsed))
}
