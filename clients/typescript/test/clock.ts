// A clock for tests that must not depend on the speed of the machine.

import type { TestContext } from "node:test";

/**
 * Stops the clock of the client until the test ends. Returns a function that moves it forward, in ms. Timers still run in real
 * time, so the client notices this when it looks at the clock next.
 */
export function stopClock(test: TestContext): (ms: number) => void {
  let now = Math.ceil(performance.now());
  // A mock would record each of the many calls.
  performance.now = () => now;
  test.after(() => void Reflect.deleteProperty(performance, "now"));
  return (ms) => void (now += ms);
}
