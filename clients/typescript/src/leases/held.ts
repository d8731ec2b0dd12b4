// Locks and holds that stay yours until you release them.

import { hasCode } from "../common/codes.js";
import { type Costs, mergeUsage } from "../common/costs.js";
import { RefusedError } from "../common/errors.js";
import { Instant } from "../common/instant.js";
import { Down, Overloaded, type SignalOptions, SignalSnooze, unwrap } from "../common/outcomes.js";
import { checkSignal, signalFields } from "../common/signals.js";
import type { Duration } from "../common/time.js";
import type { AcquireReply, ErrorCode, HoldGrant, KeyValues, LockGrant, RenewedReply, SessionId } from "../common/types.js";
import type { HeldResource } from "../transport/context.js";
import { type Core, withOwnOptions } from "../transport/core.js";
import { Lease } from "./lease.js";
import { within } from "./within.js";

declare global {
  interface SymbolConstructor {
    /** Older compilers and libraries do not know it. */
    readonly asyncDispose: unique symbol;
  }
}

/**
 * Takes something, and waits for it for at most this time, in ms. `ended` is the error if it is taken, but its lease has
 * ended.
 *
 * This happens if the program stood still while it was first in the wait queue, for example because its machine slept. Then it
 * waits again for the rest of the time.
 */
export async function waitFor<T>(wait: number, ended: ErrorCode, take: (wait: number) => Promise<T>): Promise<T> {
  const began = new Instant();
  for (let left = wait; ; left = Math.max(Math.ceil(wait - began.age), 0)) {
    try {
      return await withOwnOptions(take(left));
    } catch (error) {
      if (!left || !(error instanceof RefusedError && error.code === ended)) throw error;
    }
  }
}

/** Something that you hold until you release it. */
export abstract class Held extends Lease {
  private isReleased = false;

  /** Gives it back. */
  protected abstract end(): Promise<unknown>;

  /** Gets what the work of `during` has returned or thrown, before the release. */
  protected noteOutcome(_outcome: unknown): void {}

  override async begin(sent: Instant, left: number): Promise<void> {
    try {
      await super.begin(sent, left);
    } catch (error) {
      this.core.inBackground(() => this.end());
      throw error;
    }
  }

  /** Gives it back. The error is a `RefusedError` if it was lost before. */
  async release(): Promise<void> {
    this.isReleased = true;
    this.stop();
    try {
      await this.end();
    } catch (error) {
      if (!(error instanceof RefusedError)) this.core.inBackground(() => this.end());
      throw error;
    }
  }

  /** Does work, and releases this at the end. If it was lost by then, the error is a `LeaseLostError`. */
  async during<H extends Held, T>(this: H, work: (held: H) => T | Promise<T>): Promise<T> {
    try {
      const result = await within(this, () => work(this));
      this.noteOutcome(result);
      this.check();
      return result;
    } catch (error) {
      this.noteOutcome(unwrap(error));
      throw error;
    } finally {
      await this.leave();
    }
  }

  /** Releases this at the end of a block with `await using`. If it was lost by then, the error is a `LeaseLostError`. */
  async [Symbol.asyncDispose](): Promise<void> {
    try {
      this.check();
    } finally {
      await this.leave();
    }
  }

  private async leave(): Promise<void> {
    // If this fails, the work was protected until its end all the same.
    if (!this.isReleased) await this.release().catch(() => {});
  }
}

/** One or several locks that you hold. The client renews their lease. */
export class Lock extends Held {
  /** The session that holds the locks. It is a secret. */
  readonly session: SessionId;
  /** The locks, in the order of the request. */
  readonly grants: LockGrant[];

  constructor(
    core: Core,
    reply: AcquireReply,
    private readonly keyValues: KeyValues[] = [],
  ) {
    super(core);
    this.session = reply.session;
    this.grants = reply.locks;
  }

  /**
   * The fencing token of the first lock. Show it to what the lock protects: it must refuse a token that is smaller than
   * one it has seen before.
   */
  get token(): number {
    return this.grants[0]!.token;
  }

  protected describe(): Omit<HeldResource, "core"> {
    const holdings = this.grants.map(({ lock, token }) => `lock:${lock}:${token}:${this.session.slice(-8)}`);
    return { holdings, locks: this.keyValues };
  }

  protected async renew(core: Core): Promise<number> {
    // A lock can be taken away by force while its session lives on, so each needs a heartbeat.
    const beats = this.grants.map(({ lock }): Promise<RenewedReply> =>
      core.repeatable("POST /v1/locks/{lock}/heartbeat", [lock], { session: this.session }, {}),
    );
    return Math.min(...(await Promise.all(beats)).map((reply) => reply.expires_in_ms));
  }

  protected end(): Promise<unknown> {
    return this.core.change("POST /v1/sessions/end", [], { session: this.session }, {});
  }
}

/** A share of the limits that is yours. The client renews its lease. */
export class Hold extends Held {
  private used?: Costs;
  private reported?: SignalSnooze;

  constructor(
    core: Core,
    readonly grant: HoldGrant,
    private readonly keyValues: KeyValues = {},
  ) {
    super(core);
  }

  /** Says what the work has really used, like `Item.reportUsage`. It is sent with the release. */
  reportUsage(used: Costs): void {
    this.used = mergeUsage(this.used, used);
  }

  /** Lowers the adaptive limits of the hold when it is released. A release without a signal counts as a success. */
  overloaded(retryAfter?: Duration, options?: SignalOptions): void {
    this.reported = new Overloaded(retryAfter, options);
  }

  /** Counts towards the circuit breakers of the hold's adaptive limits when it is released. */
  down(retryAfter?: Duration, options?: SignalOptions): void {
    this.reported = new Down(retryAfter, options);
  }

  /** Does what `overloaded` or `down` does, for a result of `signalFrom`. Without a signal, it does nothing. */
  reportSignal(signal: Overloaded | Down | undefined): void {
    this.reported = checkSignal(signal) ?? this.reported;
  }

  protected override noteOutcome(outcome: unknown): void {
    if (outcome instanceof SignalSnooze) this.reported ??= outcome;
  }

  protected describe(): Omit<HeldResource, "core"> {
    return { holdings: [`hold:${this.grant.id}`], counter: this.keyValues };
  }

  protected async renew(core: Core): Promise<number> {
    return this.noteRenewal(await core.repeatable("POST /v1/limiter/holds/heartbeat", [], { hold: this.grant.id }, {}));
  }

  protected async end(): Promise<unknown> {
    const { core, grant, used, reported } = this;
    const body = { hold: grant.id, used, ...(reported && signalFields(reported)) };
    try {
      return await core.change("POST /v1/limiter/holds/release", [], body, {});
    } catch (error) {
      if (!reported || !(hasCode(error, "CHANGE_PENDING") || (error instanceof RefusedError && error.problem.status === 400)))
        throw error;
      // Otherwise, the hold would block others until its lease ends.
      core.warnThrottled(`a hold is released without its signal: ${error.message}`);
      this.reported = undefined;
      return this.end();
    }
  }
}
