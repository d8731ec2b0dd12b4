// Whose default a field gets that the caller has left out.

import assert from "node:assert/strict";
import { test } from "node:test";

import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";

import { separate } from "../../src/tasks/defaults.js";
import type { Schema } from "../../src/tasks/index.js";
import { capture, drain } from "../../src/tasks/testing.js";
import { newApp, vectors } from "./setup.js";

test("a worker uses the producer's default only if it has none", async () => {
  const sent = z.object({ a: z.number().default(1), b: z.number().default(2) });
  const own = z.object({ a: z.number(), b: z.number().default(7) });
  const cases: [Schema | undefined, object][] = [
    [undefined, { a: 1, b: 2 }],
    [z.array(own), { a: 1, b: 7 }],
    [z.array(z.union([own, z.object({ c: z.string() })])), { a: 1, b: 7 }],
    [z.array(own.transform(({ a, b }) => ({ sum: a + b }))), { sum: 8 }],
    [z.array(z.strictObject({ a: z.number().optional() })), { a: 1 }],
    [v.array(v.object({ a: v.number(), b: v.optional(v.number(), 7) })), { a: 1, b: 7 }],
    [type({ "a?": "number", b: "number = 7" }).array(), { a: 1, b: 7 }],
  ];
  for (const [input, expected] of cases) {
    const { app, name } = newApp();
    app.task({ name: "t", input, run: (given: any) => given });
    const remote = newApp({ queue: name }).app.task({ name: "t", input: z.array(sent) });
    const job = await remote.enqueue([{}, {}]);
    await drain(app);
    assert.deepEqual(await job.result(), [expected, expected]);
  }
});

/** Returns the input with which a worker runs the job of another language. */
async function received(input: Schema, data: unknown, defaults: object): Promise<unknown> {
  const { app, queue } = newApp();
  const task = app.task({ name: "t", input, run: (given: any) => given });
  // This creates the queue.
  await drain(app);
  const { item } = await queue.enqueue({ key_values: { task: "t" }, data, declared: { fields: [], defaults: JSON.stringify(defaults) } });
  await drain(app);
  return task.job(item).result({ timeout: "0s" });
}

test("a strict worker drops what it does not know inside a default", async () => {
  const values = { opts: { level: 1, fresh: true, steps: [{ a: 1, b: 2 }], tags: { "x.y": { z: 1 } } } };
  const opts = z.strictObject({ level: z.number(), steps: z.array(z.strictObject({ a: z.number() })), tags: z.record(z.string(), z.any()) });
  const known = { level: 1, steps: [{ a: 1 }], tags: values.opts.tags };
  const own = { ...known, level: 7 };
  assert.deepEqual(await received(z.object({ opts }), {}, { values }), { opts: known });
  assert.deepEqual(await received(z.object({ opts: opts.default(own) }), values, { values, in_data: true }), { opts: own });
});

test("the default of the whole input is that of the worker, or else that of the producer", async () => {
  const [input, whole] = [z.strictObject({ days: z.number() }), { days: 30, newer: 1 }];
  assert.deepEqual(await received(input.default({ days: 365 }), whole, { whole }), { days: 365 });
  assert.deepEqual(await received(input.default({ days: 365 }), { days: 1 }, { whole }), { days: 1 });
  for (const schema of [input, input.optional()]) assert.deepEqual(await received(schema, whole, { whole }), { days: 30 });
});

test("a producer sends no default that a transform has changed", async () => {
  const { app } = newApp();
  const seconds = z.number().default(1);
  const input = z.object({ a: seconds, b: seconds.transform((n) => n * 1000), c: seconds.transform(String) });
  const task = app.task({ name: "t", input: input.transform((all) => ({ ...all, d: 1 })) });
  const [job] = await capture(app, () => task.enqueue({}));
  assert.deepEqual([job!.item.data, job!.item.declared!.defaults], [{}, '{"values":{"a":1}}']);
});

test("defaults are removed from the data only if it has them as such", () => {
  for (const { passed, complete, defaults } of vectors.defaults) {
    assert.deepEqual(separate(complete, JSON.stringify({ ...defaults, in_data: true })).passed, passed);
    for (const text of [JSON.stringify(defaults), "{", "null", '{"parts":1}'])
      assert.deepEqual(separate(complete, text), { passed: complete, gaps: [] });
  }
});
