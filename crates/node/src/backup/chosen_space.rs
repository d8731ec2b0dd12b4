//! Reads one space of a backup, with its partitions and isolated queues, for a restore into a running cluster.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use willow_core::snapshot::backup::{Gaps, Renumbering, RestoringSpace, space_start};
use willow_core::space_list::PartitionRole;
use willow_core::{Machine, SpaceNumber};

use super::file::{Next, Reader};
use super::restore::{choose, read_all};
use super::restore_error::{RestoreError, RestoreSpaceError, bad, write};
use super::{BackupContents, BackupSpace};
use crate::payloads::stream::PayloadReceiver;
use crate::runtime::tasks::let_others_run;

/// A space of a backup that was checked.
#[derive(Debug)]
pub(crate) struct ChosenSpace {
    file: PathBuf,
    /// The space that was chosen by name.
    pub(crate) parent: BackupSpace,
    /// Its `spaces` are that one and its children, in the order of the file.
    pub(crate) contents: BackupContents,
}

impl ChosenSpace {
    /// Checks the whole backup, and finds the space `name` in it. Blocks the thread.
    pub(crate) fn find(file: &Path, name: &str) -> Result<Self, RestoreSpaceError> {
        let (contents, order) = read_all(file)?;
        let mut contents = choose(contents, &[name.to_owned()])?;
        contents.spaces.sort_by_key(|space| order.iter().position(|number| number.0 == space.number));
        let parent = contents.spaces.iter().find(|space| space.name == name).cloned();
        let parent = parent.ok_or_else(|| bad("it does not list its spaces"))?;
        if parent.role == Some(PartitionRole::Home) && contents.offline.is_some() && !contents.is_combined {
            return Err(RestoreSpaceError::NotCombined(name.to_owned()));
        }
        Ok(Self { file: file.to_owned(), parent, contents })
    }

    /// Blocks the thread.
    pub(crate) fn open(&self) -> Result<SpaceReader, RestoreError> {
        let left = self.contents.spaces.iter().map(|space| SpaceNumber(space.number)).collect();
        Ok(SpaceReader { file: Reader::open(&self.file)?, left, start: None })
    }
}

/// Reads the chosen spaces, one after the other.
pub(crate) struct SpaceReader {
    file: Reader,
    left: VecDeque<SpaceNumber>,
    /// The first chunk of a space, which has ended the one before.
    start: Option<Vec<u8>>,
}

impl SpaceReader {
    /// Reads the next space. Blocks the thread.
    pub(crate) fn read_into(
        &mut self,
        mut new: RestoringSpace,
        numbers: &Renumbering,
        payloads: &mut PayloadReceiver,
    ) -> Result<(Box<Machine>, Gaps), RestoreError> {
        let (wanted, mut has_begun) = (self.left.pop_front(), false);
        while let Some(chunk) = self.next_chunk()? {
            if let Some(start) = space_start(&chunk).map_err(bad)? {
                if has_begun {
                    self.start = Some(chunk);
                    break;
                }
                has_begun = Some(start.space) == wanted;
            }
            if has_begun && !payloads.take(&chunk).map_err(write)? {
                new.push(chunk).map_err(bad)?;
                let_others_run();
            }
        }
        if !has_begun {
            return Err(bad("it lacks a space that it lists"));
        }
        new.finish(numbers).map_err(bad)
    }

    fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, RestoreError> {
        if let Some(start) = self.start.take() {
            return Ok(Some(start));
        }
        Ok(match self.file.next()? {
            Next::Chunk(chunk) => Some(chunk),
            Next::End(_) => None,
        })
    }
}
