//! The public keys of issuers.
//!
//! ```text
//!  every 5 minutes ───────────────────────┐
//!  a token whose key is not known yet ────┴─► one reading at a time, and a pause between two ─► the keys of this issuer
//! ```
//! An issuer may use a new key as soon as it has published it (OpenID Connect Core 1.0, 10.1.1). So a token with an
//! unknown key waits until the keys were read again. Other tokens do not wait.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use jsonwebtoken::{
    DecodingKey,
    jwk::{Jwk, PublicKeyUse},
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::fetch::fetch;

/// The shortest time between two readings of the same keys. Anonymous clients can cause readings, and issuers have rate
/// limits.
const PAUSE: Duration = Duration::from_secs(5);

/// The keys of all issuers that publish them at a URL.
#[derive(Debug, Default)]
pub(crate) struct PublishedKeys {
    by_url: Mutex<HashMap<Box<str>, Arc<Published>>>,
    /// Counts how often keys have changed.
    changes: Arc<AtomicU64>,
}

/// The keys at one URL.
#[derive(Debug, Default)]
struct Published {
    /// `None` until they were read.
    keys: Mutex<Option<Arc<[Jwk]>>>,
    /// When the last reading started. The task that holds this lock reads the keys.
    last_reading: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl PublishedKeys {
    /// The keys at this URL, if they were read.
    pub(crate) fn get(&self, url: &str) -> Option<Arc<[Jwk]>> {
        self.by_url.lock().get(url)?.keys.lock().clone()
    }

    /// Another number whenever keys have changed.
    pub(crate) fn state(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Whether this node has tried to read the keys at this URL.
    pub(super) fn has_tried(&self, url: &str) -> bool {
        self.by_url.lock().contains_key(url)
    }

    /// Forgets all other URLs.
    pub(crate) fn keep(&self, urls: &[&str]) {
        self.by_url.lock().retain(|url, _| urls.contains(&&**url));
    }

    /// Completes when the keys at this URL were read by a task that started after this call, or when they were read for
    /// the first time.
    pub(crate) async fn read(&self, url: &str, ca: Option<PathBuf>) {
        let called = Instant::now();
        let published = Arc::clone(self.by_url.lock().entry(url.into()).or_default());
        let is_first = published.keys.lock().is_none();
        let mut last_reading = Arc::clone(&published.last_reading).lock_owned().await;
        if last_reading.is_some_and(|begun| begun > called) || is_first && published.keys.lock().is_some() {
            return;
        }
        let (url, changes) = (url.to_owned(), Arc::clone(&self.changes));
        // A task of its own, so that it continues for the others if this caller goes away.
        let reading = tokio::spawn(async move {
            if let Some(begun) = *last_reading {
                tokio::time::sleep_until(begun + PAUSE).await;
            }
            *last_reading = Some(Instant::now());
            let fetched = url.clone();
            let fetching = tokio::task::spawn_blocking(move || fetch(&fetched, ca.as_deref()));
            let read = fetching.await.map_err(|error| error.to_string()).and_then(|keys| keys);
            match read.and_then(|json| key_set(&json)) {
                Ok(new) => {
                    let mut keys = published.keys.lock();
                    if keys.as_deref() != Some(&*new) {
                        *keys = Some(new);
                        changes.fetch_add(1, Ordering::Release);
                    }
                }
                // The old keys stay in use.
                Err(error) => tracing::warn!(url, error, "could not read the keys of an issuer"),
            }
        });
        // It fails only while the server stops.
        let _read = reading.await;
    }
}

/// The keys of a JSON Web Key Set (RFC 7517) that can check signatures. Others are left out: a set may have keys of kinds that
/// this program does not know (section 5).
pub(crate) fn key_set(json: &[u8]) -> Result<Arc<[Jwk]>, String> {
    #[derive(Deserialize)]
    struct Set {
        keys: Vec<Value>,
    }
    let set: Set = serde_json::from_slice(json).map_err(|error| format!("this is not a JSON Web Key Set: {error}"))?;
    let known = set.keys.into_iter().filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
    let known = known.filter(|key| key.common.public_key_use != Some(PublicKeyUse::Encryption));
    Ok(known.filter(|key| DecodingKey::from_jwk(key).is_ok()).collect())
}
