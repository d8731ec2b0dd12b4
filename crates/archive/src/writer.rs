//! Writes backups. Each uploads only what the previous one does not have.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use fastcdc::v2020::FastCDC;

use crate::{
    Archive, Entry, Error, Id, Manifest, PARALLEL_REQUESTS,
    catalog::{BACKUPS, PACKS, PINS, TREES, is_cluster, new_id, new_name, path},
    codec::Codec,
    format::{PackRef, StoredPart, Tree, encode},
    id_of, in_parallel,
    index::{Index, PackNumber, Usage},
    pack::{PackBuilder, length},
};

/// A change of one byte costs the upload of a block of about this size. In tests, there is little data.
const BLOCK_BYTES: usize = if cfg!(test) { 2 << 10 } else { 16 << 10 };
const MAX_BLOCK_BYTES: usize = 4 * BLOCK_BYTES;

/// Writes the backups of one cluster. It needs about 50 bytes of memory for each blob, and up to three packs.
#[derive(Debug)]
pub struct Writer {
    pub(crate) archive: Archive,
    pub(crate) cluster: String,
    pub(crate) index: Index,
    /// Tells its parts from those of other writers.
    token: u64,
    open_packs: BTreeMap<Lifetime, (PackNumber, PackBuilder)>,
    /// The time of the backup that is being written.
    time_ms: u64,
    /// Its last backup, with its tree.
    pub(crate) last: Option<(Entry, Tree)>,
    /// The packs of each tree that garbage collection has read.
    pub(crate) packs_of_trees: HashMap<String, Vec<String>>,
    uploaded_bytes: u64,
}

/// Blobs that are likely to become garbage at the same time share a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lifetime {
    Block,
    Blob,
    /// It has outlived its first pack.
    Survivor,
}

/// A backup that is being written. If it is dropped, the next one uses what it has uploaded.
#[derive(Debug)]
pub struct Draft<'a> {
    writer: &'a mut Writer,
    parts: Vec<Part>,
}

/// A sequence of records with their blobs. Later backups of the same writer can include it without writing it again.
#[derive(Clone, Debug)]
pub struct Part(Arc<WrittenPart>);

#[derive(Debug)]
struct WrittenPart {
    token: u64,
    stored: StoredPart,
    usage: Usage,
    bytes: u64,
}

/// Writes one [`Part`]. If it is dropped, the backup does not have the part.
#[derive(Debug)]
pub struct PartWriter<'a> {
    sink: Sink<'a>,
    parts: &'a mut Vec<Part>,
    heads: Chunker,
    bodies: Chunker,
    lost: Vec<Id>,
    bytes: u64,
}

impl Archive {
    /// A writer that continues from the newest backups of this cluster.
    ///
    /// # Errors
    /// If the storage fails, or the newest backups are encrypted and there is no key.
    pub fn writer(&self, cluster: &str) -> Result<Writer, Error> {
        if !is_cluster(cluster) {
            return Err(Error::Settings(format!("{cluster} is not the id of a cluster")));
        }
        let entries = self.list(Some(cluster))?;
        let newest_complete = entries.iter().rfind(|entry| entry.is_complete);
        let (mut index, mut loaded) = (Index::default(), BTreeSet::new());
        for entry in newest_complete.into_iter().chain(entries.last().filter(|entry| !entry.is_complete)) {
            let mut packs = or_upload_again(self.usable_packs(entry))?.unwrap_or_default();
            packs.retain(|pack| loaded.insert(pack.name.clone()));
            for packs in packs.chunks(PARALLEL_REQUESTS) {
                for (pack, read) in packs.iter().zip(in_parallel(packs, |pack| self.pack_index(entry, pack))) {
                    if let Some(read) = or_upload_again(read)? {
                        index.load(pack.clone(), &read);
                    }
                }
            }
        }
        Ok(Writer {
            archive: self.clone(),
            cluster: cluster.to_owned(),
            index,
            token: rand::random(),
            open_packs: BTreeMap::new(),
            time_ms: 0,
            last: None,
            packs_of_trees: HashMap::new(),
            uploaded_bytes: 0,
        })
    }

