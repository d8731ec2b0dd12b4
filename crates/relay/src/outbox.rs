//! The tables in the database. The column `position` has the state of a row:
//!
//! | `position` | `refused` | the row is |
//! |---|---|---|
//! | NULL | NULL | new |
//! | positive | NULL | in flight: its queue may have it |
//! | negative | NULL | held back, in the [lane](crate::lanes) with this number |
//! | negative | a reason | set aside, and blocks this lane |
//! | NULL | a reason | set aside by an earlier version, or by an operator; it blocks nothing |

mod select;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio_postgres::{error::SqlState, types::Type};

use crate::{
    Error,
    batch::{Release, Settled},
    lanes::Lane,
    session::{Purpose, Session},
};

/// The most rows that are counted.
const COUNTED: i64 = 1_000_000;
/// Counting reads the whole table, so it pauses for this many times as long as it took, within these bounds.
const PAUSE_PER_COUNT: u32 = 100;
const SHORTEST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The time is part of the position. So positions go on if the database was restored from a backup, and the queues remember later
/// ones.
const LAST_POSITION: &str =
    "SELECT greatest(position, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) FROM willow_relay";

/// What waits in the table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measures {
    pub(crate) waiting: i64,
    pub(crate) held: i64,
    pub(crate) oldest_seconds: f64,
    pub(crate) set_aside: i64,
}

/// The tables, through one session.
#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) session: Session,
    /// The name by which the queues know this table.
    pub(crate) source: Arc<str>,
    /// The encoding of the database.
    encoding: String,
    measure_at: Instant,
}

impl Outbox {
    pub(crate) async fn open(session: Session) -> Result<Self, Error> {
        for table in ["willow_outbox", "willow_relay"] {
            let found = session.query_one("SELECT to_regclass($1) IS NOT NULL", &[(&table, Type::TEXT)]).await?;
            if !found.get::<_, bool>(0) {
                return Err(Error::NoTable(table));
            }
        }
        let rows = session.query("SELECT source, current_setting('server_encoding') FROM willow_relay", &[]).await?;
        let row = rows.first().ok_or(Error::NoTable("willow_relay with a row"))?;
        Ok(Self { session, source: row.get::<_, &str>(0).into(), encoding: row.get(1), measure_at: Instant::now() })
    }

    /// Makes rows new again whose position no relay has given. Resolving it would close all positions up to it.
    pub(crate) async fn clear_foreign_positions(&self) -> Result<(), Error> {
        let clear =
            format!("UPDATE willow_outbox SET position = NULL WHERE refused IS NULL AND position > ({LAST_POSITION})");
        self.session.execute(&clear).await
    }

    /// An older relay sets the rows of a newer task layer aside, for fields that this one may know.
    pub(crate) async fn retry_unknown_fields(&self, ids: &[i64]) -> Result<(), Error> {
        let retry =
            "UPDATE willow_outbox SET refused = NULL WHERE id = ANY ($1) AND refused LIKE 'declared.%: unknown field%'";
        self.session.query(retry, &[(&ids, Type::INT8_ARRAY)]).await.map(drop)
    }

    /// Puts rows in flight, with consecutive positions above `floor`. Returns the first one.
    pub(crate) async fn give_positions(&self, ids: &[i64], floor: i64) -> Result<i64, Error> {
        let last: i64 = self.session.query_one(&format!("{LAST_POSITION} FOR UPDATE"), &[]).await?.get(0);
        let last = last.max(floor);
        let give = "WITH counted AS (UPDATE willow_relay SET position = $2 + cardinality($1))
                    UPDATE willow_outbox AS o SET position = $2 + r.number
                    FROM unnest($1) WITH ORDINALITY AS r (id, number) WHERE o.id = r.id";
        self.session.query(give, &[(&ids, Type::INT8_ARRAY), (&last, Type::INT8)]).await?;
        Ok(last + 1)
    }

    /// Moves rows that are not in flight into lanes.
    pub(crate) async fn hold(&self, rows: &[(i64, Lane)]) -> Result<(), Error> {
        let (ids, lanes): (Vec<i64>, Vec<i64>) = rows.iter().map(|(id, lane)| (*id, lane.0)).unzip();
        let hold =
            "UPDATE willow_outbox AS o SET position = r.lane FROM unnest($1, $2) AS r (id, lane) WHERE o.id = r.id";
        self.session.query(hold, &[(&ids, Type::INT8_ARRAY), (&lanes, Type::INT8_ARRAY)]).await.map(drop)
    }

