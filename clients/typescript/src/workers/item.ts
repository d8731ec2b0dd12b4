// An item on which a worker works.

import { type Costs, mergeUsage } from "../common/costs.js";
import { refusal, RefusedError } from "../common/errors.js";
import { stringify } from "../common/json.js";
import { Down, Overloaded, type SignalOptions, Snooze, type SnoozeOptions } from "../common/outcomes.js";
import { checkSignal } from "../common/signals.js";
import type { Duration } from "../common/time.js";
import type { Delivery, Id, KeyValues, Settlement, SettleReply, SettleResult } from "../common/types.js";
import { cancellation, Lease } from "../leases/lease.js";
import type { HeldResource } from "../transport/context.js";
import type { Core } from "../transport/core.js";
import { lineOf, type LogTail } from "./logs.js";

/** How many bytes of an error or of a progress the server keeps. */
const maxReason = 256;

/** An item that your function works on. The client renews its lease until the function has ended. */
export class Item<T = any> extends Lease {
  /** What the server does not know yet. */
  private progress?: string;
  private used?: Costs;
  private snoozed?: Snooze;

  constructor(
    core: Core,
    private readonly queue: string,
    /** Everything that the server says about it. */
    readonly delivery: Delivery,
    private readonly logs?: LogTail,
  ) {
    super(core);
    if (delivery.timeout_in_ms !== undefined) this.timeoutAt = performance.now() + delivery.timeout_in_ms;
  }

  /** Only for the client: returns what the work has left for the settlement. */
  static notesOf({ progress, used, snoozed, logs }: Item): { progress?: string; used?: Costs; snoozed?: Snooze; logs?: LogTail } {
    return { progress, used, snoozed, logs };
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

  /** Whether it becomes a dead letter if this attempt fails. An older server never says so. */
  get isLastAttempt(): boolean {
    return this.delivery.last_attempt ?? false;
  }

  /** The dead letter for which a failure handler has enqueued this item. */
  get failure(): Delivery["failure"] {
    return this.delivery.failure;
  }

  /** The fencing token of this delivery. It is larger for each delivery of the item. */
  get token(): number {
    return Number.parseInt(this.delivery.lease_token, 10);
  }

  /** What it counts under rules with a unit. */
  get costs(): Costs {
    return (this.delivery.costs ?? {}) as Costs;
  }

  /** The key values of its item group. */
  get group(): KeyValues | undefined {
    return this.delivery.group;
  }

  /** Its index in that group. */
  get groupIndex(): number | undefined {
    return this.delivery.group_index;
  }

  /** The key values of the item groups that it has waited for. */
  get afterGroups(): KeyValues[] {
    return this.delivery.after_groups ?? [];
  }

  /** The last state that an earlier attempt has saved with `saveCheckpoint`. */
  get checkpoint(): any {
    return this.delivery.checkpoint;
  }

  /** The last progress that an earlier attempt has reported. */
  get lastProgress(): string | undefined {
    return this.delivery.last_progress;
  }

  /** Saves a state for the next attempt: any JSON of at most 64 KiB. It is stored when the promise resolves. */
  async saveCheckpoint(state: unknown): Promise<void> {
    // A request would end the delivery, and let the next item begin beside this work.
    if (Lease.isCancelled(this)) this.check();
    const { item, lease_token } = this.delivery;
    const items: Settlement[] = [{ item, lease_token, action: "extend", checkpoint: state ?? null, progress: this.progress }];
    const reply: SettleReply = await this.core.change("POST /v1/queues/{queue}/settle", [this.queue], { items }, {});
    const { error, status } = reply.results[0]!;
    if (error) throw refusal(error);
    if (status === "cancelled") {
      Lease.noteCancelled(this);
      this.check();
    }
  }

  /**
   * Says what this attempt has really used in total, such as `{ tokens: 212 }`. When it ends, rate limits and quotas are corrected
   * by the difference to its costs. A later amount replaces that of the same unit. `weight` corrects the rules without a unit.
   */
  reportUsage(used: Costs): void {
    this.used = mergeUsage(this.used, used);
  }

  /** Snoozes the item when your function ends, whatever it returns or throws. See `Snooze`. */
  snooze(delay: Duration, options?: SnoozeOptions): void {
    this.snoozed = new Snooze(delay, options);
  }

  /** Like `snooze`, and lowers the adaptive limits of the item. See `Overloaded`. */
  overloaded(retryAfter?: Duration, options?: SignalOptions): void {
    this.snoozed = new Overloaded(retryAfter, options);
  }

  /** Like `snooze`, and counts towards the circuit breakers of the item's adaptive limits. See `Down`. */
  down(retryAfter?: Duration, options?: SignalOptions): void {
    this.snoozed = new Down(retryAfter, options);
  }

  /** Does what `overloaded` or `down` does, for a result of `signalFrom`. Without a signal, it does nothing. */
  reportSignal(signal: Overloaded | Down | undefined): void {
    this.snoozed = checkSignal(signal) ?? this.snoozed;
  }

  /**
   * Shows people how far the work is, such as `40%`, or a link to its log. Call this as often as you like: only the newest
   * text is sent, about once a second.
   */
  report(progress: string): void {
    this.progress = truncated(String(progress));
    this.hasUpdate = true;
  }

  /** Adds a line to the logs of this attempt, without printing it. What you print with `console` is added anyway. */
  log(message: string): void {
    this.logs?.write(lineOf("INFO", String(message)));
  }

  protected describe(): Omit<HeldResource, "core"> {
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
  private async renewWith(core: Core, update: Settlement): Promise<SettleResult | undefined> {
    try {
      const body = { items: [update] };
      const reply: SettleReply = await core.repeatable("POST /v1/queues/{queue}/settle", [this.queue], body, {});
      return reply.results[0];
    } catch (error) {
      if (error instanceof RefusedError && !error.isRetryable) return undefined;
      throw error;
    }
  }
}

/** Names a delivery in a log line. */
export function describe(queue: string, { key_values, attempt }: Pick<Delivery, "key_values" | "attempt">): string {
  return `queue ${queue}, key values ${stringify(key_values)}, attempt ${attempt}`;
}

/** Returns as much of a text as the server accepts. */
export function truncated(text: string): string {
  const bytes = new TextEncoder().encode(text);
  // Half of a surrogate pair would be refused.
  if (bytes.length <= maxReason) return text.replace(/\p{Surrogate}/gu, "?");
  return `${new TextDecoder().decode(bytes.slice(0, maxReason - 6)).replace(/\uFFFD$/, "")}…`;
}
