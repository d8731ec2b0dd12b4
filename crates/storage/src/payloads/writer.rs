//! Writes payloads to the end of the open file, and seals that file when it is full.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::format::{self, DATA_SUFFIX, INDEX_SUFFIX, Listed};
use super::index::{Batch, File, FileState, Place};
use super::{PayloadId, PayloadStore};
use crate::error::{IoContext, IoError};
use crate::vfs::{OpenMode, VfsFile};

#[derive(Debug)]
pub(super) struct Writer {
    last_file: u32,
    open: Option<OpenFile>,
    pub(super) is_closed: bool,
}

#[derive(Debug)]
struct OpenFile {
    number: u32,
    file: Box<dyn VfsFile>,
    bytes: u64,
    /// Those that are durable.
    payloads: Vec<Listed>,
}

impl Writer {
    pub(super) const fn after(last_file: u32) -> Self {
        Self { last_file, open: None, is_closed: false }
    }

    /// Stops appending to this file, because it is removed.
    pub(super) fn abandon(&mut self, file: u32) {
        self.open.take_if(|open| open.number == file);
    }
}

impl PayloadStore {
    /// How many batches wait to be written.
    #[must_use]
    pub fn unwritten_batches(&self) -> u64 {
        self.index().unwritten_bytes() / self.0.options.batch_bytes.max(1)
    }

    /// Makes all payloads durable that were put before this call. After an error, they stay in memory, and the call can be
    /// retried. Blocks the thread.
    pub fn flush(&self) -> Result<(), IoError> {
        self.flush_leaving(0)
    }

    /// Like [`Self::flush`], but fails as on a full disk if the file system has less than `min_free_bytes` free.
    pub fn flush_leaving(&self, min_free_bytes: u64) -> Result<(), IoError> {
        let mut writer = self.writer();
        let mut left = self.index().unwritten.positions();
        while left > 0 {
            let (batch, positions) = self.index().unwritten.oldest(self.0.options.batch_bytes);
            self.write_new(&mut writer, batch, min_free_bytes)?;
            self.index().unwritten.forget_positions(positions);
            left = left.saturating_sub(positions);
        }
        Ok(())
    }

    /// Makes only these payloads durable, for a disk that has no space for the others. Blocks the thread.
    pub fn flush_only(&self, ids: &[PayloadId]) -> Result<(), IoError> {
        self.flush_only_with(&mut self.writer(), ids)
    }

    pub(super) fn flush_only_with(&self, writer: &mut Writer, ids: &[PayloadId]) -> Result<(), IoError> {
        let (mut batch, mut bytes) = (BTreeMap::new(), 0);
        for id in ids {
            let Some(payload) = self.step(|index| index.unwritten.get(*id)) else { continue };
            bytes += payload.len() as u64;
            batch.insert(*id, payload);
            if bytes >= self.0.options.batch_bytes {
                self.write_new(writer, std::mem::take(&mut batch).into_iter().collect(), 0)?;
                bytes = 0;
            }
        }
        self.write_new(writer, batch.into_iter().collect(), 0)
    }

    /// Writes those payloads that have no intact copy on disk.
    fn write_new(&self, writer: &mut Writer, mut batch: Batch, min_free_bytes: u64) -> Result<(), IoError> {
        batch.retain(|(id, _)| !self.keeps_intact_copy(*id));
        if batch.is_empty() {
            return Ok(());
        }
        if min_free_bytes > 0 {
            self.check_free(min_free_bytes)?;
        }
        self.write(writer, &batch)
    }

    fn check_free(&self, min_free_bytes: u64) -> Result<(), IoError> {
        let (vfs, dir) = (&self.0.vfs, &self.0.dir);
        // The directory is created with the first write.
        match vfs.free_bytes(dir).or_else(|_| vfs.free_bytes(dir.parent().unwrap_or(dir))) {
            Ok(free) if free < min_free_bytes => {
                let reason = format!("{free} bytes are free, and {min_free_bytes} are to stay free");
                Err(IoError::new("write to", dir, io::Error::new(io::ErrorKind::StorageFull, reason)))
            }
            measured => measured.map(drop).context("measure the free space of", dir),
        }
    }

    /// Whether an unwritten payload is on disk already. It then counts as written.
    fn keeps_intact_copy(&self, id: PayloadId) -> bool {
        let Some(place) = self.index().duplicate_of(id) else { return false };
        let is_intact = self.read_at(id, place).is_ok();
        let mut index = self.index();
        let is_kept = is_intact && index.duplicate_of(id) == Some(place);
        if is_kept {
            index.written(id, place, self.0.options.cache_bytes);
        }
        is_kept
    }