    /// The packs of a backup. All data of one backup has the same key, so that an old key can be given up.
    fn usable_packs(&self, entry: &Entry) -> Result<Vec<PackRef>, Error> {
        let manifest = self.manifest(entry);
        if matches!(manifest, Err(Error::Key(_))) && self.codec.recipient().is_none() {
            return Err(Error::Settings(
                "the earlier backups are encrypted, but new ones would not be encrypted; set --backup-key-file again, or choose \
                 another location"
                    .to_owned(),
            ));
        }
        if manifest?.recipient != self.codec.recipient() {
            return Err(Error::Key("the key has changed".to_owned()));
        }
        Ok(self.tree(&entry.cluster, &entry.tree)?.map(|tree| tree.packs).unwrap_or_default())
    }
}

/// An earlier backup that cannot be read must not prevent new ones.
fn or_upload_again<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error @ (Error::Key(_) | Error::Damaged(_) | Error::NotFound(_))) => {
            tracing::warn!(%error, "data of the previous backup cannot be used, and is uploaded again");
            Ok(None)
        }
        read => read.map(Some),
    }
}

impl Writer {
    /// Begins a backup with this time.
    pub fn begin(&mut self, now_ms: u64) -> Draft<'_> {
        self.time_ms = now_ms;
        Draft { writer: self, parts: Vec::new() }
    }

    /// All that it has uploaded, also for backups that have failed.
    #[must_use]
    pub fn uploaded_bytes(&self) -> u64 {
        self.uploaded_bytes
    }

    fn add(&mut self, id: Id, blob: &[u8], lifetime: Lifetime, usage: &mut Usage) -> Result<(), Error> {
        let lifetime = if self.index.has(&id) { Lifetime::Survivor } else { lifetime };
        let (number, pack) =
            self.open_packs.entry(lifetime).or_insert_with(|| (self.index.begin_pack(), PackBuilder::default()));
        let (added, number, is_full) = (pack.add(&self.archive.codec, id, blob), *number, pack.is_full());
        if added.is_err() {
            self.open_packs.remove(&lifetime);
            self.index.forget(|other, _| other == number);
            return added;
        }
        self.index.add(number, id, length(blob));
        self.index.mark(&id, usage);
        if is_full { self.upload(lifetime) } else { Ok(()) }
    }

    fn upload(&mut self, lifetime: Lifetime) -> Result<(), Error> {
        let Some((number, pack)) = self.open_packs.remove(&lifetime) else { return Ok(()) };
        let uploaded = pack.finish(&self.archive.codec, new_name(self.time_ms)).and_then(|(stored, bytes)| {
            self.put(PACKS, &stored.name, bytes)?;
            self.index.set_stored(number, stored);
            Ok(())
        });
        uploaded.inspect_err(|_| self.index.forget(|other, _| other == number))
    }

    pub(crate) fn put(&mut self, kind: &str, name: &str, bytes: Vec<u8>) -> Result<(), Error> {
        let size = bytes.len() as u64;
        self.archive.store.put(&path(&self.cluster, kind, name), Bytes::from(bytes))?;
        self.uploaded_bytes += size;
        Ok(())
    }

    pub(crate) fn delete(&self, kind: &str, name: &str) -> Result<(), Error> {
        self.archive.store.delete(&path(&self.cluster, kind, name))
    }

    /// Writes the manifest, unless garbage collection may take what it refers to. The backup must be pinned.
    fn publish(&mut self, entry: &Entry, tree: &Tree, manifest: &Manifest) -> Result<(), Error> {
        let intact = self.intact_objects()?;
        let size = |kind: &str, name: &str| intact.get(&format!("{kind}/{name}")).copied();
        let is_gone = |pack: &PackRef| size(PACKS, &pack.name) != Some(pack.bytes);
        self.index.forget(|_, stored| stored.is_some_and(is_gone));
        let lost_pack = tree.packs.iter().find(|pack| is_gone(pack)).map(|pack| (PACKS, &pack.name));
        let lost_tree = size(TREES, &entry.tree).is_none_or(|bytes| bytes == 0).then_some((TREES, &entry.tree));
        if let Some((kind, name)) = lost_pack.or(lost_tree) {
            self.last = None;
            return Err(Error::Conflict(format!(
                "{}/{} was deleted or truncated, and the next backup uploads its data again; if this recurs, check that no lifecycle \
                 rule deletes objects there",
                self.archive.location,
                path(&self.cluster, kind, name)
            )));
        }
        let sealed = encode(&self.archive.codec, manifest)?;
        self.put(BACKUPS, &entry.name(), sealed)
    }
}

