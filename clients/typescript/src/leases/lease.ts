// Renews the lease of a lock, a hold or an item in the background.

import { LeaseLostError, MaxRuntimeError, RefusedError, WillowError } from "../common/errors.js";
import { Instant } from "../common/instant.js";
import { after, sleep } from "../common/time.js";
import type { RenewedReply } from "../common/types.js";
import type { HeldResource } from "../transport/context.js";
import { type Core, queuedPause } from "../transport/core.js";

/**
 * A heartbeat may spend at most 1/6 of the lease on one of several servers. The first heartbeat is sent after a third
 * of the lease. So if two servers hang, there is still time to ask a third one.
 */
const triesPerLease = 6;

/** A heartbeat takes up to half as many iterations of the event loop. If these are slow, the server is not at fault. */
const timeoutSteps = 12;

/** The event loop counts as busy if a timer is late by this part of the lease. */
const busyLag = 1 / 20;

/** How often a lease compares the clock by itself, in ms: a timer stands still while the machine sleeps. */
const clockCheckInterval = 1000;

/** How long a heartbeat may take that finds out whether the lease has ended, or the clock was set. In ms. */
const probeTimeout = 1000;

/** The server ends a lease at the maximum runtime. A lease that is lost at most so long before it has timed out, in ms. */
const timeoutMargin = 1000;

/** Within that margin, a heartbeat that can gain less than this is not sent, in ms. */
const minGain = 50;

/** Stands in until a lease begins. Each new instant reads a file on Linux. */
const notStarted = new Instant();

/**
 * Is renewed in the background until it is stopped or lost.
 *
 *     acquire ──► valid until sent + lease, by the clock of this machine
 *                   │ every lease/3: heartbeat ──► valid until sent + lease again
 *                   │ refused (it ended, or was taken away by force), or no response until then
 *                   ▼
 *                 lost, at the latest when the server may give it to another client
 *
 * The time is counted from before a request is sent. So this side never believes in a lease for longer than the server
 * does. Time in which the program stood still or the machine slept counts, too.
 *
 * When a heartbeat is due, all leases of the client that are at least halfway to their next one are renewed, too. So they
 * fall into step, and their heartbeats leave in one request for each queue, and one for all other leases.
 */
export abstract class Lease {
  /**
   * Is aborted when you must stop, because another client may have it now, or has cancelled the item. Its reason is a
   * `LeaseLostError`.
   *
   * `signal.aborted` compares the clock whenever you ask. The event comes within a second after the machine has slept.
   */
  get signal(): AbortSignal {
    if (this.ended) return this.ended.signal;
    this.ended = new AbortController();
    if (this.reason) this.ended.abort(this.reason);
    // A signal alone would know of the end only when the background has told it.
    return Object.defineProperties(this.ended.signal, {
      aborted: { get: () => this.isLost },
      reason: { get: () => this.lossReason() },
      throwIfAborted: { value: () => this.check() },
    });
  }

  /** Is made on first use, because it costs more than the rest of a quick job. */
  private ended?: AbortController;
  private isStopped = false;
  /** Why the work must stop. */
  private reason?: WillowError;
  /** When the last successful request was sent, and how long the lease lasts from then on, in ms. */
  private sent = notStarted;
  private left = Infinity;
  /** The age of `sent` at which the next heartbeat is due. */
  private next = Infinity;
  /** Whether the next heartbeat has something to say. Then it is sent within a second. */
  protected hasUpdate = false;
  /** From when on it is renewed together with another lease, by `performance.now()`. */
  private joinsFrom = Infinity;
  /** When the round began that has asked for its next heartbeat, by `performance.now()`. */
  private roundBegan?: number;
  /** Whether the next heartbeat is sent at once. */
  private isUrgent = false;
  private isLoopBusy = false;
  /** Ends the pause between two heartbeats. */
  private wake?: () => void;
  private cancelWatch?: () => void;
  /** Why the last heartbeat has failed. */
  private lastError?: unknown;
  /** When the maximum runtime ends at the latest, by `performance.now()`. */
  protected timeoutAt = Infinity;

  constructor(protected readonly core: Core) {}

  private wantedBack = false;

  /**
   * Whether others need the capacity that this has borrowed. Then save your work and end it, because the lease is not renewed any
   * longer.
   */
  get isWantedBack(): boolean {
    return this.wantedBack;
  }

  /** Returns how long the lease lasts after this response, in ms. */
  protected noteRenewal({ expires_in_ms, wanted_back }: RenewedReply): number {
    this.wantedBack = wanted_back ?? false;
    return expires_in_ms;
  }

