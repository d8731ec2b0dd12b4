// Gives the slots of a worker their next items, and holds the prefetched ones.

import { refusal } from "../common/errors.js";
import type { Instant } from "../common/instant.js";
import { prefetchHold, prefetchMaxItems, prefetchWindow } from "../common/policy.js";
import { atEndOfTurn, onAbort } from "../common/time.js";
import type { Delivery, Problem, Settlement, SettleReply } from "../common/types.js";
import type { Item } from "./item.js";
import { asFailure, type Completion, fallbacks, releaseUnstarted, settle, type SettleContext, split } from "./settling.js";

/** An item that no slot has started, and when its request was sent. */
export type Dequeued = { delivery: Delivery; sent: Instant } | undefined;

/** What a prefetcher needs to know of its worker. The functions never throw. */
export interface PrefetcherOptions extends SettleContext {
  concurrency: number;
  /** Whether the worker takes batches, which a settle request cannot collect. */
  isBatch: boolean;
  /** Is aborted when the worker takes nothing new. */
  taking: AbortSignal;
  /** Hears that the server has not accepted a result. */
  onLate: (item: Item, problem: Problem) => void;
  /** Hears that an item is settled, or of the error if it cannot be. */
  onEnd: (item: Item, error?: unknown) => void;
}

/** A slot that waits for its next item. */
type Slot = (next: Dequeued) => void;

/** Work that has ended. `slot` waits for the response, unless it has got another item. */
interface PendingCompletion extends Completion {
  slot: Slot;
}

/**
 * Slots that end their work in the same turn of the event loop share one call, which asks for an item for each of them.
 *
 * With `prefetch`, it asks for more. A slot then goes on with one of these prefetched items while its last one is being settled.
 * The last busy slot stays until all calls have ended. So no item arrives without a slot that could take it, and a worker
 * whose slots are all idle has nothing in flight.
 */
export class Prefetcher {
  /** How many slots work on an item. */
  private working = 0;
  /** The slots that wait for an item, the oldest first. The value says whether their own item is still being settled. */
  private readonly waiting = new Map<Slot, boolean>();
  /** The waiting slots that take no next item. */
  private readonly pausing = new WeakSet<Slot>();
  /** What has ended in this turn. */
  private ended: PendingCompletion[] = [];
  /** How many calls are in flight, and how many items they ask for. */
  private calls = 0;
  private requested = 0;
  /** Items that were prefetched, the oldest first. */
  private readonly prefetched: { dequeued: NonNullable<Dequeued>; until: number }[] = [];
  private releaseTimer?: ReturnType<typeof setTimeout>;
  /** How long work has taken lately, in ms. It rises at once, and falls slowly. */
  private workTime = 0;

  constructor(private readonly options: PrefetcherOptions) {
    onAbort(options.taking, () => this.releasePrefetched(Infinity));
  }

  /** A slot has got an item by a call of its own. If the worker was stopped in the meantime, the item goes back. */
  async enter(delivery: Delivery, sent: Instant): Promise<Dequeued> {
    if (this.options.taking.aborted) return void (await this.release(delivery));
    this.working++;
    return { delivery, sent };
  }

  /**
   * A slot has worked on an item for this time, in ms. Returns its next item, if there is one without a wait. An item that
   * was lost has no `end`.
   */
  finish(item: Item, end: Settlement | undefined, took: number, wantsNext = true): Promise<Dequeued> {
    this.working--;
    const time = Math.min(took, 2 * prefetchHold);
    this.workTime = Math.max(time, 0.8 * this.workTime + 0.2 * time);
    return new Promise((slot) => {
      this.waiting.set(slot, end !== undefined);
      if (!wantsNext) this.pausing.add(slot);
      if (end && this.ended.push({ item, end, slot }) === 1) atEndOfTurn(() => this.flush());
      // Work that blocks the event loop also keeps the timer from running.
      this.releasePrefetched(performance.now());
      const prefetched = wantsNext && this.prefetched.shift();
      if (prefetched) this.give(slot, prefetched.dequeued);
      else if (!end) this.dismiss();
    });
  }

  /** Ends the timer. Call it when all slots have ended. */
  close(): void {
    clearTimeout(this.releaseTimer);
  }

  private give(slot: Slot, dequeued: Dequeued): void {
    this.waiting.delete(slot);
    if (dequeued) this.working++;
    slot(dequeued);
  }