impl Draft<'_> {
    /// Begins the next part.
    pub fn part(&mut self) -> PartWriter<'_> {
        PartWriter {
            sink: Sink { writer: &mut *self.writer, usage: Usage::new() },
            parts: &mut self.parts,
            heads: Chunker::default(),
            bodies: Chunker::default(),
            lost: Vec::new(),
            bytes: 0,
        }
    }

    /// Whether [`Draft::reuse`] would succeed.
    #[must_use]
    pub fn can_reuse(&self, part: &Part) -> bool {
        part.0.token == self.writer.token && part.0.usage.keys().all(|pack| self.writer.index.is_usable(*pack))
    }

    /// Adds a part of an earlier backup as the next one. Returns false if it must be written again, because one of its packs
    /// is retired or gone.
    pub fn reuse(&mut self, part: &Part) -> bool {
        let can_reuse = self.can_reuse(part);
        if can_reuse {
            self.parts.push(part.clone());
        }
        can_reuse
    }

    /// Makes the backup exist. `contents` goes into its [`Manifest`].
    ///
    /// # Errors
    /// If the storage fails, or has lost data that the backup needs.
    pub fn commit(self, contents: &[u8], is_complete: bool) -> Result<Entry, Error> {
        let Self { writer, parts } = self;
        for lifetime in [Lifetime::Block, Lifetime::Blob, Lifetime::Survivor] {
            writer.upload(lifetime)?;
        }
        let mut usage = Usage::new();
        for (pack, blobs) in parts.iter().flat_map(|part| &part.0.usage) {
            *usage.entry(*pack).or_default() |= blobs;
        }
        let packs: Option<Vec<_>> = usage.keys().map(|pack| writer.index.stored(*pack).cloned()).collect();
        let packs = packs.ok_or_else(|| Error::Storage("an earlier upload of this backup has failed".to_owned()))?;
        let manifest = Manifest {
            contents: contents.to_vec(),
            bytes: parts.iter().map(|part| part.0.bytes).sum(),
            stored_bytes: packs.iter().map(|pack| pack.bytes).sum(),
            recipient: writer.archive.codec.recipient(),
        };
        let tree = Tree { packs, parts: parts.iter().map(|part| part.0.stored.clone()).collect() };
        let time_ms = writer.time_ms;
        let name = if let Some((last, _)) = writer.last.as_ref().filter(|(_, last)| *last == tree) {
            last.tree.clone()
        } else {
            let name = new_name(time_ms);
            writer.put(TREES, &name, encode(&Codec::default(), &tree)?)?;
            name
        };
        let entry = Entry { id: new_id(time_ms), cluster: writer.cluster.clone(), time_ms, is_complete, tree: name };

        writer.put(PINS, &entry.name(), Vec::new())?;
        let published = writer.publish(&entry, &tree, &manifest);
        // After a timeout, the manifest may still arrive. Then it needs its pin, which expires by itself.
        if !matches!(published, Err(Error::Storage(_)))
            && let Err(error) = writer.delete(PINS, &entry.name())
        {
            tracing::warn!(%error, "the pin of a backup cannot be deleted");
        }
        published?;

        // The blobs of a part that is missing are needed again when it returns.
        if is_complete {
            writer.index.forget(|pack, _| !usage.contains_key(&pack));
        }
        writer.index.retire(&usage, time_ms);
        writer.last = Some((entry.clone(), tree));
        Ok(entry)
    }
}

