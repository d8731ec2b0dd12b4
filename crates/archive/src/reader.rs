//! Reads a backup, and checks each blob against its id.

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    ops::Range,
};

use bytes::Bytes;

use crate::{
    Archive, Entry, Error, Id, Manifest, PARALLEL_REQUESTS,
    catalog::{PACKS, TREES, path},
    format::{PackIndex, StoredPart},
    id_of, in_parallel,
};

/// Each earlier backup has added its blobs in the order in which they are read. So the cache needs one frame for each pack that
/// is in use, and most frames are fetched once.
const CACHE_BYTES: usize = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// The most adjacent frames in one request.
const FRAMES_PER_REQUEST: usize = 8;
/// How many blocks of a stream are fetched at once.
const BLOCKS_AT_ONCE: usize = 256;

/// Reads one backup. It needs about 50 bytes of memory for each blob, and a cache of 64 MiB.
pub struct Reader {
    manifest: Manifest,
    blobs: Blobs,
    lost: HashSet<Id>,
    parts: VecDeque<StoredPart>,
    heads: Stream,
    bodies: Stream,
}

/// Without the data.
impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Reader({})", self.blobs.entry.id)
    }
}

impl Archive {
    /// Opens a backup.
    ///
    /// # Errors
    /// If it has expired or is damaged, the key is wrong, or the storage fails.
    pub fn read(&self, entry: &Entry) -> Result<Reader, Error> {
        let manifest = self.manifest(entry)?;
        let tree = self.tree(&entry.cluster, &entry.tree)?;
        let tree = tree.ok_or_else(|| self.missing(entry, &path(&entry.cluster, TREES, &entry.tree)))?;
        let mut blobs = Blobs {
            archive: self.clone(),
            entry: entry.clone(),
            packs: Vec::new(),
            frames: Vec::new(),
            places: HashMap::new(),
            cache: Cache::default(),
        };
        for packs in tree.packs.chunks(PARALLEL_REQUESTS) {
            for (pack, index) in packs.iter().zip(in_parallel(packs, |pack| self.pack_index(entry, pack))) {
                blobs.add_pack(path(&entry.cluster, PACKS, &pack.name), index?);
            }
        }
        let mut lost = HashSet::new();
        for part in &tree.parts {
            let blocks = blobs.ids_in(&part.lost)?;
            lost.extend(blobs.ids_in(&blocks)?);
        }
        let (heads, bodies) = (Stream::default(), Stream::default());
        Ok(Reader { manifest, blobs, lost, parts: tree.parts.into(), heads, bodies })
    }
}

impl Reader {
    /// Describes the backup.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The next record, with its head and its body. `None` after the last one of the last part.
    ///
    /// # Errors
    /// See [`Archive::read`]. After an error, the reader must not be used again.
    pub fn next_record(&mut self) -> Result<Option<Vec<u8>>, Error> {
        while self.heads.is_over() {
            let Some(part) = self.parts.pop_front() else { return Ok(None) };
            self.heads = Stream::of(self.blobs.ids_in(&part.heads)?);
            self.bodies = Stream::of(self.blobs.ids_in(&part.bodies)?);
        }
        let (mut lengths, mut record) = (Vec::new(), Vec::new());
        self.heads.read(8, &mut lengths, &mut self.blobs)?;
        let [head, body] = [0, 1].map(|at| u32::from_le_bytes(lengths.as_chunks::<4>().0[at]) as usize);
        self.heads.read(head, &mut record, &mut self.blobs)?;
        self.bodies.read(body, &mut record, &mut self.blobs)?;
        Ok(Some(record))
    }

    /// These blobs, with `None` for one that the writer has noted as lost. Many in one call need fewer requests.
    ///
    /// # Errors
    /// See [`Archive::read`].
    pub fn blobs(&mut self, ids: &[Id]) -> Result<Vec<Option<Bytes>>, Error> {
        let found = self.blobs.get(ids)?;
        let is_whole = ids.iter().zip(&found).all(|(id, blob)| blob.is_some() || self.lost.contains(id));
        if is_whole { Ok(found) } else { Err(self.blobs.lacks_data()) }
    }
}

/// The concatenation of blocks.
#[derive(Default)]
struct Stream {
    unfetched: VecDeque<Id>,
    fetched: VecDeque<Bytes>,
}

impl Stream {
    fn of(blocks: Vec<Id>) -> Self {
        Self { unfetched: blocks.into(), fetched: VecDeque::new() }
    }

    fn is_over(&self) -> bool {
        self.unfetched.is_empty() && self.fetched.is_empty()
    }

    fn read(&mut self, mut length: usize, into: &mut Vec<u8>, blobs: &mut Blobs) -> Result<(), Error> {
        while length > 0 {
            if self.fetched.is_empty() {
                let ids: Vec<_> = self.unfetched.drain(..self.unfetched.len().min(BLOCKS_AT_ONCE)).collect();
                self.fetched = blobs.get_all(&ids)?.into();
            }
            let mut block = self.fetched.pop_front().ok_or_else(|| blobs.lacks_data())?;
            let taken = block.split_to(length.min(block.len()));
            into.extend_from_slice(&taken);
            length -= taken.len();
            if !block.is_empty() {
                self.fetched.push_front(block);
            }
        }
        Ok(())
    }
}

/// Finds and fetches the blobs of a backup.
struct Blobs {
    archive: Archive,
    entry: Entry,
    /// The path of each pack.
    packs: Vec<String>,
    /// The position of the pack, and the bytes in it.
    frames: Vec<(usize, Range<u64>)>,
    places: HashMap<Id, Place>,
    cache: Cache,
}

