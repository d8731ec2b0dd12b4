// What an app declares, and how two of its versions meet. The server's own tests cover what it makes of a declaration.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";
import * as mini from "zod/mini";
import { z as z3 } from "zod/v3";

import { App, type Schema, type TaskSettings } from "../../src/tasks/index.js";
import { capture, drain } from "../../src/tasks/testing.js";
import { waitUntil } from "../../src/testing.js";
import { Fake, refuses } from "../fake.js";
import { newApp } from "./setup.js";

type Settings = Partial<TaskSettings> & { input?: Schema };

/** Returns a version of the app of a queue, with a task that returns its input. */
function version(queue: string | undefined, settings: Settings) {
  const made = newApp({ queue });
  return { ...made, task: made.app.task({ name: "t", ...settings, run: (input: any) => input }) };
}

/** Runs a worker until the result is called, or the test ends. */
function run(t: TestContext, app: App): () => Promise<void> {
  const stop = new AbortController();
  const working = app.work({ signal: stop.signal, name: "w1", concurrency: 2 });
  const end = () => (stop.abort(), working);
  t.after(end);
  return end;
}

/** Returns a schema of a library that shows nothing but `validate`. */
function opaque({ "~standard": { validate } }: Schema, prepare = (value: any) => value): Schema {
  return { "~standard": { version: 1, validate: (value) => validate(prepare(value)) } };
}

const declared = async (settings: Settings) => (await version(undefined, settings).app.declaration()).tasks![0]!;

test("the fields come from the JSON Schema, or from the option", async () => {
  const Tree: z.ZodType = z.object({ kids: z.array(z.lazy(() => Tree)) });
  const page = z.object({ lang: z.string().optional(), at: z.date() });
  const cases: [Settings, string[] | undefined][] = [
    [
      { input: z.object({ pages: z.array(page).nullable(), tags: z.record(z.string(), page) }) },
      ["pages", "pages.at", "pages.lang", "tags"],
    ],
    [{ input: z.union([page, z.object({ n: z.bigint() })]), ignoreFields: ["old"] }, ["at", "lang", "n", "old"]],
    [{ input: Tree }, ["kids", "kids.kids", "kids.kids.kids", "kids.kids.kids.kids"]],
    [{ input: type({ at: "Date", page: { "lang?": "string" } }) }, ["at", "page", "page.lang"]],
    [{ input: z.string() }, []],
    [{ input: z.record(z.string(), z.string()) }, undefined],
    [{ input: opaque(v.object({ a: v.string() })) }, undefined],
    [{ fields: ["page.lang"] }, ["page", "page.lang"]],
  ];
  for (const [settings, fields] of cases) assert.deepEqual((await declared(settings)).fields, fields);
  assert.throws(() => version(undefined, { fields: ["a..b"] }), /fields is not valid/);
});

test("Valibot, Zod 3 and Zod Mini show their fields and types", async () => {
  const V: v.GenericSchema = v.object({ kids: v.optional(v.array(v.lazy(() => V))) });
  const Z: z3.ZodType = z3.object({ kids: z3.lazy(() => Z.array()).optional() });
  const M: mini.ZodMiniType = mini.object({ kids: mini.optional(mini.array(mini.lazy(() => M))) });
  const all = (max: number): Schema[] => [
    v.object({
      tree: V,
      tags: v.record(v.string(), V),
      one: v.variant("is", [v.object({ is: v.literal(1) }), v.looseObject({ is: v.literal(2), at: v.date() })]),
      page: v.pipe(v.nullable(v.object({ lang: v.pipe(v.string(), v.maxLength(max)) })), v.transform(String)),
    }),
    z3.object({
      tree: Z,
      tags: z3.record(Z),
      one: z3.discriminatedUnion("is", [
        z3.object({ is: z3.literal(1) }),
        z3.object({ is: z3.literal(2), at: z3.date() }),
      ]),
      page: z3
        .object({ lang: z3.string().max(max) })
        .brand()
        .nullable()
        .transform(String)
        .pipe(z3.string()),
    }),
    mini.object({
      tree: M,
      tags: mini.record(mini.string(), M),
      one: mini.intersection(mini.object({ is: mini.enum(["a"]) }), mini.object({ at: mini.date() })),
      page: mini.pipe(mini.object({ lang: mini.string().check(mini.maxLength(max)) }), mini.transform(String)),
    }),
  ];
  const fields = "one one.at one.is page page.lang tags tree tree.kids tree.kids.kids tree.kids.kids.kids".split(" ");
  for (const [at, input] of all(2).entries()) {
    const task = await declared({ input });
    assert.deepEqual(task.fields, fields);
    assert.equal((await declared({ input: all(2)[at] })).schema, task.schema);
    assert.notEqual((await declared({ input: all(3)[at] })).schema, task.schema);
  }
});

