//! Who hears of the end of a wait.

use futures_util::FutureExt;

use super::*;

const WAIT: WaiterId = WaiterId(7);

fn register(callers: &Arc<WaitingCallers>) -> WaitHandle {
    callers.register(WAIT).expect("the node runs")
}

fn outcome(handle: WaitHandle) -> Result<Outcome, ProposeError> {
    handle.now_or_never().expect("the wait is over")
}

#[test]
fn all_callers_of_a_wait_get_its_outcome() {
    let callers = Arc::new(WaitingCallers::default());
    let (first, second, gone) = (register(&callers), register(&callers), register(&callers));
    assert_eq!(callers.len(), 3);
    drop(gone);
    assert_eq!(callers.len(), 2);
    callers.resolve(WAIT, Ok(Outcome::Done));
    assert_eq!((outcome(first), outcome(second)), (Ok(Outcome::Done), Ok(Outcome::Done)));
    assert_eq!(callers.len(), 0);
}

#[test]
fn a_caller_gets_the_refusal_of_the_machine() {
    let callers = Arc::new(WaitingCallers::default());
    let handle = register(&callers);
    callers.resolve(WAIT, Err(willow_core::Refusal::WaitCancelled));
    assert_eq!(outcome(handle), Err(ProposeError::Refused(willow_core::Refusal::WaitCancelled)));
}

#[test]
fn a_stopping_node_sends_callers_away_and_accepts_no_new_ones() {
    let callers = Arc::new(WaitingCallers::default());
    let handle = register(&callers);
    callers.stop();
    assert_eq!(outcome(handle), Err(ProposeError::ShuttingDown));
    assert!(callers.register(WAIT).is_none());
    assert_eq!(callers.len(), 0);
}
