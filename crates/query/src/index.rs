//! The index of one collection: which documents carry which pairs, in which order.
//!
//! ```text
//! document ── id, terms ─────────────┐            key ── name, documents with it (bitmap)
//!   (a slot of the caller's table)   │             └── values: tree of terms by encoded value
//! by id: tree of documents           └──► term ── key, encoded value
//! by number of user keys: bitmaps           └── posting: documents by id (+ bitmap when many)
//! ```
//! A *term* is one key with one value. A key's tree of terms, each with its documents
//! in id order, is the ordered index on (value, id) that serves equality, ranges,
//! prefixes and sorting alike. Nothing is kept per document but its id and terms.
//!
//! In a large index, a change mostly waits for memory. So it first lets the cache misses
//! of all its trees and bitmaps overlap: see `prefetch`.
//!
//! Numbers of keys and terms depend on what was inserted and removed before; answers
//! never do.

mod document;
mod matched;
mod posting;
mod prefetch;
mod tree;
mod values;

use std::collections::BTreeSet;

use roaring::RoaringBitmap;
use willow_model::{Id, Key, KeyValues, ValueRef, fields::field, is_reserved, limits, visits};

pub(crate) use document::{Document, IdProbe};
pub use matched::Matched;
pub(crate) use posting::Posting;
pub(crate) use tree::{Cursor, Entry, Probe, Tree};
use values::Values;

use crate::{ast::Query, collections::interner::Interner, collections::slab::Slab, trie::TermTrie};

/// Most keys of a query that [`Index::unknown_keys`] looks up. With a restriction, each may take as long as 20,000
/// documents.
const KEYS_LOOKED_UP: usize = 8;

/// Settings of an [`Index`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Whether to keep a trie of the documents' key values as patterns. Then `matching` need not look at patterns that
    /// cannot match.
    pub reverse: bool,
    /// Seed for the hashes of keys and values. With a secret seed, users cannot choose values that collide. It never
    /// affects results.
    pub hash_seed: u64,
}

/// An index; see the module.
#[derive(Debug)]
pub struct Index {
    pub(crate) documents: Slab<Document>,
    /// The terms of documents that have more than fit into a [`Document`].
    overflow: Slab<Box<[u32]>>,
    pub(crate) by_id: Tree,
    pub(crate) all: RoaringBitmap,
    /// Documents by their number of user pairs. Empty if there are no documents.
    pub(crate) by_key_count: Vec<RoaringBitmap>,
    pub(crate) names: Interner<KeyDocuments, Posting>,
    pub(crate) patterns: Option<TermTrie>,
    /// Total bytes of the postings and value trees.
    postings_bytes: usize,
    overflow_bytes: usize,
    scratch: Vec<u8>,
}

/// The data for each key.
#[derive(Debug, Default)]
pub(crate) struct KeyDocuments {
    /// The key's terms by value.
    pub(crate) values: Values,
    /// The documents with the key.
    pub(crate) documents: RoaringBitmap,
    pub(crate) len: u32,
}

