// Instants whose age also counts the time in which the machine slept.

/**
 * Returns the time in ms, also while the machine sleeps. On Linux and in many browsers, `performance.now()` stands still
 * then. `canBeSet` says whether this clock can be set.
 */
const [realTime, canBeSet] = findClock();

function findClock(): [realTime: () => number, canBeSet: boolean] {
  try {
    if (["darwin", "win32"].includes(process.platform)) return [() => performance.now(), false];
    const os = process.getBuiltinModule("node:os");
    os.uptime();
    return [() => os.uptime() * 1000, false];
  } catch {
    // This is a browser, or a Node.js before 20.16.
    return [() => Date.now(), true];
  }
}

/** An instant in the past. */
export class Instant {
  /** When it was, by a clock that may stand still. */
  readonly steady = performance.now();
  private real = realTime();
  private reading?: { age: number; at: number };

  /** How much time has passed since then, in ms. */
  get age(): number {
    const now = realTime();
    // If the clock was set back, it must still show a later sleep.
    this.real = Math.min(this.real, now - this.ageAwake);
    return now - this.real;
  }

  /** Like `age`, but it reuses a reading of the last millisecond. On Linux, each reading opens a file. */
  get recentAge(): number {
    const at = performance.now();
    if (!this.reading || at - this.reading.at >= 1) this.reading = { age: this.age, at };
    return this.reading.age + (at - this.reading.at);
  }

  /** Whether so much time has certainly passed. If not, `age` may be wrong because the clock was set forward. */
  isCertainly(age: number): boolean {
    return this.age >= age && (!canBeSet || this.ageAwake >= age);
  }

  private get ageAwake(): number {
    return performance.now() - this.steady;
  }
}
