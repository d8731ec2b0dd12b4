//! Every kind of costly neighbour once, in small: the short form of `cargo xtask bench neighbours`.

use std::path::Path;

use willow_bench::neighbours::{Options, run};

#[test]
fn lock_calls_are_answered_beside_every_kind_of_neighbour() {
    let options = Options { resources: 2000, connections: 3, seconds: 0.05, only: None, one_server: true };
    let rows = run(Path::new(env!("CARGO_BIN_EXE_willow")), &options).expect("the run goes on to its end");
    for row in &rows {
        assert!(row.lock_calls > 0, "no lock call was answered: {row}");
        // It would measure nothing: does the benchmark still speak the server's language?
        assert_eq!(row.refused, 0, "{row}");
        assert_eq!(row.calls == 0, row.neighbour.starts_with("nobody"), "{row}");
    }
}