  /** Lets slots that have got no item look for one themselves. */
  private dismiss(): void {
    for (const [slot, isSettling] of this.waiting) {
      const isLast = this.working + this.waiting.size === 1;
      if (!isSettling && !(isLast && (this.calls || this.ended.length))) this.give(slot, undefined);
    }
  }

  private flush(): void {
    const parts = split(this.ended);
    this.ended = [];
    for (const part of parts) void this.send(part, part === parts.at(-1));
  }

  /** Returns for how many items to ask. Only one call of a turn prefetches. */
  private wanted(part: PendingCompletion[], prefetches: boolean): number {
    const { concurrency, prefetch, taking, isBatch } = this.options;
    if (taking.aborted || isBatch) return 0;
    const free = part.filter(({ slot }) => this.waiting.has(slot) && !this.pausing.has(slot)).length;
    if (!prefetches || !prefetch || this.workTime >= prefetchWindow) return free;
    const credit = Math.min(prefetch, Math.floor((concurrency * prefetchWindow) / Math.max(this.workTime, 0.001)));
    const ahead = this.prefetched.length + this.requested + free - this.waiting.size;
    return Math.min(free + Math.max(credit - ahead, 0), prefetchMaxItems);
  }

  private async send(part: PendingCompletion[], prefetches: boolean): Promise<void> {
    const wanted = this.wanted(part, prefetches);
    this.calls++;
    this.requested += wanted;
    const outcome = await settle(this.options, part, wanted).catch((error: unknown) => ({ error }));
    this.requested -= wanted;
    const again = "error" in outcome ? fallbacks(this.options, part, outcome.error) : [];
    for (const one of again) void this.send([one], false);
    if (!again.length) {
      for (const { slot } of part) if (this.waiting.has(slot)) this.waiting.set(slot, false);
      if ("error" in outcome) for (const { item } of part) this.options.onEnd(item, outcome.error);
      else this.accept(part, outcome.reply, outcome.sent);
    }
    this.calls--;
    this.dismiss();
  }

  private accept(part: PendingCompletion[], { results, next = [] }: SettleReply, sent: Instant): void {
    const { queue, taking, onLate, onEnd, warnOnce } = this.options;
    const failures: PendingCompletion[] = [];
    for (const [index, one] of part.entries()) {
      const [{ item }, error] = [one, results[index]?.error];
      const [failure] = error ? asFailure(this.options, one, refusal(error)) : [];
      if (failure) {
        failures.push(failure);
        continue;
      }
      if (results[index]?.signal_ignored)
        warnOnce(`a signal in the queue ${queue} has only snoozed its item; make a limit adaptive, or check the option limit`);
      // If the work was told to stop, its result is not expected.
      if (error && !item.signal.aborted) onLate(item, error);
      onEnd(item);
    }
    // The slots of other calls come last, because their own items are on the way.
    const takers = [...this.waiting].filter(([slot]) => !this.pausing.has(slot));
    const settled = takers.filter(([, isSettling]) => !isSettling);
    const others = next.length > settled.length ? takers.filter(([, isSettling]) => isSettling) : [];
    const slots = [...settled, ...others].map(([slot]) => slot);
    for (const [index, delivery] of next.entries()) {
      const slot = slots[index];
      if (taking.aborted) void this.release(delivery);
      else if (slot) this.give(slot, { delivery, sent });
      else this.prefetched.push({ dequeued: { delivery, sent }, until: performance.now() + prefetchHold });
    }
    for (const failure of failures) {
      if (this.waiting.has(failure.slot)) this.waiting.set(failure.slot, true);
      void this.send([failure], false);
    }
    this.planRelease();
  }

  private planRelease(): void {
    const [oldest] = this.prefetched;
    if (!oldest || this.releaseTimer !== undefined) return;
    const release = () => {
      this.releaseTimer = undefined;
      this.releasePrefetched(performance.now());
      this.planRelease();
    };
    this.releaseTimer = setTimeout(release, Math.max(Math.ceil(oldest.until - performance.now()), 0));
  }

  /** Gives back the prefetched items whose time is over by then, so that other workers can have them. */
  private releasePrefetched(now: number): void {
    while (this.prefetched.length && this.prefetched[0]!.until <= now) {
      this.workTime = Math.max(this.workTime, prefetchHold);
      void this.release(this.prefetched.shift()!.dequeued.delivery);
    }
  }

  private async release(delivery: Delivery): Promise<void> {
    this.calls++;
    // If this fails, its lease ends by itself.
    await releaseUnstarted(this.options, delivery).catch(() => {});
    this.calls--;
    this.dismiss();
  }
}
