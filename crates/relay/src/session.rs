//! A connection to the database on which every statement has a deadline.
//!
//! TCP keepalives do not notice a proxy that holds the connection open after it has lost the database. Only a deadline does. After
//! any error, the relay drops the session, and the database rolls back what was not committed.

use std::{sync::Arc, time::Duration};

use futures_util::future::poll_fn;
use tokio::{sync::Notify, task::JoinHandle, time::timeout};
use tokio_postgres::{
    AsyncMessage, Client, Row, SimpleQueryMessage,
    types::{ToSql, Type},
};

use crate::{Database, Error};

/// How much longer than the database the relay waits. So a slow statement is cancelled there, and does not go on running.
const GRACE: Duration = Duration::from_secs(2);

/// The table is empty at one time, and has a million rows at another. So statistics are wrong when they matter, and only the indexes
/// always find the next rows quickly.
const INDEX_PLANS: &str =
    "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off;
                           SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off";

/// A parameter of a statement. With explicit types, a statement takes one round trip, and leaves nothing prepared behind.
pub(crate) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

/// What a transaction does.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// Reads the whole table.
    Count,
    /// Gives positions. If they were lost in a crash of the database, their rows would be sent again.
    Take,
    /// Records what became of rows. If that is lost in a crash, they are resolved again: no later position is durable before it.
    Settle,
}

#[derive(Debug)]
pub(crate) struct Session {
    client: Client,
    driver: JoinHandle<()>,
    notified: Arc<Notify>,
    statement_timeout: Duration,
    /// The process of the database for this connection.
    process: i32,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Session {
    pub(crate) async fn open(database: &Database, statement_timeout: Duration) -> Result<Self, Error> {
        let (client, mut connection) = database.connect().await?;
        let notified = Arc::new(Notify::new());
        let notify = Arc::clone(&notified);
        let driver = tokio::spawn(async move {
            // At its end, the calls of the client report why.
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                if matches!(message, AsyncMessage::Notification(_)) {
                    notify.notify_one();
                }
            }
        });
        let mut session = Self { client, driver, notified, statement_timeout, process: 0 };
        session.process = session.query_one("SELECT pg_backend_pid()", &[]).await?.get(0);
        Ok(session)
    }

    pub(crate) fn process(&self) -> i32 {
        self.process
    }

    /// The longest time for which a working relay sends nothing, with a wide margin.
    pub(crate) fn idle_timeout(&self) -> Duration {
        self.statement_timeout.saturating_mul(3).max(Duration::from_secs(30))
    }

    /// Waits for a `NOTIFY`.
    pub(crate) async fn notified(&self) {
        self.notified.notified().await;
    }

    pub(crate) async fn query(&self, sql: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>, Error> {
        self.in_time(self.client.query_typed(sql, parameters)).await
    }

    pub(crate) async fn query_one(&self, sql: &str, parameters: &[Parameter<'_>]) -> Result<Row, Error> {
        self.in_time(self.client.query_typed_one(sql, parameters)).await
    }

    /// Runs statements without parameters.
    pub(crate) async fn execute(&self, sql: &str) -> Result<(), Error> {
        self.in_time(self.client.batch_execute(sql)).await
    }

    /// Starts a transaction. Its settings are local, because a connection pooler could give the connection to other programs.
    ///
    /// # Errors
    /// [`Error::Pooler`], if another process of the database responds.
    pub(crate) async fn begin(&self, purpose: Purpose) -> Result<(), Error> {
        let settings = match purpose {
            Purpose::Count => String::new(),
            Purpose::Take => format!(
                "{INDEX_PLANS};
                 SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off';"
            ),
            Purpose::Settle => format!("{INDEX_PLANS}; SET LOCAL synchronous_commit = off;"),
        };
        // Each statement must see what was committed before it, whatever the default of this database is.
        let sql = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL jit = off; SET LOCAL statement_timeout = {};
             SET LOCAL idle_in_transaction_session_timeout = {}; {settings} SELECT pg_backend_pid()",
            self.statement_timeout.as_millis(),
            self.idle_timeout().as_millis()
        );
        let messages = self.in_time(self.client.simple_query(&sql)).await?;
        let process = messages.iter().rev().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0)?.parse().ok(),
            _ => None,
        });
        if process == Some(self.process) { Ok(()) } else { Err(Error::Pooler(self.process)) }
    }

    pub(crate) async fn commit(&self) -> Result<(), Error> {
        self.execute("COMMIT").await
    }

    async fn in_time<T>(&self, statement: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T, Error> {
        let deadline = self.statement_timeout.saturating_add(GRACE);
        let silent = |_| Error::Unavailable(format!("it has not answered a statement within {deadline:?}"));
        Ok(timeout(deadline, statement).await.map_err(silent)??)
    }
}
