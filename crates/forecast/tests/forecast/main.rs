//! Forecasts against a world in virtual time.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[allow(dead_code, reason = "the benchmark uses all of it")]
mod score;
mod what_if;
mod when;
mod world;
