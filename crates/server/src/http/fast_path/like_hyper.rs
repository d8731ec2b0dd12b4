//! Compares the reading of plain requests with hyper's. The test here and the fuzz target in `fuzz/` both use this.

use std::{convert::Infallible, sync::Mutex};

use bytes::Bytes;
use http::{Request, Response, Version, request::Parts};
use http_body_util::{BodyExt as _, Empty};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;

use super::plain::{self, Reading};

/// Stands behind the plain requests. Hyper finds it only if they end for it where they end for us.
const LAST: &[u8] = b"GET /last HTTP/1.1\r\n\r\n";

/// Returns how many plain requests these bytes start with.
///
/// # Panics
/// If hyper reads one of them in another way.
pub(super) async fn compare(bytes: &[u8]) -> usize {
    let (mut rest, mut ours) = (Bytes::copy_from_slice(bytes), Vec::new());
    while let Reading::Plain(request, length) = plain::read(&rest) {
        let cut_short = plain::read(&rest.split_to(length).slice(..length - 1));
        assert!(matches!(cut_short, Reading::PartOfHead | Reading::PartOfBody), "a part is {cut_short:?}");
        let (head, body) = request.into_parts();
        ours.push(describe(&head, &body));
    }
    let count = ours.len();
    if count > 0 {
        ours.push(describe(&Request::get("/last").body(()).expect("it is valid").into_parts().0, b""));
        let plain = &bytes[..bytes.len() - rest.len()];
        assert_eq!(ours, read_with_hyper(&[plain, LAST].concat()).await, "{}", plain.escape_ascii());
    }
    count
}

async fn read_with_hyper(bytes: &[u8]) -> Vec<String> {
    let read = Mutex::new(Vec::new());
    let service = service_fn(async |request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map(http_body_util::Collected::to_bytes);
        let request = body.map_or_else(|error| error.to_string(), |body| describe(&head, &body));
        read.lock().expect("no panic").push(request);
        Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new()))
    });
    let io = TokioIo::new(tokio::io::join(bytes, tokio::io::sink()));
    // The smallest buffer that the settings allow. If hyper refuses a request, that one is missing.
    let _ended = http1::Builder::new().half_close(true).max_buf_size(8192).serve_connection(io, service).await;
    read.into_inner().expect("no panic")
}

fn describe(Parts { method, uri, version, headers, .. }: &Parts, body: &[u8]) -> String {
    assert_eq!(*version, Version::HTTP_11);
    format!("{method} {uri} {headers:?} {}", body.escape_ascii())
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

    use super::*;

    const PLAIN: &[u8] =
        b"POST /v1/locks?a=b HTTP/1.1\r\nHost: a\r\ncontent-length: 2\r\nconnection: keep-alive\r\n\r\n{}";
    /// What servers and proxies are known to read in different ways.
    const WORDS: [&[u8]; 24] = [
        b"\r\n",
        b"\n",
        b"\r",
        b" ",
        b"\t",
        b"\0",
        b"\x7f",
        b"\xff",
        b":",
        b",",
        b"+",
        b"0",
        b"2",
        b"#",
        b"%",
        b"//",
        b"\r\ncontent-length: 2",
        b"\r\nContent-Length: 3",
        b"\r\ntransfer-encoding: chunked",
        b"\r\nexpect: 100-continue",
        b"\r\nupgrade: h2c",
        b"\r\nconnection: close",
        b"\r\n folded",
        b"\r\nempty:",
    ];

    #[tokio::test]
    async fn what_is_plain_means_the_same_to_hyper() {
        let (mut random, mut found) = (StdRng::seed_from_u64(39), [0; 3]);
        for _ in 0..20_000 {
            let mut bytes = PLAIN.repeat(2);
            for _ in 0..random.random_range(1..4) {
                let line_ends: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] == b'\r').collect();
                let anywhere = random.random_range(0..bytes.len());
                let at = if random.random() { *line_ends.choose(&mut random).unwrap() } else { anywhere };
                let removed = if random.random_bool(0.3) { 1 } else { 0 };
                bytes.splice(at..at + removed, WORDS.choose(&mut random).unwrap().iter().copied());
            }
            found[compare(&bytes).await] += 1;
        }
        assert!(found.iter().all(|cases| *cases > 1000), "each result must be common: {found:?}");
    }

    #[tokio::test]
    async fn what_has_two_meanings_is_not_plain() {
        let with = |line: &str| format!("POST /v1/locks HTTP/1.1\r\ncontent-length: 2\r\n{line}\r\n{{}}");
        assert_eq!(compare(with("").as_bytes()).await, 1);
        let long = format!("long: {}\r\n", "x".repeat(8000));
        for line in
            ["content-length: 2\r\n", "Transfer-Encoding: chunked\r\n", "expect: 100-continue\r\n", "a : b\r\n", &long]
        {
            assert!(matches!(plain::read(&with(line).into()), Reading::Other), "{line}");
        }
        for length in ["+2", "2, 2", "0x2", "", "-2", "16385", "18446744073709551618"] {
            let request = with("").replace(": 2", &format!(": {length}"));
            assert!(matches!(plain::read(&request.into()), Reading::Other), "{length}");
        }
    }
}