  /** Whether you must stop, because another client may have it now, or has cancelled the item. */
  get isLost(): boolean {
    return this.lossReason() !== undefined;
  }

  /** Throws an error if you must stop. Call it between the steps of your work. */
  check(): void {
    const reason = this.lossReason();
    if (reason) throw reason;
  }

  /** Only for the client: returns what this is, unless it was given back or lost. */
  possession(): HeldResource | undefined {
    return this.isStopped || this.isLost ? undefined : { core: this.core, ...this.describe() };
  }

  protected abstract describe(): Omit<HeldResource, "core">;

  /** Sends one heartbeat. Returns how long the lease lasts from then on, in ms. */
  protected abstract renew(core: Core): Promise<number>;

  /** Keeps a lease that a response has given for this time. `sent` is when its request was sent. */
  async begin(sent: Instant, left: number): Promise<void> {
    if (Lease.beginIfFresh(this, sent, left)) return;
    // After a long wait, it is unknown when the lease began. A heartbeat gives it a known start.
    [sent, left] = await this.renewFirst(left);
    this.start(sent, left, sent.age);
  }

  /** Only for the client: does what `begin` does if that needs no heartbeat, and returns whether it has. */
  static beginIfFresh(lease: Lease, sent: Instant, left: number): boolean {
    const age = sent.recentAge;
    if (age > left / 3) return false;
    lease.start(sent, left, age);
    return true;
  }

  private start(sent: Instant, left: number, age: number): void {
    this.extend(sent, left);
    if (this.isStopped) return;
    this.core.leases.add(this);
    this.keep(age);
    this.watch(age);
  }

  /** Returns when the heartbeat was sent, and how long the lease lasts from then on, in ms. */
  private async renewFirst(left: number): Promise<[Instant, number]> {
    const answered = new Instant();
    for (;;) {
      const sent = new Instant();
      try {
        return [sent, await this.renew(this.core)];
      } catch (error) {
        // The server may just restart.
        const mayTryAgain = mayRenewLater(error) && answered.age < Math.min(left, this.core.timeout);
        if (!mayTryAgain || this.reason) throw error;
      }
      await sleep(Math.min(left / 10, queuedPause), this.signal);
    }
  }

  /** Renews it no more. */
  stop(): void {
    this.isStopped = true;
    this.cancelWatch?.();
    this.core.leases.delete(this);
    this.wake?.();
  }

  /** Only for the client: sends the next heartbeat of a lease at once. */
  static renewNow(lease: Lease): void {
    lease.isUrgent = true;
    lease.wake?.();
  }

  /** Only for the client: tells cancelled work to stop. No heartbeat follows, because it would let the next item begin. */
  static noteCancelled(lease: Lease): void {
    lease.lastError = cancellation();
    lease.lose();
  }

  /** Only for the client: returns whether a busy event loop puts the lease at risk. */
  static isAtRisk(lease: Lease): boolean {
    return lease.isLoopBusy;
  }

  /** Only for the client: returns whether the work was cancelled. */
  static isCancelled({ lastError }: Lease): boolean {
    return lastError instanceof RefusedError && lastError.code === "ITEM_CANCELLED";
  }

  /** Only for the client: returns the error of work that has exceeded its maximum runtime. */
  static timeoutOf(lease: Lease): MaxRuntimeError | undefined {
    const reason = lease.timeoutAt < Infinity && lease.lossReason();
    return reason instanceof MaxRuntimeError ? reason : undefined;
  }

  /** Tells the work to stop. The lease goes on until it has done so. */
  interrupt(reason: WillowError): void {
    this.reason ??= reason;
    this.ended?.abort(this.reason);
  }

  private lose(): void {
    this.interrupt(this.lossError());
    this.stop();
  }

  private lossReason(): WillowError | undefined {
    const hasEnded = !this.isStopped && this.sent.age >= this.left;
    return this.reason ?? (hasEnded ? this.lossError() : undefined);
  }

  private lossError(): LeaseLostError {
    const { lastError } = this;
    if (!Lease.isCancelled(this) && performance.now() >= this.timeoutAt - timeoutMargin)
      return new MaxRuntimeError("timed out: the attempt exceeded its maximum runtime");
    const message = Lease.isCancelled(this)
      ? "it was cancelled, so stop"
      : "another client may have taken over, so stop immediately";
    const stalled = "the event loop was blocked, or this process or its machine was suspended for too long";
    const why = lastError instanceof Error ? lastError.message : stalled;
    return new LeaseLostError(`${message}: ${why}`, { cause: lastError });
  }

