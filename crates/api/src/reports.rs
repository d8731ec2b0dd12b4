//! Read-only reports: histories, facets, forecasts and the overview of a space.
//! The root of the crate exports these modules.

pub mod cause;
pub mod facets;
pub mod forecast;
pub mod history;
pub mod lock_history;
pub mod overview;
