//! Taints of channels and of queries, on the machine and on the naive queue.

use willow_core::queue::{PatchMetadata, Taint, TaintChannels, TaintEffect};

use super::{Channel, Run, channel_id, holds, name, query};

fn special() -> Taint {
    Taint { key: "special".into(), value: "".into(), effect: TaintEffect::NoSchedule }
}

impl Run {
    /// Whether only tolerant consumers get the items of a channel.
    pub(crate) fn is_tainted(&self, channel: Channel) -> bool {
        self.tainted.get(&channel) == Some(&true) || self.tainted_queries.iter().any(|query| holds(*query, channel))
    }

    pub(crate) fn taint(&mut self, channel: Channel, on: bool) {
        let id = channel_id(channel);
        let taints = Some(if on { vec![special()] } else { vec![] });
        let patch =
            PatchMetadata { queue: name(), channel: id, set: vec![], taints, if_match: None, only_removes: None };
        let there = self.is_there(channel);
        let reply = self.apply(patch);
        assert_eq!(reply.is_ok(), there, "{reply:?}");
        if there {
            self.tainted.insert(channel, on);
        }
    }

    pub(crate) fn taint_query(&mut self, index: usize, on: bool) {
        if self.version == 1 {
            return;
        }
        let taints = if on { vec![special()] } else { vec![] };
        let reply =
            self.apply(TaintChannels { queue: name(), filter: query(index).filter, taints, only_removes: None });
        let was_tainted = if on { !self.tainted_queries.insert(index) } else { self.tainted_queries.remove(&index) };
        assert_eq!(reply.is_ok(), on || was_tainted, "{reply:?}");
    }
}
