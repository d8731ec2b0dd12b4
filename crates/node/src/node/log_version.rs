//! Raises the version of the log when every node of the cluster can follow: see [`willow_core::version`].

use std::sync::Arc;

use willow_core::catalogue::NodeState;
use willow_core::{LogVersion, machine};
use willow_model::bugs::{self, Bug};

use super::Inner;
use crate::group::Group;
use crate::write::caller::Caller;
use crate::{GroupId, ProposeError};

impl Inner {
    /// The catalogue goes first. It counts the nodes, and then accepts only new ones that can follow. So all other groups
    /// can use its version.
    pub(super) async fn raise_log_versions(&self) {
        let possible = self.catalogue.replica.blocking_read(|state| {
            let nodes = state.machine.catalogue().nodes().filter(|node| node.state != NodeState::Removed);
            let versions = nodes.map(|node| node.facts.log_version);
            if bugs::is_on(Bug::VersionRaisedEarly) { versions.max() } else { versions.min() }
        });
        if let Some(possible) = possible {
            raise(&self.catalogue, possible).await;
        }
        self.raise_log_version_of(&self.data).await;
    }

    /// Proposes the first commands of a group. No node could follow an older version of its log, so it begins with the newest one.
    pub(super) async fn initialize(&self, group: &Arc<Group>) -> Result<(), ProposeError> {
        if group.id == GroupId::CATALOGUE {
            // No other node has joined yet.
            raise(group, self.facts.log_version).await;
        } else {
            self.raise_log_version_of(group).await;
        }
        group.initialize(self.peers.cluster()).await
    }

    /// Raises the versions before any client uses this node, unless the cluster has other nodes. A backup, or a data directory of an
    /// older build, can have an older version.
    pub(super) async fn raise_log_versions_of_single_node(&self) {
        if self.records().iter().all(|record| record.node == self.id.0) && !self.data.log.is_limited() {
            self.wait_for_version(self.facts.log_version).await;
        }
    }

    /// Raises the version of a group to that of the catalogue.
    pub(super) async fn raise_log_version_of(&self, group: &Arc<Group>) {
        raise(group, self.catalogue.version()).await;
    }
}

async fn raise(group: &Arc<Group>, to: LogVersion) {
    if group.has_version(to) || !group.leader.is_this_node() {
        return;
    }
    let raise = machine::Command::RaiseVersion { to };
    match group.propose(raise.into(), None, Caller::default()).await {
        Ok(_) => tracing::info!(group = %group.id, version = %to, "the log has a new version"),
        Err(error) => tracing::debug!(group = %group.id, %error, "could not raise the version of the log yet"),
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests {
    use openraft::AsyncRuntime;
    use openraft_rt_sim::SimRuntime;
    use willow_core::limiter::ReleaseHold;
    use willow_core::{Envelope, Feature, Outcome, SpaceNumber, queue};
    use willow_model::Id;

    use super::*;
    use crate::testing::queue::{create, dequeue, enqueue, propose};
    use crate::testing::{Computer, Network, catches};
    use crate::write::encoded_command::EncodedCommand;
    use crate::{Config, Node, Start};

    /// The trace of an item, when it arrives at its consumer.
    fn arriving_trace(log_version: LogVersion) -> Option<Arc<str>> {
        SimRuntime::with_seed(1).block_on(async {
            let config = Computer::new(1, &Network::default()).config(Start::Bootstrap { others: vec![] });
            let node = Node::open(Config { log_version, ..config }).await.expect("it starts");
            node.ready().await.expect("it can serve");
            propose(&node, create()).await;
            let mut enqueue = enqueue(1);
            enqueue.items.iter_mut().for_each(|item| item.trace = Some("trace".into()));
            propose(&node, enqueue).await;
            let Outcome::Queue(queue::Outcome::Dequeued(deliveries)) = propose(&node, dequeue(0)).await else {
                panic!()
            };
            deliveries[0].trace.clone()
        })
    }

    /// Otherwise, a client that uses a new server at once would get the old rules, or would have to wait.
    #[test]
    fn a_new_cluster_has_the_newest_version_when_it_is_ready() {
        SimRuntime::with_seed(1).block_on(async {
            let mut computer = Computer::new(1, &Network::default());
            let versions = |node: &Node| {
                let version = |group: &Arc<Group>| group.replica.blocking_read(|state| state.machine.version());
                [version(&node.inner.catalogue), version(&node.inner.data)]
            };
            let start = |config: Config, log_version| async move {
                let node = Node::open(Config { log_version, ..config }).await.expect("it starts");
                node.ready().await.expect("it can serve");
                node
            };
            let old = start(computer.config(Start::Bootstrap { others: vec![] }), LogVersion::FIRST).await;
            assert_eq!(versions(&old), [LogVersion::FIRST; 2]);
            old.shutdown().await;
            // The next build opens the same directory.
            let new = start(computer.config(Start::Bootstrap { others: vec![] }), LogVersion::NEWEST).await;
            assert_eq!(versions(&new), [LogVersion::NEWEST; 2]);
            let mut other = Computer::new(2, &Network::default());
            let new = start(other.config(Start::Bootstrap { others: vec![] }), LogVersion::NEWEST).await;
            assert_eq!(versions(&new), [LogVersion::NEWEST; 2]);
        });
    }

    /// Its sender has seen the new version in another group. The old log would release the hold, and ignore the reported usage.
    #[test]
    fn failure_142_a_forwarded_command_raises_the_log_to_the_version_that_it_needs() {
        catches(&[Bug::CommandBeforeItsVersion], || async {
            let config = Computer::new(1, &Network::default()).config(Start::Bootstrap { others: vec![] });
            let node = Node::open(Config { log_version: LogVersion(13), ..config }).await.expect("it starts");
            node.ready().await.expect("it can serve");
            let command =
                ReleaseHold { hold: Id::from_u128(1), used: [("tokens", 74)].into_iter().collect(), feedback: None }
                    .into();
            let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 1, command };
            let command = EncodedCommand::new(envelope, LogVersion::NEWEST).expect("it is small");
            node.inner.data.answer_propose(command.bytes().clone(), Caller::default()).await;
            node.inner.data.version() == Feature::NamedCosts.since()
        });
    }

    #[test]
    fn items_have_traces_when_every_node_can_read_them() {
        assert_eq!(arriving_trace(LogVersion::FIRST), None);
        assert_eq!(arriving_trace(LogVersion(3)), None);
        assert_eq!(arriving_trace(LogVersion::NEWEST).as_deref(), Some("trace"));
    }
}
