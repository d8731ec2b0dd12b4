//! Takes back what a caller that is gone was granted, also if its partition is paused, or the grant has moved.

use std::{sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use willow_core::{
    Command, SpaceNumber,
    command::CallerGone,
    partition::{Expectation, Route},
};
use willow_model::bugs::{self, Bug};

use super::router::{Call, Result, Router, all, is_paused, is_stale, whole};
use crate::{Node, write::receipt::GoneCaller};

/// Together, about a minute. After that, what the caller has left behind ends at its own deadline.
const ATTEMPTS: u64 = 110;
const PAUSE_STEP_MS: u64 = 10;

impl Node {
    pub(in crate::node) fn report_to_partitions(&self, gone: GoneCaller, expects: Expectation) {
        for home in self.possible_homes(gone.space) {
            let (node, tasks) = (Arc::downgrade(&self.inner), Arc::clone(&self.inner.tasks));
            self.inner.running.push(self.inner.tasks.spawn(Box::pin(async move {
                for attempt in 1..=ATTEMPTS {
                    let Some(inner) = node.upgrade() else { return };
                    let reported = Self { inner }.router(home).report(gone, expects).await;
                    if !reported.is_err_and(|error| is_paused(&error) || is_stale(&error)) {
                        return;
                    }
                    tasks.sleep(Duration::from_millis(attempt * PAUSE_STEP_MS)).await;
                }
            })));
        }
    }

    /// A deleted partition may have belonged to any space. The others ignore the report, because they do not know its call.
    fn possible_homes(&self, partition: SpaceNumber) -> Vec<SpaceNumber> {
        let spaces = self.inner.partitioned.spaces.read();
        let known = spaces.iter().find(|(home, state)| {
            **home == partition
                || state.known_map().is_some_and(|map| map.partitions.values().any(|it| it.space == partition))
        });
        known.map_or_else(|| spaces.keys().copied().collect(), |(home, _)| vec![*home])
    }
}

impl Router {
    async fn report(&self, caller: GoneCaller, expects: Expectation) -> Result<()> {
        let (GoneCaller { space, gone, is_deferrable }, call) = (caller, Call::default());
        let route = Route { expects, is_copy: is_deferrable, ..Route::default() };
        match self.propose(space, Some(route), &call, Command::CallerGone(gone)).await {
            Err(error) if is_stale(&error) && !bugs::is_on(Bug::ReportStaysBehind) => self.read_home(false).await?,
            sent => return sent.map(drop),
        };
        let reports = [gone, CallerGone { request: gone.request.displaced(), ..gone }];
        let send = |partition| reports.map(|gone| self.send(whole(partition), &call, Command::CallerGone(gone)));
        try_join_all(all(&*self.map()?).into_iter().flat_map(send)).await.map(drop)
    }
}
