// Settles the items of a worker, and takes the next ones with the same call.

import { type Core, isAnswer } from "./core.js";
import { RefusedError, ReplyError, WillowError } from "./errors.js";
import type { Item } from "./item.js";
import { byteLength, stringify } from "./json.js";
import { Moment } from "./moment.js";
import {
  prefetchHold,
  prefetchMaxItems,
  prefetchWindow,
  settleItemBytes,
  settleMaxBytes,
  settleMaxItems,
} from "./policy.js";
import { atEndOfTurn, onAbort, sleep } from "./time.js";
import type { Delivery, DequeueRequest, Problem, Settlement, SettleReply } from "./types.js";

/** The pause between two tries to settle an item, in ms. */
export const settlePause = 500;

/** An item that nobody has begun to work on, and when its request was sent. */
export type Taken = { delivery: Delivery; sent: Moment } | undefined;

/** What a settler needs to know of its worker. The functions never throw. */
export interface Setup {
  core: Core;
  queue: string;
  request: DequeueRequest;
  concurrency: number;
  prefetch: number;
  /** Is aborted when the worker takes nothing new. */
  taking: AbortSignal;
  /** Hears that the server has refused the output of an item. */
  complain: (error: unknown) => void;
  /** Hears that the server has not accepted a result. */
  onLate: (item: Item, problem: Problem) => void;
  /** Hears that an item is settled, or of the error if it cannot be. */
  onEnd: (item: Item, error?: unknown) => void;
}

/** A place that waits for its next item. */
type Place = (next: Taken) => void;

/** Work that has ended. `place` waits for the answer, unless it has got another item. */
interface Ended {
  item: Item;
  end: Settlement;
  place: Place;
}

/**
 * Places that end their work in the same turn of the event loop share one call, which asks for an item for each of them.
 *
 * With `prefetch`, it asks for more. A place then goes on with one of these spare items while its last one is being settled.
 * The last busy place stays until all calls have ended. So no item arrives without somebody who could take it, and a worker
 * whose places are all idle has nothing on its way.
 */
export class Settler {
  /** How many places work on an item. */
  private working = 0;
  /** The places that wait for an item, the oldest first. The value says whether their own item is still being settled. */
  private readonly waiting = new Map<Place, boolean>();
  /** What has ended in this turn. */
  private ended: Ended[] = [];
  /** How many calls are on their way, and how many items they ask for. */
  private calls = 0;
  private asked = 0;
  /** Items that were taken ahead, the oldest first. */
  private readonly spare: { taken: NonNullable<Taken>; until: number }[] = [];
  private spareTimer?: ReturnType<typeof setTimeout>;
  /** How long work has taken lately, in ms. It rises at once, and falls slowly. */
  private workTime = 0;

  constructor(private readonly setup: Setup) {
    onAbort(setup.taking, () => this.releaseSpare(Infinity));
  }

  /** A place has got an item by a call of its own. If the worker was stopped in the meantime, the item goes back. */
  async enter(delivery: Delivery, sent: Moment): Promise<Taken> {
    if (this.setup.taking.aborted) return void (await this.release(delivery));
    this.working++;
    return { delivery, sent };
  }

  /**
   * A place has worked on an item for this time, in ms. Returns its next item, if there is one without a wait. An item that
   * was lost has no `end`.
   */
  finish(item: Item, end: Settlement | undefined, took: number): Promise<Taken> {
    this.working--;
    const time = Math.min(took, 2 * prefetchHold);
    this.workTime = Math.max(time, 0.8 * this.workTime + 0.2 * time);
    return new Promise((place) => {
      this.waiting.set(place, end !== undefined);
      if (end && this.ended.push({ item, end, place }) === 1) atEndOfTurn(() => this.flush());
      // Work that blocks the event loop also keeps the timer from running.
      this.releaseSpare(performance.now());
      const spare = this.spare.shift();
      if (spare) this.give(place, spare.taken);
      else if (!end) this.dismiss();
    });
  }

  /** Ends the timer. Call it when all places have ended. */
  close(): void {
    clearTimeout(this.spareTimer);
  }

  private give(place: Place, taken: Taken): void {
    this.waiting.delete(place);
    if (taken) this.working++;
    place(taken);
  }

  /** Lets places that have got no item look for one themselves. */
  private dismiss(): void {
    for (const [place, isSettling] of this.waiting) {
      const isLast = this.working + this.waiting.size === 1;
      if (!isSettling && !(isLast && (this.calls || this.ended.length))) this.give(place, undefined);
    }
  }

  private flush(): void {
    const parts = split(this.ended);
    this.ended = [];
    for (const part of parts) void this.settle(part, part === parts.at(-1));
  }

  /** Returns for how many items to ask. Only one call of a turn asks ahead. */
  private wanted(part: Ended[], asksAhead: boolean): number {
    const { concurrency, prefetch, taking } = this.setup;
    if (taking.aborted) return 0;
    const free = part.filter(({ place }) => this.waiting.has(place)).length;
    if (!asksAhead || !prefetch || this.workTime >= prefetchWindow) return free;
    const credit = Math.min(prefetch, Math.floor((concurrency * prefetchWindow) / Math.max(this.workTime, 0.001)));
    const ahead = this.spare.length + this.asked + free - this.waiting.size;
    return Math.min(free + Math.max(credit - ahead, 0), prefetchMaxItems);
  }

