//! Signals that this program handles itself.
//!
//! A signal that was ignored when the program started stays ignored, for the program and for its commands: SIGHUP after
//! `nohup`, and SIGINT in the background job of a script.

use std::{future::poll_fn, task::Poll};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

/// By these, people and systems end a program.
pub(crate) const ENDING: &[Signal] = &[Signal::INT, Signal::QUIT, Signal::TERM, Signal::HUP];

/// Signals that a command gets from us, as if it had been started without us.
pub(crate) const PASSED_ON: &[Signal] = &[
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::HUP,
    Signal::TSTP,
    Signal::CONT,
    Signal::USR1,
    Signal::USR2,
    Signal::WINCH,
    Signal::ALARM,
];

/// Receives signals. From now on, they no longer have their usual effect on this program.
pub(crate) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(crate) fn listen(signals: &[Signal]) -> anyhow::Result<Self> {
        let mut all = Self(Vec::new());
        for signal in signals {
            all.also(*signal)?;
        }
        Ok(all)
    }

    /// Receives this signal, too.
    pub(crate) fn also(&mut self, signal: Signal) -> anyhow::Result<()> {
        if !willow_client::is_signal_ignored(signal.as_raw()) {
            self.0.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        }
        Ok(())
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Signal {
        poll_fn(|cx| {
            let come =
                self.0.iter_mut().find_map(|(signal, stream)| stream.poll_recv(cx).is_ready().then_some(*signal));
            come.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits until a signal ends the program. Other signals have no effect.
    pub(crate) async fn next_ending(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if ENDING.contains(&signal) {
                return signal;
            }
        }
    }
}
