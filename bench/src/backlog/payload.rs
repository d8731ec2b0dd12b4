//! Distinct, incompressible payloads. Each is derived from its number, so the benchmark does not have to keep them.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};

/// The payloads of a run, and which of them were delivered.
pub(super) struct Payloads {
    item_bytes: usize,
    is_delivered: Vec<AtomicBool>,
}

impl Payloads {
    /// `item_bytes` is a multiple of 8.
    pub(super) fn new(items: u64, item_bytes: u64) -> Self {
        Self { item_bytes: item_bytes as usize, is_delivered: (0..items).map(|_| AtomicBool::new(false)).collect() }
    }

    /// The number in 8 bytes, followed by a part of the SplitMix64 sequence that no other payload has.
    pub(super) fn generate(&self, number: u64) -> Vec<u8> {
        let words = self.item_bytes as u64 / 8;
        let mut payload = Vec::with_capacity(self.item_bytes);
        payload.extend_from_slice(&number.to_le_bytes());
        for word in 1..words {
            payload.extend_from_slice(&split_mix(number * words + word).to_le_bytes());
        }
        payload
    }

    /// Records a delivery. Fails unless the payload is intact, and delivered for the first time.
    pub(super) fn verify(&self, payload: &[u8]) -> anyhow::Result<()> {
        let number = u64::from_le_bytes(*payload.first_chunk().context("a payload is truncated")?);
        let is_delivered = self.is_delivered.get(number as usize).context("a payload was never enqueued")?;
        ensure!(payload == self.generate(number), "payload {number} differs from what was enqueued");
        ensure!(!is_delivered.swap(true, Ordering::Relaxed), "payload {number} was delivered twice");
        Ok(())
    }
}

/// The output at this position. See Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators", 2014.
fn split_mix(position: u64) -> u64 {
    let mut bits = position.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_intact_delivery_passes() {
        let payloads = Payloads::new(2, 1024);
        let error = |payload: &[u8]| payloads.verify(payload).unwrap_err().to_string();
        let intact = payloads.generate(1);
        let mut changed = intact.clone();
        changed[1023] ^= 1;

        assert_eq!(error(&changed), "payload 1 differs from what was enqueued");
        assert_eq!(error(&intact[..1016]), "payload 1 differs from what was enqueued");
        assert_eq!(error(&[]), "a payload is truncated");
        assert_eq!(error(&payloads.generate(2)), "a payload was never enqueued");
        payloads.verify(&intact).unwrap();
        assert_eq!(error(&intact), "payload 1 was delivered twice");
    }
}