test("the hash of a schema changes with its types, and not with its documentation or order", async () => {
  const hash = async (shape: z.ZodRawShape) => (await declared({ input: z.object(shape) })).schema;
  const first = await hash({ title: z.date(), b: z.string(), n: z.number().default(1) });
  assert.equal(await hash({ b: z.string().describe("b"), title: z.date(), n: z.number().default(2) }), first);
  assert.notEqual(await hash({ title: z.bigint(), b: z.string(), n: z.number().default(1) }), first);
});

test("a job lists only the fields that were passed, and leaves the settings to the declaration", async () => {
  const input = z.object({ a: z.number(), b: z.number().default(1) });
  const { app, task } = version(undefined, { input, timeout: "1m", priority: 2 });
  const { data, declared, max_runtime_ms, priority } = (await capture(app, () => task.enqueue({ a: 1, extra: 2 })))[0]!
    .item;
  assert.deepEqual([data, declared?.fields, declared?.max_runtime_ms], [{ a: 1, extra: 2 }, ["a"], 60_000]);
  assert.deepEqual([max_runtime_ms, priority], [undefined, 2]);
});

const newer = z.object({ tenant: z.string(), dryRun: z.boolean().default(false) });
const olders: Record<string, Settings> = {
  zod: { input: z.object({ tenant: z.string() }) },
  arktype: { input: type({ tenant: "string" }) },
  Valibot: { input: v.object({ tenant: v.string() }) },
  "an opaque schema": { input: opaque(z.object({ tenant: z.string() }).transform(({ tenant }) => ({ who: tenant }))) },
  "no schema": { fields: ["tenant"] },
};

for (const [name, settings] of Object.entries(olders)) {
  test(`an old worker leaves a new field to a new one, with ${name}`, async () => {
    const old = version(undefined, settings);
    const next = version(old.name, { input: newer });
    const [plain, dry] = await next.task.enqueueMany([{ tenant: "a" }, { tenant: "a", dryRun: true }]);
    await old.app.work({ untilEmpty: true });
    assert.deepEqual(Object.values(await plain!.result()), ["a"]);
    const { attempts, reason } = await old.queue.getItem(dry!.id);
    assert.deepEqual([attempts, reason], [0, "no compatible worker: it does not know the field `dryRun`"]);
    assert.deepEqual(await drain(next.app), []);
    assert.deepEqual(await dry!.result(), { tenant: "a", dryRun: true });
  });
}

const page = { text: v.string() };
const versions: Record<string, (isNew: boolean) => Schema> = {
  Valibot: (isNew) => v.object({ page: v.object(isNew ? { ...page, lang: v.optional(v.string()) } : page) }),
  "Zod 3": (isNew) =>
    z3.object({ page: z3.object({ text: z3.string(), ...(isNew && { lang: z3.string().optional() }) }) }),
  "Zod 3 after a function": (isNew) => z3.preprocess((input) => input, versions["Zod 3"]!(isNew) as z3.ZodType),
  "a schema that depends on its input": (isNew) => v.lazy((_) => versions.Valibot!(isNew) as v.GenericSchema),
  "an opaque schema": (isNew) => opaque(versions.Valibot!(isNew)),
  "an opaque schema that copies": (isNew) => opaque(versions.Valibot!(isNew), (it) => ({ page: { ...it.page } })),
  "an opaque, strict schema": (isNew) =>
    isNew ? opaque(versions.Valibot!(true)) : opaque(v.object({ page: v.strictObject(page) })),
};

