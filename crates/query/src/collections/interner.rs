//! Gives small numbers to keys and key-value pairs, counts their uses, and forgets them when they are unused.
//!
//! A *term* is a pair of a key and an encoded value. An index stores its data for a term in the term's payload. The
//! pattern trie needs no payload.

use arrayvec::ArrayVec;
use foldhash::SharedSeed;
use foldhash::quality::SeedableRandomState;
use std::hash::BuildHasher;

use crate::collections::by_hash::NumbersByHash;
use crate::collections::slab::Slab;
use crate::threshold::in_tests;

/// Fewer terms are mostly in the cache, so prefetching would only add work.
const PREFETCH_TERMS_MIN: usize = in_tests(4, 1 << 16);
/// Most pairs that are looked up together.
const PAIRS_TOGETHER: usize = in_tests(3, 16);

/// The bytes of an encoded value. Short values need no allocation.
#[derive(Debug)]
pub(crate) enum Bytes {
    Inline(u8, [u8; Self::INLINE]),
    Heap(Box<[u8]>),
}

impl Bytes {
    const INLINE: usize = 22;

    pub(crate) fn new(bytes: &[u8]) -> Self {
        let mut inline = [0; Self::INLINE];
        match inline.get_mut(..bytes.len()) {
            Some(start) => {
                start.copy_from_slice(bytes);
                Self::Inline(bytes.len() as u8, inline)
            }
            None => Self::Heap(bytes.into()),
        }
    }

    #[inline]
    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Self::Heap(bytes) => bytes,
        }
    }

    const fn memory_bytes(&self) -> usize {
        match self {
            Self::Inline(..) => 0,
            Self::Heap(bytes) => bytes.len() + 16,
        }
    }
}

impl Default for Bytes {
    fn default() -> Self {
        Self::Inline(0, [0; Self::INLINE])
    }
}

/// A pair of key and value, and the data for it.
#[derive(Debug, Default)]
pub(crate) struct Term<P> {
    pub(crate) value: Bytes,
    pub(crate) key: u32,
    /// Number of uses.
    pub(crate) uses: u32,
    pub(crate) payload: P,
}

/// The name of a key, and the data for it.
#[derive(Debug, Default)]
pub(crate) struct Key<K> {
    pub(crate) name: Box<str>,
    /// Number of different values in use.
    pub(crate) terms: u32,
    pub(crate) payload: K,
}

/// Numbers for keys and terms; see the module.
pub(crate) struct Interner<K, P> {
    pub(crate) keys: Slab<Key<K>>,
    pub(crate) terms: Slab<Term<P>>,
    key_numbers: NumbersByHash,
    term_numbers: NumbersByHash,
    hasher: SeedableRandomState,
    heap_bytes: usize,
    /// Changes whenever a key gets a number or is forgotten.
    pub(crate) key_epoch: u64,
}

impl<K, P> std::fmt::Debug for Interner<K, P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Interner").field("epoch", &self.key_epoch).finish_non_exhaustive()
    }
}

