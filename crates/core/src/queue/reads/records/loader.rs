//! Asks the node for the parts of segments, and takes them in the next step.

use std::{collections::VecDeque, sync::Arc};

use crate::{
    Refusal,
    answer::{Lookup, Step},
    payload::{Blob, HasPayload, PayloadRef},
    queue::{
        Error, Queues,
        state::{
            records::{record::Class, segment::Segment},
            rows::QueueRow,
        },
    },
    table::Slot,
    types::item::Data,
};

/// The most segments in one request.
pub(in crate::queue) const AT_ONCE: usize = 16;

/// Which parts of a segment a reader needs. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queue) enum Parts {
    Narrow = 1,
    Wide = 2,
    Bodies = 3,
}

/// See the module.
#[derive(Debug, Default)]
pub(in crate::queue) struct Loader {
    asked: Vec<(Arc<Segment>, Parts)>,
    pub(in crate::queue) loaded: VecDeque<(Arc<Segment>, Vec<Data>)>,
}

impl Loader {
    /// Returns how many segments it asks for now.
    pub(in crate::queue) fn ask(&mut self, segment: Arc<Segment>, parts: Parts) -> usize {
        self.asked.push((segment, parts));
        self.asked.len()
    }

    pub(in crate::queue) const fn is_asking(&self) -> bool {
        !self.asked.is_empty()
    }

    /// The step after which [`Loader::receive`] must be called.
    pub(in crate::queue) fn step<T>(&self) -> Step<T> {
        let parts = self.asked.iter().flat_map(|(segment, parts)| segment.parts().take(*parts as usize));
        let payloads: Vec<_> = parts.filter_map(HasPayload::payload).collect();
        if payloads.is_empty() { Step::Continue } else { Step::Load(payloads) }
    }

    /// What retention has removed meanwhile is left out.
    ///
    /// # Errors
    /// If a part is lost that the queue still refers to, or if dead letters have left it. An answer without them would be wrong.
    pub(in crate::queue) fn receive(
        &mut self,
        queues: &Queues,
        queue: Slot<QueueRow>,
        lookup: Lookup<'_>,
    ) -> Result<(), Refusal> {
        let mut supplied = lookup.loaded.iter();
        for (segment, wanted) in std::mem::take(&mut self.asked) {
            let (mut parts, mut is_complete) = (Vec::new(), true);
            for (at, part) in segment.parts().take(wanted as usize).enumerate() {
                match (part, part.payload().and_then(|_| supplied.next()?.as_ref())) {
                    (Blob::Inline(data), _) | (_, Some(data)) => parts.push(data.clone()),
                    (Blob::Stored(lost), None) if is_part(queues, queue, *lost) => {
                        let ago_ms = lookup.now_ms.saturating_sub(segment.ended_ms().last);
                        return Err(Error::RecordsLost { ago_ms }.into());
                    }
                    (Blob::Stored(_), None) if segment.class == Class::DeadLetters => {
                        return Err(Error::RecordsMoved.into());
                    }
                    (Blob::Stored(_), None) => is_complete &= at >= Parts::Wide as usize,
                }
            }
            self.loaded.extend(is_complete.then_some((segment, parts)));
        }
        Ok(())
    }
}

fn is_part(queues: &Queues, queue: Slot<QueueRow>, payload: PayloadRef) -> bool {
    let mut segments = queues.records.streams(queue).iter().flat_map(|stream| stream.segments.values());
    segments.any(|slot| queues.records.segment(*slot).parts().any(|part| part.payload() == Some(payload)))
}
