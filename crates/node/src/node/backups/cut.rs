//! Finds a consistent cut: one snapshot of each group, such that every space, queue and value is in exactly one of them.
//!
//! ```text
//!  list the spaces ─► read the phases ─► open the snapshots ─► read both again ─► unchanged: done
//!         ▲                                                           │
//!         └───────────────────── something has moved ─────────────────┘
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use willow_core::SpaceNumber;
use willow_core::space_list::{PartitionRole, SpaceRecord, SpaceState};

use super::{PAUSE, Request};
use crate::backup::parts::{BackupParts, GroupPart, PartReader};
use crate::backup::{Backup, ChosenSpaces};
use crate::group::backup_part::Selection;
use crate::node::Node;
use crate::node::partitions::phase::Phase;
use crate::{Availability, BackupError, GroupId, ProposeError, Survey};

/// How long a backup waits for a move to end, in ms. After that, it records a transfer as it is, and a queue where it still is.
const SETTLE_MS: u64 = 2_000;
/// After this time, only [`LAST_TRIES`] follow, in ms. A stalled transfer is aborted earlier.
const PATIENCE_MS: u64 = 20_000;
const LAST_TRIES: usize = 5;
/// How long a group may be unavailable before it is left out, in ms. An election takes less.
const ELECTION_MS: u64 = 4_000;
/// How many groups write their snapshots at once.
const CONCURRENT_SNAPSHOTS: usize = 8;

/// Why an attempt has no result.
enum Setback {
    /// These spaces have moved or changed. Another attempt may succeed.
    Moved(BTreeSet<SpaceNumber>),
    Failed(BackupError),
}

impl<E: Into<BackupError>> From<E> for Setback {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// What one attempt reads.
#[derive(Default)]
struct Plan {
    spaces: Vec<SpaceRecord>,
    phases: BTreeMap<SpaceNumber, Phase>,
    /// The names of the spaces that it leaves out, with the reasons.
    missing: BTreeMap<String, String>,
}

/// The attempts of one backup.
pub(super) struct Cut<'a> {
    node: &'a Node,
    request: &'a Request,
    began_ms: u64,
    /// The groups that cannot be read, with the reasons.
    unavailable: BTreeMap<GroupId, String>,
    /// The spaces that have changed during every attempt.
    restless: BTreeSet<SpaceNumber>,
}

impl<'a> Cut<'a> {
    pub(super) async fn find(node: &'a Node, request: &'a Request) -> Result<BackupParts, BackupError> {
        let mut cut = Self { node, request, began_ms: 0, unavailable: BTreeMap::new(), restless: BTreeSet::new() };
        if request.allows_gaps {
            cut.find_unavailable_groups().await;
        }
        cut.began_ms = cut.now_ms();
        node.inner.holding_moves(cut.keep_trying()).await
    }

    fn now_ms(&self) -> u64 {
        self.node.inner.catalogue.clock.monotonic_ms()
    }

    fn has_waited(&self, ms: u64) -> bool {
        self.now_ms() - self.began_ms >= ms
    }

    /// One survey replaces a timeout for each member of each of these groups.
    async fn find_unavailable_groups(&mut self) {
        let deadline_ms = self.now_ms() + ELECTION_MS;
        let mut down = unavailable_in(&self.node.inner.survey().await);
        while !down.is_empty() && self.now_ms() < deadline_ms {
            self.node.inner.tasks.sleep(5 * PAUSE).await;
            let mut still = unavailable_in(&self.node.inner.survey().await);
            still.retain(|group, _| down.contains_key(group));
            down = still;
        }
        self.unavailable = down;
    }

    async fn keep_trying(mut self) -> Result<BackupParts, BackupError> {
        let mut late_tries = 0;
        while late_tries < LAST_TRIES {
            let moved = match self.attempt().await {
                Ok(parts) => return Ok(parts),
                Err(Setback::Failed(error)) => return Err(error),
                Err(Setback::Moved(spaces)) => spaces,
            };
            late_tries += usize::from(self.has_waited(PATIENCE_MS));
            if self.request.allows_gaps && late_tries > 2 {
                self.restless.extend(moved);
            }
            self.node.inner.tasks.sleep(PAUSE).await;
        }
        Err(BackupError::Moving)
    }

