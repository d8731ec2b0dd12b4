//! The one strict reading of a plain request: HTTP/1.1, a path, and a small body whose length is given once.
//!
//! Nothing is refused here. Whatever is not plain beyond doubt is left to hyper, byte for byte. So the only thing that can
//! go wrong is that something is plain here, and means something else to hyper. `like_hyper.rs` looks for this.

use std::{mem::MaybeUninit, ops::Range};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};

/// The most bytes before the body. It is less than any `max_header_bytes`.
const HEAD_BYTES: usize = 8000;
const HEADERS: usize = 40;
/// The most bytes of a body. Larger ones count against the memory for bodies while they arrive.
const BODY_BYTES: usize = 16 * 1024;

/// What some bytes start with.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is matched at once; most are requests")]
pub(super) enum Reading {
    /// A plain request of so many bytes.
    Plain(Request<Bytes>, usize),
    /// A part of a head.
    PartOfHead,
    /// A plain head, but not all of its body.
    PartOfBody,
    /// Something else.
    Other,
}

/// Reads the first request in these bytes. It shares their memory.
pub(super) fn read(bytes: &Bytes) -> Reading {
    match head(bytes) {
        Ok((_, body)) if body.len() > BODY_BYTES => Reading::Other,
        Ok((_, body)) if bytes.len() < body.end => Reading::PartOfBody,
        Ok((request, Range { start, end })) => Reading::Plain(request.map(|()| bytes.slice(start..end)), end),
        Err(NoHead::Partial) => Reading::PartOfHead,
        Err(NoHead::Other) => Reading::Other,
    }
}

/// Why some bytes do not start with a plain head.
pub(super) enum NoHead {
    Partial,
    Other,
}

/// Reads a plain head, and says where its body is, whatever its size.
#[inline]
pub(super) fn head(bytes: &Bytes) -> Result<(Request<()>, Range<usize>), NoHead> {
    let mut header_slots = [const { MaybeUninit::uninit() }; HEADERS];
    let mut parsed = httparse::Request::new(&mut []);
    let head_bytes = match parsed.parse_with_uninit_headers(&bytes[..bytes.len().min(HEAD_BYTES)], &mut header_slots) {
        Ok(httparse::Status::Complete(head_bytes)) => head_bytes,
        Ok(httparse::Status::Partial) if bytes.len() < HEAD_BYTES => return Err(NoHead::Partial),
        _ => return Err(NoHead::Other),
    };
    let (Some((method, uri)), Some((headers, body_bytes))) =
        (first_line(&parsed, bytes), headers(parsed.headers, bytes))
    else {
        return Err(NoHead::Other);
    };
    let mut request = Request::new(());
    (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) = (method, uri, headers);
    Ok((request, head_bytes..head_bytes + body_bytes))
}

fn first_line(parsed: &httparse::Request<'_, '_>, bytes: &Bytes) -> Option<(Method, Uri)> {
    let method = match parsed.method? {
        "POST" => Method::POST,
        "GET" => Method::GET,
        "PUT" => Method::PUT,
        "PATCH" => Method::PATCH,
        "DELETE" => Method::DELETE,
        _ => return None,
    };
    let path = parsed.path.filter(|path| path.starts_with('/') && parsed.version == Some(1))?;
    Some((method, Uri::from_maybe_shared(bytes.slice_ref(path.as_bytes())).ok()?))
}

/// The headers, and the length of the body.
fn headers(parsed: &[httparse::Header<'_>], bytes: &Bytes) -> Option<(HeaderMap, usize)> {
    let (mut headers, mut body_bytes) = (HeaderMap::with_capacity(parsed.len()), None);
    for httparse::Header { name, value } in parsed {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        let is_plain = match name {
            header::CONTENT_LENGTH => body_bytes.replace(length(value)?).is_none(),
            header::CONNECTION => value.eq_ignore_ascii_case(b"keep-alive"),
            header::TRANSFER_ENCODING | header::UPGRADE | header::EXPECT => false,
            _ => true,
        };
        if !is_plain {
            return None;
        }
        headers.append(name, HeaderValue::from_maybe_shared(bytes.slice_ref(value)).ok()?);
    }
    Some((headers, body_bytes.unwrap_or(0)))
}

/// Only digits count: no sign, and no list.
fn length(text: &[u8]) -> Option<usize> {
    let is_number = (1..=9).contains(&text.len()) && text.iter().all(u8::is_ascii_digit);
    is_number.then(|| text.iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0')))
}
