//! What equal workers have in common. It is stored once, and a worker that names it need not send it.

use serde::{Deserialize, Serialize};
use willow_encoding::Layout;
use willow_model::Id;

use super::{Apps, Worker};
use crate::{
    access::{Reach, identity::IdentityNumber},
    apps::declaration::TaskName,
    table::Row,
    types::app::VersionKey,
};

/// The memory of a task's name besides its text.
const NAME_BYTES: usize = 64;

/// A [`Profile`] that has workers.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::apps) struct StoredProfile {
    /// What its workers call it, or else a hash of the profile.
    id: Id,
    pub(in crate::apps) profile: Profile,
    workers: u32,
    bytes: u64,
}

/// See the module.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::apps) struct Profile {
    pub(in crate::apps) app: u64,
    pub(in crate::apps) version: VersionKey,
    pub(in crate::apps) identity: Option<IdentityNumber>,
    pub(in crate::apps) is_guest: bool,
    pub(in crate::apps) tasks: Vec<TaskName>,
    /// What its workers may take, if that is not all jobs of these tasks.
    pub(in crate::apps) takes: Option<Reach>,
}

impl Row for StoredProfile {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl Profile {
    pub(in crate::apps) fn bytes(&self) -> u64 {
        self.tasks.iter().map(|it| (NAME_BYTES + it.queue.len() + it.task.len()) as u64).sum()
    }
}

impl Apps {
    pub(in crate::apps) fn profile(&self, id: Option<Id>) -> Option<&Profile> {
        Some(&self.profiles.by_key(&id?)?.profile)
    }

    /// The tasks that a worker runs.
    pub(in crate::apps) fn tasks_of<'a>(&'a self, worker: &'a Worker) -> impl Iterator<Item = &'a TaskName> {
        let own = worker.tasks.iter().map(|(name, _)| name).filter(|_| worker.profile.is_none());
        self.profile(worker.profile).into_iter().flat_map(|it| &it.tasks).chain(own)
    }

    /// The `wanted` id, unless other workers use it for another profile.
    pub(in crate::apps) fn id_for(&self, profile: &Profile, wanted: Option<Id>) -> Id {
        wanted.filter(|_| self.profile(wanted).is_none_or(|other| other == profile)).unwrap_or_else(|| {
            let hash = blake3::hash(&willow_encoding::to_vec(Layout::Growing, profile));
            Id::from_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
        })
    }

    /// The first worker brings the profile.
    pub(in crate::apps) fn use_profile(&mut self, id: Id, profile: Option<Profile>) {
        if let Some(stored) = self.profiles.slot(&id).and_then(|slot| self.profiles.get_mut(slot)) {
            stored.workers += 1;
        } else if let Some(profile) = profile {
            self.profiles.insert(StoredProfile { id, bytes: profile.bytes(), profile, workers: 1 });
        }
    }

    pub(in crate::apps) fn release_profile(&mut self, id: Option<Id>) {
        let Some(slot) = id.and_then(|id| self.profiles.slot(&id)) else { return };
        match self.profiles.get_mut(slot) {
            Some(stored) if stored.workers > 1 => stored.workers -= 1,
            _ => drop(self.profiles.remove(slot)),
        }
    }

    /// The size of all declarations and profiles.
    pub(in crate::apps) fn registered_bytes(&self) -> u64 {
        let declarations = self.all().flat_map(|app| &app.versions).flat_map(|version| &version.declaration);
        declarations.map(|it| it.source.len() as u64).chain(self.profiles.iter().map(|(_, stored)| stored.bytes)).sum()
    }
}
