//! Runs several groups on one log, for benchmarks. A node with several groups of data would do the same, but would also
//! have to find the group of each command.
//!
//! Only with the feature `bench`. There is no catalogue, and the members are fixed.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use willow_core::{Command, LogVersion, Outcome, machine};
use willow_storage::log::Log;

use crate::group::Group;
use crate::group::leader::Leader;
use crate::net::peers::Peers;
use crate::net::transport::Service;
use crate::net::wire::{self, Answer, Refused, Request};
use crate::raft::MemberChange;
use crate::runtime::tasks::blocking;
use crate::write::caller::Caller;
use crate::{Config, GroupId, NodeId, Peering, ProposeError, StartError, Stats};

/// The groups of one node.
#[derive(Clone, Debug)]
pub struct Groups {
    groups: Arc<[Arc<Group>]>,
    log: Log,
}

impl Groups {
    /// Opens `count` groups of node `me`. `nodes` are the ids and peer addresses of all nodes. `config.peering` says
    /// how to reach them; its `start` is ignored. The directory must be empty.
    ///
    /// If the log cannot be opened.
    pub async fn open(config: Config, me: NodeId, nodes: &[(NodeId, String)], count: u32) -> Result<Self, StartError> {
        let tasks = config.runtime.tasks();
        let Some(Peering { transport, service, .. }) = config.peering.clone() else {
            return Err(StartError::Config("no peering".to_owned()));
        };
        let peers = Peers::new(1, me, Some(transport), Arc::clone(&tasks));
        for (node, addr) in nodes {
            peers.set_address(*node, addr);
        }
        let opening = {
            let config = config.clone();
            move || Log::open(Arc::clone(&config.vfs), &config.data_dir.join("log"), config.log.clone())
        };
        let opened = blocking(tasks.as_ref(), opening).await;
        let failed = |reason: &str| StartError::Storage(reason.to_owned());
        let (log, _recovered) = opened.ok_or_else(|| failed("no log"))?.map_err(|error| failed(&error.to_string()))?;
        let payloads = crate::payloads::Payloads::open(&config, None)?;
        let mut groups = Vec::new();
        for id in 0..count {
            // The catalogue has its own id.
            let id = GroupId(id.saturating_add(GroupId::DATA.0));
            let (peers, payloads) = (Arc::clone(&peers), Arc::clone(&payloads));
            groups.push(Group::open(id, &config, log.clone(), peers, Arc::default(), payloads).await?);
        }
        let groups: Arc<[Arc<Group>]> = groups.into();
        service.open(Arc::new(GroupsService(Arc::clone(&groups))));
        for group in groups.iter() {
            let first_member = nodes.first().filter(|(first, _)| *first == me).map(|(_, addr)| addr.as_str());
            group.run(first_member).await?;
        }
        Ok(Self { groups, log })
    }

    /// Raises every group to the newest log version, and makes all nodes its voters. Then distributes the leadership of the
    /// groups. Only for the first of `nodes`.
    ///
    /// If a group cannot be changed.
    pub async fn spread(&self, nodes: &[(NodeId, String)]) -> Result<(), StartError> {
        for (index, group) in self.groups.iter().enumerate() {
            group.ready().await?;
            let raise = machine::Command::RaiseVersion { to: LogVersion::NEWEST };
            self.propose(index, raise.into()).await.map_err(|error| StartError::Raft(error.to_string()))?;
            for (node, addr) in nodes.iter().skip(1) {
                for change in [MemberChange::AddLearner(*node, addr.clone()), MemberChange::Promote(*node)] {
                    group.consensus.change(change).await.map_err(StartError::Raft)?;
                }
            }
            let (to, _) = &nodes[index % nodes.len()];
            if index % nodes.len() != 0 {
                group.consensus.transfer(*to).await.map_err(|stopped| StartError::Raft(stopped.to_string()))?;
                group.leader.changed_from(Leader::ThisNode).await;
            }
        }
        Ok(())
    }

    /// Waits until all groups have a leader, and have applied their log.
    ///
    /// If one never will.
    pub async fn ready(&self) -> Result<(), StartError> {
        for group in self.groups.iter() {
            group.ready().await?;
        }
        Ok(())
    }

    /// Whether this node leads group `index`.
    #[must_use]
    pub fn is_leading(&self, index: usize) -> bool {
        self.groups[index].leader.is_this_node()
    }

    /// The metrics of group `index` on this node.
    #[must_use]
    pub fn stats(&self, index: usize) -> Stats {
        self.groups[index].stats()
    }

    /// See [`crate::Node::propose`].
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn propose(&self, index: usize, command: Command) -> Result<Outcome, ProposeError> {
        self.groups[index].propose(command, None, Caller::default()).await?.outcome().await
    }

    /// Stops all groups and closes the log.
    pub async fn shutdown(&self) {
        for group in self.groups.iter() {
            group.shutdown().await;
        }
        self.log.close();
    }
}

#[derive(Debug)]
struct GroupsService(Arc<[Arc<Group>]>);

impl Service for GroupsService {
    fn answer(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
        let groups = Arc::clone(&self.0);
        Box::pin(async move {
            let answered = respond(&groups, &request).await;
            wire::encode(wire::layout_of(&request), &answered.unwrap_or_else(Answer::Refused))
        })
    }
}

async fn respond(groups: &[Arc<Group>], request: &[u8]) -> Result<Answer, Refused> {
    let Request { group: id, from, call, .. } = wire::decode(request)?;
    let group = groups.iter().find(|group| group.id.0 == id).ok_or(Refused::NoSuchGroup(id))?;
    group.answer(from, call).await
}