  /**
   * All leases of a round count from its beginning. It takes time to make many heartbeats, so by their own times, the next round
   * could take along only the first of them. These two groups would then stay half an interval apart.
   */
  private extend(sent: Instant, left: number, roundBegan = sent.steady): void {
    [this.sent, this.left, this.next, this.lastError] = [sent, left, left / 3, undefined];
    if (left <= timeoutMargin && this.timeoutAt - (sent.steady + left) < minGain) this.next = left;
    this.joinsFrom = roundBegan + this.next / 2;
  }

  /** Renews the lease in time. `age` is that of `sent`. */
  private keep(age: number): void {
    const due = Math.min(this.next, this.left) - age;
    if (due <= 0) this.renewOthers();
    if (due <= 0 || this.isUrgent) return void this.resume(true);
    // Most leases end during their first pause, so it makes no promise.
    this.wake = () => {
      clearTimeout(timer);
      this.wake = undefined;
      if (!this.isStopped) void Promise.resolve().then(() => this.resume(this.hasUpdate || this.isUrgent));
    };
    const timer = setTimeout(this.wake, Math.min(due, clockCheckInterval));
  }

  private async resume(isDue: boolean): Promise<void> {
    if (isDue && !this.isStopped) await this.heartbeat();
    if (!this.isStopped) this.keep(this.sent.age);
  }

  /** An early heartbeat is always safe, but it only saves something if it shares a request. */
  private renewOthers(): void {
    if (!this.core.isBatching) return;
    const now = performance.now();
    for (const lease of this.core.leases as Set<Lease>) {
      if (lease.joinsFrom > now) continue;
      lease.roundBegan ??= now;
      Lease.renewNow(lease);
    }
  }

  private async heartbeat(): Promise<void> {
    const { roundBegan } = this;
    [this.hasUpdate, this.isUrgent, this.joinsFrom, this.roundBegan] = [false, false, Infinity, undefined];
    const [sent, left] = [new Instant(), this.left - this.sent.age];
    // A connection can hang for ever, so there must be time for another one.
    const timeout = left > 0 ? Math.min(this.left / 3, left) : probeTimeout;
    const attemptTimeout = Math.min(this.left / triesPerLease, this.core.attemptTimeout);
    try {
      const renewed = await this.renew(this.core.with({ timeout, attemptTimeout, timeoutSteps, isUntraced: true }));
      if (!Lease.isCancelled(this)) this.extend(sent, renewed, roundBegan);
    } catch (error) {
      if (Lease.isCancelled(this)) return;
      this.lastError = error;
      // This allows several tries in the rest of the lease, but does not overload a server in trouble.
      this.next = this.sent.age + Math.max(this.left / 10, 10);
      const isLost = !mayRenewLater(error) || this.sent.age >= this.left;
      if (isLost && !this.isStopped) this.lose();
    }
  }

  /** Tells the work when the lease has ended, also while a heartbeat is in flight. */
  private watch(age: number): void {
    const left = this.left - age;
    if (left <= 0 && this.sent.isCertainly(this.left)) return this.lose();
    const [steady, wall] = [performance.now(), Date.now()];
    const pause = left > 0 ? Math.min(left, clockCheckInterval) : clockCheckInterval;
    this.cancelWatch = after(pause, () => {
      // A blocked event loop shows on both clocks, unlike a jump of one of them.
      const lag = Math.min(performance.now() - steady, Date.now() - wall) - pause;
      // Heartbeats are slow while the event loop is busy, so they follow each other without a pause.
      this.isLoopBusy = lag > this.left * busyLag;
      if (this.isLoopBusy) Lease.renewNow(this);
      this.watch(this.sent.age);
    });
  }
}

/** Returns the error that a heartbeat gets for a cancelled item. */
export function cancellation(): RefusedError {
  const [code, title] = ["ITEM_CANCELLED", "The work on the item was cancelled"] as const;
  return new RefusedError({ type: "", title, status: 409, code, detail: title, retryable: false });
}

/** Returns whether to retry a heartbeat. This does no harm, even if the server has received it. */
function mayRenewLater(error: unknown): boolean {
  // There may soon be a new token.
  if (error instanceof RefusedError && ["OUTCOME_UNKNOWN", "UNAUTHENTICATED"].includes(error.code)) return true;
  return error instanceof WillowError && error.isRetryable;
}
