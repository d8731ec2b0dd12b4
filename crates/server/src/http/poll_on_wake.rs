//! A future that shares its task with a busy one, and nearly never has anything to do.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

use pin_project_lite::pin_project;

pin_project! {
    /// Polls a future only after it was woken itself. Otherwise, each request would look at all timers and signals of its
    /// connection, and take their locks.
    pub(super) struct PollOnWake<F> {
        #[pin]
        future: F,
        alarm: Option<Arc<Alarm>>,
    }
}

struct Alarm {
    has_rung: AtomicBool,
    task: Waker,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.has_rung.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl<F> PollOnWake<F> {
    pub(crate) fn new(future: F) -> Self {
        Self { future, alarm: None }
    }
}

impl<F: Future> Future for PollOnWake<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let is_quiet = |alarm: &Arc<Alarm>| !alarm.has_rung.load(Ordering::Acquire) && alarm.task.will_wake(cx.waker());
        if this.alarm.as_ref().is_some_and(is_quiet) {
            return Poll::Pending;
        }
        let alarm = this.alarm.insert(Arc::new(Alarm { has_rung: AtomicBool::new(false), task: cx.waker().clone() }));
        this.future.poll(&mut Context::from_waker(&Waker::from(Arc::clone(alarm))))
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::poll_fn, pin::pin};

    use super::*;

    #[tokio::test]
    async fn only_its_own_wake_counts() {
        let (polls, (sender, mut receiver)) = (Cell::new(0), tokio::sync::oneshot::channel());
        let rare = PollOnWake::new(poll_fn(|cx| {
            polls.set(polls.get() + 1);
            Pin::new(&mut receiver).poll(cx)
        }));
        let (mut rare, mut sender) = (pin!(rare), Some(sender));
        let received = poll_fn(|cx| {
            assert!((0..100).all(|_| rare.as_mut().poll(cx).is_pending()));
            sender.take().unwrap().send(7).unwrap();
            rare.as_mut().poll(cx)
        });
        assert_eq!((received.await, polls.get()), (Ok(7), 2));
    }
}
