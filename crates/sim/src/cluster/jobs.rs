//! Lists the jobs of queues, and checks that all reads of the records agree with each other.

use willow_core::Refusal;
use willow_core::limiter::Selector;
use willow_core::queue::{self, GetJob, GetStats, JobState, JobView, QueryJobs, StatsOf};
use willow_query::{Count, Filter, PageTokenError, Query};

use super::client::{self, Client, Verdict};
use super::endpoint::World;
use crate::history::{Jobs, Micros, Property};
use crate::workload::{self, QUEUES, Recorder};

/// Jobs per page. A page spans several segments, and most queues have several pages.
const PAGE: u32 = 30;
/// So many jobs of a queue are also read by their ids.
const SAMPLE: usize = 3;

/// Records the jobs of the clients' queues. The items that were enqueued from `since_us` on must have a record.
pub(super) async fn take_census(world: &World, recorder: &Recorder, since_us: Micros) {
    let client = Client::new(world, Property::Records);
    for queue in QUEUES {
        let recorder = recorder.isolated().filter(|_| recorder.isolated_queue() == Some(queue)).unwrap_or(recorder);
        match list(&client, queue).await {
            Ok(views) => recorder.facts(|facts| {
                let jobs = facts.jobs.get_or_insert(Jobs { since_us, all: Vec::new() });
                jobs.all.extend(views.iter().map(|view| workload::job(queue, view)));
            }),
            Err(broken) => client::record(recorder, Err(broken)),
        }
    }
}

/// All jobs of a queue, with their data. No item may be added or end meanwhile, but values and groups may move.
pub(super) async fn list(client: &Client, queue: &str) -> Verdict<Vec<JobView>> {
    let selector = || Selector::Name(queue.into());
    let (jobs, count) = pages(client, queue).await?;
    let listed = Count { value: jobs.len() as u64, exact: true };
    client.ensure(count == Some(listed), || format!("{queue} counts {count:?}, but lists {} jobs", jobs.len()))?;
    let stats =
        GetStats { queue: selector(), of: StatsOf::Jobs, query: Query::default(), group_by: vec![], steps: None };
    let (_, all) = client.read(stats).await?.largest(1);
    let (counted, listed) = ([all.completed, all.failed, all.cancelled, all.unfinished], figures_of(&jobs));
    client.ensure(counted == listed, || format!("{queue} has the statistics {counted:?}, but lists {listed:?}"))?;
    for job in jobs.iter().step_by(jobs.len() / SAMPLE + 1) {
        let found = client.try_read(GetJob { queue: selector(), item: job.item.id, within: Filter::all() }).await?;
        client.ensure(is_same(job, found.as_ref()), || format!("{queue} lists {job:?}, but finds {found:?}"))?;
    }
    Ok(jobs)
}

async fn pages(client: &Client, queue: &str) -> Verdict<(Vec<JobView>, Option<Count>)> {
    let (mut jobs, mut page_token, mut count) = (Vec::new(), None, None);
    loop {
        let query = Query { limit: PAGE, count: page_token.is_none(), page_token, ..Query::default() };
        let read = QueryJobs { queue: Selector::Name(queue.into()), query, with_data: true };
        let page = match client.try_read(read.clone()).await? {
            Ok(page) => page,
            Err(Refusal::PageToken(PageTokenError::Moved)) => {
                (jobs, page_token, count) = (Vec::new(), None, None);
                continue;
            }
            // This reports the refusal.
            Err(_) => client.read(read).await?,
        };
        jobs.extend(page.items);
        (page_token, count) = (page.next_page_token, count.or(page.count));
        if page_token.is_none() {
            return Ok((jobs, count));
        }
    }
}

/// The numbers of completed, failed, cancelled and unfinished jobs.
fn figures_of(jobs: &[JobView]) -> [u64; 4] {
    std::array::from_fn(|figure| jobs.iter().filter(|job| figure_of(job.state) == figure).count() as u64)
}

const fn figure_of(state: JobState) -> usize {
    match state {
        JobState::Done => 0,
        JobState::Dead => 1,
        JobState::Cancelled | JobState::Purged | JobState::Superseded => 2,
        JobState::Waiting | JobState::Delayed | JobState::InFlight => 3,
    }
}

fn is_same(listed: &JobView, found: Result<&JobView, &Refusal>) -> bool {
    let parts = |job: &JobView| {
        let queue::ItemView { id, revision, data, payload, .. } = job.item.clone();
        (id, revision, data, payload, figure_of(job.state))
    };
    found.is_ok_and(|found| parts(found) == parts(listed))
}
