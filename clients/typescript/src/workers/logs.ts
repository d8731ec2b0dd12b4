// Keeps the end of what an attempt logs, for its settlement.

import type { Settlement } from "../common/types.js";
import { currentContext } from "../transport/context.js";

/** The attempts whose logs a worker sends to the server. */
export type KeepLogs = "failed" | "all" | "none";

/** How many bytes of logs the server accepts for an attempt. */
export const maxLogs = 64 * 1024;

/** The items of a batch share `maxLogs`, but each gets at least this many bytes. */
const minBatchLogs = 4096;

/** The space for the line that says how much is omitted. */
const noticeBytes = 64;

const encoder = new TextEncoder();

export function checkKeepLogs(name: string, keep: string): KeepLogs {
  if (keep === "failed" || keep === "all" || keep === "none") return keep;
  throw new TypeError(`${name}: ${keep} is not valid; give "failed", "all" or "none"`);
}

/** The last bytes that an attempt has logged. */
export class LogTail {
  /** How many bytes it has logged in all. */
  total = 0;
  private buffer?: Uint8Array;
  private length = 0;

  write(text: string): void {
    // This replaces half of a surrogate pair, which the server would refuse.
    this.append(encoder.encode(text));
  }

  /** Adds UTF-8 that ends a text of `total` bytes. */
  append(bytes: Uint8Array, total = bytes.length): void {
    this.total += total;
    const added = bytes.subarray(-maxLogs);
    if (this.length + added.length > (this.buffer?.length ?? 0)) {
      const kept = this.bytes();
      this.buffer = new Uint8Array(Math.min(2 * (kept.length + added.length), 2 * maxLogs));
      this.buffer.set(kept);
      this.length = kept.length;
    }
    this.buffer?.set(added, this.length);
    this.length += added.length;
  }

  /** Returns at most so many bytes. They may begin inside a character. */
  bytes(maxBytes = maxLogs): Uint8Array {
    return this.buffer?.subarray(Math.max(this.length - maxBytes, 0), this.length) ?? new Uint8Array();
  }

  /** Adds the logs to a settlement, if they are kept for its outcome. */
  attach(end: Settlement, keep: KeepLogs, batchSize = 1): Settlement {
    if (this.total && (end.action === "nack" || (end.action === "ack" && keep === "all")))
      end.logs = this.text(Math.max(Math.floor(maxLogs / batchSize), minBatchLogs));
    return end;
  }

  private text(maxBytes: number): string {
    if (this.total <= maxBytes) return new TextDecoder().decode(this.bytes());
    let tail = this.bytes(maxBytes - noticeBytes);
    while ((tail[0]! & 0xc0) === 0x80) tail = tail.subarray(1);
    return `… ${this.total - tail.length} bytes omitted …\n${new TextDecoder().decode(tail)}`;
  }
}

export function lineOf(level: string, message: string): string {
  return `${new Date().toISOString()} ${level} ${message}\n`;
}

/** In Node.js, `trace`, `table`, `assert` and the timers call these. */
const levels = { debug: "DEBUG", log: "INFO", info: "INFO", warn: "WARN", error: "ERROR" };

let isSuspended = false;
let captures = 0;
let restores: (() => void)[] = [];

/** Calls a function whose output on the console is no part of an attempt's logs. */
export function uncaptured<T>(print: () => T): T {
  const before = isSuspended;
  isSuspended = true;
  try {
    return print();
  } finally {
    isSuspended = before;
  }
}

/** Makes the console copy its lines to the running attempt. Returns a function that undoes this. */
export function captureConsole(): () => void {
  // Without this, there is no `AsyncLocalStorage` either.
  const util = globalThis.process?.getBuiltinModule?.("node:util");
  if (!util) return () => {};
  if (!captures++) restores = (Object.keys(levels) as (keyof typeof levels)[]).map((method) => wrap(method, util));
  return () => {
    if (!--captures) for (const restore of restores) restore();
  };
}

/** Returns what a function writes to stdout and stderr before it returns. */
function outputOf(print: () => void): string {
  let text = "";
  const undos = [process.stdout, process.stderr].map((stream) => {
    const [write, isOwn] = [stream.write, Object.hasOwn(stream, "write")];
    stream.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
      text += typeof chunk === "string" ? chunk : new TextDecoder().decode(chunk);
      return Reflect.apply(write, stream, [chunk, ...rest]);
    };
    return () => (isOwn ? (stream.write = write) : Reflect.deleteProperty(stream, "write"));
  });
  try {
    print();
  } finally {
    for (const undo of undos.reverse()) undo();
  }
  return text;
}

/**
 * Whether a method is that of a runtime whose console does not print through `process.stdout`. In Node.js, the output alone
 * tells what is logged, because the methods of any `new Console(stream)` look like the built-in ones.
 */
function bypassesStreams(method: keyof typeof levels, util: typeof import("node:util")): boolean {
  const { navigator } = globalThis as { navigator?: { userAgent?: string } };
  if (!/^(Bun|Deno|Cloudflare-Workers)\b/.test(navigator?.userAgent ?? "")) return false;
  const print = console[method];
  // A bound function and a proxy also look native, but the one has another name, and the other can be recognized.
  return print.name === method && !util.types.isProxy(print) && /\[native code]/.test(Function.prototype.toString.call(print));
}

function wrap(method: keyof typeof levels, util: typeof import("node:util")): () => void {
  const [print, isBypassing] = [console[method], bypassesStreams(method, util)];
  const printAndCopy = (...values: unknown[]) => {
    const logs = isSuspended ? undefined : currentContext().logs;
    if (!logs) return print.apply(console, values);
    // Another library may have wrapped an earlier wrapper, which must not copy the line again.
    uncaptured(() => {
      if (!isBypassing) {
        // A replacement of the application may redact or drop the line.
        const text = util.stripVTControlCharacters(outputOf(() => print.apply(console, values)));
        return void (text && logs.write(lineOf(levels[method], text.replace(/\n$/, ""))));
      }
      print.apply(console, values);
      try {
        logs.write(lineOf(levels[method], util.format(...values)));
      } catch {
        // The console of another runtime may accept values that cannot be formatted.
      }
    });
  };
  try {
    console[method] = printAndCopy;
  } catch {
    // The console is frozen, as with `--frozen-intrinsics`.
  }
  return () => {
    if (console[method] === printAndCopy) console[method] = print;
  };
}