    /// Whether the open file was neither removed nor truncated. Otherwise, writes to it would succeed and be lost.
    fn is_in_place(&self, open: &OpenFile) -> bool {
        let found = self.0.vfs.open(&self.path(open.number, DATA_SUFFIX), OpenMode::Read).and_then(|file| file.len());
        let is_in_place = found.map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |len| len >= open.bytes);
        if !is_in_place {
            tracing::error!(file = open.number, "a file of the payload store was removed or truncated");
            let mut index = self.index();
            index.set_state(open.number, FileState::Unsealed);
            open.payloads.iter().for_each(|listed| _ = index.note_damage(listed.id, Place::of(open.number, *listed)));
        }
        is_in_place
    }

    /// Waits for writes that are in progress. Afterwards, this store does not change the directory. Blocks the thread.
    pub fn close(&self) {
        let mut writer = self.writer();
        writer.is_closed = true;
        writer.open.take().into_iter().for_each(|open| self.seal(&open));
    }

    fn write(&self, writer: &mut Writer, batch: &[(PayloadId, Arc<[u8]>)]) -> Result<(), IoError> {
        let mut open =
            writer.open.take().filter(|open| self.is_in_place(open)).map_or_else(|| self.create(writer), Ok)?;
        let written = self.append(&mut open, batch);
        if written.is_err() {
            self.index().files.entry(open.number).and_modify(|file| file.has_torn_tail = true);
        }
        match written.is_ok() && open.bytes < self.0.options.file_bytes {
            true => writer.open = Some(open),
            false if open.payloads.is_empty() => self.remove_file(open.number).unwrap_or(()),
            false => self.seal(&open),
        }
        written
    }

    fn create(&self, writer: &mut Writer) -> Result<OpenFile, IoError> {
        let (vfs, dir) = (&self.0.vfs, &self.0.dir);
        if writer.is_closed {
            return Err(IoError::new("write to", dir, io::Error::other("the payload store is closed")));
        }
        vfs.create_dir_all(dir).context("create", dir)?;
        writer.last_file += 1;
        let (number, path) = (writer.last_file, self.path(writer.last_file, DATA_SUFFIX));
        let file = vfs.open(&path, OpenMode::CreateNew).context("create", &path)?;
        self.index().files.insert(number, File::new(FileState::Open, 0));
        vfs.sync_dir(dir).context("sync", dir)?;
        Ok(OpenFile { number, file, bytes: 0, payloads: Vec::new() })
    }

    fn append(&self, open: &mut OpenFile, batch: &[(PayloadId, Arc<[u8]>)]) -> Result<(), IoError> {
        let mut bytes = Vec::with_capacity(batch.iter().map(|(_, payload)| format::HEADER + payload.len()).sum());
        let encode =
            |(id, payload): &(PayloadId, Arc<[u8]>)| format::encode_record(&mut bytes, open.bytes, *id, payload);
        let listed: Vec<Listed> = batch.iter().map(encode).collect();
        let path = self.path(open.number, DATA_SUFFIX);
        open.file.write_all_at(&bytes, open.bytes).context("write", &path)?;
        open.file.sync_data().context("sync", &path)?;
        open.bytes += bytes.len() as u64;
        self.index().files.entry(open.number).and_modify(|file| file.bytes = open.bytes);
        for some in listed.chunks(super::hold::AT_ONCE) {
            self.step(|index| {
                for listed in some {
                    index.written(listed.id, Place::of(open.number, *listed), self.0.options.cache_bytes);
                }
            });
        }
        open.payloads.extend(listed);
        Ok(())
    }

    /// Seals the open file if it is scrubbed, so that it can be compacted.
    pub(super) fn seal_if_scrubbed(&self, writer: &mut Writer) {
        let is_scrubbed = |open: &mut OpenFile| self.index().files.get(&open.number).is_some_and(|it| it.is_scrubbed);
        writer.open.take_if(is_scrubbed).into_iter().for_each(|open| self.seal(&open));
    }

    fn seal(&self, open: &OpenFile) {
        let index = self.0.vfs.open(&self.path(open.number, INDEX_SUFFIX), OpenMode::CreateNew);
        let written = index.and_then(|index| index.write_all_at(&format::encode_index(&open.payloads), 0));
        self.index().set_state(open.number, if written.is_ok() { FileState::Sealed } else { FileState::Unsealed });
    }

    /// The caller has the writer, and the file has no payloads in use.
    pub(super) fn remove_file(&self, file: u32) -> Result<(), IoError> {
        for path in [INDEX_SUFFIX, DATA_SUFFIX].map(|suffix| self.path(file, suffix)) {
            match self.0.vfs.remove(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.context("remove", &path)?,
            }
        }
        self.index().files.remove(&file);
        Ok(())
    }
}
