// Partitioned spaces.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { hashOfCall } from "../../src/transport/servers.js";
import { Willow } from "../../src/index.js";
import { parse } from "../../src/common/json.js";
import { App } from "../../src/tasks/index.js";
import { Server, waitUntil } from "../../src/testing.js";

test("calls have the hashes of the common vectors", () => {
  const vectors = parse(readFileSync(new URL("../../../../conformance/partitions.json", import.meta.url), "utf8"));
  for (const { path, item, body, hash } of vectors)
    assert.equal(hashOfCall({ operation: `POST ${path}`, path: ["jobs", item], body }, "tenant") ?? null, hash, path);
});

test("calls go to the leader only if it is listed and works", async () => {
  let down = "";
  // The hash of "acme" is in the lower half, and that of 7 in the upper one.
  const ranges = [0, 2 ** 31].map((first, partition) => ({ first, partition }));
  const partitions = ["http://b", "http://unlisted"].map((leader_url, index) => ({ index, leader_url }));
  const fetch = async (url: unknown) => {
    const { host } = new URL(String(url));
    if (host === down) throw new TypeError("fetch failed");
    return Response.json({ key: "tenant", ranges, partitions, session: host });
  };
  const { locks } = new Willow("http://a,http://b", { fetch }).space("shop");
  const hostOf = async (tenant: string | number) => (await locks.acquire({ key_values: { tenant } })).session;
  await waitUntil(async () => (await hostOf("acme")) === "b", "the map");
  assert.equal(await hostOf(7), "a");
  down = "b";
  assert.equal(await hostOf("acme"), "a");
  down = "";
  await waitUntil(async () => (await hostOf("acme")) === "b", "the probe");
});

test("locks, limits, workers and maps work in a partitioned space", async (context) => {
  const server = await Server.start();
  context.after(() => server.stop());
  const shop = new Willow(server.url).space("shop");
  await shop.spaces.create({ name: "shop" });
  await shop.partitions.set({ key: "tenant", partitions: 4 });
  await waitUntil(async () => !(await shop.partitions.get()).scaling, "the partitions");
  await shop.queues.create({ name: "jobs" });
  await shop.rules.create({ name: "each", key_values: { tenant: { any: true } }, limit: 1 });
  const tenants = [..."abcdefgh"];
  for (const tenant of tenants) {
    const held = [await shop.lock({ tenant }), await shop.hold({ tenant })];
    await assert.rejects(shop.lock({ tenant }), { code: "LOCK_HELD" });
    await assert.rejects(shop.hold({ tenant }), { code: "LIMIT_REACHED" });
    for (const lease of held) await lease.release();
    await shop.queue("jobs").enqueue({ key_values: { tenant }, data: tenant });
  }
  const done: unknown[] = [];
  await shop.worker("jobs", (item) => void done.push(item.data), { concurrency: 3 }).runUntilEmpty();
  assert.deepEqual(done.sort(), tenants);

  const app = new App({ client: shop });
  const double = app.task({ name: "double", keys: ["tenant"], run: ({ n }: { tenant: string; n: number }) => 2 * n });
  const join = app.task({ name: "join", keys: ["tenant"], run: (all: number[]) => all.join() });
  const mapOf = (tenants: string) => double.map([...tenants].map((tenant, n) => ({ tenant, n })));
  await assert.rejects(mapOf("ab").enqueue(), { code: "ACROSS_PARTITIONS" });
  const [merged, plain] = [await mapOf("aaa").merge(join).enqueue(), await mapOf("bb").enqueue()];
  await app.work({ untilEmpty: true });
  assert.deepEqual([await merged.result(), await plain.result()], ["0,2,4", [0, 2]]);
});