    /// Records what became of rows in flight. This is the only place where rows are deleted.
    pub(crate) async fn settle(&self, settled: &Settled) -> Result<(), Error> {
        self.session.begin(Purpose::Settle).await?;
        if !settled.added.is_empty() {
            let (ids, positions): (Vec<i64>, Vec<i64>) = settled.added.iter().copied().unzip();
            let delete = "DELETE FROM willow_outbox AS o USING unnest($1, $2) AS r (id, position)
                          WHERE o.id = r.id AND o.position = r.position";
            self.session.query(delete, &[(&ids, Type::INT8_ARRAY), (&positions, Type::INT8_ARRAY)]).await?;
        }
        if !settled.refused.is_empty() {
            let (ids, lanes): (Vec<i64>, Vec<i64>) = settled.refused.iter().map(|row| (row.id, row.channel.0)).unzip();
            let reasons: Vec<String> =
                settled.refused.iter().map(|row| storable(&row.reason, &self.encoding)).collect();
            let set_aside = "UPDATE willow_outbox AS o SET refused = r.reason, position = r.lane
                             FROM unnest($1, $2, $3) AS r (id, lane, reason) WHERE o.id = r.id";
            let parameters =
                [(&ids as _, Type::INT8_ARRAY), (&lanes as _, Type::INT8_ARRAY), (&reasons as _, Type::TEXT_ARRAY)];
            self.session.query(set_aside, &parameters).await?;
        }
        if !settled.released.is_empty() {
            self.release(&settled.released).await?;
        }
        self.session.commit().await
    }

    /// A row returns to the innermost lane that is held, or has later rows. So it stays ahead of them.
    async fn release(&self, rows: &[Release]) -> Result<(), Error> {
        let release = format!(
            "UPDATE willow_outbox AS o SET position = CASE
                 WHEN r.channel = r.held OR {} IS NOT NULL THEN r.channel
                 WHEN r.queue = r.held OR {} IS NOT NULL THEN r.queue
             END
             FROM unnest($1, $2, $3, $4) AS r (id, channel, queue, held) WHERE o.id = r.id",
            select::first_in("r.channel"),
            select::first_in("r.queue")
        );
        let column = |of: fn(&Release) -> i64| rows.iter().map(of).collect::<Vec<_>>();
        let columns = [
            column(|row| row.id),
            column(|row| row.channel.0),
            column(|row| row.queue.0),
            column(|row| row.held.map_or(0, |lane| lane.0)),
        ];
        self.session.query(&release, &columns.each_ref().map(|column| (column as _, Type::INT8_ARRAY))).await.map(drop)
    }

    /// Counts what waits, unless this was done a moment ago. A count that takes too long only leaves the metrics stale.
    pub(crate) async fn measure_if_due(&mut self) -> Result<Option<Measures>, Error> {
        let started = Instant::now();
        if started < self.measure_at {
            return Ok(None);
        }
        let count =
            "SELECT count(*) FILTER (WHERE refused IS NULL), count(*) FILTER (WHERE refused IS NULL AND position < 0),
                            count(refused),
                            greatest(extract(epoch FROM clock_timestamp())
                                     - extract(epoch FROM min(created_at) FILTER (WHERE refused IS NULL)), 0)::float8
                     FROM (SELECT refused, position, created_at FROM willow_outbox LIMIT $1) AS rows";
        self.session.begin(Purpose::Count).await?;
        let row = match self.session.query_one(count, &[(&COUNTED, Type::INT8)]).await {
            Err(Error::Connection(error)) if error.code() == Some(&SqlState::QUERY_CANCELED) => None,
            row => Some(row?),
        };
        self.session.execute("ROLLBACK").await?;
        self.measure_at = Instant::now() + (started.elapsed() * PAUSE_PER_COUNT).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        Ok(row.map(|row| Measures {
            waiting: row.get(0),
            held: row.get(1),
            set_aside: row.get(2),
            oldest_seconds: row.get(3),
        }))
    }
}

/// A reason can quote a row. No encoding has NUL, and only UTF-8 has all other characters.
fn storable(reason: &str, encoding: &str) -> String {
    let fits = |letter: char| letter != '\0' && (letter.is_ascii() || encoding == "UTF8");
    reason
        .chars()
        .map(|letter| if fits(letter) { letter.to_string() } else { letter.escape_unicode().to_string() })
        .collect()
}
