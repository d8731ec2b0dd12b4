// Joins the attempts of a batch in one call of the task. Each attempt has its own validation, span and middleware.

import { GiveUp, Release } from "../common/outcomes.js";
import { after } from "../common/time.js";
import type { Definition } from "./definition.js";
import { type Job, requestOf } from "./job.js";

/** How long the attempts that are ready wait for another one, in ms. Its middleware may wait for theirs to end. */
const maxWait = 1000;

interface Member {
  at: number;
  input: unknown;
  job: Job;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

export class Batch {
  /** The attempts that have neither joined nor ended. */
  private readonly expected: Set<number>;
  private members: Member[] = [];
  private cancelTimer?: () => void;

  constructor(
    private readonly task: Definition,
    size: number,
  ) {
    this.expected = new Set(Array(size).keys());
  }

  /** Returns the result of one attempt. */
  join(at: number, input: unknown, job: Job): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.members.push({ at, input, job, resolve, reject });
      this.leave(at);
    });
  }

  /** Ends the wait for an attempt. */
  leave(at: number): void {
    this.expected.delete(at);
    this.cancelTimer?.();
    if (!this.members.length) return;
    if (this.expected.size) this.cancelTimer = after(maxWait, () => void this.run());
    else void this.run();
  }

  private async run(): Promise<void> {
    const members = this.members.splice(0).sort((a, b) => a.at - b.at);
    try {
      const results = await this.task.run!(
        members.map(({ input }) => input),
        members.map(({ job }) => job),
      );
      if (results instanceof Error) throw results;
      // No rejection may stay unhandled, even if the number of results is wrong.
      const settled = Array.isArray(results) ? await Promise.allSettled(results) : [];
      if (results !== undefined && settled.length !== members.length)
        throw new TypeError(
          `the results do not match the ${members.length} inputs of the batch; return an array with one for each, or nothing`,
        );
      for (const [at, { resolve, reject }] of members.entries()) {
        const result = settled[at];
        if (result?.status === "rejected") reject(result.reason);
        else (result?.value instanceof Error ? reject : resolve)(result?.value);
      }
    } catch (error) {
      // `job.giveUp` is about one job. The others run again without it.
      const isOfOneJob = error instanceof GiveUp && members.some(({ job }) => requestOf(job) === error);
      for (const { job, reject } of members) reject(isOfOneJob ? (requestOf(job) ?? new Release()) : error);
    }
  }
}
