// What the calls of the API need: pages of results, and streams of events.

import { parse } from "../common/json.js";
import { sleep } from "../common/time.js";
import type { Count, Id, KeyValues, Plan, Query } from "../common/types.js";
import type { Call } from "../transport/call.js";
import type { Core } from "../transport/core.js";
import type { CallOptions } from "../transport/options.js";

/** The pause before a stream that has ended is opened again, in ms. */
const streamPause = 200;

/** The server sends something at least every few seconds. After this time, it has failed. In ms. */
const streamSilence = 20_000;

/** The calls for one kind of resource, such as `willow.locks`. */
export class SubClient {
  /** What all calls are about, such as the name of a queue. */
  protected readonly scope: string[];

  constructor(
    protected readonly core: Core,
    ...scope: string[]
  ) {
    this.scope = scope;
  }
}

/** Some results of a query. */
export interface Page<T> {
  /** The results, in the order of the query. */
  items: T[];
  /** Send it as `page_token` with the same query to get the next page. It is missing on the last page. */
  next_page_token?: string;
  /** How many match in all, if the query has `count`. */
  count?: Count;
  /** How the query was answered, if it has `explain`. */
  plan?: Plan;
  /** Keys in the query that none of the searched resources has. Check their spelling. */
  unknown_keys?: string[];
  /** If there are no results: values in the query that something has with another type. Here, they have that type. */
  other_values?: KeyValues;
  /** Whether you may see only some of the resources. */
  restricted?: boolean;
}

/**
 * The results of a query. `for await` reads one page after the other. `page` reads only the first.
 *
 * The `limit` of the query is only the page size. For the first N results, set it to N, and leave the loop after N
 * results.
 */
export class Results<T> implements AsyncIterable<T> {
  constructor(
    private readonly core: Core,
    private readonly query: string | Query,
    private readonly operation: string,
    private readonly path: string[],
    private readonly options: CallOptions,
  ) {}

  /** Returns the first page. */
  async page(): Promise<Page<T>> {
    return this.get(await this.core.withQueries(this.query));
  }

  /** Returns all results, even if the query has a `limit`. */
  async all(): Promise<T[]> {
    const found = [];
    for await (const item of this) found.push(item);
    return found;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    let query: Query | undefined = await this.core.withQueries(this.query);
    for (;;) {
      const page = await this.get(query);
      if (!page.items.length && !query?.page_token) this.core.warnOfEmptyQuery("a query finds nothing", page);
      yield* page.items;
      if (!page.next_page_token) return;
      query = { ...query, page_token: page.next_page_token };
    }
  }

  private get(query?: Query): Promise<Page<T>> {
    // A round robin moves a cursor, so a retry would skip results.
    const isChange = typeof query?.pick === "object";
    return isChange
      ? this.core.change(this.operation, this.path, query, this.options)
      : this.core.read(this.operation, this.path, query, this.options);
  }
}

/** A part of a stream. It begins with a `reset`, all present resources, and `ready`. A `reset` can also come later. */
export type Event<T> =
  | { /** Forget all resources. */ event: "reset" }
  | { /** Add or replace a resource. */ event: "changed"; resource: T }
  | { /** Remove a resource. */ event: "removed"; id: Id; key_values: KeyValues }
  | { /** From now on, events are news. */ event: "ready" };

/** What happens, for as long as you read it. If a server fails, it goes on with the next one. */
export class Events<T> implements AsyncIterable<Event<T>> {
  constructor(
    private readonly core: Core,
    private readonly query: string,
    private readonly operation: string,
    private readonly path: string[],
    private readonly options: CallOptions,
  ) {}

  async *[Symbol.asyncIterator](): AsyncGenerator<Event<T>> {
    const { signal } = this.options;
    const call: Call = {
      operation: this.operation,
      path: this.path,
      parameters: { query: this.query || undefined },
      isStream: true,
      signal,
    };
    for (;;) {
      const { stream } = await this.core.send(call);
      let id: string | undefined;
      for await (const line of lines(stream!)) {
        // Only an empty line ends an event. The connection may break before.
        if (line.startsWith("id:")) id = line.slice(3).trimStart();
        if (line === "") call.lastEventId = id ?? call.lastEventId;
        if (line.startsWith("data:")) yield parse(line.slice(5));
      }
      signal?.throwIfAborted();
      await sleep(streamPause, signal);
    }
  }
}

/** Reads lines until the stream ends or is silent for too long. The next server knows what has happened since then. */
async function* lines(stream: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  const reader = stream.pipeThrough(new TextDecoderStream() as ReadableWritablePair<string, Uint8Array>).getReader();
  let rest = "";
  try {
    for (;;) {
      const timer = setTimeout(() => void reader.cancel().catch(() => {}), streamSilence);
      const { value, done } = await reader.read().finally(() => clearTimeout(timer));
      if (done) return;
      const parts = (rest + value).split("\n");
      rest = parts.pop()!;
      yield* parts;
    }
  } catch {
    return;
  } finally {
    void reader.cancel().catch(() => {});
  }
}
