// Item groups: fan-out and fan-in.

import { refusal, UnfinishedError, WillowError } from "../common/errors.js";
import { Instant } from "../common/instant.js";
import { byteLength, stringify } from "../common/json.js";
import { type Duration, milliseconds, sleep } from "../common/time.js";
import type { GroupMember, ItemGroup, ItemGroupResultsRequest, KeyValues, NewItem, OnFailure } from "../common/types.js";
import { type Core, queuedPause, waitPause } from "../transport/core.js";
import type { CallOptions } from "../transport/options.js";
import * as api from "./api.js";
import type { ResultOptions } from "./results.js";

/** The bounds of one request that adds items. Every server accepts 64 KiB. */
const chunkItems = 1000;
const chunkBytes = 60 * 1024;

/** Divides items into requests. `reserved` is the size of the rest of each request. */
export async function* chunksOf(
  items: Iterable<NewItem> | AsyncIterable<NewItem>,
  complete = (item: NewItem) => item,
  reserved = 0,
): AsyncGenerator<NewItem[]> {
  let [chunk, bytes] = [[] as NewItem[], reserved];
  for await (const given of items) {
    const item = complete(given);
    const size = byteLength(stringify(item)) + 1;
    if (chunk.length === chunkItems || (chunk.length && bytes + size > chunkBytes)) {
      yield chunk;
      [chunk, bytes] = [[], reserved];
    }
    chunk.push(item);
    bytes += size;
  }
  if (chunk.length) yield chunk;
}

export interface ItemGroupOptions extends CallOptions {
  /** What happens if a member is dead-lettered or cancelled. The default is `fail`. */
  onFailure?: OnFailure;
  /** How long the group and its results are kept after its last change. The default is a day. */
  keep?: Duration;
}

export interface AddOptions extends CallOptions {
  /** The index of the first item. The default is 0. To add more items, pass what the previous `add` has returned. */
  firstIndex?: number;
}

/** The calls for one item group. */
export class ItemGroupHandle {
  private readonly groups: api.ItemGroups;

  constructor(
    private readonly core: Core,
    /** An item waits for the group with `after: [{ group: keyValues }]`. */
    readonly keyValues: KeyValues,
  ) {
    this.groups = new api.ItemGroups(core);
  }

  /** Creates the group. If it exists with the same settings, this returns it. */
  create({ onFailure, keep, signal }: ItemGroupOptions = {}): Promise<ItemGroup> {
    const keep_ms = keep === undefined ? undefined : milliseconds(keep);
    return this.groups.create({ key_values: this.keyValues, on_failure: onFailure, keep_ms }, { signal });
  }

  /**
   * Enqueues any number of items as members, and returns the index after the last one. They are numbered from `firstIndex`, so
   * a repeat of the same call adds nothing twice. If an item is refused, this throws its error, and others may have been added.
   */
  async add(
    queue: string,
    items: Iterable<Omit<NewItem, "group" | "group_index">> | AsyncIterable<Omit<NewItem, "group" | "group_index">>,
    { firstIndex = 0, signal }: AddOptions = {},
  ): Promise<number> {
    let next = firstIndex;
    const member = (item: NewItem) => ({ ...item, group: this.keyValues, group_index: next++ });
    for await (const chunk of chunksOf(items, member)) {
      const { results } = await new api.Queue(this.core, queue).enqueueBatch({ items: chunk }, { signal });
      for (const result of results) if ("error" in result) throw refusal(result.error);
    }
    return next;
  }

  /** Says that the group has all its members. With `total`, it must have exactly so many. */
  seal({ total, signal }: CallOptions & { total?: number } = {}): Promise<ItemGroup> {
    return this.groups.seal({ key_values: this.keyValues, total }, { signal });
  }

  /** Returns its state and its counts. */
  get(options?: CallOptions): Promise<ItemGroup> {
    return this.groups.get({ key_values: this.keyValues }, options);
  }

  /** Waits until the group has ended. Its `state` says how. After `timeout`, the error is an `UnfinishedError`. */
  async wait({ timeout, signal }: ResultOptions = {}): Promise<ItemGroup> {
    const [began, wait] = [new Instant(), timeout === undefined ? Infinity : milliseconds(timeout)];
    const name = `the item group ${stringify(this.keyValues)}`;
    let group = await this.get({ signal });
    while (["open", "running", "cancelling"].includes(group.state)) {
      const left = Math.ceil(wait - began.age);
      if (left <= 0)
        throw new UnfinishedError(`${name} is ${group.state}: ${group.done} of ${group.total} done, ${group.failed} failed`);
      const [sent, { state }, wait_ms] = [new Instant(), group, Math.min(left, this.core.waitPart * 1000)];
      try {
        group = await this.groups.get({ key_values: this.keyValues, wait_ms }, { signal });
        // A server that is about to stop may answer at once.
        if (group.state === state) await sleep(Math.max(Math.min(waitPause, left) - sent.age, 0), signal);
      } catch (error) {
        // A server has answered before, so it may just restart.
        if (signal?.aborted || !(error instanceof WillowError && error.isRetryable)) throw error;
        this.core.warnThrottled(`the wait for ${name} keeps failing; retrying: ${error.message}`);
        await sleep(Math.min(queuedPause, left), signal);
      }
    }
    return group;
  }

  /** Reads the members with their results, in the order of their indexes. `limit` is only the page size. */
  async *results(options: CallOptions & Pick<ItemGroupResultsRequest, "result" | "limit"> = {}): AsyncGenerator<GroupMember> {
    const { result, limit, signal } = options;
    let page_token: string | undefined;
    do {
      const page = await this.groups.results({ key_values: this.keyValues, result, limit, page_token }, { signal });
      yield* page.items;
      page_token = page.next_page_token;
    } while (page_token);
  }

  /** Cancels its unfinished members, and those that are added later. */
  cancel(options?: CallOptions): Promise<ItemGroup> {
    return this.groups.cancel({ key_values: this.keyValues }, options);
  }

  /** Runs its failed and cancelled members again, and the items that have failed because of the group. */
  retry(options?: CallOptions): Promise<ItemGroup> {
    return this.groups.retry({ key_values: this.keyValues }, options);
  }

  /** Deletes a group without unfinished members. Items that still wait for it fail. */
  delete(options?: CallOptions): Promise<ItemGroup> {
    return this.groups.delete({ key_values: this.keyValues }, options);
  }
}