#[derive(Clone, Copy)]
struct Place {
    frame: u32,
    offset: u32,
    length: u32,
}

impl Blobs {
    fn add_pack(&mut self, object: String, index: PackIndex) {
        let mut start = 0;
        for stored in index.frames {
            let (frame, mut offset) = (u32::try_from(self.frames.len()).expect("frames are not tiny"), 0);
            for (id, length) in stored.blobs {
                self.places.insert(id, Place { frame, offset, length });
                offset += length;
            }
            let end = start + u64::from(stored.sealed_bytes);
            self.frames.push((self.packs.len(), start..end));
            start = end;
        }
        self.packs.push(object);
    }

    /// The ids that these blocks list.
    fn ids_in(&mut self, blocks: &[Id]) -> Result<Vec<Id>, Error> {
        Ok(self.get_all(blocks)?.concat().as_chunks::<16>().0.to_vec())
    }

    fn get_all(&mut self, ids: &[Id]) -> Result<Vec<Bytes>, Error> {
        self.get(ids)?.into_iter().collect::<Option<_>>().ok_or_else(|| self.lacks_data())
    }

    /// `None` for a blob that no pack has.
    fn get(&mut self, ids: &[Id]) -> Result<Vec<Option<Bytes>>, Error> {
        let mut wanted = BTreeMap::<u32, Vec<usize>>::new();
        for (at, id) in ids.iter().enumerate() {
            if let Some(place) = self.places.get(id) {
                wanted.entry(place.frame).or_default().push(at);
            }
        }
        let mut found = vec![None; ids.len()];
        let mut requests: Vec<Range<u32>> = Vec::new();
        for (&frame, positions) in &wanted {
            if let Some(plain) = self.cache.get(frame) {
                self.extract(&plain, positions, ids, &mut found)?;
            } else if let Some(last) = requests.last_mut().filter(|last| self.can_extend(last, frame)) {
                last.end += 1;
            } else {
                requests.push(frame..frame + 1);
            }
        }
        for requests in requests.chunks(PARALLEL_REQUESTS) {
            for (frames, fetched) in requests.iter().zip(in_parallel(requests, |frames| self.fetch(frames))) {
                for (frame, plain) in frames.clone().zip(fetched?) {
                    self.extract(&plain, &wanted[&frame], ids, &mut found)?;
                    self.cache.insert(frame, plain);
                }
            }
        }
        Ok(found)
    }

    fn can_extend(&self, frames: &Range<u32>, next: u32) -> bool {
        let pack = |frame: u32| self.frames[frame as usize].0;
        frames.end == next && frames.len() < FRAMES_PER_REQUEST && pack(frames.start) == pack(next)
    }

    /// Fetches and opens adjacent frames of one pack.
    fn fetch(&self, frames: &Range<u32>) -> Result<Vec<Bytes>, Error> {
        let frames = &self.frames[frames.start as usize..frames.end as usize];
        let (object, bytes) = (&self.packs[frames[0].0], frames[0].1.start..frames[frames.len() - 1].1.end);
        let sealed = self.archive.store.get(object, Some(bytes))?;
        let mut sealed = sealed.ok_or_else(|| self.archive.missing(&self.entry, object))?;
        let open = |(_, bytes): &(usize, Range<u64>)| {
            let plain = self.archive.codec.open(&sealed.split_to((bytes.end - bytes.start) as usize));
            plain.map(Bytes::from).map_err(|_| self.archive.damaged(object, "is damaged"))
        };
        frames.iter().map(open).collect()
    }

    /// Copies the blobs at these positions of `ids` out of their frame, so that they do not keep it in memory.
    fn extract(&self, plain: &[u8], positions: &[usize], ids: &[Id], found: &mut [Option<Bytes>]) -> Result<(), Error> {
        for &at in positions {
            let Place { frame, offset, length } = self.places[&ids[at]];
            let blob = plain.get(offset as usize..(offset + length) as usize).filter(|blob| id_of(blob) == ids[at]);
            let damaged = || self.archive.damaged(&self.packs[self.frames[frame as usize].0], "is damaged");
            found[at] = Some(Bytes::copy_from_slice(blob.ok_or_else(damaged)?));
        }
        Ok(())
    }

    fn lacks_data(&self) -> Error {
        Error::Damaged(format!("the backup {} refers to data that it does not have; use another backup", self.entry.id))
    }
}

/// The frames that were used most recently.
#[derive(Default)]
struct Cache {
    /// Each with the number of its last use.
    frames: HashMap<u32, (u64, Bytes)>,
    by_use: BTreeMap<u64, u32>,
    uses: u64,
    bytes: usize,
}

impl Cache {
    fn get(&mut self, frame: u32) -> Option<Bytes> {
        let plain = self.remove(frame)?;
        self.insert(frame, plain.clone());
        Some(plain)
    }

    fn insert(&mut self, frame: u32, plain: Bytes) {
        self.uses += 1;
        self.bytes += plain.len();
        self.frames.insert(frame, (self.uses, plain));
        self.by_use.insert(self.uses, frame);
        while self.bytes > CACHE_BYTES
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, frame: u32) -> Option<Bytes> {
        let (last_use, plain) = self.frames.remove(&frame)?;
        self.by_use.remove(&last_use);
        self.bytes -= plain.len();
        Some(plain)
    }
}
