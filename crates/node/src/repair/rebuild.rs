//! Replaces a damaged log by a new one with everything that can still be trusted: for each group, the committed entries that
//! follow its newest snapshot without a gap. All groups are suspect in it.
//!
//! ```text
//!  marker: "set aside" ──► rename the segments ──► marker: "write" ──► write the new log ──► remove the marker
//! ```
//! After a crash, the step in the marker is repeated. The damaged segments stay until the node is repaired.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use willow_storage::log::{Log, Options, Record, Salvaged, StateKey};

use super::{ALL_GROUPS, failed, suspect_groups_up_to};
use crate::disk::group_log::key;
use crate::disk::identity::{self, Identity};
use crate::record::{self, EntryId, Members, SnapshotHead, VoteRecord};
use crate::{Config, GroupId, StartError, small_file, snapshots};

const MARKER: &str = "rebuilding";
const SET_ASIDE: &[u8] = b"set aside";
const WRITE: &[u8] = b"write";

/// Whether a crash has interrupted [`rebuild_log`]. Blocks the thread.
pub(crate) fn is_interrupted(config: &Config) -> Result<bool, StartError> {
    Ok(step(config)?.is_some())
}

fn step(config: &Config) -> Result<Option<Vec<u8>>, StartError> {
    let step = small_file::read(config.vfs.as_ref(), &config.data_dir, MARKER, 64).map_err(failed)?;
    // To repeat the wrong step would overwrite the segments that were set aside.
    if step.as_deref().is_some_and(|step| step != SET_ASIDE && step != WRITE) {
        return Err(failed(format!(
            "{} is damaged, so the interrupted repair of the log cannot continue. Check the disk. Let this node join again with \
             an empty data directory, and remove its old id",
            config.data_dir.join(MARKER).display()
        )));
    }
    Ok(step)
}

/// See the module. Blocks the thread.
pub(crate) fn rebuild_log(config: &Config) -> Result<(), StartError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.log_dir());
    let in_use = |error| failed(format!("{} is in use by another process: {error}", config.data_dir.display()));
    // The log is not open all the time, so its own lock is not enough.
    let _rebuilding = vfs.lock_dir(&config.data_dir).map_err(in_use)?;
    let begin = |step| small_file::replace(vfs, &config.data_dir, MARKER, step).map_err(failed);
    vfs.create_dir_all(&dir).map_err(failed)?;
    let closed = vfs.lock_dir(&dir).map_err(in_use)?;
    if step(config)?.is_none() {
        Log::remove_set_aside(vfs, &dir).map_err(failed)?;
        begin(SET_ASIDE)?;
    }
    if step(config)?.as_deref() != Some(WRITE) {
        Log::set_aside(vfs, &dir).map_err(failed)?;
        begin(WRITE)?;
    }
    Log::remove(vfs, &dir).map_err(failed)?;
    drop(closed);
    write_log(config, salvage(config)?)?;
    small_file::remove(vfs, &config.data_dir, MARKER).map_err(failed)
}

/// Reads the segments that were set aside.
fn salvage(config: &Config) -> Result<BTreeMap<GroupId, SalvagedGroup>, StartError> {
    let vfs = config.vfs.as_ref();
    let node = Identity::read(vfs, &config.data_dir)?.map_or(0, |identity| identity.node);
    let mut has_peers = identity::has_peers(vfs, &config.data_dir)?;
    let mut groups: BTreeMap<GroupId, SalvagedGroup> = BTreeMap::new();
    let found = |found| match found {
        Salvaged::Record(record) => {
            has_peers |= shows_peers(&record);
            groups.entry(GroupId(record.group())).or_default().add(record);
        }
        Salvaged::Gap => groups.values_mut().for_each(|group| group.keep_committed(node, has_peers)),
    };
    Log::salvage(vfs, &config.log_dir(), found).map_err(failed)?;
    if has_peers {
        identity::note_peers(vfs, &config.data_dir)?;
    }
    // Of some groups, only snapshots may be left.
    for group in snapshots::groups(config).into_iter().chain([GroupId::CATALOGUE, GroupId::DATA]) {
        groups.entry(group).or_default();
    }
    Ok(groups)
}

