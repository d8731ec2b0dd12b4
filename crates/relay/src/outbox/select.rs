//! Finds and reads rows. Each statement reads a bounded part of an index, however long the backlog is.

use std::collections::HashSet;

use tokio_postgres::{Row, types::Type};

use super::Outbox;
use crate::{
    Error,
    item::Content,
    lanes::{Candidate, Lane, ROWS},
    session::Parameter,
};

/// Reading stops after the row that exceeds this many bytes.
const BYTES: i64 = 4 * 1024 * 1024;
/// Rows that one statement looks at to find those that are set aside.
const SCANNED: i64 = 50_000;
/// The year 3000, in seconds since the Unix epoch. `created_at` can be infinite.
const LAST_TIME_S: i64 = 32_503_680_000;

/// Makes a hash negative.
const SIGN: &str = "(1::bigint << 63)";

/// The id of the first row in a lane. With `=`, the planner could walk the primary key through the whole backlog instead.
pub(super) fn first_in(lane: &str) -> String {
    format!(
        "(SELECT f.id FROM willow_outbox AS f WHERE f.position BETWEEN {lane} AND {lane} AND f.refused IS NULL
          ORDER BY f.position, f.id LIMIT 1)"
    )
}

/// The lane of the channel with these key values, in the queue of the row `o`. An empty object hashes to its seed, so the seed
/// is not the hash of the queue's own lane.
fn lane_of(key_values: &str) -> String {
    format!("jsonb_hash_extended({key_values}, hashtextextended(o.queue, 1)) | {SIGN}")
}

const COLUMNS: &str = "id, position, queue, key_values, options, created_at";

impl Outbox {
    /// The first new rows.
    pub(crate) async fn new_rows(&self) -> Result<Vec<Candidate>, Error> {
        let rows = format!(
            "SELECT {COLUMNS} FROM willow_outbox WHERE position IS NULL AND refused IS NULL ORDER BY position, id LIMIT {ROWS}"
        );
        self.candidates(&rows, &[]).await
    }

    /// The first rows in flight after this position and id.
    pub(crate) async fn rows_in_flight(&self, (position, id): (i64, i64)) -> Result<Vec<Candidate>, Error> {
        let rows = format!(
            "SELECT {COLUMNS} FROM willow_outbox WHERE (position, id) > ($1, $2) AND refused IS NULL
             ORDER BY position, id LIMIT {ROWS}"
        );
        self.candidates(&rows, &[(&position, Type::INT8), (&id, Type::INT8)]).await
    }

