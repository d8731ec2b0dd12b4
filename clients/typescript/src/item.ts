// An item on which a worker works.

import type { Core } from "./core.js";
import { RefusedError } from "./errors.js";
import { cancellation, Lease } from "./lease.js";
import type { Delivery, Id, KeyValues, Settlement, SettleReply, SettleResult } from "./types.js";
import type { Possession } from "./within.js";

/** How many bytes of an error or of a progress the server keeps. */
const maxReason = 256;

/** An item that your function works on. The client renews its lease until the function has ended. */
export class Item<T = any> extends Lease {
  /** What the server does not know yet. */
  private progress?: string;

  constructor(
    core: Core,
    private readonly queue: string,
    /** Everything that the server says about it. */
    readonly delivery: Delivery,
  ) {
    super(core);
  }

  get id(): Id {
    return this.delivery.item;
  }

  /** The key values of its channel. */
  get keyValues(): KeyValues {
    return this.delivery.key_values;
  }

  /** Its data, if it is JSON. Other data is in `delivery.data_base64`. */
  get data(): T {
    return this.delivery.data;
  }

  /** The trace to which the work belongs, for OpenTelemetry. */
  get traceparent(): string | undefined {
    return this.delivery.traceparent;
  }

  /** How many times it was delivered, including this time. */
  get attempt(): number {
    return this.delivery.attempt;
  }

  /** The fencing token of this delivery. It is larger for each delivery of the item. */
  get token(): number {
    return Number.parseInt(this.delivery.lease_token, 10);
  }

  /**
   * Shows people how far the work is, such as `40%`, or a link to its log. Call this as often as you like: only the newest
   * text is sent, about once a second.
   */
  report(progress: string): void {
    this.progress = shortened(String(progress));
    this.hasNews = true;
  }

  protected describe(): Omit<Possession, "core"> {
    return { holdings: [`item:${this.id}`], counter: this.keyValues };
  }

  protected async renew(core: Core): Promise<number> {
    const body = { lease_token: this.delivery.lease_token };
    const { progress } = this;
    if (progress !== undefined) {
      const result = await this.renewWith(core, { ...body, item: this.id, action: "extend", progress });
      if (this.progress === progress) this.progress = undefined;
      if (result?.status === "cancelled") throw cancellation();
      if (result?.expires_in_ms !== undefined) {
        return this.noteRenewal({ expires_in_ms: result.expires_in_ms, wanted_back: result.wanted_back });
      }
    }
    return this.noteRenewal(
      await core.repeatable("POST /v1/queues/{queue}/items/{item}/extend", [this.queue, this.id], body, {}),
    );
  }

  /** Renews the lease, and says how far the work is. Older servers refuse this, and then there is no result. */
  private async renewWith(core: Core, news: Settlement): Promise<SettleResult | undefined> {
    try {
      const body = { items: [news] };
      const reply: SettleReply = await core.repeatable("POST /v1/queues/{queue}/settle", [this.queue], body, {});
      return reply.results[0];
    } catch (error) {
      if (error instanceof RefusedError && !error.isRetryable) return undefined;
      throw error;
    }
  }
}

/** Returns as much of a text as the server accepts. */
export function shortened(text: string): string {
  const bytes = new TextEncoder().encode(text);
  if (bytes.length <= maxReason) return text;
  return `${new TextDecoder().decode(bytes.slice(0, maxReason - 6)).replace(/\uFFFD$/, "")}…`;
}
