//! Item groups.

use willow_api::item_group::{GroupDependent, GroupMember, ItemGroup};
use willow_core::queue as core;

use super::{item, owned};

pub(crate) fn group(view: core::ItemGroupView) -> ItemGroup {
    let core::MemberCounts { total, done, failed, cancelled } = view.counts;
    ItemGroup {
        id: view.id,
        key_values: view.key_values,
        state: view.state,
        sealed: view.is_sealed,
        on_failure: view.on_failure,
        keep_ms: view.keep_ms,
        total,
        pending: view.counts.pending(),
        done,
        failed,
        cancelled,
        age_ms: view.age_ms,
        ended_ago_ms: view.ended_ago_ms,
        dependents: view
            .dependents
            .into_iter()
            .map(|(queue, item)| GroupDependent { queue: queue.into(), item })
            .collect(),
        merge: view.merge.map(|(queue, item)| GroupDependent { queue: queue.into(), item }),
    }
}

pub(crate) fn member(view: core::MemberView) -> GroupMember {
    let (output, output_error) = item::output(view.output.as_ref());
    GroupMember {
        index: view.index,
        queue: view.queue.into(),
        item: view.item,
        key_values: view.key_values,
        result: view.result.ok(),
        state: view.result.err().map(item::state_out),
        output,
        output_error,
        reason: owned(view.reason),
    }
}
