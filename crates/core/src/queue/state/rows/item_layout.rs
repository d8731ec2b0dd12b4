//! How the row of an item is stored. In memory, its [rare fields](super::rare) are apart from the others.

use std::{borrow::Cow, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use willow_model::{Id, Revision};

use super::{Channel, ContentType, Held, Item, ItemNotes, RareFields, State};
use crate::{
    table::Slot,
    types::{
        item::{Data, ItemOptions},
        payload::PayloadRef,
    },
};

#[derive(Serialize, Deserialize)]
#[serde(rename = "Item")]
struct Stored<'a> {
    id: Id,
    channel: Slot<Channel>,
    attempts: u32,
    sequence: Revision,
    position: i64,
    revision: Revision,
    enqueued_ms: u64,
    expires_ms: Option<u64>,
    expired: bool,
    state: Cow<'a, State>,
    data: Cow<'a, Data>,
    content_type: Cow<'a, ContentType>,
    options: Cow<'a, Arc<ItemOptions>>,
    reason: Cow<'a, Option<Box<str>>>,
    #[serde(rename = "+4 trace")]
    trace: Cow<'a, Option<Arc<str>>>,
    #[serde(rename = "+5 after")]
    after: Cow<'a, Option<Box<Held>>>,
    #[serde(rename = "+9 is_oversized")]
    is_oversized: bool,
    #[serde(rename = "+10 expired_leases")]
    expired_leases: u8,
    #[serde(rename = "+13 payload")]
    payload: Cow<'a, Option<Box<PayloadRef>>>,
    #[serde(rename = "+14 notes")]
    notes: Cow<'a, Option<Box<ItemNotes>>>,
}

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = Stored {
            id: self.id,
            channel: self.channel,
            attempts: self.attempts,
            sequence: self.sequence,
            position: self.position,
            revision: self.revision,
            enqueued_ms: self.enqueued_ms,
            expires_ms: self.rare.expires_ms,
            expired: self.expired,
            state: Cow::Borrowed(&self.state),
            data: Cow::Borrowed(&self.data),
            content_type: Cow::Borrowed(&self.content_type),
            options: Cow::Borrowed(&self.options),
            reason: Cow::Borrowed(&self.rare.reason),
            trace: Cow::Borrowed(&self.rare.trace),
            after: Cow::Borrowed(&self.rare.after),
            is_oversized: self.is_oversized,
            expired_leases: self.expired_leases,
            payload: Cow::Borrowed(&self.payload),
            notes: Cow::Borrowed(&self.rare.notes),
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Stored::deserialize(deserializer)?;
        let rare = RareFields {
            expires_ms: stored.expires_ms,
            reason: stored.reason.into_owned(),
            trace: stored.trace.into_owned(),
            after: stored.after.into_owned(),
            notes: stored.notes.into_owned(),
        };
        Ok(Self {
            id: stored.id,
            channel: stored.channel,
            attempts: stored.attempts,
            sequence: stored.sequence,
            position: stored.position,
            revision: stored.revision,
            enqueued_ms: stored.enqueued_ms,
            expired: stored.expired,
            state: stored.state.into_owned(),
            data: stored.data.into_owned(),
            content_type: stored.content_type.into_owned(),
            options: stored.options.into_owned(),
            is_oversized: stored.is_oversized,
            expired_leases: stored.expired_leases,
            payload: stored.payload.into_owned(),
            rare: rare.into(),
        })
    }
}
