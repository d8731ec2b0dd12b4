//! Makes sure that the log knows of callers who went away before they had their answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use willow_core::command::CallerGone;
use willow_core::{Outcome, SpaceNumber};
use willow_model::bugs::{self, Bug};

use crate::ProposeError;

/// A caller that is gone, and the space of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GoneCaller {
    pub(crate) space: SpaceNumber,
    pub(crate) gone: CallerGone,
    /// Whether the report can wait for the next batch, because it probably only ends the copy of a wait.
    pub(crate) is_deferrable: bool,
}

/// Reports callers that are gone.
pub(crate) trait CallerGoneReporter: std::fmt::Debug + Send + Sync {
    /// Adds the report to the log as soon as possible.
    fn report(&self, gone: GoneCaller);

    /// Whether it finds the request by itself, wherever that has moved.
    fn follows_moves(&self) -> bool {
        false
    }
}

/// What a waiting command is told by its caller.
#[derive(Debug, Default)]
pub(crate) struct WaitState {
    /// The caller retries the request by itself, so the command must not be tried again. It may have been refused since.
    pub(crate) is_left: AtomicBool,
    /// The request has waited in several partitions and has its answer, so the remaining waits keep no position.
    pub(crate) is_answered: AtomicBool,
    /// The waits that have ended with nothing. If the caller does not learn of that, its retry must not wait anew.
    pub(crate) timed_out: Mutex<Vec<(GoneCaller, Arc<dyn CallerGoneReporter>)>>,
}

impl WaitState {
    /// Tells the log that the caller has seen no timeout.
    pub(crate) fn report_timeouts(&self) {
        std::mem::take(&mut *self.timed_out.lock()).into_iter().for_each(|(gone, reporter)| reporter.report(gone));
    }
}

/// Stands for a caller until the answer has reached it.
///
/// If a receipt is dropped before [`Receipt::received`], the log is told that the caller is gone. The machine then takes
/// back what it granted to this call, unless another call of the same request got the same answer. If the call still
/// waits and has a `request_id`, its position is kept for some seconds, so that the caller can come back.
#[derive(Default)]
pub struct Receipt {
    /// The report, until the caller has its answer.
    unreported: Option<(GoneCaller, Arc<dyn CallerGoneReporter>)>,
    /// An attempt ended without an answer, so it may have had an effect.
    may_have_effect: bool,
    /// Only while the command has no outcome. See [`Receipt::with_state`].
    wait: Option<Arc<WaitState>>,
    /// That of another part of the answer.
    next: Option<Box<Self>>,
}

impl Receipt {
    pub(crate) fn new(gone: GoneCaller, reporter: Arc<dyn CallerGoneReporter>) -> Self {
        Self { unreported: Some((gone, reporter)), may_have_effect: false, wait: None, next: None }
    }

    /// The copy of a wait is mostly dropped because another partition has answered. It then keeps no position, whose end would need
    /// another log entry. In every other case, it keeps its position like any wait.
    pub(crate) fn with_state(mut self, state: &Arc<WaitState>) -> Self {
        self.wait = self.unreported.as_ref().map(|_| Arc::clone(state));
        self
    }

    /// The caller has its answer.
    pub fn received(mut self) {
        self.unreported = None;
        self.next.take().into_iter().for_each(|next| next.received());
    }

    /// Whether it does nothing if it is dropped.
    #[must_use]
    pub fn is_received(&self) -> bool {
        self.unreported.is_none() && self.next.is_none()
    }

    /// Adds the receipt for another part of the same answer.
    pub(crate) fn add(&mut self, other: Self) {
        match &mut self.next {
            Some(next) => next.add(other),
            None => self.next = Some(Box::new(other)),
        }
    }

    /// Notes that an attempt without an answer may have had an effect.
    pub(crate) fn set_may_have_effect(&mut self) {
        self.may_have_effect = true;
    }

    /// The request is in another space now.
    pub(crate) fn set_space(&mut self, space: SpaceNumber) {
        if let Some((gone, _)) = &mut self.unreported {
            gone.space = space;
        }
    }

    /// The request goes to another group now, and so must the report.
    pub(crate) fn set_reporter(&mut self, reporter: Arc<dyn CallerGoneReporter>) {
        if let Some((_, old)) = &mut self.unreported
            && !old.follows_moves()
        {
            *old = reporter;
        }
    }

    /// Adds this receipt to the outcome. If the command certainly had no effect, there is nothing to take back, and
    /// nothing is reported.
    pub(crate) fn attach(mut self, answer: Result<Outcome, ProposeError>) -> Result<(Outcome, Self), ProposeError> {
        let got_nothing =
            matches!(&answer, Err(ProposeError::Refused(_))) || answer.as_ref().is_ok_and(|it| !it.has_changed());
        if let (Some(wait), Some((gone, reporter))) = (self.wait.take(), &self.unreported)
            && got_nothing
            && !gone.gone.for_good
        {
            wait.timed_out.lock().push((GoneCaller { is_deferrable: false, ..*gone }, Arc::clone(reporter)));
        }
        match answer {
            Ok(outcome) => {
                self.unreported.iter_mut().for_each(|(gone, _)| gone.is_deferrable = false);
                Ok((outcome, self))
            }
            Err(error) => {
                if error.had_no_effect() && !self.may_have_effect {
                    self.received();
                }
                Err(error)
            }
        }
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        if let Some((mut gone, reporter)) = self.unreported.take() {
            let ends =
                |copy: &WaitState| copy.is_answered.load(Ordering::Relaxed) || bugs::is_on(Bug::CopyLosesPosition);
            gone.gone.for_good |= gone.is_deferrable && self.wait.as_deref().is_some_and(ends);
            reporter.report(gone);
        }
    }
}

impl std::fmt::Debug for Receipt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Receipt").field("is_received", &self.unreported.is_none()).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use willow_core::{CallId, RequestId};

    use super::*;

    /// Keeps the reports.
    #[derive(Debug, Default)]
    pub(crate) struct Reports(pub(crate) Mutex<Vec<GoneCaller>>);

    impl CallerGoneReporter for Reports {
        fn report(&self, gone: GoneCaller) {
            self.0.lock().push(gone);
        }
    }

    /// Otherwise, an item of a queue that moves could be given to a caller that has left, until its lease ends.
    #[test]
    fn the_report_follows_the_request_to_another_group() {
        let (old, new) = (Arc::new(Reports::default()), Arc::new(Reports::default()));
        let gone = CallerGone { request: RequestId::new("a").unwrap(), call: CallId::first(1), for_good: true };
        let gone = GoneCaller { space: SpaceNumber(3), gone, is_deferrable: false };
        let mut receipt = Receipt::new(gone, Arc::clone(&old) as _);
        receipt.set_reporter(Arc::clone(&new) as _);
        drop(receipt);
        assert_eq!((old.0.lock().len(), new.0.lock().as_slice()), (0, &[gone][..]));

        let mut receipt = Receipt::new(gone, Arc::clone(&old) as _);
        receipt.set_reporter(Arc::clone(&new) as _);
        receipt.received();
        assert_eq!(new.0.lock().len(), 1, "this caller has its answer");
    }
}
