// Workers that end when their queue has nothing for them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { type Item, ServerError, Willow } from "../src/index.js";
import { Server } from "../src/testing.js";
import { Fake, hangs, isGone } from "./fake.js";

let server: Server;
let willow: Willow;
before(async () => {
  server = await Server.start();
  willow = new Willow(server.url, { warn: () => {} });
});
after(() => server.stop());

test("a worker ends when there is nothing to take, and takes what its own work adds", async () => {
  const queue = willow.queue("tree");
  await willow.queues.create({ name: "tree" });
  await queue.enqueue({ key_values: { a: 1 }, data: 4 });
  await queue.enqueue({ key_values: { a: 1 }, data: 0, delay_ms: 3_600_000 });
  const seen: number[] = [];
  const split = async ({ data }: Item<number>) => {
    seen.push(data);
    for (let part = 0; part < data; part++) await queue.enqueue({ key_values: { a: 1 }, data: part });
  };
  await willow.worker("tree", split, { concurrency: 3 }).runUntilEmpty();
  assert.equal(seen.length, 16);
  assert.equal((await queue.get()).counts.delayed, 1, "what is delayed stays");
  await willow.worker("tree", split, { concurrency: 3 }).runUntilEmpty();
  assert.equal(seen.length, 16);
});

test("idle slots take items while other work goes on", async () => {
  const queue = willow.queue("pair");
  await willow.queues.create({ name: "pair" });
  await queue.enqueue({ key_values: { a: 1 }, data: "first" });
  let second = () => {};
  const hasSecond = new Promise<void>((resolve) => (second = resolve));
  const work = async ({ data }: Item<string>) => {
    if (data === "second") return second();
    await queue.enqueue({ key_values: { a: 1 }, data: "second" });
    await hasSecond;
  };
  await willow.worker("pair", work, { concurrency: 2 }).runUntilEmpty();
});

test("a warning says once why a query finds nothing", async () => {
  const warnings: string[] = [];
  const client = new Willow(server.url, { warn: (message) => warnings.push(message) });
  await client.queues.create({ name: "types" });
  await client.queue("types").enqueue({ key_values: { pr: "123", run: 7, site: "a" } });
  for (const query of ["pr = 123", 'run = "7"', 'rebo = "a"', "pr = 123"]) {
    await client.worker("types", () => {}, { query }).runUntilEmpty();
    assert.deepEqual(await client.queue("types").find(query).all(), []);
  }
  const misfits = [
    'something has pr="123", which is not the same value as pr=123',
    'something has run=7, which is not the same value as run="7"',
    'nothing has the key "rebo"',
  ];
  const starts = ["the worker for the queue types gets no items", "a query finds nothing"];
  assert.deepEqual(
    warnings,
    misfits.flatMap((misfit) => starts.map((start) => `${start}: ${misfit}`)),
  );
  assert.deepEqual((await client.queue("types").find("pr = 123").page()).other_values, { pr: "123" });
});

test("an item that fails is tried again only if it is due", async () => {
  await willow.queues.create({ name: "bad", defaults: { backoff: { initial_ms: 3_600_000, max_ms: 3_600_000 } } });
  await willow.queue("bad").enqueue({ key_values: { a: 1 } });
  let calls = 0;
  const fail = () => {
    calls++;
    throw new Error("no disk");
  };
  await willow.worker("bad", fail).runUntilEmpty();
  assert.equal(calls, 1);
});

test("without a server from the beginning, it fails", async () => {
  await assert.rejects(
    new Fake(isGone)
      .client()
      .worker("a", () => {})
      .runUntilEmpty(),
    ServerError,
  );
});
test("many slots notice together that there is nothing to do", async () => {
  const fake = new Fake(async (request) => {
    const isWaiting = request.url.endsWith("dequeue") && (await request.clone().json()).wait_ms > 0;
    return isWaiting ? hangs(request) : Response.json({ items: [] });
  });
  await fake
    .client()
    .worker("a", () => {}, { concurrency: 100 })
    .runUntilEmpty();
  const asked = fake.seen.filter(({ url }) => url.endsWith("dequeue")).length;
  assert(asked >= 100 && asked <= 110, `${asked}`);
});