impl PartWriter<'_> {
    /// Adds the record `head + body`. All bodies are deduplicated as one stream, so `head` should be what depends on where
    /// the record begins and ends.
    ///
    /// # Errors
    /// If an upload fails.
    pub fn record(&mut self, head: &[u8], body: &[u8]) -> Result<(), Error> {
        self.bytes += (head.len() + body.len()) as u64;
        for bytes in [&length(head).to_le_bytes()[..], &length(body).to_le_bytes(), head] {
            self.heads.write(bytes, &mut self.sink)?;
        }
        self.bodies.write(body, &mut self.sink)
    }

    /// Includes a blob that is stored already. Returns false if it is not.
    pub fn keep_blob(&mut self, id: &Id) -> bool {
        let length = self.sink.writer.index.mark(id, &mut self.sink.usage);
        self.bytes += length.map_or(0, u64::from);
        length.is_some()
    }

    /// Includes a blob.
    ///
    /// # Errors
    /// If an upload fails.
    pub fn add_blob(&mut self, bytes: &[u8]) -> Result<Id, Error> {
        self.bytes += bytes.len() as u64;
        self.sink.store(bytes, Lifetime::Blob)
    }

    /// Notes that a blob cannot be included, so that readers do not take its absence for damage.
    pub fn lost_blob(&mut self, id: Id) {
        self.lost.push(id);
    }

    /// Adds the part to the backup.
    ///
    /// # Errors
    /// If an upload fails.
    pub fn finish(self) -> Result<Part, Error> {
        let Self { mut sink, parts, heads, bodies, lost, bytes } = self;
        let lost = Chunker { buffer: lost.into_flattened(), blocks: Vec::new() };
        let mut store = |stream: Chunker| {
            let list = Chunker { buffer: stream.finish(&mut sink)?.into_flattened(), blocks: Vec::new() };
            list.finish(&mut sink)
        };
        let stored = StoredPart { heads: store(heads)?, bodies: store(bodies)?, lost: store(lost)? };
        let part = Part(Arc::new(WrittenPart { token: sink.writer.token, stored, usage: sink.usage, bytes }));
        parts.push(part.clone());
        Ok(part)
    }
}

/// Stores blobs, and notes where they are.
#[derive(Debug)]
struct Sink<'a> {
    writer: &'a mut Writer,
    usage: Usage,
}

impl Sink<'_> {
    fn store(&mut self, blob: &[u8], lifetime: Lifetime) -> Result<Id, Error> {
        let id = id_of(blob);
        if self.writer.index.mark(&id, &mut self.usage).is_none() {
            self.writer.add(id, blob, lifetime, &mut self.usage)?;
        }
        Ok(id)
    }
}

/// Cuts a stream into blocks by its content (FastCDC), so that an insertion changes only the block that has it.
#[derive(Default)]
struct Chunker {
    buffer: Vec<u8>,
    blocks: Vec<Id>,
}

/// Without the data.
impl std::fmt::Debug for Chunker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Chunker({} blocks)", self.blocks.len())
    }
}

impl Chunker {
    fn write(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Result<(), Error> {
        self.buffer.extend_from_slice(bytes);
        // The end of a block depends on up to MAX_BLOCK_BYTES after its start.
        if self.buffer.len() >= 8 * MAX_BLOCK_BYTES { self.cut(MAX_BLOCK_BYTES, sink) } else { Ok(()) }
    }

    fn finish(mut self, sink: &mut Sink<'_>) -> Result<Vec<Id>, Error> {
        self.cut(0, sink)?;
        Ok(self.blocks)
    }

    /// Stores blocks until at most `rest` bytes are left.
    fn cut(&mut self, rest: usize, sink: &mut Sink<'_>) -> Result<(), Error> {
        let mut end = 0;
        for block in FastCDC::new(&self.buffer, BLOCK_BYTES / 4, BLOCK_BYTES, MAX_BLOCK_BYTES) {
            if self.buffer.len() - block.offset <= rest {
                break;
            }
            end = block.offset + block.length;
            self.blocks.push(sink.store(&self.buffer[block.offset..end], Lifetime::Block)?);
        }
        self.buffer.drain(..end);
        Ok(())
    }
}
