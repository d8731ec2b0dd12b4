//! Runs the fuzz target in `fuzz/` with libFuzzer.

use anyhow::Context as _;
use xshell::{Shell, cmd};

/// Lets libFuzzer see which branches an input takes, and with what it is compared.
const FLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

/// The first inputs.
const SEEDS: [&str; 3] = [
    "POST /v1/locks HTTP/1.1\r\nhost: a\r\ncontent-length: 2\r\n\r\n{}GET /livez?a=b HTTP/1.1\r\n\r\n",
    "PUT /a HTTP/1.1\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
    "DELETE /a HTTP/1.1\r\nexpect: 100-continue\r\nupgrade: h2c\r\nconnection: close\r\n\r\n",
];

pub(crate) fn run(sh: &Shell, seconds: u32) -> anyhow::Result<()> {
    // So it tests the versions of hyper and httparse that the server has.
    sh.copy_file("Cargo.lock", "fuzz/Cargo.lock")?;
    let inputs = sh.create_dir("target/fuzz/inputs")?;
    for (number, seed) in SEEDS.iter().enumerate() {
        sh.write_file(inputs.join(format!("seed-{number}")), seed)?;
    }
    // If the target is named, build scripts do not get the flags.
    let build = ["--manifest-path", "fuzz/Cargo.toml", "--target-dir", "target/fuzz", "--target", "host-tuple"];
    let time = format!("-max_total_time={seconds}");
    cmd!(sh, "cargo run {build...} -- {inputs} {time} -max_len=9000 -artifact_prefix=target/fuzz/")
        .env("RUSTFLAGS", FLAGS)
        .run()
        .context(
            "the fuzz target has failed; if it has found something, its output above names the file with the input",
        )
}
