//! `willow schedule`.

use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use willow_api::{
    ErrorCode, Problem,
    item::NewItem,
    schedule::{self, Schedule, ScheduleActionRequest, SetScheduleRequest},
};
use willow_client::{Client, Error};

use super::item;
use crate::commands::{NO_FIELDS, apps::owner, diagnose::lookalikes, find, print_query_as};
use crate::{
    args::{ItemOptions, QueryArguments, costs::Cost, duration, key_values, ms, on_failure::OnFailure},
    output::{Output, SCHEDULES, failure::Failure},
    quote::word,
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Enqueue an item on a cron schedule; replaces the schedule with the same key values
    Set(Box<Set>),
    /// Show one schedule
    Get(Which),
    /// List schedules
    #[command(visible_alias = "list")]
    Query {
        /// Queue name
        queue: String,
        #[command(flatten)]
        query: QueryArguments,
    },
    /// Enqueue the item now; the next scheduled time is unchanged
    Run(Which),
    /// Skip the runs of a schedule until it is resumed
    Pause(Which),
    /// Resume a paused schedule from its next scheduled time
    Resume(Which),
    /// Delete a schedule; items that it already enqueued remain
    Delete(Which),
}

#[derive(clap::Args)]
pub(crate) struct Which {
    /// Queue name
    queue: String,
    /// Key values of the item, such as repo=willow kind=nightly
    #[arg(required = true, value_name = "KEY=VALUE")]
    key_values: Vec<String>,
}

impl Which {
    fn request(&self) -> Result<ScheduleActionRequest, Failure> {
        Ok(ScheduleActionRequest { key_values: key_values(&self.key_values)?.into(), request_id: None })
    }
}

#[derive(clap::Args)]
pub(crate) struct Set {
    #[command(flatten)]
    which: Which,
    /// Cron expression (minute, hour, day of month, month, day of week), such as '0 2 * * MON-FRI'; can be repeated
    #[arg(long, required = true)]
    cron: Vec<String>,
    /// Time zone of the cron expressions, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Catch-up policy for runs that were missed while the cluster was unavailable
    #[arg(long, value_enum, default_value = "add-one")]
    if_missed: IfMissed,
    /// What happens to a run while an item with the same key values waits or runs [default: enqueue]
    #[arg(long, value_enum)]
    if_overlapping: Option<IfOverlapping>,
    /// Item data as JSON; `-` reads standard input
    #[arg(long)]
    data: Option<String>,
    #[command(flatten)]
    options: ItemOptions,
    #[command(flatten)]
    on_failure: OnFailure,
    #[command(flatten)]
    cost: Cost,
    /// Time to live: dead-letter an item if it is not completed within this time. A running attempt is not interrupted
    #[arg(long, value_parser = duration)]
    expires_in: Option<Duration>,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum IfMissed {
    /// Enqueue one item for all missed runs
    AddOne,
    /// Enqueue one item for each run missed in the last day
    AddEach,
    /// Skip missed runs
    Skip,
}

impl From<IfMissed> for schedule::IfMissed {
    fn from(if_missed: IfMissed) -> Self {
        match if_missed {
            IfMissed::AddOne => Self::AddOne,
            IfMissed::AddEach => Self::AddEach,
            IfMissed::Skip => Self::Skip,
        }
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum IfOverlapping {
    /// Enqueue another item
    Enqueue,
    /// Skip this run
    Skip,
}

impl From<IfOverlapping> for schedule::IfOverlapping {
    fn from(if_overlapping: IfOverlapping) -> Self {
        match if_overlapping {
            IfOverlapping::Enqueue => Self::Enqueue,
            IfOverlapping::Skip => Self::Skip,
        }
    }
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let schedules = |queue: &str| client.queue(queue).schedules();
    match verb {
        Verb::Set(set) => {
            let queue = set.which.queue.clone();
            show(&queue, &schedules(&queue).set(&request(*set)?).await?, output)
        }
        Verb::Get(which) => {
            let (schedules, wanted) = (schedules(&which.queue), key_values(&which.key_values)?);
            let pages = |query| schedules.query_all(query);
            if let Some(found) = find(&wanted, pages, |schedule| &schedule.key_values).await? {
                return show(&which.queue, &found, output);
            }
            let hint = lookalikes::hint(&wanted, pages).await;
            let list = format!("`willow schedule list {}` shows all", word(&which.queue));
            let detail = format!("no schedule for {wanted}; {list}{hint}");
            Err(Error::Refused(Box::new(Problem::new(ErrorCode::ScheduleNotFound, detail))).into())
        }
        Verb::Query { queue, query } => {
            let schedules = schedules(&queue);
            let rows =
                async |found: Vec<_>| found.into_iter().map(|one| owner::schedule_row(one, output)).collect::<Vec<_>>();
            print_query_as(
                &query,
                |query| schedules.query_all(query),
                output,
                ("schedule", &NO_FIELDS),
                SCHEDULES,
                rows,
            )
            .await
        }
        Verb::Run(which) => match schedules(&which.queue).run(&which.request()?).await {
            Ok(item) => output.one(&item),
            Err(error) => Err(missing(error, &which, client).await),
        },
        Verb::Pause(which) => match schedules(&which.queue).pause(&which.request()?).await {
            Ok(schedule) => output.one(&schedule),
            Err(error) => Err(missing(error, &which, client).await),
        },
        Verb::Resume(which) => match schedules(&which.queue).resume(&which.request()?).await {
            Ok(schedule) => output.one(&schedule),
            Err(error) => Err(missing(error, &which, client).await),
        },
        Verb::Delete(which) => delete(client, &which).await,
    }
}

fn show(queue: &str, schedule: &Schedule, output: &Output) -> Result<(), Failure> {
    output.one(schedule)?;
    owner::note_schedule(queue, schedule);
    Ok(())
}

async fn delete(client: &Client, which: &Which) -> Result<(), Failure> {
    let (schedules, wanted) = (client.queue(&which.queue).schedules(), key_values(&which.key_values)?);
    // Permission to delete does not imply permission to read.
    let before = find(&wanted, |query| schedules.query_all(query), |schedule| &schedule.key_values).await;
    if let Err(error) = schedules.delete(&which.request()?).await {
        return Err(missing(error, which, client).await);
    }
    before.iter().flatten().for_each(owner::note_deleted_schedule);
    Ok(())
}

/// If there is no such schedule, another one may look like it.
async fn missing(error: Error, which: &Which, client: &Client) -> Failure {
    if error.code() == Some(ErrorCode::ScheduleNotFound)
        && let Ok(wanted) = key_values(&which.key_values)
    {
        let schedules = client.queue(&which.queue).schedules();
        let hint = lookalikes::hint(&wanted, |query| schedules.query_all(query)).await;
        if !hint.is_empty() {
            eprintln!("note: {}", hint.trim_start_matches("; "));
        }
    }
    error.into()
}

fn request(set: Set) -> Result<SetScheduleRequest, Failure> {
    let mut new = NewItem::new(key_values(&set.which.key_values)?);
    new.data = set.data.as_deref().map(item::json).transpose()?;
    new.set_options(set.options.request());
    new.on_failure = set.on_failure.handler();
    new.costs = set.cost.amounts()?;
    new.expires_in_ms = set.expires_in.map(ms);
    let (cron, time_zone, if_missed) = (set.cron, set.time_zone, Some(set.if_missed.into()));
    let if_overlapping = set.if_overlapping.map(Into::into);
    Ok(SetScheduleRequest { item: new, cron, time_zone, if_missed, if_overlapping, request_id: None })
}
