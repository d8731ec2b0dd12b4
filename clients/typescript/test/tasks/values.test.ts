// Inputs and results. The compiler checks each `@ts-expect-error`.

import assert from "node:assert/strict";
import { test } from "node:test";

import { type } from "arktype";
import { Decimal } from "decimal.js";
import * as v from "valibot";
import { z } from "zod";
import { z as z3 } from "zod/v3";

import { InvalidDataError, type Schema, TimeSpan } from "../../src/tasks/index.js";
import { capture, drain } from "../../src/tasks/testing.js";
import { newApp, vectors } from "./setup.js";

const schemas: Record<string, Schema> = {
  zod: z.array(
    z.object({
      at: z.date().nullable(),
      bytes: z.instanceof(Uint8Array),
      price: z.instanceof(Decimal),
      ids: z.array(z.bigint()),
      text: z.string(),
    }),
  ),
  zod3: z3.array(
    z3.object({
      at: z3.date().nullable(),
      bytes: z3.instanceof(Uint8Array),
      price: z3.instanceof(Decimal),
      ids: z3.array(z3.bigint()),
      text: z3.string(),
    }),
  ),
  arktype: type({
    at: "Date | null",
    bytes: type.instanceOf(Uint8Array).or("null"),
    price: type.instanceOf(Decimal),
    ids: "bigint[]",
    text: "string",
  }).array(),
  valibot: v.array(
    v.object({
      at: v.nullable(v.date()),
      bytes: v.instance(Uint8Array),
      price: v.instance(Decimal),
      ids: v.array(v.bigint()),
      text: v.string(),
    }),
  ),
};

for (const [name, schema] of Object.entries(schemas)) {
  test(`dates, bytes, decimals and large integers survive with ${name}`, async () => {
    const { app, queue } = newApp({ types: [Decimal] });
    const text = "2026-03-01T12:30:00.250Z";
    const value = [
      { at: new Date(text), bytes: Uint8Array.of(251, 255), price: new Decimal("0.1"), ids: [1n, 2n ** 63n], text },
    ];
    const echo = app.task({
      name,
      input: schema,
      output: schema,
      run: (input) => (assert.deepEqual(input, value), input),
    });
    const job = await echo.enqueue(value);
    assert.deepEqual((await queue.getItem(job.id)).data, [
      { at: text, bytes: "+/8=", price: "0.1", ids: [1, 2n ** 63n], text },
    ]);
    assert.deepEqual(await drain(app), []);
    assert.deepEqual(await job.result(), value);
  });
}

test("values are those of the other languages", async () => {
  const types: Record<string, Schema> = {
    timestamp: z.date(),
    date: z.iso.date(),
    uuid: z.uuid(),
    decimal: z.instanceof(Decimal),
    bytes: z.instanceof(Buffer),
  };
  for (const { type, json, unix_ms, hex } of vectors.values) {
    let seen: any;
    const echo = newApp({ types: [Decimal] }).app.task({
      name: type,
      input: types[type],
      run: (input) => (seen = input),
    });
    const result = await echo(json);
    assert.equal(unix_ms ? seen.getTime() : result, unix_ms ?? json);
    if (hex !== undefined) assert.equal(seen.toString("hex"), hex);
  }
  const optional = newApp().app.task({
    name: "a",
    input: z.object({ n: z.number().optional() }),
    run: ({ n = 3 }) => n,
  });
  assert.equal(await optional({ n: null as never }), 3);
  assert.equal(await optional({ n: (10n ** 20n) as never }), 1e20);
});

/** Returns the job of an input, with what its worker will get. */
async function received(input: Schema, given: unknown): Promise<any> {
  const { app } = newApp();
  const task = app.task({ name: "echo", input });
  return (await capture(app, () => task.enqueue(given)))[0]!;
}

test("null is an absent value, and is never coerced", async () => {
  const optional = [
    z.object({ a: z.coerce.date().optional() }),
    z.object({ a: z.coerce.number().optional() }),
    z.object({ a: z.coerce.boolean().optional() }),
    z3.object({ a: z3.coerce.string().optional() }),
    z.object({ a: z.string().exactOptional() }),
    v.object({ a: v.exactOptional(v.string()) }),
    type({ "a?": "string" }),
  ];
  for (const schema of optional) assert.deepEqual((await received(schema, { a: null })).input, {});
  await assert.rejects(received(z.object({ a: z.coerce.date() }), { a: null }), /a: it is null, which is not coerced/);
  const meant = z.object({
    a: z
      .number()
      .nullable()
      .transform((n) => n ?? 0),
    b: z.coerce.date().nullable(),
  });
  assert.deepEqual((await received(meant, { a: null, b: null })).input, { a: 0, b: null });
});

