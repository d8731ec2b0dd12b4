//! The caller of a request, and whether it has received the response.
//!
//! ```text
//!  call ──► Receipt (of the node) ──► Receipts of the request ─► of the connection ──► written: received
//!            │ dropped: the caller was    │ dropped: the call     │ the connection broke before the answer was
//!            │ gone before the answer     │ was, too              │ written
//!            └────────────────────────────┴───────────────────────┴──► taken back
//! ```
//! What happens to a connection after a response was written says nothing about the caller. Some proxies reset
//! connections to servers on purpose, when their client already has the response.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use willow_core::{Outcome, PartOf, RequestId};
use willow_node::Receipt;

use crate::{
    auth::{Principal, QueueScope},
    reply::{self, Failure},
    resources::capacity::Tenant,
};

/// The caller of one request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    /// Identifies a retried request. `None` if the caller cannot retry it.
    pub(crate) request_id: Option<RequestId>,
    /// The whole request, if the command is only a part of it.
    pub(crate) part_of: Option<PartOf>,
    /// After this time, a call that waits wants to hear that it still does, and then retries the request.
    pub(crate) preferred_wait: Option<Duration>,
    /// Whether its command may be repeated without a request id.
    pub(crate) is_idempotent: bool,
    pub(crate) receipts: Receipts,
    /// Its connection.
    pub(crate) from: willow_node::Caller,
    /// The tenant that its use of capacity counts under.
    pub(crate) tenant: Tenant,
    /// Its identity.
    pub(crate) principal: Principal,
    /// What it may not see of the resources that its command names.
    pub(crate) hidden: willow_core::command::targets::HiddenTargets,
    /// The fingerprint of its command before its grants narrowed that.
    pub(crate) as_sent: Option<willow_core::command::request::Fingerprint>,
    /// The filter of its dequeue before its grants narrowed that.
    pub(crate) filter_as_sent: Option<Arc<willow_query::Filter>>,
    /// What it may take, if it is a dequeue that grants have narrowed.
    pub(crate) takes_from: Option<Arc<QueueScope>>,
    /// The state of access control when the identity was found.
    pub(crate) access: u64,
    /// The path of its endpoint, with the arguments in braces. Empty if it has no endpoint.
    pub(crate) route: &'static str,
    /// The caller has too many unread large responses to get another one.
    pub(crate) has_unread_replies: bool,
    pub(crate) overlap: Overlap,
    pub(crate) turn: Turn,
}

/// How a request stands to those that came with it on its connection. All of them get the responses that they would get
/// one after the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// There are none.
    #[default]
    Alone,
    /// If the node keeps the order, its command goes behind those before it, and the next request starts at once.
    May,
    /// It lets those before it end, and those behind it wait for its response.
    MayNot,
}

impl Overlap {
    /// The same, for a request that does more than to propose one small command.
    pub(crate) fn at_most_in_turn(self) -> Self {
        if self == Self::Alone { Self::Alone } else { Self::MayNot }
    }
}

/// The ticket of a pipelined request. Its connection gives it the turn when all requests before it have ended. A request that
/// came alone has it from the start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Turn(Option<CancellationToken>);

impl Turn {
    pub(crate) fn pending() -> Self {
        Self(Some(CancellationToken::new()))
    }

    pub(crate) fn give(&self) {
        self.0.iter().for_each(CancellationToken::cancel);
    }

    pub(crate) async fn wait(&self) {
        if let Some(given) = &self.0 {
            given.cancelled().await;
        }
    }
}

impl Caller {
    /// The same client, for a command that the server adds to its request.
    pub(crate) fn on_the_side(&self) -> Self {
        Self { request_id: None, preferred_wait: None, is_idempotent: true, overlap: Overlap::Alone, ..self.clone() }
    }

    /// The caller of one command of a request that takes several. See [`PartOf`].
    pub(crate) fn part(&self, number: usize, has_begun: bool) -> Self {
        Self {
            request_id: self.request_id.map(|id| id.part(number)),
            part_of: PartOf::of(self.request_id, self.part_of, has_begun),
            overlap: self.overlap.at_most_in_turn(),
            ..self.clone()
        }
    }

    /// Notes the outcome of one of its commands.
    pub(crate) fn receive(&self, outcome: &Outcome, receipt: Receipt) {
        if outcome.has_changed() {
            self.note_write();
        }
        self.receipts.add(receipt);
    }

    /// From now on, the request may have an effect that stays, however it ends.
    pub(crate) fn note_write(&self) {
        self.receipts.0.written.get_or_init(|| self.request_id.is_some() || self.is_idempotent);
    }

    /// Refuses a call with a large reply if there is no capacity for it.
    pub(crate) fn check_unread_replies(&self) -> Result<(), Failure> {
        if !self.has_unread_replies {
            return Ok(());
        }
        Err(reply::overloaded("too many large replies have not been read yet; read them, then retry"))
    }
}

/// Receipts for everything that a request was given.
#[derive(Clone, Debug, Default)]
pub(crate) struct Receipts(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    receipts: Mutex<Vec<Receipt>>,
    is_sequenced: AtomicBool,
    /// Set once a command of the request may have changed something: whether the request can be retried safely.
    written: OnceLock<bool>,
}

impl Receipts {
    /// Adds a receipt.
    pub(crate) fn add(&self, receipt: Receipt) {
        if !receipt.is_received() {
            self.0.receipts.lock().push(receipt);
        }
    }

    /// `None` while the request has changed nothing. Then whether it can be retried safely.
    pub(crate) fn written(&self) -> Option<bool> {
        self.0.written.get().copied()
    }

    /// Takes all receipts.
    pub(crate) fn take(&self) -> Vec<Receipt> {
        std::mem::take(&mut *self.0.receipts.lock())
    }

    /// The command of the request is queued for the log, and cannot wait.
    pub(crate) fn set_sequenced(&self) {
        self.0.is_sequenced.store(true, Relaxed);
    }

    /// See [`Receipts::set_sequenced`].
    pub(crate) fn is_sequenced(&self) -> bool {
        self.0.is_sequenced.load(Relaxed)
    }
}

/// Responses that are being written to one connection. Those that are left when the connection ends have not reached
/// the client.
#[derive(Debug, Default)]
pub(crate) struct Sending {
    receipts: Mutex<Vec<Receipt>>,
    /// Whether there are any. Most of the time, a connection has none.
    has_some: AtomicBool,
}

impl Sending {
    /// A response is about to be written.
    pub(crate) fn start(&self, receipts: Vec<Receipt>) {
        if !receipts.is_empty() {
            self.receipts.lock().extend(receipts);
            self.has_some.store(true, Relaxed);
        }
    }

    /// Everything is written.
    pub(crate) fn written(&self) {
        if self.has_some.swap(false, Relaxed) {
            self.receipts.lock().drain(..).for_each(Receipt::received);
        }
    }
}
