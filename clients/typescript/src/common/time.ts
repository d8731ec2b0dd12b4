// Times, as people write them.

const units = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** A time such as `"30s"`, `"1.5h"` or `"250ms"`, or a number of milliseconds. */
export type Duration = number | `${number}${keyof typeof units}`;

export function milliseconds(duration: Duration): number {
  const [, number, unit] = /^([\d.]+)(ms|s|m|h|d)$/.exec(String(duration)) ?? [];
  const ms = typeof duration === "number" ? duration : Number(number) * units[unit as keyof typeof units];
  // JSON has no infinite numbers. The server would read such a time as none at all.
  if (!Number.isFinite(ms))
    throw new TypeError(`the time "${duration}" is not valid; write it as "30s" or "5m", or in milliseconds`);
  return Math.max(Math.ceil(ms), 0);
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls a function when a signal is aborted. Returns a function that undoes this. Each signal gets only one listener, because
 * Node.js warns of many.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, all);
    signal.addEventListener("abort", () => all.forEach((listener) => listener()), { once: true });
  }
  all.add(listener);
  return () => all.delete(listener);
}

/** The longest time that `setTimeout` knows, in ms. It takes 25 days for no time at all. */
const longestTimeout = 2 ** 31 - 1;

/** Calls a function after some time, however long. Returns a function that undoes this. */
export function after(ms: number, call: () => void): () => void {
  if (ms > longestTimeout) {
    let cancel: () => void = after(longestTimeout, () => (cancel = after(ms - longestTimeout, call)));
    return () => cancel();
  }
  const timer = setTimeout(call, ms);
  return () => clearTimeout(timer);
}

/**
 * Like `after`, but the time passes in steps, and each takes an iteration of the event loop. So an iteration that is blocked
 * counts as one step, however long it takes.
 */
export function afterSteps(ms: number, steps: number, call: () => void): () => void {
  if (steps === 1) return after(ms, call);
  let cancel: () => void;
  const wait = (left: number) => (cancel = after(ms / steps, () => (left > 1 ? wait(left - 1) : call())));
  wait(steps);
  return () => cancel();
}

/** Waits. It ends early if the signal is aborted, without an error. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      cancel();
      forget?.();
      resolve();
    };
    const cancel = after(signal?.aborted ? 0 : ms, end);
    const forget = signal && onAbort(signal, end);
  });
}

/** A controller that is also aborted by another signal. `unlink` makes that signal forget it, so that it can be freed. */
export class LinkedController extends AbortController {
  readonly unlink: () => void = () => {};

  constructor(signal?: AbortSignal) {
    super();
    if (signal?.aborted) this.abort(signal.reason);
    else if (signal) this.unlink = onAbort(signal, () => this.abort(signal.reason));
  }
}

/** Fake timers of tests replace the global function, and calls would then never leave. Browsers have neither. */
const immediate = globalThis.process?.getBuiltinModule?.("node:timers").setImmediate ?? globalThis.setImmediate;

/** Calls a function when everything that is ready now has run. Unlike a timer, this adds no delay. */
export function atEndOfTurn(call: () => void): void {
  if (immediate) return void immediate(call);
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    call();
  };
  port2.postMessage(null);
}
