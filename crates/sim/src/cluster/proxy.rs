//! A proxy between clients and nodes, which behaves like HAProxy:
//!
//! - It chooses the node. If nothing listens there, it tries another one.
//! - It resets the connection to the node when its client has the response.
//! - Sometimes it does not wait as long as its client does, and responds with 504. This ends with all other faults, because every
//!   call must get a response then.
//! - Sometimes it does not notice that its client has disconnected. Then the node writes a response that is never read.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use willow_core::Outcome;

use super::endpoint::World;
use crate::history::Micros;
use crate::time;
use crate::workload::{CallError, Endpoint, Look, Looked, Proposal};

/// Nodes that are tried for one call.
const TRIES: usize = 3;
/// How long an impatient proxy waits for a response.
const IMPATIENT_US: Micros = 900_000;
const PATIENT_US: Micros = 20_000_000;

/// The route through the proxy to one space.
#[derive(Clone, Debug)]
pub(super) struct Proxy {
    world: World,
    rng: Arc<Mutex<StdRng>>,
    /// When all faults end.
    healed_us: Micros,
}

impl Proxy {
    pub(super) fn new(world: World, seed: u64, healed_us: Micros) -> Self {
        Self { world, rng: Arc::new(Mutex::new(StdRng::seed_from_u64(seed))), healed_us }
    }

    fn chance(&self, percent: u32) -> bool {
        self.rng.lock().random_ratio(percent, 100)
    }

    async fn forward(self, proposal: Proposal) -> Result<Outcome, CallError> {
        let first = self.rng.lock().random_range(0..self.world.nodes().max(1));
        let proposal = Proposal { is_reset: self.chance(80), ..proposal };
        let mut nobody = CallError::NotDone("there are no nodes".to_owned());
        for tried in 0..TRIES {
            let node = (first + tried) % self.world.nodes().max(1);
            match self.world.propose(node, proposal.clone()).await {
                Err(CallError::NotDone(reason)) => nobody = CallError::NotDone(reason),
                answer => return answer,
            }
        }
        Err(nobody)
    }
}

impl Endpoint for Proxy {
    fn nodes(&self) -> usize {
        self.world.nodes()
    }

    fn propose(&self, _node: usize, proposal: Proposal) -> BoxFuture<'static, Result<Outcome, CallError>> {
        let is_impatient = self.chance(20) && time::now_us() < self.healed_us;
        let limit_us = if is_impatient { IMPATIENT_US } else { PATIENT_US };
        let hears_its_client = self.chance(70);
        let forwarded = self.clone().forward(proposal);
        Box::pin(async move {
            let answer = async move {
                let timed_out = || CallError::Unknown("504".to_owned());
                time::within_us(limit_us, forwarded).await.unwrap_or_else(|| Err(timed_out()))
            };
            if hears_its_client {
                return answer.await;
            }
            let (sender, received) = oneshot::channel();
            time::spawn(async move {
                let _hung_up = sender.send(answer.await);
            });
            received.await.unwrap_or_else(|_| Err(CallError::Unknown("the proxy is gone".to_owned())))
        })
    }

    fn read(&self, node: usize, stale: bool, look: Look) -> BoxFuture<'static, Result<(Looked, u32), CallError>> {
        self.world.read(node, stale, look)
    }
}
