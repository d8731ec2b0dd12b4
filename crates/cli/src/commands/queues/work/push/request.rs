//! The headers and the body of the request for an item.

use std::{
    collections::BTreeMap,
    time::{SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue,
    header::{ACCEPT_ENCODING, CONTENT_TYPE, USER_AGENT},
};
use serde_json::value::{RawValue, to_raw_value};
use willow_api::item::Delivery;
use willow_model::{Id, Kind};

use super::credentials::Credentials;

const AGENT: &str = concat!("willow/", env!("CARGO_PKG_VERSION"));

pub(super) fn of(
    queue: &str,
    delivery: &Delivery,
    credentials: &Credentials,
    now: SystemTime,
) -> anyhow::Result<(HeaderMap, Bytes)> {
    let (mut headers, body) = (credentials.headers(), body(queue, delivery)?);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    headers.entry(USER_AGENT).or_insert_with(|| HeaderValue::from_static(AGENT));
    if let Some(traceparent) = &delivery.traceparent {
        headers.insert("traceparent", traceparent.parse()?);
    }
    // Receivers drop a request whose id they have seen, so other data needs another one.
    let revision = delivery.revision.0.to_be_bytes();
    let id = if delivery.versioned { Id::derive(Kind::Item, Some(delivery.item), &revision) } else { delivery.item };
    let (id, timestamp) = (id.to_string(), now.duration_since(UNIX_EPOCH)?.as_secs());
    if let Some(signatures) = credentials.signatures(&id, timestamp, &body) {
        headers.insert("webhook-id", id.try_into()?);
        headers.insert("webhook-timestamp", timestamp.into());
        headers.insert("webhook-signature", signatures.try_into()?);
    }
    Ok((headers, body.into()))
}

/// The delivery without its lease token, because only the worker may settle it. The data stays exactly as it was enqueued.
fn body(queue: &str, delivery: &Delivery) -> serde_json::Result<Vec<u8>> {
    let (queue, fencing_token) = (to_raw_value(queue)?, to_raw_value(&delivery.lease_token.revision)?);
    let json = serde_json::to_string(delivery)?;
    let mut fields: BTreeMap<&str, &RawValue> = serde_json::from_str(&json)?;
    fields.remove("lease_token");
    fields.extend([("queue", &*queue), ("fencing_token", &*fencing_token)]);
    serde_json::to_vec(&fields)
}