    async fn attempt(&mut self) -> Result<BackupParts, Setback> {
        let listed = self.list().await?;
        let plan = self.plan(&listed).await?;
        let (inner, only) = (&self.node.inner, &self.request.only);
        let cluster = inner.peers.cluster();
        let backup = inner
            .catalogue
            .read_stale(|machine| {
                let access = machine.access();
                let access = if only.is_empty() && access.is_on() { access.save() } else { Vec::new() };
                let mut backup = Backup::new(cluster, machine.space_list(), &plan.spaces, access);
                backup.describe(machine.catalogue(), &plan.spaces, !only.is_empty());
                backup
            })
            .await;
        let parts = self.open(&plan.spaces).await?;
        let mut moved = self.moved_away(&plan.spaces, &parts).await?;
        moved.extend(self.changed_since(&listed, &plan).await?);
        if !moved.is_empty() {
            return Err(Setback::Moved(moved));
        }
        if !self.request.allows_gaps && !plan.missing.is_empty() {
            return Err(BackupError::LacksPartitions(plan.missing.into_keys().collect::<Vec<_>>().join(", ")).into());
        }
        Ok(BackupParts::new(backup, plan.spaces, parts, plan.missing))
    }

    /// The chosen spaces. A partition of a space that is still being restored does not count yet.
    async fn list(&self) -> Result<Vec<SpaceRecord>, BackupError> {
        let mut spaces = ChosenSpaces::new(self.node.spaces().await?, &self.request.only)?.spaces;
        let numbers: BTreeSet<_> = spaces.iter().map(|space| space.space).collect();
        spaces.retain(|space| space.partition_of().is_none_or(|home| numbers.contains(&home)));
        Ok(spaces)
    }

    /// A partition or an isolated queue is useless without the space that it belongs to.
    fn why_left_out(&self, space: &SpaceRecord, listed: &[SpaceRecord]) -> Option<String> {
        let parent = || space.parent().and_then(|parent| listed.iter().find(|other| other.space == parent));
        let restless = || self.restless.contains(&space.space).then(|| "it has moved or changed all the time".into());
        let own = self.unavailable.get(&GroupId(space.group)).cloned().or_else(restless);
        own.or_else(|| self.why_left_out(parent()?, listed))
    }

    async fn plan(&mut self, listed: &[SpaceRecord]) -> Result<Plan, Setback> {
        let mut plan = Plan::default();
        for home in listed.iter().filter(|space| space.role == Some(PartitionRole::Home)).collect::<Vec<_>>() {
            if self.why_left_out(home, listed).is_some() {
                continue;
            }
            let phase = self.phase(home).await?;
            if !(phase.is_at_rest() || self.has_waited(SETTLE_MS) && self.node.is_steady(home.space, &phase).await) {
                return Err(Setback::Moved([home.space].into()));
            }
            // If such a partition is only newer than the list, the second list has it.
            let unlisted = phase.partitions.iter().filter(|(space, _)| listed.iter().all(|it| it.space != **space));
            let lacking = |index| (format!("{}/{index}", home.name), "the cluster does not have it".to_owned());
            plan.missing.extend(unlisted.map(|(_, index)| lacking(index)));
            plan.phases.insert(home.space, phase);
        }
        for space in listed {
            let phase = space.partition_of().and_then(|home| plan.phases.get(&home));
            match self.why_left_out(space, listed) {
                _ if phase.is_some_and(|phase| !phase.partitions.contains_key(&space.space)) => {}
                Some(reason) => plan.missing.extend([(space.name.to_string(), reason)]),
                None => plan.spaces.push(space.clone()),
            }
        }
        Ok(plan)
    }

    async fn phase(&mut self, home: &SpaceRecord) -> Result<Phase, Setback> {
        match self.node.phase(home.space).await {
            Ok(phase) => return Ok(phase),
            Err(ProposeError::Refused(_)) => {}
            Err(error) => {
                let group = GroupId(home.group);
                self.leave_out(group, BackupError::Group { group, reason: error.to_string() }).await?;
            }
        }
        Err(Setback::Moved([home.space].into()))
    }

    /// Lets the next attempt do without a group. Fails if the backup needs it.
    async fn leave_out(&mut self, group: GroupId, error: BackupError) -> Result<(), BackupError> {
        if group == GroupId::DATA {
            return Err(error);
        }
        if self.request.allows_gaps {
            self.unavailable.insert(group, error.to_string());
            return Ok(());
        }
        let is_needed = self.list().await?.iter().any(|space| space.group == group.0);
        match error {
            _ if !is_needed => Ok(()),
            BackupError::Group { group, reason } => {
                let reason = format!("{reason}; pass --allow-incomplete to back up everything else");
                Err(BackupError::Group { group, reason })
            }
            error => Err(error),
        }
    }