impl Index {
    /// An empty index.
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self {
            documents: Slab::default(),
            overflow: Slab::default(),
            by_id: Tree::new(),
            all: RoaringBitmap::new(),
            by_key_count: Vec::new(),
            names: Interner::new(options.hash_seed),
            patterns: options.reverse.then(TermTrie::default),
            postings_bytes: 0,
            overflow_bytes: 0,
            scratch: Vec::new(),
        }
    }

    /// The number of documents.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.documents.len()
    }

    /// Whether the index is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the index contains `doc`.
    #[must_use]
    pub fn contains(&self, doc: u32) -> bool {
        self.documents.get(doc).is_some()
    }

    /// The id of a document.
    #[must_use]
    pub fn id(&self, doc: u32) -> Option<Id> {
        self.documents.get(doc).map(|document| Id::from_u128(document.id))
    }

    /// Allocated bytes. Trees, tables and values are counted; bitmaps and allocator overhead are estimated.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let bitmaps = bitmap_bytes(&self.all) + self.by_key_count.iter().map(bitmap_bytes).sum::<usize>();
        let patterns = self.patterns.as_ref().map_or(0, TermTrie::memory_bytes);
        self.documents.memory_bytes()
            + self.overflow.memory_bytes()
            + self.overflow_bytes
            + self.by_id.memory_bytes()
            + self.names.memory_bytes()
            + self.postings_bytes
            + bitmaps
            + patterns
    }

    /// Adds a document in the caller's slot `doc`. Replaces the document in that slot, if there is one.
    ///
    /// `extra` are pairs that Willow adds. Queries can use them like the others, but they do not count as keys, and
    /// `matching` ignores them. An extra pair is ignored if its key is already in `pairs`.
    pub fn insert(&mut self, doc: u32, id: Id, pairs: &KeyValues, extra: &[(&str, ValueRef<'_>)]) {
        self.remove(doc);
        let mut document = Document::new(id.to_u128());
        self.documents.put(doc, document);
        let mut terms = Vec::with_capacity(16);
        let own = pairs.encoded_pairs().inspect(|(key, _)| document.user += u8::from(!is_reserved(key)));
        self.names.intern_pairs(own, &mut terms);
        document.own = terms.len() as u8;
        for &(key, value) in extra {
            if terms.len() < Document::TERMS_MAX && !terms.iter().any(|&term| self.key_is(term, key)) {
                self.scratch.clear();
                value.encode_into(&mut self.scratch);
                let key = self.names.intern_key(key);
                terms.push(self.names.intern_term(key, &self.scratch));
            }
        }
        self.prefetch_positions(doc, &document, &terms);
        for &term in &terms {
            self.add_pair(doc, document.id, term);
        }
        visits::note(1 + terms.len());
        self.store_terms(doc, &mut document, &terms);
        self.by_id.insert(&IdProbe::new(document.id, &self.documents), doc);
        self.all.insert(doc);
        if self.by_key_count.is_empty() {
            self.by_key_count.resize(limits::PAIRS + 1, RoaringBitmap::new());
        }
        if let Some(count) = self.by_key_count.get_mut(usize::from(document.user)) {
            count.insert(doc);
        }
        if let Some(patterns) = &mut self.patterns {
            patterns.insert(doc, &terms[..usize::from(document.own)], &self.names);
        }
    }

    /// Removes a document, if it exists.
    pub fn remove(&mut self, doc: u32) {
        self.documents.prefetch(doc);
        let Some(&document) = self.documents.get(doc) else {
            return;
        };
        let terms: Vec<u32> = self.terms_of(&document).to_vec();
        visits::note(1 + terms.len());
        self.prefetch_positions(doc, &document, &terms);
        if let Some(patterns) = &mut self.patterns {
            patterns.remove(doc);
        }
        for term in terms {
            self.remove_pair(doc, document.id, term);
        }
        self.by_id.remove(&IdProbe::new(document.id, &self.documents));
        self.all.remove(doc);
        if let Some(count) = self.by_key_count.get_mut(usize::from(document.user)) {
            count.remove(doc);
        }
        self.drop_overflow(&document);
        self.documents.take(doc);
        if self.is_empty() {
            self.by_key_count = Vec::new();
        }
    }

    /// Sets, changes or (with `None`) removes one extra pair of a document. Only this pair is indexed again. Has no
    /// effect if the key belongs to the document's own pairs.
    pub fn set_extra(&mut self, doc: u32, key: &str, value: Option<ValueRef<'_>>) {
        let Some(&document) = self.documents.get(doc) else {
            return;
        };
        let mut terms = self.terms_of(&document).to_vec();
        let at = terms.iter().position(|&term| self.key_is(term, key));
        if at.is_some_and(|at| at < usize::from(document.own)) {
            return;
        }
        let mut bytes = std::mem::take(&mut self.scratch);
        bytes.clear();
        if let Some(value) = value {
            value.encode_into(&mut bytes);
        }
        let unchanged = at.is_some_and(|at| value.is_some() && self.names.terms[terms[at]].value.as_slice() == bytes);
        if !unchanged {
            if let Some(at) = at {
                self.remove_pair(doc, document.id, terms.remove(at));
            }
            if value.is_some() && terms.len() < Document::TERMS_MAX {
                let key = self.names.intern_key(key);
                let term = self.names.intern_term(key, &bytes);
                self.add_pair(doc, document.id, term);
                terms.push(term);
            }
            self.drop_overflow(&document);
            let mut changed = document;
            self.store_terms(doc, &mut changed, &terms);
        }
        self.scratch = bytes;
    }

    /// The keys that the query tests or orders by, but that no document has. Fields are not keys. Looks up only the first few
    /// keys, because a query with more was not written by hand. With `restrict`, only these documents count.
    #[must_use]
    pub fn unknown_keys(&self, query: &Query, restrict: Option<&RoaringBitmap>) -> Vec<Key> {
        let is_known = |key: &Key| {
            if field(key).is_some() {
                return true;
            }
            let documents = self.names.key(key.as_str()).map(|number| &self.names.keys[number].payload.documents);
            documents.is_some_and(|documents| restrict.is_none_or(|these| !these.is_disjoint(documents)))
        };
        if restrict.map_or(self.is_empty(), RoaringBitmap::is_empty) {
            // An empty index has no keys at all. That says nothing about the query.
            return Vec::new();
        }
        let keys: BTreeSet<&Key> = query.keys().take(KEYS_LOOKED_UP).collect();
        keys.into_iter().filter(|key| !is_known(key)).cloned().collect()
    }

    /// The value of a document's key.
    #[must_use]
    pub fn value(&self, doc: u32, key: &str) -> Option<ValueRef<'_>> {
        let term = self.term_of(self.documents.get(doc)?, self.names.key(key)?)?;
        ValueRef::decode(self.names.terms[term].value.as_slice()).ok()
    }

    /// The document's terms: first those of its key values by key, then the extra ones.
    #[inline]
    pub(crate) fn terms_of<'a>(&'a self, document: &'a Document) -> &'a [u32] {
        document.inline_terms().unwrap_or_else(|slot| &self.overflow[slot])
    }

    /// The document's term for a key.
    #[inline]
    pub(crate) fn term_of(&self, document: &Document, key: u32) -> Option<u32> {
        let terms = self.terms_of(document);
        if terms.len() > Document::INLINE {
            return terms.iter().copied().find(|&term| self.names.terms[term].key == key);
        }
        document.candidates(key).map(|at| terms[at]).find(|&term| self.names.terms[term].key == key)
    }

    fn key_is(&self, term: u32, name: &str) -> bool {
        &*self.names.keys[self.names.terms[term].key].name == name
    }

    fn store_terms(&mut self, doc: u32, document: &mut Document, terms: &[u32]) {
        document.len = terms.len() as u8;
        if terms.len() > Document::INLINE {
            document.terms[0] = self.overflow.add(terms.into());
            self.overflow_bytes += terms.len() * 4 + 16;
        } else {
            for (at, &term) in terms.iter().enumerate() {
                document.set(at, term, self.names.terms[term].key);
            }
        }
        self.documents[doc] = *document;
    }

    fn drop_overflow(&mut self, document: &Document) {
        if let Err(slot) = document.inline_terms() {
            self.overflow.take(slot);
            self.overflow_bytes -= usize::from(document.len) * 4 + 16;
        }
    }

    /// Adds a document to a term that already counts it among its uses.
    fn add_pair(&mut self, doc: u32, id: u128, term: u32) {
        let of_term = &self.names.terms[term];
        let of_key = &mut self.names.keys[of_term.key].payload;
        if of_term.uses == 1 {
            let before = of_key.values.memory_bytes();
            of_key.values.insert(of_term.value.as_slice(), term, &self.names.terms);
            self.postings_bytes = self.postings_bytes + of_key.values.memory_bytes() - before;
        }
        of_key.documents.insert(doc);
        of_key.len += 1;
        let posting = &mut self.names.terms[term].payload;
        let before = posting.memory_bytes();
        posting.insert(&IdProbe::new(id, &self.documents), doc);
        // In the key's bitmap, a document takes at most two bytes if it is not the only one.
        self.postings_bytes = self.postings_bytes + posting.memory_bytes() + 2 - before;
    }

    fn remove_pair(&mut self, doc: u32, id: u128, term: u32) {
        let of_term = &mut self.names.terms[term];
        let key = of_term.key;
        let posting = &mut of_term.payload;
        let before = posting.memory_bytes();
        posting.remove(&IdProbe::new(id, &self.documents), doc);
        self.postings_bytes = self.postings_bytes + posting.memory_bytes() - before - 2;
        let of_key = &mut self.names.keys[key].payload;
        of_key.documents.remove(doc);
        of_key.len -= 1;
        if self.names.release_term(term) {
            let of_key = &mut self.names.keys[key].payload;
            let before = of_key.values.memory_bytes();
            let value = self.names.terms[term].value.as_slice();
            of_key.values.remove(value, &self.names.terms);
            self.postings_bytes = self.postings_bytes + of_key.values.memory_bytes() - before;
            self.names.forget_term(term);
        }
    }
}

/// An upper bound for the size of a bitmap, without reading its containers.
fn bitmap_bytes(bitmap: &RoaringBitmap) -> usize {
    let span = bitmap.max().map_or(0, |max| max as usize / 8 + 64);
    span.min(bitmap.len() as usize * 2 + 64)
}
