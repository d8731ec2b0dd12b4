// When a lock, a hold or an item is lost. The servers are fakes, and the machine only seems to sleep.

import assert from "node:assert/strict";
import { once } from "node:events";
import os from "node:os";
import { mock, test } from "node:test";

import { type Held, type Item, LeaseLostError, type Willow } from "../src/index.js";
import { waitUntil } from "../src/testing.js";
import { after } from "../src/common/time.js";
import { stopClock } from "./clock.js";
import { Fake, hangs, hangsUp, refuses } from "./fake.js";

const day = 86_400_000;

/** A server that grants everything for this time. */
function granting(left: number, heartbeat = () => Response.json({ expires_in_ms: left })): Fake {
  const item = { item: "i", lease_token: "7-0", key_values: {}, attempt: 1, expires_in_ms: left };
  let isTaken = false;
  return new Fake(async (request) => {
    const { pathname } = new URL(request.url);
    if (/heartbeat|extend/.test(pathname)) return heartbeat();
    if (pathname.endsWith("dequeue") && isTaken) return hangs(request);
    isTaken ||= pathname.endsWith("dequeue");
    const [hold, locks] = [{ id: "h", expires_in_ms: left }, [{ lock: "l", token: 7 }]];
    return Response.json({
      session: "s",
      expires_in_ms: left,
      locks,
      hold,
      items: [item],
      results: [{ status: "done" }],
    });
  });
}

/** Lets the machine sleep, as far as a program sees it. Returns a function that lets this be forgotten. */
function sleepFor(ms: number): () => void {
  const uptime = os.uptime;
  const { mock: sleep } = mock.method(os, "uptime", () => uptime() + ms / 1000);
  return () => sleep.restore();
}

test("a lock without heartbeats is lost", async () => {
  for (const heartbeat of [refuses("LOCK_NOT_HELD", 409, { retryable: false }), hangsUp, hangs]) {
    let isAway = false;
    const fake = new Fake((request) => {
      const { pathname } = new URL(request.url);
      if (pathname === "/v1/locks")
        return Response.json({ session: "s", expires_in_ms: 60, locks: [{ lock: "l", token: 7 }] });
      if (!pathname.endsWith("heartbeat")) return Response.json({});
      return isAway ? heartbeat(request) : Response.json({ expires_in_ms: 60 });
    });
    const work = fake.client().withLock({ deploy: "web" }, {}, ({ signal }) => {
      isAway = true;
      // On a busy machine, so short a lease may have ended already.
      return signal.aborted ? undefined : once(signal, "abort");
    });
    await assert.rejects(work, LeaseLostError);
  }
});

/** Checks that a lease is good, and is lost at once when the machine has slept, before anything can tell it so. */
function isLostBySleep(lease: Held | Item): void {
  const { signal } = lease;
  lease.check();
  assert(!signal.aborted && !lease.isLost);
  const wake = sleepFor(31_000);
  assert(signal.aborted && lease.isLost);
  assert(signal.reason instanceof LeaseLostError);
  assert.throws(() => lease.check(), LeaseLostError);
  assert.throws(() => signal.throwIfAborted(), LeaseLostError);
  assert(AbortSignal.any([signal]).aborted);
  wake();
  assert(!lease.isLost);
}

test("time passes while the machine sleeps", async () => {
  const willow = granting(30_000).client();
  await willow.withLock({ a: 1 }, {}, isLostBySleep);
  await willow.withHold({ a: 1 }, {}, isLostBySleep);
  const enough = new AbortController();
  const worker = willow.worker("q", (item) => {
    enough.abort();
    isLostBySleep(item);
  });
  await worker.run(enough.signal);
});

test("a block says at its end that the lock was lost", async () => {
  const blocks: ((willow: Willow) => Promise<unknown>)[] = [
    (willow) => willow.withLock({ a: 1 }, {}, () => void sleepFor(31_000)),
    (willow) => willow.withHold({ a: 1 }, {}, () => void sleepFor(31_000)),
    async (willow) => {
      await using _ = await willow.lock({ a: 1 });
      sleepFor(31_000);
    },
  ];
  for (const block of blocks) {
    const fake = granting(30_000);
    await assert.rejects(block(fake.client()), LeaseLostError).finally(() => mock.restoreAll());
    assert.match(fake.seen.at(-1)!.url, /end$|release$/);
  }
  const fake = granting(30_000);
  {
    await using lock = await fake.client().lock({ a: 1 });
    await lock.release();
    sleepFor(31_000);
    assert(!lock.isLost, "it was given back before");
  }
  mock.restoreAll();
  assert.equal(fake.seen.length, 2);
});

test("work that has to stop keeps its item until it has done so", async (t) => {
  const [fake, advance] = [granting(day), stopClock(t)];
  const [enough, beats] = [new AbortController(), () => fake.seen.filter(({ url }) => url.endsWith("extend")).length];
  const worker = fake.client().worker(
    "q",
    async ({ signal }) => {
      enough.abort();
      await once(signal, "abort");
      const before = beats();
      advance(day / 2);
      await waitUntil(() => beats() > before, "a heartbeat");
    },
    { grace: 1 },
  );
  await worker.run(enough.signal);
});

test("the work hears soon that the machine has slept, also if no server answers", async () => {
  const lock = await granting(30_000, hangs as () => never)
    .client()
    .lock({ a: 1 });
  const wake = sleepFor(31_000);
  await once(lock.signal, "abort");
  wake();
  assert(lock.isLost, "what is lost stays lost");
  lock.stop();
});

test("a lease of 30 days is neither lost nor renewed at once", async () => {
  const fake = granting(30 * day);
  const lock = await fake.client().lock({ a: 1 }, { lease: "30d" });
  const cancel = after(30 * day, () => assert.fail("30 days have not passed"));
  await new Promise((resolve) => setTimeout(resolve, 20));
  cancel();
  assert(!lock.isLost);
  assert.equal(fake.seen.length, 1);
  await lock.release();
});
