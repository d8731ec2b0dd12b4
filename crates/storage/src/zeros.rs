//! Pads buffers with zeros.

static ZEROS: [u8; 4096] = [0; 4096];

/// Appends zeros until `bytes` has at least this length.
///
/// Without optimization, [`Vec::resize`] writes one byte at a time, which would dominate the run time of tests.
pub(crate) fn pad(bytes: &mut Vec<u8>, len: usize) {
    bytes.reserve(len.saturating_sub(bytes.len()));
    while bytes.len() < len {
        bytes.extend_from_slice(&ZEROS[..ZEROS.len().min(len - bytes.len())]);
    }
}
