// Writes jobs to the table `willow_outbox` in PostgreSQL, from which `willow relay` enqueues them.

import { byteLength, stringify } from "../common/json.js";
import type { Codec } from "./codec.js";
import type { NewJob } from "./options.js";

/** The values pass as text, so that no driver encodes the JSON twice. */
const insert =
  "INSERT INTO willow_outbox (queue, key_values, data, options) VALUES ($1, $2::text::jsonb, $3::text::jsonb, $4::text::jsonb)";

/** The most bytes of data that the table accepts. */
const maxData = 1024 * 1024;

/** The escapes that `jsonb` refuses: U+0000, and half of a surrogate pair. */
const refusedEscape = /(?<!\\)(?:\\\\)*\\u(?:0000|d[89a-f])/;

/** A client of `pg` after `BEGIN`, or a function that runs a statement in a transaction. */
export type Transaction =
  | { query(sql: string, values: string[]): PromiseLike<unknown> }
  | ((sql: string, values: string[]) => PromiseLike<unknown>);

/** The columns of `willow_outbox`. All but `queue` are JSON texts. */
export interface OutboxRow {
  queue: string;
  key_values: string;
  data: string;
  options: string;
}

/** Refuses what PostgreSQL would refuse, because that would abort the caller's transaction. */
export function rowOf({ queue, item: { key_values, data = null, ...options } }: NewJob, codec: Codec): OutboxRow {
  // With `declared`, the relay waits for a missing queue.
  const row = {
    queue,
    key_values: stringify(key_values),
    data: stringify(data),
    options: stringify({ declared: {}, ...options }),
  };
  if (Object.values(row).some((text) => refusedEscape.test(text)))
    throw codec.invalid("PostgreSQL cannot store U+0000 or half of a surrogate pair in JSON; send such text as bytes");
  // PostgreSQL counts a space after each comma and colon.
  const bytes = byteLength(row.data);
  const size = bytes <= maxData / 2 ? bytes : bytes + row.data.replace(/"(?:[^"\\]+|\\.)*"|[^",:]+/g, "").length;
  if (size > maxData)
    throw codec.invalid(`it has ${size} bytes, and the outbox takes ${maxData}; pass a reference instead`);
  return row;
}

/** Returns a function that inserts a row. */
export function writerOf(transaction: Transaction): (row: OutboxRow) => PromiseLike<unknown> {
  const valuesOf = (row: OutboxRow) => [row.queue, row.key_values, row.data, row.options];
  // An instance of Postgres.js or Knex is a function, too, but a call of it runs no statement.
  if (typeof transaction === "function" && !("unsafe" in transaction || "raw" in transaction))
    return async (row) => transaction(insert, valuesOf(row));
  if (typeof transaction !== "object" || typeof transaction?.query !== "function")
    throw new TypeError(
      "enqueueIn needs a transaction; pass a client of pg, or a function (sql, values) that runs a statement",
    );
  if ("totalCount" in transaction)
    throw new TypeError(
      "a pool would write the job outside your transaction; pass the client on which you have run BEGIN",
    );
  return (row) => transaction.query(insert, valuesOf(row));
}
