// Stored ids and repeats, after a deployment has changed the name, keys or queue of a task.

import assert from "node:assert/strict";
import { test } from "node:test";

import type { AppOptions, TaskSettings } from "../../src/tasks/index.js";
import { drain } from "../../src/tasks/testing.js";
import { newApp } from "./setup.js";

type Settings = Pick<Partial<TaskSettings>, "name" | "queue" | "aliases"> & { keys?: any; fair?: any };

/** Returns a version of an app. Each app has a task name of its own. */
function version(name: string, settings: Settings = {}, ofMerge: Settings = {}, options: AppOptions = {}) {
  const { app } = newApp({ queue: name, ...options });
  const part = app.task({ name, ...settings, run: ({ n }: { n: number; tenant: string }) => n });
  const run = (parts: number[]) => parts.reduce((a, b) => a + b);
  const total = app.task({ name: `${name}-total`, ...ofMerge, run });
  return { app, part, total };
}

const input = (n: number) => ({ n, tenant: "acme" });
const renamed = (name: string): Settings => ({ name: `${name}-new`, aliases: [name] });

test("handles and find follow a task to another queue", async () => {
  const old = version("moved", { queue: "moved-first" });
  const [done, waiting] = [await old.part.enqueue(input(1)), await old.part.enqueue(input(2), { delay: "1h" })];
  const other = await old.total.enqueue([1]);
  await old.app.work({ untilEmpty: true });
  const { part } = version("moved", { queue: "moved-second" });
  assert.equal(await part.job(done.id).result(), 1);
  const ids = (await part.find().all()).map(({ id }) => id);
  assert.deepEqual(ids, [waiting.id, done.id]);
  await part.job(waiting.id).cancel();
  assert.equal((await waiting.status()).result, "cancelled");
  await assert.rejects(part.job(other.id).status(), /NOT_FOUND/);
});

test("the jobs of another deployment stay apart", async () => {
  const theirs = version("apart");
  await theirs.app.apply();
  const { id } = await theirs.part.enqueue(input(1));
  await theirs.part.map([input(1)]).enqueue({ id: "x" });
  for (const name of [undefined, "staging"]) {
    const { part } = version("apart", {}, {}, { name, queue: "staging" });
    await assert.rejects(part.map([input(1)]).enqueue({ id: "x" }), /ITEM_GROUP_CONFLICT/);
    await assert.rejects(part.job(id).cancel(), /ITEM_NOT_FOUND/);
  }
});

const changes: Record<string, [Settings, Settings]> = {
  name: [renamed("name"), {}],
  key: [{ fair: "tenant" }, {}],
  queue: [{ queue: "second" }, {}],
  merge: [{}, renamed("merge-total")],
  all: [
    { ...renamed("all"), queue: "second", keys: ["n"] },
    { queue: "third", keys: ["tenant"] },
  ],
};

for (const [name, settings] of Object.entries(changes))
  test(`a repeated map adds nothing after a change: ${name}`, async () => {
    const [old, next] = [version(name), version(name, ...settings)];
    const enqueue = ({ part, total }: typeof old, last = 2) =>
      part
        .map([input(1), input(last)])
        .merge(total)
        .enqueue({ id: "x" });
    const first = await enqueue(old);
    await drain(old.app);
    const again = await enqueue(next);
    assert.deepEqual([again.id, await again.result()], [first.id, 3]);
    const stored = next.part.mapping("x");
    assert.deepEqual(await stored.result(), [1, 2]);
    assert.deepEqual(stored.group.keyValues, first.group.keyValues);
    await assert.rejects(enqueue(next, 3), /ITEM_GROUP_CONFLICT/);
  });

test("an idempotency key outlasts a rename", async () => {
  const [old, next] = [version("once"), version("once", renamed("once"))];
  const { id } = await old.part.enqueue(input(1), { idempotencyKey: "k" });
  assert.equal((await next.part.enqueue(input(1), { idempotencyKey: "k" })).id, id);
  await assert.rejects(next.part.enqueue(input(2), { idempotencyKey: "k" }), /IDEMPOTENCY_KEY_REUSED/);
});
