// A length of time as a value in inputs and results. JavaScript has no such type before Temporal.

import { brand } from "../common/brand.js";
import { type Duration, toMs } from "./options.js";

/** Pydantic also writes years, of 365 days. */
const isoDuration = /^(-?)P(?=.)(?:(\d+)Y)?(?:(\d+)D)?(?:T(?=.)(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d{1,9}))?S)?)?$/;

const secondsPer = [365n * 86_400n, 86_400n, 3600n, 60n, 1n];
const nanosecondsPerSecond = 1_000_000_000n;

/** A length of time. It travels as an ISO 8601 duration, like Python's `timedelta` and Go's `time.Duration`. */
export class TimeSpan {
  static {
    brand(this, "TimeSpan");
  }

  readonly nanoseconds: bigint;

  /** Reads an ISO 8601 duration without months or weeks, such as `PT30S`, `P1DT0.5S` or `-PT1M`. */
  constructor(text: string) {
    const match = isoDuration.exec(text);
    if (!match) throw new TypeError(`${text} is not an ISO 8601 duration; write "PT30S", or use TimeSpan.from("30s")`);
    const seconds = secondsPer.reduce((sum, unit, at) => sum + unit * BigInt(match[at + 2] ?? 0), 0n);
    const length = seconds * nanosecondsPerSecond + BigInt((match[7] ?? "").padEnd(9, "0"));
    this.nanoseconds = match[1] ? -length : length;
  }

  /** Takes a number with a unit, such as `"30s"`, and rounds it up to whole milliseconds. */
  static from(duration: Duration): TimeSpan {
    return new TimeSpan(textOf(BigInt(toMs("TimeSpan.from", duration)) * 1_000_000n));
  }

  get milliseconds(): number {
    // Above 104 days, a number cannot hold the nanoseconds exactly.
    const { nanoseconds } = this;
    return nanoseconds % 1_000_000n ? Number(nanoseconds) / 1e6 : Number(nanoseconds / 1_000_000n);
  }

  toJSON(): string {
    return textOf(this.nanoseconds);
  }

  toString(): string {
    return this.toJSON();
  }
}

function textOf(nanoseconds: bigint): string {
  if (nanoseconds < 0n) return `-${textOf(-nanoseconds)}`;
  const seconds = nanoseconds / nanosecondsPerSecond;
  const fraction = `.${String(nanoseconds % nanosecondsPerSecond).padStart(9, "0")}`.replace(/\.?0*$/, "");
  const days = seconds / 86_400n;
  return `P${days ? `${days}D` : ""}T${seconds % 86_400n}${fraction}S`;
}
