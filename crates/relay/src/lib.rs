//! Brings work from a table in PostgreSQL into queues. The table is an outbox: a row that a program adds in its own transaction
//! becomes an item if and only if that transaction commits.
//!
//! ```text
//!  your program                       relay                                             queue
//!  BEGIN; …; INSERT INTO outbox ──►   1. gives each new row a position, and commits
//!  COMMIT ── NOTIFY ──────────────►   2. adds the items with their positions ─────────► keeps a receipt for each item
//!                                     3. resolves those that were not confirmed ──────► answers from its receipts,
//!                                     4. deletes the rows that were added, and          and closes these positions
//!                                        holds back or sets aside the others
//! ```
//! *Invariants:*
//! - A row is deleted only if its queue has confirmed this very row: by the reply to its enqueue, or by its receipt.
//! - A row that was sent keeps its position until the queue has said that it was not added there, and never will be. So no row is added
//!   twice, whichever process dies, and even if a relay goes on sending because it does not know yet that it was replaced.
//! - If the queue can say neither, the row is set aside.
//! - The rows of a channel are sent in the order of their ids. A transaction that starts to write after another has committed gets higher
//!   ids. A row with a low id that commits late is sent late, and is not skipped.
//!
//! `active.rs` has the main loop, `outbox.rs` the states of a row, `deliver.rs` the calls to Willow, and `lanes.rs` the rows that wait.
#![warn(missing_docs)]

mod active;
mod backoff;
mod batch;
mod database;
mod deliver;
mod item;
mod lanes;
mod leadership;
mod metrics;
mod outbox;
mod report;
mod session;

use std::{net::SocketAddr, time::Duration};

use tokio::time::sleep;
use willow_client::Client;

pub use database::Database;

use active::Active;
use leadership::{Backend, Role};
use outbox::Outbox;
use report::Report;
use session::Session;

/// The SQL that creates the tables.
pub const TABLES: &str = include_str!("outbox.sql");

/// Why the relay cannot work. Everything that may pass is tried again instead.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address of the database, or an option in it, cannot be used.
    #[error("the address of the database: {0}")]
    BadAddress(String),
    /// The database has refused the connection.
    #[error("the database refuses the connection: {0}")]
    Refused(String),
    /// The tables are missing.
    #[error(
        "the database has no table {0} that this user can see; `willow relay --print-sql` prints the SQL that creates it, so that \
         you can run it with `psql` or add it to your migrations"
    )]
    NoTable(&'static str),
    /// Each transaction gets another connection. The first one had this process of the database.
    #[error(
        "there is a connection pooler such as PgBouncer between the relay and the database, and it changes connections between \
         transactions; connect the relay to the database directly, or to a pool in session mode. If the pooler has kept the \
         relay's lock, `SELECT pg_terminate_backend({0})` releases it"
    )]
    Pooler(i32),
    /// The address for metrics cannot be used.
    #[error("metrics cannot be served at {0}: {1}")]
    Metrics(SocketAddr, std::io::Error),
    /// The database cannot be reached, or does not respond.
    #[error("{0}")]
    Unavailable(String),
    /// A statement or the connection has failed.
    #[error("{}", database::reason(.0))]
    Connection(#[from] tokio_postgres::Error),
}

impl Error {
    /// Whether it may help to connect again.
    fn is_transient(&self) -> bool {
        matches!(self, Self::Connection(_) | Self::Unavailable(_))
    }
}

/// How a relay runs.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Where it serves metrics.
    pub metrics_at: Option<SocketAddr>,
    /// How long a statement may take. After that, the relay connects again.
    pub statement_timeout: Duration,
}

/// How often it looks for new rows if nothing wakes it, and for the end of another relay.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long a relay that has handed over stays away, so that another one finds the lock free.
const AFTER_HANDOVER: Duration = Duration::from_secs(3);

/// Relays rows until it is dropped, which is safe at any moment.
///
/// # Errors
/// If it cannot start to work, or if something needs a person.
pub async fn run(database: &Database, client: &Client, settings: Settings) -> Result<(), Error> {
    let mut report = Report::new(settings.metrics_at.is_some());
    let _serving = match settings.metrics_at {
        Some(address) => Some(report.metrics.serve(address).await.map_err(|error| Error::Metrics(address, error))?),
        None => None,
    };
    let mut last_active = None;
    loop {
        let work = async {
            let mut outbox = Outbox::open(Session::open(database, settings.statement_timeout).await?).await?;
            if let Some(backend) = last_active {
                leadership::end_earlier_session(&outbox.session, backend).await?;
            }
            last_active = Some(stand_by(&mut outbox, &mut report).await?);
            report.takes_over();
            Active::new(outbox, client, &mut report).run().await
        };
        let pause = match Box::pin(work).await {
            Ok(()) => {
                report.hands_over();
                AFTER_HANDOVER
            }
            Err(error) if error.is_transient() => {
                report.database_fails(&error);
                report.backoff.next()
            }
            Err(error) => return Err(error),
        };
        sleep(pause).await;
    }
}

/// Waits until this relay is the one that works.
async fn stand_by(outbox: &mut Outbox, report: &mut Report) -> Result<Backend, Error> {
    loop {
        match leadership::take_over(&outbox.session).await? {
            Role::Active(backend) => return Ok(backend),
            Role::Standby(Some(process)) => report.stands_by(process),
            Role::Standby(None) => {}
        }
        report.measure(outbox).await?;
        report.database_works();
        sleep(LOOK_EVERY).await;
    }
}
