//! Remembers the newest restored cluster that has responded, so that older ones refuse this client: see `clients/POLICY.md`.

use http::HeaderValue;
use parking_lot::RwLock;

/// The length of a cluster id, and of its first part, which all restores of a cluster share.
const ID_BYTES: usize = 36;
const FAMILY_BYTES: usize = 13;

/// The value of the header `Willow-Cluster`. All servers of a client share it.
#[derive(Debug, Default)]
pub(crate) struct Lineage(RwLock<Option<HeaderValue>>);

impl Lineage {
    pub(crate) fn newest(&self) -> Option<HeaderValue> {
        self.0.read().clone()
    }

    /// Takes the header of a response, unless that comes from an earlier restore.
    pub(crate) fn note(&self, header: Option<&HeaderValue>) {
        let Some(id) = header.map(HeaderValue::as_bytes).filter(|id| id.len() == ID_BYTES) else { return };
        let is_newer = |known: &Option<HeaderValue>| {
            known
                .as_ref()
                .is_none_or(|known| id > known.as_bytes() || !known.as_bytes().starts_with(&id[..FAMILY_BYTES]))
        };
        if is_newer(&self.0.read()) {
            let mut known = self.0.write();
            if is_newer(&known) {
                // A copy, because the header keeps the buffer of its connection alive.
                *known = HeaderValue::from_bytes(id).ok();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_restore_or_another_family_is_taken() {
        let lineage = Lineage::default();
        let [first, second, stranger] = ["bbbbbbbb-bbbb-1000", "bbbbbbbb-bbbb-2000", "aaaaaaaa-aaaa-0000"]
            .map(|start| HeaderValue::try_from(format!("{start}-0000-000000000000")).unwrap());
        let short = HeaderValue::from_static("z");
        for (header, newest) in [
            (Some(&first), &first),
            (Some(&second), &second),
            (Some(&first), &second),
            (None, &second),
            (Some(&short), &second),
            (Some(&stranger), &stranger),
        ] {
            lineage.note(header);
            assert_eq!(lineage.newest().as_ref(), Some(newest), "{header:?}");
        }
    }
}
