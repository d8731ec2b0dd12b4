//! Uses everything that this client has promised. If something is gone, this does not compile.
#![allow(clippy::all, clippy::pedantic, unused_imports, unused_qualifications, dead_code, reason = "nobody runs this")]

use willow_client::*;

include!("../../../api/promises/rust.rs");
