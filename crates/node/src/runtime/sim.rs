//! The runtime of the simulator, with a gate for each node. While the gate is shut, nothing of the node runs, as if the
//! kernel had stopped its process. The time goes on.
//!
//! A task that is spawned behind a gate is behind the same gate.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::Either;
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_sim::{SimInstant, SimRuntime};
use parking_lot::Mutex;

thread_local! {
    /// The gate of the task that is running.
    static CURRENT: RefCell<Option<Gate>> = const { RefCell::new(None) };
}

/// Stops and resumes all tasks of a node. All clones are the same gate. It is open at first.
#[derive(Clone, Debug, Default)]
pub struct Gate(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    is_shut: bool,
    next: u64,
    /// The tasks that became ready while the gate was shut, in this order.
    ready: BTreeMap<u64, Waker>,
}

impl Gate {
    /// Stops all tasks behind the gate.
    pub fn shut(&self) {
        self.0.lock().is_shut = true;
    }

    /// Resumes the tasks, in the order in which they became ready.
    pub fn open(&self) {
        let ready = {
            let mut state = self.0.lock();
            state.is_shut = false;
            std::mem::take(&mut state.ready)
        };
        ready.into_values().for_each(Waker::wake);
    }

    /// Whether the gate is shut.
    #[must_use]
    pub fn is_shut(&self) -> bool {
        self.0.lock().is_shut
    }

    /// Puts `work` behind this gate. If it is dropped while the gate is shut, it is really dropped when the gate opens.
    /// A stopped process also does not notice that a connection was closed.
    pub fn hold<F: Future + Send + 'static>(&self, work: F) -> GatedWork<F> {
        GatedWork { gate: self.clone(), place: None, work: Some(Box::pin(work)) }
    }

    /// Whether a task may run now. If not, it is woken when the gate opens.
    fn pass(&self, place: &mut Option<u64>, waker: &Waker) -> bool {
        let mut state = self.0.lock();
        if !state.is_shut {
            *place = None;
            return true;
        }
        let number = place.filter(|number| state.ready.contains_key(number)).unwrap_or(state.next);
        state.next = state.next.max(number + 1);
        state.ready.insert(number, waker.clone());
        *place = Some(number);
        false
    }

    /// Runs `work` behind this gate.
    fn inside<T>(&self, work: impl FnOnce() -> T) -> T {
        struct Back(Option<Gate>);
        impl Drop for Back {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        let _back = Back(CURRENT.replace(Some(self.clone())));
        work()
    }
}

/// A task behind a gate.
#[derive(Debug)]
pub struct GatedWork<F: Future + Send + 'static> {
    gate: Gate,
    place: Option<u64>,
    work: Option<Pin<Box<F>>>,
}

impl<F: Future + Send + 'static> Future for GatedWork<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Self { gate, place, work } = self.get_mut();
        let Some(running) = work else { return Poll::Pending };
        if !gate.pass(place, cx.waker()) {
            return Poll::Pending;
        }
        let polled = gate.inside(|| running.as_mut().poll(cx));
        if polled.is_ready() {
            gate.inside(|| *work = None);
        }
        polled
    }
}

impl<F: Future + Send + 'static> Drop for GatedWork<F> {
    fn drop(&mut self) {
        let (Some(work), gate) = (self.work.take(), self.gate.clone()) else { return };
        // After the end of the simulation, there is nothing to wait for.
        if !gate.is_shut() || SimInstant::try_now().is_none() {
            return gate.inside(|| drop(work));
        }
        drop(SimRuntime::spawn(async move {
            let mut place = None;
            std::future::poll_fn(|cx| if gate.pass(&mut place, cx.waker()) { Poll::Ready(()) } else { Poll::Pending })
                .await;
            gate.inside(|| drop(work));
        }));
    }
}

/// The runtime of the simulator. Tasks that are spawned behind a gate stay behind it.
#[derive(Debug)]
pub(crate) struct Simulated(SimRuntime);

impl AsyncRuntime for Simulated {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = SimInstant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let gate = CURRENT.with_borrow(Clone::clone);
        SimRuntime::spawn(match gate {
            Some(gate) => Either::Left(gate.hold(future)),
            None => Either::Right(future),
        })
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        SimRuntime::sleep(duration)
    }

    fn sleep_until(deadline: SimInstant) -> Self::Sleep {
        SimRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        SimRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: SimInstant, future: F) -> Self::Timeout<R, F> {
        SimRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(SimRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests;