for (const [name, schemaOf] of Object.entries(versions)) {
  test(`two versions with ${name} drop no field`, async () => {
    const old = version(undefined, { input: schemaOf(false) });
    const next = version(old.name, { input: schemaOf(true) });
    const input = { page: { text: "eins", lang: "de" } };
    const [plain, german] = await next.task.enqueueMany([{ page: { text: "one" }, extra: 1 }, input]);
    await old.app.work({ untilEmpty: true });
    assert.deepEqual((await plain!.status()).output, { page: { text: "one" } });
    const { attempts, reason } = await old.queue.getItem(german!.id);
    assert.match(`${attempts}, ${reason}`, /^0, no compatible worker: .*page\.lang/);
    assert.deepEqual(await drain(next.app), []);
    assert.deepEqual(await german!.result(), input);
    assert.doesNotMatch(old.warnings.join(), /dropped/);
  });
}

test("the job of an untyped task is declared without a list", async () => {
  const { task, queue } = version(undefined, {});
  await task.enqueue({ a: 1 });
  const [item] = (await queue.dequeue()).items;
  assert.deepEqual([item!.declared, item!.fields], [true, undefined]);
});

test("a large map with any keys does not displace a new field of an opaque schema", async () => {
  const tags = v.record(v.string(), v.object({ n: v.number() }));
  const lang = "l".repeat(251);
  const old = version(undefined, { input: opaque(v.object({ all: tags, page: v.object(page) })) });
  const input = opaque(v.object({ all: tags, page: v.object({ ...page, [lang]: v.string() }) }));
  const next = version(old.name, { input });
  const keys = ["a\nb", "é".repeat(127), "", "a..b", "a.b.c.d.e", ...Array(300).keys()];
  const data = { all: Object.fromEntries(keys.map((key) => [key, { n: 1 }])), page: { text: "eins", [lang]: "de" } };
  const job = await next.task.enqueue(data);
  await old.app.work({ untilEmpty: true });
  assert.match((await old.queue.getItem(job.id)).reason!, /does not know the field `page\.lll/);
  assert.deepEqual(await drain(next.app), []);
  assert.deepEqual(await job.result(), data);
});

test("a job without a list is checked against the fields of other versions", async () => {
  const next = version(undefined, { input: newer });
  await next.app.apply();
  const old = version(next.name, olders.zod!);
  const add = (data: object) => old.queue.enqueue({ key_values: { task: "t" }, data });
  const [extra, dry] = [await add({ tenant: "a", extra: 1 }), await add({ tenant: "a", dryRun: true })];
  await old.app.work({ untilEmpty: true });
  assert.deepEqual(await extra.result(), { tenant: "a" });
  assert.match((await old.queue.getItem(dry.item)).reason!, /dryRun/);
});

for (const further of [undefined, { note: "n" }]) {
  test(`an old merge ${further ? "with" : "without"} arguments leaves a new field of the results`, async (t) => {
    const declare = (queue: string | undefined, part: z.ZodType) => {
      const results = z.array(part);
      const made = version(queue, { input: further ? z.object({ results, note: z.string() }) : results });
      return { ...made, member: made.app.task({ name: "member", run: (input: any) => input }) };
    };
    const old = declare(undefined, z.object({ n: z.number() }));
    const next = declare(old.name, z.object({ n: z.number(), refund: z.number().optional() }));
    const submit = (part: object) => (old.member.map([part]) as any).merge(old.task, further).enqueue();
    const inputOf = (part: object) => (further ? { results: [part], ...further } : [part]);
    const stop = run(t, old.app);
    assert.deepEqual(await (await submit({ n: 1, extra: 1 })).result(), inputOf({ n: 1 }));
    // The old worker has had no heartbeat since.
    await next.app.apply();
    const job = await submit({ n: 1, refund: 2 });
    const isDeclined = () => old.warnings.some((line) => /does not know the field `(results\.)?refund`/.test(line));
    await waitUntil(async () => isDeclined() || !!(await job.status()).result, "the old worker");
    await stop();
    assert.deepEqual(await drain(next.app), []);
    assert.deepEqual(await job.result(), inputOf({ n: 1, refund: 2 }));
  });
}

test("a merge with an opaque schema says what it strips", async () => {
  const { app, task, warnings } = version(undefined, { input: opaque(v.array(v.object({ n: v.number() }))) });
  const member = app.task({ name: "member", run: (n: number) => ({ n, refund: 1 }) });
  await member.map([1]).merge(task).enqueue();
  await drain(app);
  assert.match(warnings.join(), /the task t has dropped the field `refund`/);
});

test("a worker outlasts the deletion of a queue", async (t) => {
  const { app, name, task, warnings } = version(undefined, {});
  const other = app.task({ name: "u", queue: `${name}-other`, run: () => 2 });
  run(t, app);
  await (await other.enqueue()).result();
  const queue = app.client.queue(other.queue);
  await queue.delete();
  // The server may create the declared queue again before the worker finds it missing.
  await waitUntil(async () => warnings.some((line) => /-other (is missing|cannot dequeue)/.test(line)), "the warning");
  await waitUntil(() => queue.get().then(Boolean, () => false), "the queue");
  const jobs = [await task.enqueue(1), await other.enqueue()];
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result({ timeout: "2m" }))), [1, 2]);
  const listed = async () => (await app.client.registeredWorkers.list()).workers.filter(({ app }) => app === name);
  await waitUntil(async () => (await listed()).length === 1, "a single registration");
});

test("a removed field is dropped only with ignoreFields, and an opaque schema says what it strips without a list", async () => {
  const old = version(undefined, { input: newer });
  const job = await old.task.enqueue({ tenant: "a", dryRun: true, extra: 1 });
  await drain(version(old.name, { input: z.strictObject({ tenant: z.string() }), ignoreFields: ["dryRun"] }).app);
  assert.deepEqual(await job.result(), { tenant: "a" });
  const untyped = version(undefined, { input: opaque(v.object({ a: v.number() })) });
  await untyped.app.apply();
  for (const a of [1, 2]) await untyped.queue.enqueue({ key_values: { task: "t" }, data: { a, b: 1 } });
  await drain(untyped.app);
  assert.match(
    untyped.warnings.join("\n"),
    /^the schema of the task t has dropped the field `b`; give the task `fields`[^\n]*$/,
  );
});

test("a dry run only shows what a declaration changes", async () => {
  const schedule = { cron: "0 3 * * *", ifOverlapping: "skip", input: { tenant: "a" } } as const;
  const { app, queue, name, infos } = version(undefined, {
    input: newer,
    schedule,
    limits: [{ concurrency: 3, per: "tenant" }],
  });
  const { changes } = await app.apply({ dryRun: true });
  assert(changes.some(({ kind, action }) => kind === "rule" && action === "create"));
  await assert.rejects(queue.get(), /QUEUE_NOT_FOUND/);
  await app.apply();
  assert.match(infos.join("\n"), /would create the rule.*created the rule/s);
  assert.equal((await app.client.rules.get(`${name}.t.concurrency.per-tenant`)).limit, 3);
  const [found] = await queue.schedules.find().all();
  assert.deepEqual(
    [found?.key_values, found?.item.data, found?.if_overlapping],
    [{ task: "t", tenant: "a" }, { tenant: "a" }, "skip"],
  );
  assert.throws(
    () => app.task({ name: "u", limits: [2, 3].map((concurrency) => ({ concurrency })) }),
    /as \d and as \d/,
  );
});

test("a worker that does not apply changes no rule", async () => {
  const { app, task } = version(undefined, { input: newer, limits: [{ concurrency: 0 }] });
  const job = await task.enqueue({ tenant: "a" });
  await app.work({ untilEmpty: true, apply: false });
  assert.equal((await job.status()).result, "done");
});

test("a worker is listed while it runs, and takes over the jobs of other names and queues", async (t) => {
  const old = version(undefined, {});
  const renamed = version(old.name, { name: "u", aliases: ["t"] });
  const moved = version(old.name, { name: "u", queue: `${old.name}-urgent` });
  const early = await old.task.enqueue(1);
  await drain(renamed.app);
  assert.equal(await renamed.task.job(early.id).result(), 1);
  await moved.app.apply();
  const stop = run(t, old.app);
  const listed = async () =>
    (await old.app.client.registeredWorkers.list()).workers.filter(({ app }) => app === old.name);
  await waitUntil(async () => (await listed()).length > 0, "the registration");
  const [worker] = await listed();
  assert.deepEqual([worker?.name, worker?.slots], ["w1", 2]);
  const jobs = [await renamed.task.enqueue(2), await moved.task.enqueue(3)];
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result({ timeout: "2m" }))), [2, 3]);
  assert.equal((await jobs[0]!.logs())[0]?.version, worker?.version);
  await old.app.client.queue(moved.task.queue).delete();
  await waitUntil(async () => old.warnings.some((line) => line.includes("no longer taking jobs")), "the warning");
  assert.equal(await (await old.task.enqueue(4)).result({ timeout: "2m" }), 4);
  await stop();
  assert.deepEqual(await listed(), []);
});

test("a worker registers again after its lease has ended", async (t) => {
  const { app, name } = version(undefined, {});
  run(t, app);
  const find = async () => (await app.client.registeredWorkers.list()).workers.find((worker) => worker.app === name);
  await waitUntil(async () => !!(await find()), "the registration");
  await app.client.registeredWorkers.unregister((await find())!.id);
  await waitUntil(async () => !!(await find()), "the second registration");
});

test("an older server is named as the cause", async () => {
  const app = new App({ client: new Fake(refuses("ROUTE_NOT_FOUND", 404, { retryable: false })).client() });
  const task = app.task({ name: "t", run() {} });
  for (const call of [() => app.apply(), () => app.work(), () => task.map([]).enqueue({ id: "a" })])
    await assert.rejects(call, /upgrade the server first/);
});

test("a pool leaves the schedules of another", async (t) => {
  const { name, queue, app: plain } = newApp();
  const scheduling = (task: string, version: string, pool?: string) => {
    const { app } = newApp({ queue: name, version, pool });
    app.task({ name: task, schedule: { cron: "0 3 1 1 *" }, run() {} });
    return app;
  };
  const scheduled = async () => (await queue.schedules.find().all()).map(({ key_values }) => key_values.task).sort();
  const start = async (app: App) => {
    const stop = run(t, app);
    const isIts = (worker: { app: string; version: string }) => worker.app === name && worker.version === app.version;
    await waitUntil(async () => (await plain.client.registeredWorkers.list()).workers.some(isIts), "the registration");
    return stop;
  };
  t.after(() => delete process.env.WILLOW_APP_POOL);
  process.env.WILLOW_APP_POOL = "";
  assert.ok(!("pool" in (await scheduling("send", "1").declaration())));
  process.env.WILLOW_APP_POOL = "mail";

  const stopMail = await start(scheduling("send", "1"));
  const stopReports = await start(scheduling("report", "2", "reports"));
  assert.deepEqual(await scheduled(), ["report", "send"]);
  const { versions } = (await plain.client.apps.list()).apps.find((app) => app.name === name)!;
  assert.deepEqual(versions.map(({ version, pool }) => `${version} ${pool}`).sort(), ["1 mail", "2 reports"]);
  await stopReports();
  assert.deepEqual(await scheduled(), ["report", "send"]);

  await stopMail();
  await scheduling("digest", "3").apply();
  assert.deepEqual(await scheduled(), ["digest", "report"]);
});
