//! The head of a response in HTTP/1.1, as hyper writes it.

use std::{
    cell::RefCell,
    time::{SystemTime, UNIX_EPOCH},
};

use axum::response::Response;

/// Adds the head of a response whose body has so many bytes. If it `is_last`, it says that the connection ends.
pub(super) fn write(response: &Response, body_bytes: u64, is_last: bool, output: &mut Vec<u8>) {
    let status = response.status();
    let mut add = |parts: &[&[u8]]| parts.iter().for_each(|part| output.extend_from_slice(part));
    if status == http::StatusCode::OK {
        add(&[b"HTTP/1.1 200 OK\r\n"]);
    } else {
        let reason = status.canonical_reason().unwrap_or("<none>");
        add(&[b"HTTP/1.1 ", status.as_str().as_bytes(), b" ", reason.as_bytes(), b"\r\n"]);
    }
    for (name, value) in response.headers() {
        add(&[name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"]);
    }
    if is_last {
        add(&[b"connection: close\r\n"]);
    }
    add(&[b"content-length: ", itoa::Buffer::new().format(body_bytes).as_bytes()]);
    END.with_borrow_mut(|(second, end)| {
        let now = SystemTime::now();
        let this_second = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if *second != this_second {
            (*second, *end) = (this_second, format!("\r\ndate: {}\r\n\r\n", httpdate::fmt_http_date(now)));
        }
        add(&[end.as_bytes()]);
    });
}

thread_local! {
    /// A second since 1970, and the end of all heads in this second.
    static END: RefCell<(u64, String)> = const { RefCell::new((u64::MAX, String::new())) };
}
