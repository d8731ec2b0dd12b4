//! Makes an item of a row.

use std::time::{Duration, SystemTime};

use willow_api::item::{ItemSource, NewItem, SentItem};

use crate::lanes::Candidate;

/// No queue has a name of nearly this length, and a much longer one would not fit into a URL.
const QUEUE_BYTES: usize = 512;

/// What a program has written into a row.
#[derive(Debug)]
pub(crate) struct Content {
    /// `None` if it cannot be the name of a queue.
    pub(crate) queue: Option<String>,
    /// The item without its source, or why there is none.
    pub(crate) item: Result<Box<NewItem>, String>,
}

impl Content {
    /// From the columns as text.
    pub(crate) fn new(queue: &[u8], key_values: &[u8], data: Option<&[u8]>, options: Option<&[u8]>) -> Self {
        match text("queue", queue) {
            Ok(queue) if queue.len() <= QUEUE_BYTES => {
                Self { queue: Some(queue.to_owned()), item: item(key_values, data, options) }
            }
            Ok(_) => Self::unreadable("the name of its queue is too long".to_owned()),
            Err(reason) => Self::unreadable(reason),
        }
    }

    /// Only the name of the queue.
    pub(crate) fn without_item(self) -> Self {
        Self { item: Err(String::new()), ..self }
    }

    pub(crate) fn unreadable(reason: String) -> Self {
        Self { queue: None, item: Err(reason) }
    }
}

fn text<'a>(column: &str, bytes: &'a [u8]) -> Result<&'a str, String> {
    str::from_utf8(bytes).map_err(|error| {
        let at = error.valid_up_to();
        format!("its column `{column}` is not UTF-8: it has the byte {:#04x} at offset {at}", bytes[at])
    })
}

fn item(key_values: &[u8], data: Option<&[u8]>, options: Option<&[u8]>) -> Result<Box<NewItem>, String> {
    let mut json = format!("{{\"key_values\": {}", text("key_values", key_values)?);
    if let Some(data) = data {
        json += &format!(", \"data\": {}", text("data", data)?);
    }
    // The database writes an object as `{"a": 1}`.
    match text("options", options.unwrap_or(b"{}"))?.strip_prefix('{') {
        Some("}") => json += "}",
        Some(options) => json += &format!(", {options}"),
        None => return Err("its column `options` is not an object".to_owned()),
    }
    let item: Box<NewItem> = serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_str(&json))
        .map_err(|error| error.to_string().split(" at line ").next().unwrap_or_default().to_owned())?;
    // `with_source` would replace them.
    if item.source_id.is_some() || item.source_created_at.is_some() {
        return Err("the relay sets `source_id` and `source_created_at` itself; remove them from `options`, and use \
                    `idempotency_key` or the column `created_at` instead"
            .to_owned());
    }
    Ok(item)
}

/// What identifies a row in flight to its queue. A restored or copied database can give the same position and the same id to another
/// row, but hardly in the same microsecond.
pub(crate) fn sent_item(source_name: &str, row: &Candidate) -> SentItem {
    SentItem {
        name: source_name.to_owned(),
        position: row.position.unwrap_or_default().unsigned_abs(),
        id: Some(format!("{}/{}", row.id, row.created_us)),
    }
}

/// The item with its row as its source.
pub(crate) fn with_source(item: NewItem, source_name: &str, row: &Candidate) -> NewItem {
    let SentItem { name, position, id } = sent_item(source_name, row);
    let created_at = SystemTime::UNIX_EPOCH + Duration::from_micros(row.created_us.unsigned_abs());
    NewItem {
        source: Some(ItemSource { name, position }),
        source_id: id,
        source_created_at: Some(humantime::format_rfc3339_millis(created_at).to_string()),
        ..item
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(data: &[u8], options: Option<&str>) -> Result<Box<NewItem>, String> {
        Content::new(b"mail", br#"{"user": "ann"}"#, Some(data), options.map(str::as_bytes)).item
    }

    #[test]
    fn a_row_becomes_an_item_with_its_options() {
        for options in [None, Some("{}")] {
            assert_eq!(read(b"1", options).unwrap().priority, None);
        }
        let item = read(br#"{"to": "ann@example.com"}"#, Some(r#"{"priority": 5, "delay_ms": 100}"#)).unwrap();
        assert_eq!((item.priority, item.delay_ms), (Some(5), Some(100)));
        assert_eq!(item.data.unwrap().get(), r#"{"to": "ann@example.com"}"#);
    }

    #[test]
    fn options_that_the_relay_would_replace_are_refused() {
        for options in [r#"{"source_id": "order-1"}"#, r#"{"source_created_at": "2026-12-24T08:00:00Z"}"#] {
            let error = read(b"1", Some(options)).unwrap_err();
            assert!(error.contains("remove them from `options`"), "{error}");
        }
    }

    #[test]
    fn a_bad_row_says_what_is_wrong() {
        let error = read(b"1", Some(r#"{"prio": 5}"#)).unwrap_err();
        assert!(error.starts_with("prio: unknown field `prio`") && !error.contains("line"), "{error}");
        let error = read(b"\"caf\xe9\"", None).unwrap_err();
        assert_eq!(error, "its column `data` is not UTF-8: it has the byte 0xe9 at offset 4");
    }
}
