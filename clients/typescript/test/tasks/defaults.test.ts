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
