//! Raft's timeouts, as a function of the configured election timeout and the measured round-trip time.
//!
//! ```text
//!  last message of the leader
//!  ├──────── lease ────────┼──── pause ────┼── random ──┤
//!    votes for no other node               └ starts an election somewhere in here
//!  0                      350             550          700 ms, by default and on a fast network
//! ```
//! A leader has one heartbeat on its way to each member, so on a slow link they arrive one round trip apart.

use std::time::Duration;

use willow_model::bugs::{self, Bug};

/// The time between two heartbeats of a leader, in ms.
pub(super) const HEARTBEAT_MS: u64 = 100;
/// The timeouts grow no further than for this round-trip time, in ms. A leader that is even slower is replaced.
const ROUND_TRIP_MAX_MS: u64 = 1_000;
/// After each election that finds no leader, the pause doubles, up to this many times. Then slow disks can save the votes in time.
const DOUBLINGS: u32 = 3;
/// A leader whose members answer, but store nothing for this time, cannot commit, in ms. No append may take longer.
const NO_PROGRESS_MS: u64 = 5_000;

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    election_ms: u64,
    round_trip_ms: u64,
}

impl Timing {
    pub(super) fn new(election_ms: u64, round_trip_ms: u64) -> Self {
        let round_trip_ms = if bugs::is_on(Bug::FixedRaftTimeouts) { 0 } else { round_trip_ms.min(ROUND_TRIP_MAX_MS) };
        Self { election_ms, round_trip_ms }
    }

    /// For this time after a message of its leader, a member votes for no other node, in ms.
    pub(super) fn lease_ms(self) -> u64 {
        self.election_ms - self.pause_ms() + 2 * self.round_trip_ms
    }

    /// A leader accepts commands for this time after it has sent something that a majority has answered, in ms.
    pub(super) fn leader_lease_ms(self) -> u64 {
        self.lease_ms() + self.round_trip_ms
    }

    /// How long a member may take to answer a heartbeat or a pre-vote.
    pub(super) fn answer_timeout(self) -> Duration {
        Duration::from_millis(self.pause_ms() + 2 * self.round_trip_ms)
    }

    /// How long a member waits after its lease before it starts an election, in ms. `elections` counts its own ones since it
    /// last had a leader.
    pub(super) fn election_delay_ms(self, elections: u32, random: u64) -> u64 {
        (self.pause_ms() << elections.saturating_sub(1).min(DOUBLINGS)) + random % self.spread_ms()
    }

    /// How long the messages of an election take, up to the first heartbeat of the winner, in ms.
    pub(super) fn voting_ms(self) -> u64 {
        2 * self.round_trip_ms
    }

    /// How long it takes at most until a silent leader is replaced, in ms.
    pub(super) fn failover_ms(self) -> u64 {
        self.lease_ms() + 2 * self.pause_ms() + self.spread_ms() + self.voting_ms()
    }

    /// A leader whose log is stored by no member for this time cannot commit, in ms.
    pub(super) fn no_progress_ms(self) -> u64 {
        NO_PROGRESS_MS.max(self.failover_ms())
    }

    fn pause_ms(self) -> u64 {
        self.election_ms * 4 / 11
    }

    fn spread_ms(self) -> u64 {
        self.election_ms * 3 / 11 + self.round_trip_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ELECTION_TIMEOUT_MS, ELECTION_TIMEOUTS_MS};

    #[test]
    fn by_default_a_silent_leader_is_suspected_after_550_to_700_ms() {
        let timing = Timing::new(ELECTION_TIMEOUT_MS, 0);
        assert_eq!(
            [0, 149, 150].map(|random| timing.lease_ms() + timing.election_delay_ms(0, random)),
            [550, 699, 550]
        );
        assert_eq!(
            [1, 2, 3, 4, 9].map(|elections| timing.election_delay_ms(elections, 0)),
            [200, 400, 800, 1600, 1600]
        );
    }

    #[test]
    fn a_leader_that_is_answered_keeps_its_leases_at_any_distance() {
        for election_ms in [*ELECTION_TIMEOUTS_MS.start(), ELECTION_TIMEOUT_MS, *ELECTION_TIMEOUTS_MS.end()] {
            for round_trip_ms in [0, 20, 100, 300, ROUND_TRIP_MAX_MS] {
                let (timing, gap_ms) = (Timing::new(election_ms, round_trip_ms), round_trip_ms + HEARTBEAT_MS);
                assert!(timing.lease_ms() > gap_ms && timing.leader_lease_ms() > gap_ms + round_trip_ms, "{timing:?}");
                assert!(timing.answer_timeout() > Duration::from_millis(round_trip_ms + 100), "{timing:?}");
            }
        }
    }
}
