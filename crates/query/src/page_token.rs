//! Page tokens: opaque text that says where a page ended. Only Willow can make them.
//!
//! ```text
//! version (1 byte), query hash (16), position (postcard), MAC (16)    all in base64url without padding
//! ```
//! The hash covers the scope (the queried collection) and the query without its token and limit. So the limit may
//! change from page to page, but nothing else that affects the results or their order. The MAC is keyed BLAKE3 over
//! everything before it. A token contains ids and values, but no internal document numbers. So it means the same on
//! every node, even if a resource has moved.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use willow_model::{ValueRef, limits};

use crate::ast::{Filter, Query};
use crate::position::Position;

const VERSION: u8 = 1;
const HASH_BYTES: usize = 16;
const MAC_BYTES: usize = 16;
/// Keeps the key of the MAC apart from other uses of the same secret.
const KEY_CONTEXT: &str = "willow 2026-11-24 page token MAC v1";

/// The secret that authenticates tokens. It is the same on every node of a cluster.
pub type Secret = [u8; 32];

/// Why a page token was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PageTokenError {
    /// The text is not a page token.
    #[error("this is not a page token; pass next_page_token of the previous page unchanged")]
    Malformed,
    /// The token has another version.
    #[error("the page token was made by another version of Willow; start again from the first page")]
    Version,
    /// The token was made by another cluster, or was changed.
    #[error("the page token was not made by this cluster or was altered; start again from the first page")]
    Mac,
    /// The token belongs to another query, or to another collection.
    #[error(
        "the page token belongs to another query; repeat the query it came from (only limit may change) or start again"
    )]
    Mismatch,
    /// The query is ordered by age, and resources have moved to another partition since its first page.
    #[error(
        "values have moved between partitions since the first page, so an order by age could miss results; start again from the first page"
    )]
    Moved,
}

/// Creates and reads the page tokens of one query.
#[derive(Debug)]
pub struct PageTokens<'a> {
    secret: &'a Secret,
    order_keys: usize,
    query_hash: [u8; HASH_BYTES],
}

impl<'a> PageTokens<'a> {
    /// Page tokens for `query` on `scope`: the collection and, if it has one, the id of its parent.
    #[must_use]
    pub fn new(secret: &'a Secret, scope: &[u8], query: &Query) -> Self {
        Self { secret, order_keys: query.order_by.len(), query_hash: query_hash(scope, query) }
    }

    /// The token for a page that ended at `position`.
    #[must_use]
    pub fn seal(&self, position: &Position) -> String {
        self.seal_with(position, &())
    }

    /// The token for a page that ended at `position`, with something else that belongs to the position.
    #[must_use]
    pub fn seal_with<T: Serialize>(&self, position: &Position, more: &T) -> String {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&self.query_hash);
        let place = (position, more);
        let mut bytes = postcard::to_extend(&place, bytes).expect("a vector takes all bytes, and lengths are known");
        let mac = self.mac(&bytes);
        bytes.extend_from_slice(&mac.as_bytes()[..MAC_BYTES]);
        BASE64.encode(bytes)
    }

    /// Reads the position in a token.
    ///
    /// # Errors
    /// If the token was not made by [`PageTokens::seal`] for an equal query and scope.
    pub fn open(&self, token: &str) -> Result<Position, PageTokenError> {
        self.open_with::<()>(token).map(|(position, ())| position)
    }

    /// Reads the position in a token, and what belongs to it.
    ///
    /// # Errors
    /// If the token was not made by [`PageTokens::seal_with`] for an equal query and scope.
    pub fn open_with<T: DeserializeOwned>(&self, token: &str) -> Result<(Position, T), PageTokenError> {
        if token.len() > limits::PAGE_TOKEN_BYTES {
            return Err(PageTokenError::Malformed);
        }
        let bytes = BASE64.decode(token).map_err(|_| PageTokenError::Malformed)?;
        let (body, mac) = bytes.split_last_chunk::<MAC_BYTES>().ok_or(PageTokenError::Malformed)?;
        match body.first() {
            Some(&VERSION) => {}
            Some(_) => return Err(PageTokenError::Version),
            None => return Err(PageTokenError::Malformed),
        }
        // Zeros are appended only to use the constant-time comparison of the hash type.
        let (mut expected, mut given) = ([0; 32], [0; 32]);
        expected[..MAC_BYTES].copy_from_slice(&self.mac(body).as_bytes()[..MAC_BYTES]);
        given[..MAC_BYTES].copy_from_slice(mac);
        if blake3::Hash::from_bytes(expected) != blake3::Hash::from_bytes(given) {
            return Err(PageTokenError::Mac);
        }
        let body = body.get(1..).and_then(|body| body.split_first_chunk::<HASH_BYTES>());
        let (hash, body) = body.ok_or(PageTokenError::Malformed)?;
        if *hash != self.query_hash {
            return Err(PageTokenError::Mismatch);
        }
        let (position, more): (Position, T) = postcard::from_bytes(body).map_err(|_| PageTokenError::Malformed)?;
        let valid = position.values.len() == self.order_keys
            && position.values.iter().flatten().all(|value| ValueRef::decode(value).is_ok());
        if valid { Ok((position, more)) } else { Err(PageTokenError::Malformed) }
    }

    fn mac(&self, bytes: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(&blake3::derive_key(KEY_CONTEXT, self.secret), bytes)
    }
}

impl Query {
    /// Equal for queries that have the same conditions, in whatever order.
    #[must_use]
    pub fn hash_of_conditions(&self) -> [u8; HASH_BYTES] {
        query_hash(b"", &self.conditions())
    }
}

/// The hash uses the JSON form, which omits fields that are not set. So when a later version adds a field, page tokens
/// remain valid during the upgrade. The filter is hashed separately, because its order has no meaning, and some clients
/// write fields in random order.
fn query_hash(scope: &[u8], query: &Query) -> [u8; HASH_BYTES] {
    let filter = canonical(&query.filter);
    let mut ids = query.ids.clone();
    if let Some(ids) = &mut ids {
        ids.sort_unstable();
        ids.dedup();
    }
    let query = Query {
        filter: Filter::all(),
        ids,
        page_token: None,
        limit: limits::PAGE_LIMIT_DEFAULT,
        count: false,
        explain: false,
        ..query.clone()
    };
    let mut hasher = blake3::Hasher::new();
    for part in [scope, filter.as_bytes(), query.to_json().as_bytes()] {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    let mut hash = [0; HASH_BYTES];
    hash.copy_from_slice(&hasher.finalize().as_bytes()[..HASH_BYTES]);
    hash
}

/// The text of the filter, with the parts of every `and` and `or` sorted.
fn canonical(filter: &Filter) -> String {
    let (word, parts) = match filter {
        Filter::And(parts) => ("and", parts.as_slice()),
        Filter::Or(parts) => ("or", parts.as_slice()),
        Filter::Not(part) => ("not", std::slice::from_ref(&**part)),
        Filter::Term { .. } => return filter.to_string(),
    };
    let mut parts: Vec<String> = parts.iter().map(canonical).collect();
    parts.sort_unstable();
    format!("{word}({})", parts.join(", "))
}
