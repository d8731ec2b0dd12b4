//! The trace to which a call or an item belongs, as the header `traceparent` has it (W3C Trace Context, level 1, 3.2).

use http::{HeaderMap, HeaderName};

pub(crate) const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The bytes of the four fields of version 00.
const LENGTH: usize = 55;

/// The trace of a call. A header that cannot be read does not count, as the specification demands.
pub(crate) fn of_call(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(TRACEPARENT).iter();
    match (values.next(), values.next()) {
        (Some(only), None) => only.to_str().ok().map(known_fields).filter(|text| is_valid(text)),
        _ => None,
    }
}

/// Later versions may append fields, and readers must ignore these (3.2.4).
fn known_fields(text: &str) -> &str {
    match text.split_at_checked(LENGTH) {
        Some((known, rest)) if !text.starts_with("00") && rest.starts_with('-') => known,
        _ => text,
    }
}

/// Whether this names a trace and a span in it.
pub(crate) fn is_valid(text: &str) -> bool {
    let parts: Vec<&str> = text.split('-').collect();
    let is_hex = |part: &str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let is_set = |part: &str| part.bytes().any(|byte| byte != b'0');
    match parts[..] {
        [version, trace, span, flags] => {
            [version, trace, span, flags].map(str::len) == [2, 32, 16, 2]
                && parts.iter().all(|part| is_hex(part))
                && version != "ff"
                && is_set(trace)
                && is_set(span)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_has_an_id_and_a_span() {
        const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        assert!(is_valid(TRACE));
        for wrong in [
            "",
            "00",
            &TRACE[1..],
            &format!("{TRACE}-0"),
            &TRACE.to_uppercase(),
            &TRACE.replacen("00", "ff", 1),
            &TRACE.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
            &TRACE.replace("00f067aa0ba902b7", &"0".repeat(16)),
        ] {
            assert!(!is_valid(wrong), "{wrong}");
        }
    }
}
