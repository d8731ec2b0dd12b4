//! Forecasts against a world in virtual time.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod score;
mod what_if;
mod when;
mod world;
