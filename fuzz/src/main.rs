//! Looks for bytes that are a plain request on the fast path, and something else to hyper.

#![no_main]

#[path = "../../crates/server/src/http/fast_path/like_hyper.rs"]
mod like_hyper;
#[path = "../../crates/server/src/http/fast_path/plain.rs"]
mod plain;

use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_current_thread().build().expect("it needs nothing"));

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    RUNTIME.block_on(like_hyper::compare(bytes));
});