impl<K: Default, P: Default> Interner<K, P> {
    /// `seed` affects only the hashes, never a result.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            keys: Slab::default(),
            terms: Slab::default(),
            key_numbers: NumbersByHash::default(),
            term_numbers: NumbersByHash::default(),
            hasher: SeedableRandomState::with_seed(seed, SharedSeed::global_fixed()),
            heap_bytes: 0,
            key_epoch: 0,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let tables = self.key_numbers.memory_bytes() + self.term_numbers.memory_bytes();
        self.keys.memory_bytes() + self.terms.memory_bytes() + self.heap_bytes + tables
    }

    /// The number of a key in use.
    pub(crate) fn key(&self, name: &str) -> Option<u32> {
        self.key_numbers.find(self.hasher.hash_one(name) as u32, |key| &*self.keys[key].name == name)
    }

    /// The number of a pair in use.
    pub(crate) fn term(&self, key: u32, value: &[u8]) -> Option<u32> {
        self.find_term(self.term_hash(key, value), key, value)
    }

    /// Returns the number of a key, and gives it one if necessary. If you add no term for it, call
    /// [`Self::release_key`].
    pub(crate) fn intern_key(&mut self, name: &str) -> u32 {
        if let Some(key) = self.key(name) {
            return key;
        }
        let hash = self.hasher.hash_one(name) as u32;
        let key = self.keys.add(Key { name: name.into(), terms: 0, payload: K::default() });
        self.key_numbers.insert(hash, key);
        self.heap_bytes += name.len() + 16;
        self.key_epoch += 1;
        key
    }

    /// Adds one use of a pair. Returns its number.
    pub(crate) fn intern_term(&mut self, key: u32, value: &[u8]) -> u32 {
        self.intern_hashed(self.term_hash(key, value), key, value)
    }

    /// Adds one use of each pair, and appends their numbers to `terms`. The cache misses of the lookups overlap.
    pub(crate) fn intern_pairs<'a>(&mut self, pairs: impl Iterator<Item = (&'a str, &'a [u8])>, terms: &mut Vec<u32>) {
        let mut pairs = pairs.peekable();
        while pairs.peek().is_some() {
            let mut hashed = ArrayVec::<(u32, u32, &[u8]), PAIRS_TOGETHER>::new();
            for (key, value) in pairs.by_ref().take(PAIRS_TOGETHER) {
                let key = self.intern_key(key);
                hashed.push((self.term_hash(key, value), key, value));
            }
            if self.terms.len() >= PREFETCH_TERMS_MIN {
                for &(hash, ..) in &hashed {
                    if let Some(term) = self.term_numbers.find(hash, |_| true) {
                        self.terms.prefetch(term);
                    }
                }
            }
            terms.extend(hashed.iter().map(|&(hash, key, value)| self.intern_hashed(hash, key, value)));
        }
    }

    fn intern_hashed(&mut self, hash: u32, key: u32, value: &[u8]) -> u32 {
        if let Some(term) = self.find_term(hash, key, value) {
            self.terms[term].uses += 1;
            return term;
        }
        let value = Bytes::new(value);
        self.heap_bytes += value.memory_bytes();
        let term = self.terms.add(Term { value, key, uses: 1, payload: P::default() });
        self.keys[key].terms += 1;
        self.term_numbers.insert(hash, term);
        term
    }

    /// Removes one use of a term. Returns true if the term is now unused. Then call [`Self::forget_term`] after you
    /// have removed everything that refers to it.
    pub(crate) fn release_term(&mut self, term: u32) -> bool {
        let uses = &mut self.terms[term].uses;
        *uses = uses.saturating_sub(1);
        *uses == 0
    }

    /// Removes an unused term. Also removes its key, if that has no other terms.
    pub(crate) fn forget_term(&mut self, term: u32) {
        let Some(gone) = self.terms.take(term) else {
            return;
        };
        self.term_numbers.remove(self.term_hash(gone.key, gone.value.as_slice()), term);
        self.heap_bytes -= gone.value.memory_bytes();
        self.keys[gone.key].terms -= 1;
        self.release_key(gone.key);
    }

    /// Removes a key without terms.
    pub(crate) fn release_key(&mut self, key: u32) {
        if self.keys[key].terms > 0 {
            return;
        }
        let Some(gone) = self.keys.take(key) else {
            return;
        };
        self.key_numbers.remove(self.hasher.hash_one(&*gone.name) as u32, key);
        self.heap_bytes -= gone.name.len() + 16;
        self.key_epoch += 1;
    }

    fn term_hash(&self, key: u32, value: &[u8]) -> u32 {
        self.hasher.hash_one((key, value)) as u32
    }

    fn find_term(&self, hash: u32, key: u32, value: &[u8]) -> Option<u32> {
        self.term_numbers.find(hash, |term| {
            let term = &self.terms[term];
            term.key == key && term.value.as_slice() == value
        })
    }
}
