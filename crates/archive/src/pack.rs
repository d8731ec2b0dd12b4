//! Collects blobs into a pack, because each request to S3 has a price and a latency.

use std::mem::take;

use crate::{
    Error, Id,
    codec::Codec,
    format::{Frame, PackIndex, PackRef, encode},
};

/// A pack is uploaded when its blobs have this many bytes. In tests, there is little data.
pub(crate) const PACK_BYTES: u64 = if cfg!(test) { 256 << 10 } else { 8 << 20 };
/// Larger frames compress better, but a reader must fetch a whole frame for one blob.
const FRAME_BYTES: usize = if cfg!(test) { 16 << 10 } else { 128 << 10 };

/// A pack that is not uploaded yet.
#[derive(Default)]
pub(crate) struct PackBuilder {
    sealed: Vec<u8>,
    index: PackIndex,
    /// The frame that is not sealed yet, and its blobs.
    frame: Vec<u8>,
    blobs: Vec<(Id, u32)>,
    plain_bytes: u64,
}

/// Without the data.
impl std::fmt::Debug for PackBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PackBuilder({} bytes)", self.plain_bytes)
    }
}

impl PackBuilder {
    pub(crate) fn add(&mut self, codec: &Codec, id: Id, blob: &[u8]) -> Result<(), Error> {
        self.frame.extend_from_slice(blob);
        self.blobs.push((id, length(blob)));
        self.plain_bytes += blob.len() as u64;
        if self.frame.len() >= FRAME_BYTES { self.seal_frame(codec) } else { Ok(()) }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.plain_bytes >= PACK_BYTES
    }

    pub(crate) fn finish(mut self, codec: &Codec, name: String) -> Result<(PackRef, Vec<u8>), Error> {
        if !self.blobs.is_empty() {
            self.seal_frame(codec)?;
        }
        let index_offset = self.sealed.len() as u64;
        self.sealed.extend(encode(codec, &self.index)?);
        Ok((PackRef { name, index_offset, bytes: self.sealed.len() as u64 }, self.sealed))
    }

    fn seal_frame(&mut self, codec: &Codec) -> Result<(), Error> {
        let sealed = codec.seal(&self.frame)?;
        self.frame.clear();
        self.index.frames.push(Frame { sealed_bytes: length(&sealed), blobs: take(&mut self.blobs) });
        self.sealed.extend(sealed);
        Ok(())
    }
}

pub(crate) fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("records and blobs are far below 4 GiB")
}