    /// Returns the parts by group, so that of the space `default` is the first.
    async fn open(&mut self, spaces: &[SpaceRecord]) -> Result<Vec<GroupPart>, Setback> {
        let mut groups: BTreeMap<GroupId, BTreeSet<SpaceNumber>> = BTreeMap::new();
        for space in spaces {
            groups.entry(GroupId(space.group)).or_default().insert(space.space);
        }
        let (node, request) = (self.node, self.request);
        let mut parts = BTreeMap::new();
        if !request.known.is_empty() {
            let (now_ms, survey) = (node.wall_clock_ms(), node.inner.survey().await);
            for known in &request.known {
                if groups.get(&known.group()).is_some_and(|spaces| known.is_current(spaces, &survey)) {
                    groups.remove(&known.group());
                    parts.insert(known.group(), GroupPart::Unchanged(known.as_of(now_ms)));
                }
            }
        }
        let opening = stream::iter(groups).map(|(group, spaces)| async move {
            let selection = Selection { spaces, omits_payloads: request.omits_payloads };
            let opened = node.inner.open_part(group, &selection).await;
            let payloads = Arc::clone(&node.inner.payloads);
            (group, opened.map(|(head, part)| PartReader::new(group, selection.spaces, head, part, payloads)))
        });
        let opened: Vec<_> = opening.buffer_unordered(CONCURRENT_SNAPSHOTS).collect().await;
        let mut is_whole = true;
        for (group, opened) in opened {
            match opened {
                Ok(reader) => parts.extend([(group, GroupPart::Changed(Box::new(reader)))]),
                Err(error) => {
                    is_whole = false;
                    self.leave_out(group, error).await?;
                }
            }
        }
        if is_whole { Ok(parts.into_values().collect()) } else { Err(Setback::Moved(BTreeSet::new())) }
    }

    /// The spaces that are not in the groups in which the catalogue has listed them.
    async fn moved_away(&self, spaces: &[SpaceRecord], parts: &[GroupPart]) -> Result<BTreeSet<SpaceNumber>, Setback> {
        let absent: BTreeSet<_> = parts.iter().flat_map(|part| part.summary().absent()).copied().collect();
        let mut moved = BTreeSet::new();
        for space in spaces.iter().filter(|space| absent.contains(&space.space)).collect::<Vec<_>>() {
            let is_needed = match space.made_for {
                // The copy of a large queue takes long. Until the queue leaves, its old space has it.
                Some(_) if space.moving_to.is_some() && self.has_waited(SETTLE_MS) => {
                    self.node.inner.data.read(|machine| machine.moved_to(space.space).is_some()).await?
                }
                Some(_) => true,
                // No client was told yet that a space exists which is still being created.
                None => !self.request.only.is_empty() || space.state == SpaceState::Active,
            };
            moved.extend(is_needed.then_some(space.space));
        }
        Ok(moved)
    }

    /// The spaces of the plan that values or queues may have left while the snapshots were opened.
    async fn changed_since(&mut self, listed: &[SpaceRecord], plan: &Plan) -> Result<BTreeSet<SpaceNumber>, Setback> {
        let before: BTreeMap<_, _> = listed.iter().map(|space| (space.space, space.role)).collect();
        let has_values =
            |space: &SpaceRecord| plan.phases.values().any(|phase| phase.partitions.contains_key(&space.space));
        let mut changed = BTreeSet::new();
        for space in self.list().await? {
            match before.get(&space.space) {
                Some(role) => changed.extend((*role != space.role).then_some(space.space)),
                None => changed.extend(space.parent().filter(|_| space.made_for.is_some() || has_values(&space))),
            }
        }
        changed.retain(|changed| plan.spaces.iter().any(|space| space.space == *changed));
        for home in &plan.spaces {
            let Some(phase) = plan.phases.get(&home.space) else { continue };
            let is_in_one_group =
                plan.spaces.iter().all(|space| space.partition_of() != Some(home.space) || space.group == home.group);
            if !phase.lasts_until(&self.phase(home).await?, is_in_one_group) {
                changed.insert(home.space);
            }
        }
        Ok(changed)
    }
}

/// The groups of spaces that cannot commit, with the reasons.
fn unavailable_in(survey: &Survey) -> BTreeMap<GroupId, String> {
    let down =
        survey.groups.iter().filter(|it| it.group > GroupId::DATA && it.availability == Availability::Unavailable);
    down.map(|it| (it.group, format!("group {} is unavailable: {}", it.group, it.reason().unwrap_or_default())))
        .collect()
}
