// Locks and holds that stay yours until you release them.

import { type Core, linePause, withOwnOptions } from "./core.js";
import { LeaseLostError, RefusedError, WillowError } from "./errors.js";
import { Moment } from "./moment.js";
import { sleep } from "./time.js";
import type { AcquireReply, ErrorCode, HoldGrant, KeyValues, LockGrant, RenewedReply, SessionId } from "./types.js";
import { type Possession, within } from "./within.js";

declare global {
  interface SymbolConstructor {
    /** Older compilers and libraries do not know it. */
    readonly asyncDispose: unique symbol;
  }
}

/**
 * A heartbeat may spend at most 1/6 of the lease on one of several servers. The first heartbeat is sent after a third
 * of the lease. So if two servers hang, there is still time to ask a third one.
 */
const triesPerLease = 6;

/** How often a lease compares the clock by itself, in ms: a timer stands still while the machine sleeps. */
const lookEvery = 1000;

/** How long a heartbeat may take that finds out whether the lease has ended, or somebody has set the clock. In ms. */
const doubtTimeout = 1000;

/**
 * Is renewed in the background until it is stopped or lost.
 *
 *     acquire ──► valid until sent + lease, by the clock of this machine
 *                   │ every lease/3: heartbeat ──► valid until sent + lease again
 *                   │ refused (it ended, or was taken away by force), or no answer until then
 *                   ▼
 *                 lost, at the latest when the server may give it to somebody else
 *
 * The time is counted from before a request is sent. So this side never believes in a lease for longer than the server
 * does. Time in which the program stood still or the machine slept counts, too.
 */
export abstract class Lease {
  /**
   * Is aborted when you must stop, because somebody else may have it now. Its reason is a `LeaseLostError`.
   *
   * `signal.aborted` compares the clock whenever you ask. The event comes within a second after the machine has slept.
   */
  readonly signal: AbortSignal;
  private readonly ended = new AbortController();
  private readonly stopped = new AbortController();
  /** Why the work must stop. */
  private reason?: WillowError;
  /** When the last successful request was sent, and how long the lease lasts from then on, in ms. */
  private sent = new Moment();
  private left = Infinity;
  /** The age of `sent` at which the next heartbeat is due. */
  private next = Infinity;
  /** Whether the next heartbeat has something to say. Then it is sent within a second. */
  protected hasNews = false;
  /** Why the last heartbeat has failed. */
  private trouble?: unknown;

  constructor(protected readonly core: Core) {
    // A signal alone would know of the end only when the background has told it.
    this.signal = Object.defineProperties(this.ended.signal, {
      aborted: { get: () => this.isLost },
      reason: { get: () => this.lossReason() },
      throwIfAborted: { value: () => this.check() },
    });
  }

  private wantedBack = false;

  /**
   * Whether others need the room that this has borrowed. Then save your work and end it, because the lease is not renewed any
   * longer.
   */
  get isWantedBack(): boolean {
    return this.wantedBack;
  }

  /** Returns how long the lease lasts after this answer, in ms. */
  protected noteRenewal({ expires_in_ms, wanted_back }: RenewedReply): number {
    this.wantedBack = wanted_back ?? false;
    return expires_in_ms;
  }

  /** Whether you must stop, because somebody else may have it now. */
  get isLost(): boolean {
    return this.lossReason() !== undefined;
  }

  /** Throws an error if you must stop. Call it between the steps of your work. */
  check(): void {
    const reason = this.lossReason();
    if (reason) throw reason;
  }

  /** Only for the client: returns what this is, unless it was given back or lost. */
  possession(): Possession | undefined {
    return this.stopped.signal.aborted || this.isLost ? undefined : { core: this.core, ...this.describe() };
  }

  protected abstract describe(): Omit<Possession, "core">;

  /** Sends one heartbeat. Returns how long the lease lasts from then on, in ms. */
  protected abstract renew(core: Core): Promise<number>;

  /** Keeps a lease that an answer has given for this time. `sent` is when its request was sent. */
  async begin(sent: Moment, left: number): Promise<void> {
    // After a long wait, it is unknown when the lease began. A heartbeat gives it a known start.
    if (sent.age > left / 3) [sent, left] = await this.renewFirst(left);
    this.extend(sent, left);
    void this.keep();
    void this.watch();
  }

  /** Returns when the heartbeat was sent, and how long the lease lasts from then on, in ms. */
  private async renewFirst(left: number): Promise<[Moment, number]> {
    const answered = new Moment();
    for (;;) {
      const sent = new Moment();
      try {
        return [sent, await this.renew(this.core)];
      } catch (error) {
        // The server may just restart.
        const mayTryAgain = mayRenewLater(error) && answered.age < Math.min(left, this.core.timeout);
        if (!mayTryAgain || this.reason) throw error;
      }
      await sleep(Math.min(left / 10, linePause), this.ended.signal);
    }
  }

