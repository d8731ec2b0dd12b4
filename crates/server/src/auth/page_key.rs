//! Encrypts page tokens. A token shows the last resource that a search has looked at. Callers who may see only some resources
//! could find hidden ones in it.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use willow_api::{ErrorCode, Problem};
use willow_core::RequestId;

use crate::reply::Failure;

/// The key. All nodes of the cluster have the same.
pub(crate) struct PageKey {
    key: LessSafeKey,
    /// For what else is derived from the secret.
    secret: [u8; 32],
}

impl PageKey {
    /// Derives the key from the secret of page tokens.
    pub(crate) fn new(secret: &[u8; 32]) -> Self {
        let key = blake3::derive_key("willow 2026-12-20 page token encryption v1", secret);
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key).expect("the key has the right length");
        let secret = blake3::derive_key("willow 2026-12-20 access tokens by request v1", secret);
        Self { key: LessSafeKey::new(key), secret }
    }

    /// Random bits that are always the same for the same request within a period. Clients cannot guess them.
    pub(crate) fn derive(&self, request: &RequestId, period: u64) -> [u8; 32] {
        let request = postcard::to_stdvec(&(request, period)).expect("a request id has no unsupported types");
        *blake3::keyed_hash(&self.secret, &request).as_bytes()
    }

    /// Encrypts a token. The nonce is random: 96 bits are enough for billions of tokens.
    pub(crate) fn hide(&self, token: &str) -> String {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut bytes = token.as_bytes().to_vec();
        let tag = self.key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes);
        let tag = tag.expect("a token is short");
        BASE64.encode([&nonce[..], &bytes, tag.as_ref()].concat())
    }

    /// Decrypts a token.
    pub(crate) fn show(&self, token: &str) -> Result<String, Failure> {
        let opened = || {
            let mut bytes = BASE64.decode(token).ok()?;
            let nonce: [u8; NONCE_LEN] = bytes.get(..NONCE_LEN)?.try_into().ok()?;
            let opened =
                self.key.open_in_place(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes[NONCE_LEN..]);
            String::from_utf8(opened.ok()?.to_vec()).ok()
        };
        opened().ok_or_else(|| {
            let detail = "this page token was not made for you; start again from the first page";
            Problem::new(ErrorCode::PageTokenMismatch, detail).at("page_token").into()
        })
    }
}

impl std::fmt::Debug for PageKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PageKey")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_reads_back_only_with_its_key() {
        let (key, other) = (PageKey::new(&[1; 32]), PageKey::new(&[2; 32]));
        let hidden = key.hide("token");
        assert_eq!(key.show(&hidden).unwrap(), "token");
        assert_ne!(hidden, key.hide("token"), "two tokens for the same place do not look the same");
        for bad in ["", "token", &hidden[1..], &other.hide("token")] {
            assert_eq!(key.show(bad).unwrap_err().0.code, ErrorCode::PageTokenMismatch, "{bad}");
        }
    }
}
