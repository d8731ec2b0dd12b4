// In browsers, only the clock on the wall shows that the machine has slept. But it can also be set.

import assert from "node:assert/strict";
import { afterEach, mock, test } from "node:test";

// As in a browser. The modules look for this when they are loaded.
process.getBuiltinModule = undefined as never;
const { Instant } = await import("../src/common/instant.js");
const { Fake } = await import("./fake.js");

const hour = 3_600_000;
const now = Date.now;
const setClock = (ms: number) => mock.method(Date, "now", () => now() + ms);
afterEach(() => mock.restoreAll());

test("an instant knows of a sleep after somebody has set the clock back", () => {
  const instant = new Instant();
  setClock(-24 * hour);
  assert(instant.age < hour);
  setClock(-23 * hour);
  assert(instant.age >= hour);
  assert(!instant.isCertainly(hour), "or somebody has set the clock forward again");
});

test("a clock that was set forward does not end a lease, and a sleep does", async () => {
  let hasSlept = false;
  const fake = new Fake(({ url }) => {
    if (hasSlept && url.endsWith("heartbeat"))
      return Response.json({ code: "SESSION_EXPIRED", status: 410 }, { status: 410 });
    return Response.json({ session: "s", expires_in_ms: 30_000, locks: [{ lock: "l", token: 7 }] });
  });
  const lock = await fake.client().lock({ a: 1 });
  setClock(hour);
  while (lock.isLost) await new Promise((resolve) => setTimeout(resolve, 10));
  assert.equal(fake.seen.length, 2, "a heartbeat has found out");
  hasSlept = true;
  setClock(2 * hour);
  await new Promise((resolve) => lock.signal.addEventListener("abort", resolve));
  await lock.release();
});