  private async settle(part: Ended[], asksAhead: boolean): Promise<void> {
    const wanted = this.wanted(part, asksAhead);
    this.calls++;
    this.asked += wanted;
    const outcome = await this.insist(part, wanted).catch((error: unknown) => ({ error }));
    this.asked -= wanted;
    const again = "error" in outcome ? this.otherWays(part, outcome.error) : [];
    for (const one of again) void this.settle([one], false);
    if (!again.length) {
      for (const { place } of part) if (this.waiting.has(place)) this.waiting.set(place, false);
      if ("error" in outcome) for (const { item } of part) this.setup.onEnd(item, outcome.error);
      else this.accept(part, outcome.reply, outcome.sent);
    }
    this.calls--;
    this.dismiss();
  }

  /** Sends a call until a server answers, and also returns when it was sent last. */
  private async insist(part: Ended[], wanted: number): Promise<{ reply: SettleReply; sent: Moment }> {
    const { core, queue, request } = this.setup;
    const next = wanted ? { ...request, max_items: wanted > 1 ? wanted : undefined } : undefined;
    // With a request id of our own, a repeat gets the recorded answer, however late it comes.
    const body = { items: part.map(({ end }) => end), request_id: crypto.randomUUID(), next };
    const stillOurs = () => part.find(({ item }) => !item.signal.aborted)?.item;
    for (;;) {
      const sent = new Moment();
      try {
        const reply: SettleReply = await core.grant("POST /v1/queues/{queue}/settle", [queue], body, {});
        if (Array.isArray(reply?.results)) return { reply, sent };
        throw new ReplyError("unexpected answer; check that this is a Willow server of the same version");
      } catch (error) {
        // As long as a lease lasts, its result still counts when the server is back.
        const item = error instanceof WillowError && error.isRetryable && stillOurs();
        if (item) await sleep(settlePause, item.signal);
        if (item && stillOurs()) continue;
        if (next && !isAnswer(error)) core.giveBack(body.request_id, true);
        throw error;
      }
    }
  }

  /** Returns what to send after a call has failed, each in a call of its own. */
  private otherWays(part: Ended[], error: unknown): Ended[] {
    const isRefused = error instanceof RefusedError && !error.isRetryable;
    // One of them may be the cause, or their size, which a proxy refuses in its own words.
    if (part.length > 1) return isRefused || error instanceof ReplyError ? part : [];
    const { output, give_up, ...end } = part[0]!.end;
    if (!isRefused || (output === undefined && !give_up)) return [];
    // The server does not know this, or the output is nested too deeply. The work still counts.
    if (output !== undefined) this.setup.complain(error);
    return [{ ...part[0]!, end }];
  }

  private accept(part: Ended[], { results, next = [] }: SettleReply, sent: Moment): void {
    const { taking, onLate, onEnd } = this.setup;
    for (const [index, { item }] of part.entries()) {
      const error = results[index]?.error;
      // If the work was told to stop, its result is not expected.
      if (error && !item.signal.aborted) onLate(item, error);
      onEnd(item);
    }
    // The places of other calls come last, because their own items are on the way.
    const settled = [...this.waiting].filter(([, isSettling]) => !isSettling);
    const others = next.length > settled.length ? [...this.waiting].filter(([, isSettling]) => isSettling) : [];
    const places = [...settled, ...others].map(([place]) => place);
    for (const [index, delivery] of next.entries()) {
      const place = places[index];
      if (taking.aborted) void this.release(delivery);
      else if (place) this.give(place, { delivery, sent });
      else this.spare.push({ taken: { delivery, sent }, until: performance.now() + prefetchHold });
    }
    this.planRelease();
  }

  private planRelease(): void {
    const [oldest] = this.spare;
    if (!oldest || this.spareTimer !== undefined) return;
    const release = () => {
      this.spareTimer = undefined;
      this.releaseSpare(performance.now());
      this.planRelease();
    };
    this.spareTimer = setTimeout(release, Math.max(Math.ceil(oldest.until - performance.now()), 0));
  }

  /** Gives back the spare items whose time is over by then, so that other workers can have them. */
  private releaseSpare(now: number): void {
    while (this.spare.length && this.spare[0]!.until <= now) {
      this.workTime = Math.max(this.workTime, prefetchHold);
      void this.release(this.spare.shift()!.taken.delivery);
    }
  }

  /** Returns an item to its queue. This does not count as an attempt. */
  private async release({ item, lease_token }: Delivery): Promise<void> {
    const { core, queue } = this.setup;
    this.calls++;
    // If this fails, its lease ends by itself.
    await core
      .change("POST /v1/queues/{queue}/items/{item}/release", [queue, item], { lease_token }, {})
      .catch(() => {});
    this.calls--;
    this.dismiss();
  }
}

/** Divides settlements into calls. */
function split(ended: Ended[]): Ended[][] {
  const parts: Ended[][] = [];
  let bytes = Infinity;
  for (const one of ended) {
    const isPlain = one.end.output === undefined && one.end.reason === undefined;
    const size = isPlain ? settleItemBytes : byteLength(stringify(one.end));
    if (bytes + size > settleMaxBytes || parts.at(-1)!.length === settleMaxItems) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)!.push(one);
    bytes += size;
  }
  return parts;
}