  /** Renews it no more. */
  stop(): void {
    this.stopped.abort();
  }

  /** Tells the work to stop. The lease goes on until it has done so. */
  interrupt(reason: WillowError): void {
    this.reason ??= reason;
    this.ended.abort(this.reason);
  }

  private lose(): void {
    this.interrupt(this.lossError());
    this.stop();
  }

  private lossReason(): WillowError | undefined {
    const hasEnded = !this.stopped.signal.aborted && this.sent.age >= this.left;
    return this.reason ?? (hasEnded ? this.lossError() : undefined);
  }

  private lossError(): LeaseLostError {
    const { trouble } = this;
    const isCancelled = trouble instanceof RefusedError && trouble.code === "ITEM_CANCELLED";
    const message = isCancelled
      ? "somebody has cancelled it, so stop"
      : "somebody else may have begun, so stop at once";
    const why = trouble instanceof Error ? trouble.message : "this program or its machine stood still for too long";
    return new LeaseLostError(`${message}: ${why}`, { cause: trouble });
  }

  private extend(sent: Moment, left: number): void {
    [this.sent, this.left, this.next, this.trouble] = [sent, left, left / 3, undefined];
  }

  /** Renews the lease in time. */
  private async keep(): Promise<void> {
    while (!this.stopped.signal.aborted) {
      const due = Math.min(this.next, this.left) - this.sent.age;
      if (due > 0) await sleep(Math.min(due, lookEvery), this.stopped.signal);
      if (due <= 0 || (this.hasNews && !this.stopped.signal.aborted)) await this.heartbeat();
    }
  }

  private async heartbeat(): Promise<void> {
    this.hasNews = false;
    const [sent, left] = [new Moment(), this.left - this.sent.age];
    // A connection can hang for ever, so there must be time for another one.
    const timeout = left > 0 ? Math.min(this.left / 3, left) : doubtTimeout;
    const attemptTimeout = Math.min(this.left / triesPerLease, this.core.attemptTimeout);
    try {
      this.extend(sent, await this.renew(this.core.with({ timeout, attemptTimeout })));
    } catch (error) {
      this.trouble = error;
      // This allows several tries in the rest of the lease, but does not overload a server in trouble.
      this.next = this.sent.age + Math.max(this.left / 10, 10);
      const isLost = !mayRenewLater(error) || this.sent.age >= this.left;
      if (isLost && !this.stopped.signal.aborted) this.lose();
    }
  }

  /** Tells the work when the lease has ended, also while a heartbeat is on its way. */
  private async watch(): Promise<void> {
    while (!this.stopped.signal.aborted) {
      if (this.sent.isCertainly(this.left)) return this.lose();
      const left = this.left - this.sent.age;
      await sleep(left > 0 ? Math.min(left, lookEvery) : lookEvery, this.stopped.signal);
    }
  }
}

/** Returns whether to repeat a heartbeat. This does no harm, even if the server has received it. */
function mayRenewLater(error: unknown): boolean {
  // There may soon be a new token.
  if (error instanceof RefusedError && ["OUTCOME_UNKNOWN", "UNAUTHENTICATED"].includes(error.code)) return true;
  return error instanceof WillowError && error.isRetryable;
}

/**
 * Takes something, and waits for it for at most this time, in ms. `ended` is the error if it is taken, but its lease has
 * ended.
 *
 * This happens if the program stood still while it was first in line, for example because its machine slept. Then it gets
 * in line again for the rest of the time.
 */
export async function waitFor<T>(wait: number, ended: ErrorCode, take: (wait: number) => Promise<T>): Promise<T> {
  const began = new Moment();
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

  override async begin(sent: Moment, left: number): Promise<void> {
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
      this.check();
      return result;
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

  protected describe(): Omit<Possession, "core"> {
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
  constructor(
    core: Core,
    readonly grant: HoldGrant,
    private readonly keyValues: KeyValues = {},
  ) {
    super(core);
  }

  protected describe(): Omit<Possession, "core"> {
    return { holdings: [`hold:${this.grant.id}`], counter: this.keyValues };
  }

  protected async renew(core: Core): Promise<number> {
    return this.noteRenewal(await core.repeatable("POST /v1/limiter/holds/heartbeat", [], { hold: this.grant.id }, {}));
  }

  protected end(): Promise<unknown> {
    return this.core.change("POST /v1/limiter/holds/release", [], { hold: this.grant.id }, {});
  }
}