/// Whether the record lists several members. Earlier releases did not write [`identity::has_peers`] down.
fn shows_peers(record: &Record) -> bool {
    let Record::State { key: key::MEMBERS, value, .. } = record else { return false };
    record::decode::<Members>(value).is_ok_and(|members| members.nodes.len() > 1)
}

fn write_log(config: &Config, groups: BTreeMap<GroupId, SalvagedGroup>) -> Result<(), StartError> {
    // This thread waits for the writes, so they cannot wait for a turn.
    let options = Options { pace: None, ..config.log.clone() };
    let (log, _created) = Log::open(Arc::clone(&config.vfs), &config.log_dir(), options).map_err(failed)?;
    log.append(vec![suspect_groups_up_to(ALL_GROUPS)?]).map_err(failed)?;
    for (id, group) in groups {
        let head = snapshots::newest_snapshot(config, id)?.map(|reader| record::decode::<SnapshotHead>(reader.meta()));
        let mut records = group.into_records(id, head.transpose()?.and_then(|head| head.last))?.into_iter().peekable();
        while records.peek().is_some() {
            let mut capacity = config.log.max_batch_bytes;
            let mut has_capacity = |record: &Record| {
                let bytes = if let Record::Entry { payload, .. } = record { payload.len() as u64 } else { 0 };
                let had_capacity = capacity > 0;
                capacity = capacity.saturating_sub(bytes);
                had_capacity
            };
            log.append(std::iter::from_fn(|| records.next_if(&mut has_capacity)).collect()).map_err(failed)?;
        }
    }
    log.close();
    Ok(())
}

/// What a damaged log still has of one group.
#[derive(Debug, Default)]
struct SalvagedGroup {
    entries: BTreeMap<u64, Bytes>,
    /// The entries before this index are known to be committed.
    committed_end: u64,
    state: BTreeMap<StateKey, Bytes>,
}

impl SalvagedGroup {
    fn add(&mut self, record: Record) {
        match record {
            Record::Entry { index, payload, .. } => drop(self.entries.insert(index, payload)),
            Record::Truncate { from, .. } => drop(self.entries.split_off(&from)),
            Record::State { key, value, .. } => drop(self.state.insert(key, value)),
            Record::Forget { .. } => *self = Self::default(),
            // The snapshot that replaced these entries may be damaged, too.
            Record::Purge { .. } => {}
        }
    }

    /// Drops the entries that a lost record may have truncated.
    fn keep_committed(&mut self, node: u64, has_peers: bool) {
        let is_only_voter = self.state::<Members>(key::MEMBERS).is_some_and(|members| members.is_only_voter(node));
        let committed = match is_only_voter || !has_peers {
            true => self.entries.last_key_value().map(|(index, _)| *index),
            false => {
                self.state::<EntryId>(key::COMMITTED).filter(|id| self.id(id.index) == Some(*id)).map(|id| id.index)
            }
        };
        self.committed_end = self.committed_end.max(committed.map_or(0, |index| index + 1));
        self.entries.split_off(&self.committed_end);
        // The lost records may have added members.
        self.state.remove(&key::MEMBERS);
    }

    fn state<T: DeserializeOwned>(&self, key: StateKey) -> Option<T> {
        record::decode(self.state.get(&key)?).ok()
    }

    fn id(&self, index: u64) -> Option<EntryId> {
        record::decode_entry(self.entries.get(&index)?).ok().map(|(id, _)| id)
    }

