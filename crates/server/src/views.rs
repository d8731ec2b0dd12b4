//! Responses that take more than one read: queries over all spaces, chains, event streams, forecasts and overviews.

pub(crate) mod chains;
pub(crate) mod follow;
pub(crate) mod forecasts;
pub(crate) mod other_values;
pub(crate) mod overviews;
pub(crate) mod scrape;
