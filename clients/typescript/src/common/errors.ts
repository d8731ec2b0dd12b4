// The errors of the client. All of them are a WillowError.

import { explain } from "./names.js";
import {
  type Blocking,
  type Chain,
  type ErrorCode,
  type Holder,
  type Id,
  type Problem,
  repeats,
  type WorkResult,
} from "./types.js";

/** Every error of this client. */
export class WillowError extends Error {
  /** Whether the same call may succeed later. */
  readonly isRetryable: boolean = false;

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** The server has refused a call. `code` says why, and its page in `docs/errors` says what to do. */
export class RefusedError extends WillowError {
  override readonly isRetryable: boolean;

  /** `problem` is the whole response, with the facts that belong to the code. */
  constructor(readonly problem: Problem) {
    super(`${problem.code}: ${explain(problem)}`);
    this.isRetryable = problem.retryable;
  }

  /** The stable code, to compare with. */
  get code(): ErrorCode {
    return this.problem.code;
  }

  /** When the same call may succeed, as the table of the server says it. */
  get repeats(): string {
    const kind = repeats[this.code] ?? "Never";
    // The server does not know that each call of this client has a request id, or that there are other servers.
    if (!this.isRetryable && this.code !== "OUTCOME_UNKNOWN" && kind !== "Elsewhere") return "Never";
    // A newer server may have new codes.
    return kind === "Never" && [429, 503].includes(this.problem.status) ? "Soon" : kind;
  }
}

/** Others hold the lock. */
export class LockHeldError extends RefusedError {
  /** Who holds it. The first has had it the longest. */
  get holders(): Holder[] {
    return this.problem.holders ?? [];
  }

  /** Who waits for whom, if the call was refused at once because it would wait for itself. */
  get circle(): Chain | undefined {
    return this.problem.circle;
  }
}

/** Some limits have no capacity. */
export class LimitReachedError extends RefusedError {
  /** These limits, with their rules and with who uses them. */
  get deniedBy(): Blocking[] {
    return this.problem.denied_by ?? [];
  }

  /** Who waits for whom, if the call was refused at once because it would wait for itself. */
  get circle(): Chain | undefined {
    return this.problem.circle;
  }
}

/**
 * A server did not answer, or something between you and the server did. The call may have taken effect. The client has
 * retried it already if that is safe.
 */
export class ServerError extends WillowError {
  override readonly isRetryable = true;
}

/** A server took longer than `timeout` allows. */
export class NoAnswerError extends ServerError {}

/** The client does not understand a response. */
export class ReplyError extends WillowError {}

/** The text of a query has a mistake. */
export class QueryError extends WillowError {}

/** Another client may have the lock, the hold or the item now. Stop at once. */
export class LeaseLostError extends WillowError {}

/** The attempt has exceeded the `max_runtime_ms` of its item, and has failed. Stop at once. */
export class MaxRuntimeError extends LeaseLostError {}

/** The worker is stopping, and its work took too long to end by itself. */
export class StoppingError extends WillowError {}

/** The work on an item has ended, but the item is not done. */
export class NotDoneError extends WillowError {
  constructor(
    readonly item: Id,
    /** How it has ended: `dead`, `cancelled`, or `failed` if a newer item has replaced it. */
    readonly result: WorkResult = "dead",
    /** Why the work has failed, or an empty text. */
    readonly reason = "",
  ) {
    const ends: Record<string, string> = { cancelled: "was cancelled", failed: "was replaced by a newer one" };
    super(`the item ${item} ${ends[result] ?? "has failed, and is a dead letter"}${reason && `: ${reason}`}`);
  }
}

/** An item is done, but its result was too large, or could not be encoded. */
export class OutputError extends WillowError {
  constructor(
    readonly item: Id,
    /** Why the result was not stored. */
    readonly reason: string,
  ) {
    super(`the item ${item} is done, but its result was not stored: ${reason}`);
  }
}

/**
 * The time is over, but the work on an item or an item group has not ended. The message says how far it is. `name` is
 * `"TimeoutError"`, as with `AbortSignal.timeout`.
 */
export class UnfinishedError extends WillowError {
  override readonly name = "TimeoutError";
  override readonly isRetryable = true;
}

/** Gives some refusals a type of their own. */
export function refusal(problem: Problem): RefusedError {
  switch (problem.code) {
    case "LOCK_HELD":
      return new LockHeldError(problem);
    case "LIMIT_REACHED":
    case "BACKLOG_FULL":
      return new LimitReachedError(problem);
    default:
      return new RefusedError(problem);
  }
}