    /// So many of the first rows of each of these lanes.
    pub(crate) async fn held_rows(&self, quotas: &[(Lane, usize)]) -> Result<Vec<Candidate>, Error> {
        let (lanes, quotas): (Vec<i64>, Vec<i64>) = quotas.iter().map(|(lane, quota)| (lane.0, *quota as i64)).unzip();
        let rows = format!(
            "SELECT held.* FROM unnest($1, $2) AS l (lane, quota), LATERAL (
                 SELECT {COLUMNS} FROM willow_outbox WHERE position BETWEEN l.lane AND l.lane AND refused IS NULL
                 ORDER BY position, id LIMIT l.quota
             ) AS held"
        );
        self.candidates(&rows, &[(&lanes, Type::INT8_ARRAY), (&quotas, Type::INT8_ARRAY)]).await
    }

    /// What decides whether these rows can be sent, in the order of their ids. This reads no text, so no encoding can fail.
    async fn candidates(&self, rows: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Candidate>, Error> {
        let first_new =
            "(SELECT id FROM willow_outbox WHERE position IS NULL AND refused IS NULL ORDER BY position, id LIMIT 1)";
        // A row in the lane of its channel can be ahead of older rows of other channels, also of those that it must wait for.
        let select = format!(
            "SELECT c.id, c.position, c.created_us, c.queue, c.channel, c.awaited,
                    {first_of_queue} IS NOT NULL, {first_of_channel} IS NOT NULL,
                    cardinality(c.awaited) > 0 AND coalesce(
                        EXISTS (SELECT FROM unnest(c.awaited) AS a (lane) WHERE a.lane <> c.channel AND {first_awaited} < c.id)
                        OR (c.position <> c.queue AND least({first_of_queue}, {first_new}) < c.id), false)
             FROM (
                 SELECT o.id, o.position, hashtextextended(o.queue, 0) | {SIGN} AS queue, {channel} AS channel,
                        (least(greatest(extract(epoch FROM o.created_at), 0), {LAST_TIME_S}) * 1000000)::bigint AS created_us,
                        CASE WHEN o.options ? 'after' THEN ARRAY(
                            SELECT {awaited} FROM jsonb_path_query(o.options, 'lax $.after[*].key_values') AS pairs
                        ) ELSE '{{}}' END AS awaited
                 FROM ({rows}) AS o OFFSET 0
             ) AS c",
            first_of_queue = first_in("c.queue"),
            first_of_channel = first_in("c.channel"),
            first_awaited = first_in("a.lane"),
            channel = lane_of("o.key_values"),
            awaited = lane_of("pairs"),
        );
        let candidate = |row: &Row| Candidate {
            id: row.get(0),
            position: row.get(1),
            created_us: row.get(2),
            queue: Lane(row.get(3)),
            channel: Lane(row.get(4)),
            awaited: row.get::<_, Vec<i64>>(5).into_iter().map(Lane).collect(),
            is_queue_held: row.get(6),
            is_channel_held: row.get(7),
            awaits_older_row: row.get(8),
        };
        let mut candidates: Vec<_> = self.session.query(&select, parameters).await?.iter().map(candidate).collect();
        candidates.sort_by_key(|candidate| candidate.id);
        Ok(candidates)
    }

    /// The next lanes that have rows, from this one on. Each costs one step in the index.
    pub(crate) async fn lanes(&self, from: Lane, most: usize) -> Result<Vec<Lane>, Error> {
        // With wrong statistics, `min` would read all rows.
        let next = |condition: &str| {
            format!(
                "(SELECT position FROM willow_outbox WHERE position {condition} AND position < 0 AND refused IS NULL
                  ORDER BY position LIMIT 1)"
            )
        };
        let select = format!(
            "WITH RECURSIVE lanes (lane) AS (SELECT {} UNION ALL SELECT {} FROM lanes WHERE lane IS NOT NULL)
             SELECT lane FROM lanes WHERE lane IS NOT NULL LIMIT {most}",
            next(">= $1"),
            next("> lane")
        );
        Ok(self.session.query(&select, &[(&from.0, Type::INT8)]).await?.iter().map(|row| Lane(row.get(0))).collect())
    }

    /// The rows that block a lane, among the next ones after an id. Also returns the last id that was looked at, if any.
    pub(crate) async fn blockers(&self, after: i64) -> Result<(Vec<(Lane, i64)>, Option<i64>), Error> {
        let select =
            "SELECT array_agg(position) FILTER (WHERE blocks), array_agg(id) FILTER (WHERE blocks), max(id) FROM (
                          SELECT id, position, refused IS NOT NULL AND position < 0 AS blocks FROM willow_outbox
                          WHERE id > $1 ORDER BY id LIMIT $2
                      ) AS rows";
        let row = self.session.query_one(select, &[(&after, Type::INT8), (&SCANNED, Type::INT8)]).await?;
        let [lanes, ids] = [0, 1].map(|column| row.get::<_, Option<Vec<i64>>>(column).unwrap_or_default());
        Ok((lanes.into_iter().map(Lane).zip(ids).collect(), row.get(2)))
    }

    /// Those of these rows that still block a lane.
    pub(crate) async fn still_blocking(&self, ids: &[i64]) -> Result<HashSet<i64>, Error> {
        let select = "SELECT id FROM willow_outbox WHERE id = ANY ($1) AND refused IS NOT NULL AND position < 0";
        Ok(self.session.query(select, &[(&ids, Type::INT8_ARRAY)]).await?.iter().map(|row| row.get(0)).collect())
    }

    /// The contents of the first of these rows, up to a number of bytes: at least one, and without gaps. `None` stands for a row that
    /// was deleted meanwhile.
    pub(crate) async fn contents(&self, ids: &[i64]) -> Result<Vec<Option<Content>>, Error> {
        self.session.execute("SAVEPOINT contents").await?;
        let mut ids = ids;
        // A character that has no equivalent in UTF-8 fails the whole statement. Its row is found by halving.
        let contents = loop {
            match self.convertible_contents(ids).await {
                Err(Error::Connection(error)) if error.code().is_some_and(|code| code.code().starts_with("22")) => {
                    self.session.execute("ROLLBACK TO contents").await?;
                    if ids.len() == 1 {
                        break vec![Some(Content::unreadable(crate::database::reason(&error)))];
                    }
                    ids = &ids[..ids.len() / 2];
                }
                contents => break contents?,
            }
        };
        self.session.execute("RELEASE contents").await?;
        Ok(contents)
    }

    async fn convertible_contents(&self, ids: &[i64]) -> Result<Vec<Option<Content>>, Error> {
        // `SQL_ASCII` stores any bytes, and would fail on those that are not UTF-8. The relay checks them itself.
        let encoding = if self.encoding == "SQL_ASCII" { "SQL_ASCII" } else { "UTF8" };
        let [queue, key_values, data, options] = ["queue", "key_values", "data", "options"]
            .map(|column| format!("convert_to({column}::text, '{encoding}') AS {column}"));
        // The recursion ends at the limit, so the data of further rows is not even read.
        let select = format!(
            "WITH RECURSIVE taken (number, bytes, queue, key_values, data, options) AS (
                 SELECT 0, 0::bigint, NULL::bytea, NULL::bytea, NULL::bytea, NULL::bytea
                 UNION ALL
                 SELECT number + 1,
                        bytes + coalesce(length(o.queue), 0) + coalesce(length(o.key_values), 0)
                              + coalesce(length(o.data), 0) + coalesce(length(o.options), 0),
                        o.*
                 FROM (SELECT number, bytes FROM taken WHERE number < cardinality($1) AND bytes < {BYTES} OFFSET 0) AS last
                 LEFT JOIN LATERAL (
                     SELECT {queue}, {key_values}, {data}, {options} FROM willow_outbox WHERE id = $1[number + 1] OFFSET 0
                 ) AS o ON true
             )
             SELECT number, queue, key_values, data, options FROM taken WHERE number > 0"
        );
        let mut rows = self.session.query(&select, &[(&ids, Type::INT8_ARRAY)]).await?;
        rows.sort_by_key(|row| row.get::<_, i32>(0));
        let content = |row: &Row| Some(Content::new(row.get::<_, Option<_>>(1)?, row.get(2), row.get(3), row.get(4)));
        Ok(rows.iter().map(content).collect())
    }
}
