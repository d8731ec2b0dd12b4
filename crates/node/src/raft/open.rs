//! Chooses the implementation of consensus for a group: the library, or the fast path for a node without peers.

use std::sync::Arc;

use openraft::AsyncRuntime;
use willow_model::bugs::{self, Bug};

use super::consensus::{Consensus, MemberParts};
use super::log_store::LogStore;
use super::lone_member::LoneMember;
use super::member::Member;
use crate::StartError;
use crate::runtime::tasks::RuntimeKind;

/// Restores the state of the group from its log. It does not take part in the group yet.
pub(crate) async fn open(kind: RuntimeKind, parts: MemberParts) -> Result<Arc<dyn Consensus>, StartError> {
    async fn on<R: AsyncRuntime>(parts: MemberParts, log: LogStore) -> Result<Arc<dyn Consensus>, StartError> {
        Ok(Arc::new(Member::<R>::open(parts, log).await?))
    }
    let log = LogStore::new(Arc::clone(&parts.log), parts.node)?.keeping_fallback_of(Arc::clone(&parts.snapshots));
    let was_alone = || parts.replica.blocking_read(|state| state.members.is_only_voter(parts.node.0));
    if parts.peers.is_single_node() && (!parts.peers.has_peers() || bugs::is_on(Bug::MemberRunsAlone) && was_alone()) {
        return Ok(Arc::new(LoneMember::open(parts, log)));
    }
    match kind {
        RuntimeKind::Tokio => on::<crate::runtime::raft_runtime::Runtime>(parts, log).await,
        #[cfg(feature = "sim")]
        RuntimeKind::Simulated => on::<crate::runtime::sim::Simulated>(parts, log).await,
    }
}
