// Turns what the function of a worker has returned or thrown into the settlement of its item.

import { byteLength, parse, stringify } from "../common/json.js";
import { Again, Decline, GiveUp, isRequest, Release, Retry, SignalSnooze, Snooze, unwrap } from "../common/outcomes.js";
import { signalFields } from "../common/signals.js";
import { milliseconds } from "../common/time.js";
import type { Settlement } from "../common/types.js";
import { Lease } from "../leases/lease.js";
import { maxTraceback, reasonOf, resultError, stackOf } from "./failures.js";
import { describe, Item, truncated } from "./item.js";
import { outputError } from "./settling.js";

/** How many bytes of JSON a function can return for the producer. */
const maxOutput = 1024 * 1024;

/** Makes the settlements for one queue, and logs unexpected errors and timeouts. */
export class Settlements {
  /** Whether it has already warned that the function returns something that cannot be stored. */
  private hasWarnedOfOutput = false;

  constructor(
    private readonly queue: string,
    private readonly warn: (message: string, error?: unknown) => void,
  ) {}

  /** `outcome` is what the function has returned or thrown. */
  conclude(item: Item, outcome: unknown, isThrown: boolean): Settlement {
    const { used, progress, snoozed } = Item.notesOf(item);
    try {
      const override = Lease.timeoutOf(item) ?? snoozed;
      if (override || isThrown || isRequest(outcome)) throw override ?? outcome;
      if (outcome === Again) throw new TypeError("the function returned the class Again; write `return new Again(…)`");
      const invalid = resultError(outcome);
      if (invalid) throw invalid;
      const end: Settlement = { item: item.id, lease_token: item.delivery.lease_token, action: "ack", used };
      if (outcome instanceof Again) end.again_in_ms = milliseconds(outcome.delay);
      else end.output = this.outputOf(outcome);
      return end;
    } catch (error) {
      return { ...this.actionFor(item, unwrap(error)), used, progress };
    }
  }

  private actionFor(item: Item, error: unknown): Settlement {
    const end = { item: item.id, lease_token: item.delivery.lease_token };
    const timeout = Lease.timeoutOf(item);
    if (timeout) {
      this.warn(`the work on the item ${item.id} has timed out (${describe(this.queue, item.delivery)})`);
      // A release could arrive just before the server's own timeout, and the attempt would not count.
      return { ...end, action: "nack", reason: timeout.message };
    }
    if (error instanceof SignalSnooze) return { ...end, action: "snooze", ...signalFields(error) };
    if (error instanceof Snooze) {
      const { delay, pauseKey } = error;
      const lacksKey = pauseKey !== undefined && !Object.hasOwn(item.keyValues, pauseKey);
      if (lacksKey) this.warn(`the item ${item.id} has no key "${pauseKey}", so it is snoozed without a pause; check pauseKey`);
      return { ...end, action: "snooze", delay_ms: delay, pause_key: lacksKey ? undefined : pauseKey };
    }
    if (error instanceof Decline) return { ...end, action: "decline", reason: truncated(error.message), input_schema: error.inputSchema };
    // If it was interrupted, this is not a failure.
    if (error instanceof Release || item.signal.aborted) return { ...end, action: "release" };
    const delay = error instanceof Retry ? milliseconds(error.delay) : undefined;
    const givesUp = error instanceof GiveUp || undefined;
    const isUnexpected = delay === undefined && !givesUp;
    if (isUnexpected) this.warn(`the work on the item ${item.id} has failed (${describe(this.queue, item.delivery)})`, error);
    return {
      ...end,
      action: "nack",
      reason: truncated(reasonOf(error, isUnexpected)),
      output: isUnexpected ? stackOf(error) : undefined,
      traceback: isUnexpected ? stackOf(error, maxTraceback) : undefined,
      delay_ms: delay,
      give_up: givesUp,
    };
  }

  /** Returns what the function has returned, or else why the server cannot keep it. */
  private outputOf(result: unknown): unknown {
    if (result === undefined) return undefined;
    try {
      // In a list, everything has a text.
      const text = stringify([result]);
      const size = byteLength(text) - 2;
      if (size > maxOutput) throw new RangeError(`it has ${size} bytes, and at most ${maxOutput} are possible`);
      // The function may have kept it, and change it later.
      return parse(`{"output":${text}}`).output[0];
    } catch (error) {
      this.warnOfOutput(error);
      return outputError(error);
    }
  }

  warnOfOutput(error: unknown): void {
    const message = `cannot store the output of the worker of the queue ${this.queue}`;
    if (!this.hasWarnedOfOutput) this.warn(message, error);
    this.hasWarnedOfOutput = true;
  }
}
