// An event loop that is busy, but still yields, keeps its leases. The test runs the timers and moves the clock.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";

import { stopClock } from "./clock.js";
import { Fake } from "./fake.js";

/** So long that real time does not matter, in ms. */
const lease = 600_000;

/** Returns a function that runs one iteration of an event loop, which is blocked for so many ms. */
function busyLoop(context: TestContext): (ms: number) => Promise<void> {
  const advance = stopClock(context);
  context.mock.method(Date, "now", () => performance.now());
  const timers = new Set<{ at: number; call: () => void }>();
  context.mock.method(globalThis, "setTimeout", (call: () => void, ms: number) => {
    const timer = { at: performance.now() + ms, call };
    timers.add(timer);
    return timer;
  });
  context.mock.method(globalThis, "clearTimeout", (timer: any) => timers.delete(timer));
  return async (ms) => {
    advance(ms);
    for (const timer of [...timers]) if (timer.at <= performance.now() && timers.delete(timer)) timer.call();
    for (let turn = 0; turn < 10; turn++) await setImmediate();
  };
}

test("a lock and a hold survive iterations of a sixth of their lease", async (context) => {
  const iterate = busyLoop(context);
  const fake = new Fake(async ({ url, signal }) => {
    // A request takes two iterations, and ends if its time has run out.
    if (url.endsWith("heartbeat")) for (const _ of [1, 2]) await new Promise((resolve) => setTimeout(resolve, 1));
    signal.throwIfAborted();
    const [hold, locks] = [{ id: "h", expires_in_ms: lease }, [{ lock: "l", token: 7 }]];
    return Response.json({ session: "s", expires_in_ms: lease, locks, hold });
  });
  const willow = fake.client("http://a,http://b");
  const held = [await willow.lock({ a: 1 }), await willow.hold({ a: 1 })];
  for (let iteration = 0; iteration < 30; iteration++) {
    await iterate(lease / 6);
    for (const one of held) one.check();
    if (!iteration) assert.equal(fake.seen.length, 4, "the first heartbeats start early");
  }
  await Promise.all(held.map((one) => one.release()));
});
