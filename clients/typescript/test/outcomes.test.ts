// How a worker settles an item if its function wraps a request, ignores its signal, or asks for something impossible.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, test } from "node:test";

import { Again, GiveUp, type Item, Retry, Snooze, Willow } from "../src/index.js";
import { Server } from "../src/testing.js";

const server = await Server.start();
after(() => server.stop());
const willow = new Willow(server.url, { warn() {} });

/** Runs one attempt, and describes the item after it. */
async function settled(work: (item: Item) => unknown, stop?: AbortSignal): Promise<string> {
  const name = `q-${crypto.randomUUID()}`;
  await willow.queues.create({
    name,
    defaults: { lease_ms: 3_600_000, backoff: { initial_ms: 3_600_000, max_ms: 3_600_000 } },
  });
  const { item } = await willow.queue(name).enqueue({ key_values: { host: "a" } });
  await willow.worker(name, work, { grace: 0 }).runUntilEmpty(stop);
  const { state, attempts, reason } = await willow.queue(name).getItem(item);
  return `${state} ${attempts} ${reason ?? ""}`.trim();
}

test("a request counts inside other errors, and from the CommonJS build", async () => {
  const other = createRequire(import.meta.url)("../commonjs/index.js");
  assert.notEqual(other.GiveUp, GiveUp);
  const any = (...errors: Error[]) => Promise.any(errors.map((error) => Promise.reject(error)));
  assert.match(await settled(() => any(new Error("down"), new Snooze("1h"))), /^delayed 0/);
  assert.match(await settled(() => any(new Snooze("1h"), new AggregateError([new GiveUp("no")]))), /^dead\S* 1 no$/);
  assert.match(
    await settled(() => Promise.reject(new Error("failed", { cause: new other.GiveUp("no") }))),
    /^dead\S* 1 no$/,
  );
  assert.match(await settled(() => new other.Snooze("1h")), /^delayed 0/);
  assert.match(await settled(() => any(new Error("down"))), /^delayed 1 AggregateError/);
  assert(!(new GiveUp() instanceof class extends GiveUp {}));
});

test("a settlement that the server refuses fails the attempt at once", async () => {
  for (const outcome of [new Snooze("4000d"), new Retry("4000d"), new Again("4000d")])
    assert.match(await settled(() => outcome), /^delayed 1 the server refused to \w+ it: OUT_OF_BOUNDS/);
});

test("after the grace period, work that ignores its signal is released without an attempt", async () => {
  const stop = new AbortController();
  assert.match(await settled(() => new Promise(() => stop.abort()), stop.signal), /^waiting 0/);
});