test("durations and sets have the form of the other languages", async () => {
  const span = z.instanceof(TimeSpan);
  for (const { json, ms } of vectors.durations) {
    const { item, input } = await received(span, (await received(span, json)).input);
    assert.equal(input.milliseconds, ms);
    assert.doesNotMatch(item.data, /Y/);
  }
  for (const json of [...vectors.invalid_durations, 30, "P1M"])
    await assert.rejects(received(span, json), InvalidDataError);
  assert.deepEqual(
    [`${TimeSpan.from("36h")}`, `${new TimeSpan("PT10.000000001S")}`],
    ["P1DT43200S", "PT10.000000001S"],
  );
  for (let ms = 1; ms < 100; ms++)
    assert.equal(new TimeSpan(`P36500DT${ms / 1000}S`).milliseconds, 36_500 * 86_400_000 + ms);
  for (const { members, json } of vectors.sets) {
    const { item, input } = await received(z.set(z.union([z.number(), z.string()])), new Set(members));
    assert.deepEqual([item.data, input], [json, new Set(members)]);
  }
  const dates = new Set([new Date(0), new Date(1)]);
  for (const schema of [z.set(z.date()), v.set(v.date())])
    assert.deepEqual((await received(schema, dates)).input, dates);
});

test("a value that would arrive as another type is refused", async () => {
  const at = new Date(0);
  await assert.rejects(received(z.coerce.date(), new Date("+010000-01-01")), /years 1 to 9999/);
  assert.deepEqual((await received(z.union([z.date(), z.number()]), at)).input, at);
  for (const [schema, value] of [
    [z.object({ at: z.union([z.date(), z.string()]) }), { at }],
    [z.object({ at: z.unknown() }), { at: new Set() }],
    [type({ at: "Set" }), { at: new Set([at]) }],
  ] as const)
    await assert.rejects(received(schema, value), /at: it would arrive as another type/);
});

test("types reach from enqueue to result", async () => {
  const { app } = newApp();
  const input = z.object({ n: z.string().transform(Number), tenant: z.string().default("a") });
  const time = app.task({ name: "time", input, keys: ["tenant"], run: async ({ n }) => ({ at: new Date(n) }) });
  assert.deepEqual((await time({ n: "0" })) satisfies { at: string }, { at: "1970-01-01T00:00:00.000Z" });
  const [job] = await capture(app, () => time.enqueue({ n: "1" }, { delay: "2s" }));
  assert.deepEqual(
    [job?.item.data, job?.item.key_values, job?.item.delay_ms],
    [{ n: "1" }, { task: "time", tenant: "a" }, 2000],
  );
  assert.equal((await app.task({ name: "none", async run() {} })()) satisfies null, null);
  // @ts-expect-error: The argument has the wrong type.
  await assert.rejects(time.enqueue({ n: 1 }), /invalid input of the task time: n: .*expected string/);
  // @ts-expect-error: A duration needs a unit.
  await assert.rejects(time.enqueue({ n: "1" }, { delay: 5 }), /delay: 5 is not a duration/);
  // @ts-expect-error: The input has no such field.
  await assert.rejects(app.task({ name: "key", input, fair: "team" }).enqueue({ n: "1" }), /team is a key/);
  // @ts-expect-error: The result does not fit its schema.
  await assert.rejects(app.task({ name: "result", output: z.string(), run: () => 1 })(), /invalid result/);
  const output = z.object({ state: z.enum(["on", "off"]), at: z.date() });
  const typed = app.task({ name: "typed", input, output, run: async (_) => ({ state: "on", at: new Date(0) }) });
  assert.equal((await typed({ n: "1" })).at.getTime(), 0);
  // @ts-expect-error: This is BullMQ's name.
  assert.throws(() => app.task({ name: "option", attempts: 3 }), /no option "attempts"/);
  const sum = app.task({ name: "sum", run: (all: number[]) => all.length });
  // @ts-expect-error: The results are not numbers.
  time.map([]).merge(sum);
  assert.throws(() => app.task({ name: "sum" }), /two tasks named sum/);
});

test("what JSON would lose is refused", async () => {
  const task = newApp().app.task({ name: "plain", run: (_: unknown) => {} });
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const value of [new Map(), new Set(), NaN, () => {}, new Date(), Promise.resolve(), cycle, "a\ud83d"])
    await assert.rejects(task.enqueue({ value }), InvalidDataError);
});

test("invalid input from another producer is a dead letter at once", async () => {
  const { app, queue, warnings } = newApp();
  app.task({ name: "a", input: z.object({ at: z.date() }), run() {} });
  await app.apply();
  await queue.enqueue({ key_values: { task: "a" }, data: { at: "tomorrow" } });
  const foreign = await queue.enqueue({ key_values: { task: "b" } });
  const [dead] = await drain(app);
  assert.match(`${dead?.attempts} ${dead?.reason}`, /^1 invalid input of the task a: at: /);
  assert.match(warnings.join(), /dead-lettered.*queue q\d+, key values {"task":"a"}, attempt 1/);
  assert.equal((await queue.getItem(foreign.item)).attempts, 0);
});
