//! Brings the memory that an insert or a removal will change into the cache.
//!
//! A document with five pairs is in six trees and about eleven bitmaps. In a large index, the way through each of them
//! is a chain of cache misses, and waiting for one miss after the other takes most of the time. But the chains do not
//! depend on each other. So the index first follows all of them together, one step of each in turn, and their misses
//! overlap. This only reads, so it cannot change a result.

use std::hint::black_box;

use arrayvec::ArrayVec;
use roaring::RoaringBitmap;

use super::tree::{DESCENTS_MAX, Descents};
use super::{Document, IdProbe, Index};
use crate::threshold::in_tests;

/// A smaller index is mostly in the cache, so prefetching would only add work.
const DOCUMENTS_MIN: usize = in_tests(4, 1 << 16);
/// Most terms whose chains are followed together. One more descent is for the tree of all documents.
const TERMS_TOGETHER: usize = in_tests(3, DESCENTS_MAX - 1);

impl Index {
    /// Prefetches the positions of a document in all trees and bitmaps. Its terms must count it among their uses.
    pub(super) fn prefetch_positions(&self, doc: u32, document: &Document, terms: &[u32]) {
        if self.len() < DOCUMENTS_MIN {
            return;
        }
        terms.iter().for_each(|&term| self.names.terms.prefetch(term));
        let probe = IdProbe::new(document.id, &self.documents);
        let mut descents = Descents::default();
        let mut bitmaps = ArrayVec::<&RoaringBitmap, { 2 * TERMS_TOGETHER + 2 }>::new();
        descents.add(&self.by_id, &probe);
        bitmaps.push(&self.all);
        bitmaps.extend(self.by_key_count.get(usize::from(document.user)));
        for terms in terms.chunks(TERMS_TOGETHER) {
            let terms = terms.iter().map(|&term| &self.names.terms[term]);
            for term in terms.clone() {
                term.payload.prefetch();
                bitmaps.push(&self.names.keys[term.key].payload.documents);
            }
            for term in terms {
                if term.uses == 1 {
                    // The value comes or goes with this document.
                    let values = &self.names.keys[term.key].payload.values;
                    values.add_descent(term.value.as_slice(), &self.names.terms, &mut descents);
                } else {
                    term.payload.add_descent(&probe, &mut descents);
                    bitmaps.extend(term.payload.bits());
                }
            }
            descents.finish();
            // A bitmap does not show its memory, so it can only be read. In a short loop, these reads overlap too.
            for bitmap in bitmaps.drain(..) {
                black_box(bitmap.contains(doc));
            }
        }
    }
}
