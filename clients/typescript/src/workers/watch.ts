// Hears at once if an item in flight is cancelled, instead of at its next heartbeat.

import { RefusedError, ReplyError } from "../common/errors.js";
import { batchPause } from "../common/policy.js";
import { after } from "../common/time.js";
import type { Id } from "../common/types.js";
import { Lease } from "../leases/lease.js";
import type { Core } from "../transport/core.js";
import type { Item } from "./item.js";

/** Work that ends within this time costs no call, in ms. */
const quickWork = 30;

/** The shortest time between two beginnings of the watch, in ms. */
const restartPause = 50;

/** The pause after a failure that may be temporary, in ms. */
const failurePause = 1000;

/** How long one call waits, in ms. Browsers have only six connections to a server, so there it soon frees one for others. */
const watchTime = globalThis.process?.versions?.node ? 20_000 : 1000;

/** How many deliveries one call can name. */
const maxDeliveries = 1000;

/** The call that is in flight, or several if there are very many items. */
interface Round {
  items: Set<Item>;
  end: AbortController;
}

/**
 * Watches the items of one worker. If a delivery has ended, but is not cancelled, its heartbeat finds out what has happened. The
 * watch may fail quietly, because heartbeats notice everything, only later.
 */
export class Watch {
  /** When the work on each item began, the oldest first. */
  private readonly running = new Map<Item, number>();
  private round?: Round;
  private notBefore = 0;
  private cancelTimer?: () => void;

  constructor(
    private readonly core: Core,
    private readonly queue: string,
  ) {}

  add(item: Item): void {
    this.running.set(item, performance.now());
    this.plan();
  }

  /** The call goes on. The server answers it when the item is settled, which keeps the connection. */
  delete(item: Item): void {
    this.running.delete(item);
  }

  /** Ends the call, so that nothing keeps the program alive. */
  close(): void {
    this.running.clear();
    this.cancelTimer?.();
    this.round?.end.abort();
  }

  /** Returns when the watch has to begin again, because of the oldest item that it lacks. */
  private nextStart(): number | undefined {
    for (const [item, began] of this.running) {
      if (!this.round?.items.has(item)) return Math.max(began + quickWork, this.notBefore, this.core.watches.notBefore);
    }
    return undefined;
  }

  private plan(): void {
    const start = this.cancelTimer ? undefined : this.nextStart();
    if (start === undefined) return;
    this.cancelTimer = after(Math.max(Math.ceil(start - performance.now()), 0), () => {
      this.cancelTimer = undefined;
      if ((this.nextStart() ?? Infinity) <= performance.now()) this.begin();
      this.plan();
    });
  }

  private begin(): void {
    const now = performance.now();
    const items = [...this.running].filter(([, began]) => began + quickWork <= now).map(([item]) => item);
    if (items.some(Lease.isAtRisk)) {
      // The call would take the open connection from the heartbeats, and a new one costs several iterations of the loop.
      this.notBefore = now + failurePause;
      return;
    }
    this.round?.end.abort();
    const round = (this.round = { items: new Set(items), end: new AbortController() });
    this.notBefore = now + restartPause;
    for (let at = 0; at < items.length; at += maxDeliveries) void this.poll(items.slice(at, at + maxDeliveries), round);
  }

  private async poll(items: Item[], round: Round): Promise<void> {
    const { signal } = round.end;
    const deliveries = items.map(({ id, delivery }) => ({ item: id, lease_token: delivery.lease_token }));
    try {
      const operation = "POST /v1/queues/{queue}/deliveries/watch";
      const body = { items: deliveries, wait_ms: watchTime };
      const reply = await this.core.once({ operation, path: [this.queue], body, signal });
      const [ended, cancelled] = [new Set<Id>(reply?.ended), new Set<Id>(reply?.cancelled)];
      for (const item of items) {
        if (!ended.has(item.id) || !this.running.delete(item)) continue;
        if (cancelled.has(item.id)) Lease.noteCancelled(item);
        else Lease.renewNow(item);
      }
    } catch (error) {
      if (signal.aborted) return;
      if (isMissingCall(error)) this.core.watches.notBefore = performance.now() + batchPause;
      else this.notBefore = performance.now() + failurePause;
    }
    if (this.round !== round) return;
    // The other calls of a large round begin again with this one.
    round.end.abort();
    this.round = undefined;
    this.plan();
  }
}

/** Returns whether the server is older, or a proxy does not let the call through. */
function isMissingCall(error: unknown): boolean {
  return error instanceof ReplyError || (error instanceof RefusedError && error.code === "ROUTE_NOT_FOUND");
}