    /// The log of the group, after the snapshot that ends at `snapshot`.
    fn into_records(self, group: GroupId, snapshot: Option<EntryId>) -> Result<Vec<Record>, StartError> {
        let lasting = self.state.iter().filter(|(key, _)| [key::LEFT, key::IS_OUT].contains(key));
        let mut records: Vec<Record> =
            lasting.map(|(key, value)| Record::State { group: group.0, key: *key, value: value.clone() }).collect();
        let is_out = self.state.get(&key::IS_OUT).is_some_and(|value| !value.is_empty());
        let mut last = snapshot.filter(|_| !is_out);
        if let Some(last) = last {
            records.push(record::state(group, key::PURGED, &last)?);
            records.push(Record::Purge { group: group.0, up_to: last.index });
        }
        while let Some(id) = self.id(last.map_or(0, |last| last.index + 1)).filter(|id| Some(*id) > last) {
            let payload = self.entries[&id.index].clone();
            records.push(Record::Entry { group: group.0, index: id.index, term: id.term, payload });
            last = Some(id);
        }
        records.extend(last.map(|last| record::state(group, key::COMMITTED, &last)).transpose()?);
        // Consensus expects that a node has voted for the leader of its last entry, or for a later one.
        let votes = self.state::<VoteRecord>(key::VOTE).into_iter().chain(last.map(EntryId::leader));
        let vote = votes.max_by_key(|vote| (vote.term, vote.node, vote.committed));
        records.extend(vote.map(|vote| record::state(group, key::VOTE, &vote)).transpose()?);
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::EntryBody;

    const GROUP: GroupId = GroupId::DATA;

    #[test]
    fn any_flipped_bit_in_the_marker_is_refused() {
        let vfs = willow_storage::vfs::FaultVfs::new(1);
        let config = Config { vfs: Arc::new(vfs.clone()), ..Config::new("data") };
        config.vfs.create_dir_all(&config.data_dir).unwrap();
        for step in [SET_ASIDE, WRITE] {
            for bit in 0..step.len() as u64 * 8 {
                small_file::replace(&vfs, &config.data_dir, MARKER, step).unwrap();
                assert!(is_interrupted(&config).unwrap());
                vfs.flip_bit(&config.data_dir.join(MARKER), bit);
                assert!(rebuild_log(&config).unwrap_err().to_string().contains("rebuilding is damaged"));
            }
        }
    }

    fn id(term: u64, index: u64) -> EntryId {
        EntryId { term, node: 1, index }
    }

    fn add(group: &mut SalvagedGroup, term: u64, indexes: std::ops::Range<u64>) {
        for index in indexes {
            let payload = record::encode_entry(id(term, index), &EntryBody::Blank).unwrap().into();
            group.add(Record::Entry { group: GROUP.0, index, term, payload });
        }
    }

    fn commit(group: &mut SalvagedGroup, id: EntryId) {
        group.add(record::state(GROUP, key::COMMITTED, &id).unwrap());
    }

    fn kept(group: SalvagedGroup, snapshot: Option<EntryId>) -> Vec<u64> {
        let index = |record| if let Record::Entry { index, .. } = record { Some(index) } else { None };
        group.into_records(GROUP, snapshot).unwrap().into_iter().filter_map(index).collect()
    }

    /// The lost batch has replaced entries 2 and 3 by those of a later leader.
    #[test]
    fn entries_that_a_lost_record_may_have_replaced_are_dropped() {
        let mut group = SalvagedGroup::default();
        add(&mut group, 1, 0..4);
        commit(&mut group, id(1, 1));
        group.keep_committed(2, true);
        add(&mut group, 2, 4..6);
        commit(&mut group, id(2, 5));
        group.keep_committed(2, true);
        assert_eq!(kept(group, None), [0, 1]);
    }

    #[test]
    fn damage_in_what_a_snapshot_includes_costs_nothing() {
        let mut group = SalvagedGroup::default();
        add(&mut group, 1, 0..2);
        group.keep_committed(1, false);
        add(&mut group, 1, 4..8);
        group.keep_committed(1, false);
        assert_eq!(kept(group, Some(id(1, 4))), [5, 6, 7]);
    }
}
