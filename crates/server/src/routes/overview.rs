//! The state of a space, at a glance.

use super::ReadParams;
use crate::{
    access::{Allowed, Nothing},
    extract::Parameters,
    reply::{self, HandlerResult},
    views::overviews,
};

pub(crate) async fn get_overview(app: Allowed<Nothing>, Parameters(params): Parameters<ReadParams>) -> HandlerResult {
    Ok(reply::json(&overviews::get(&app, params.consistency).await?))
}
