//! The data for each document, in one cache line.

use std::cmp::Ordering;

use super::tree::Probe;
use crate::collections::slab::Slab;

/// Id and terms of a document, in 64 bytes. So for most documents, testing a filter needs one memory access.
#[derive(Debug, Clone, Copy, Default)]
#[repr(align(64))]
pub(crate) struct Document {
    pub(crate) id: u128,
    /// The terms, or the overflow slot that contains them if there are more.
    pub(crate) terms: [u32; Self::INLINE],
    /// The low byte of each term's key.
    tags: [u8; Self::INLINE],
    /// Total number of terms.
    pub(crate) len: u8,
    /// Number of terms from the document's own key values. The others are extra terms.
    pub(crate) own: u8,
    /// Number of terms with a user's key.
    pub(crate) user: u8,
}

impl Document {
    pub(crate) const INLINE: usize = 9;
    pub(crate) const TERMS_MAX: usize = u8::MAX as usize;

    pub(crate) fn new(id: u128) -> Self {
        Self { id, ..Self::default() }
    }

    /// The terms, or the overflow slot that contains them.
    #[inline]
    pub(crate) fn inline_terms(&self) -> Result<&[u32], u32> {
        self.terms.get(..usize::from(self.len)).ok_or(self.terms[0])
    }

    pub(crate) const fn set(&mut self, at: usize, term: u32, key: u32) {
        self.terms[at] = term;
        self.tags[at] = key as u8;
    }

    /// Positions of inline terms that may have this key.
    #[inline]
    pub(crate) fn candidates(&self, key: u32) -> impl Iterator<Item = usize> + '_ {
        let tags = &self.tags[..usize::from(self.len).min(Self::INLINE)];
        tags.iter().enumerate().filter(move |&(_, &tag)| tag == key as u8).map(|(at, _)| at)
    }
}

/// A document's position in id order.
pub(crate) struct IdProbe<'a> {
    id: u128,
    documents: &'a Slab<Document>,
}

impl<'a> IdProbe<'a> {
    pub(crate) const fn new(id: u128, documents: &'a Slab<Document>) -> Self {
        Self { id, documents }
    }
}

impl Probe for IdProbe<'_> {
    const EVEN: bool = true;

    #[inline]
    fn word(&self) -> u64 {
        (self.id >> 64) as u64
    }
    #[inline]
    fn tie(&self, item: u32) -> Ordering {
        self.id.cmp(&self.documents[item].id)
    }
}
