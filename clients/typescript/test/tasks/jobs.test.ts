// Jobs on a real server.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";

import { context, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { UndiciInstrumentation } from "@opentelemetry/instrumentation-undici";
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-base";
import { z } from "zod";

import { NotDoneError, Willow } from "../../src/index.js";
import { type Failure, GiveUp, type Job, PartialEnqueueError } from "../../src/tasks/index.js";
import { drain } from "../../src/tasks/testing.js";
import { Server, waitUntil } from "../../src/testing.js";
import type { Grant } from "../../src/common/types.js";
import { newApp, server } from "./setup.js";

const input = z.object({ tenant: z.string(), n: z.number() });
const page = { tenant: "a", n: 1 };

test("drain skips delays, backoffs, snoozes and their pauses", async () => {
  const { app, queue, warnings } = newApp();
  const seen: unknown[] = [];
  const task = app.task({
    name: "steps",
    input,
    retries: 2,
    backoff: { initial: "1h" },
    limits: [{ rate: 1000, window: "1h", per: "tenant", cost: () => 100 }],
    async run(_, job) {
      const step = seen.push(`${job.attempt} ${job.checkpoint}`);
      await job.saveCheckpoint(step);
      job.used(7);
      if (step === 1) job.snooze("1h", { pauseKey: "tenant" });
      if (step === 2) job.retry("1h");
      if (step === 3) throw new Error("boom");
    },
  });
  const job = await task.enqueue(page, { delay: "1d" });
  assert.equal((await job.status()).state, "delayed");
  assert.deepEqual(await drain(app), []);
  assert.deepEqual(seen, ["1 undefined", "1 1", "2 2", "3 3"]);
  const { costs, used } = await queue.finishedItems.get(job.id);
  assert.deepEqual([costs, used, await task.job(job.id).result()], [{ cost: 100 }, { cost: 7 }, null]);
  assert.match(
    warnings.at(-1)!,
    /queue q\d+, key values {"task":"steps","tenant":"a"}, attempt 2\): Error: boom\n +at /,
  );
});

test("a timeout fails each attempt, and drain names what cannot run", async () => {
  const { app } = newApp();
  await app
    .task({
      name: "hangs",
      timeout: "100ms",
      retries: 1,
      run: (_, { signal }) => signal.aborted || once(signal, "abort"),
    })
    .enqueue();
  const [dead] = await drain(app);
  assert.match(`${dead?.attempts} ${dead?.reason}`, /^2 timed out/);
  const job = await app.task({ name: "blocked", limits: [{ concurrency: 0 }], run() {} }).enqueue();
  await assert.rejects(drain(app, { timeout: "50ms" }), /"blocked"} is waiting/);
  await job.cancel();
  await assert.rejects(job.result());
});

test("tenants take turns, inside the middleware", async () => {
  const { app } = newApp();
  const order: string[] = [];
  for (const name of ["outer", "inner"]) app.use(async (_, next) => `${name}(${await next()})`);
  app.beforeEnqueue(({ item }) => (item.priority = item.data.n));
  const task = app.task({ name: "fair", input, fair: "tenant", run: ({ tenant, n }) => `${order.push(tenant + n)}` });
  const jobs = await task.map([..."baaa"].map((tenant, n) => ({ tenant, n }))).enqueue();
  await drain(app, { concurrency: 1 });
  assert.deepEqual(
    [order.slice(0, 2).sort(), order.slice(2)],
    [
      ["a3", "b0"],
      ["a2", "a1"],
    ],
  );
  assert.equal((await jobs.result())[1], "outer(inner(4))");
});

test("a merge in another queue gets all results in order, and a repeat adds nothing", async () => {
  const { app } = newApp();
  const double = app.task({
    name: "double",
    input,
    run: ({ n }, job) => (n || job.attempt > 1 ? 2 * n : job.retry("1h")),
  });
  const merge = app.task({
    name: "merge",
    queue: "merges",
    keys: ["tenant"],
    run: (all: number[], job) => [job.keyValues.tenant, ...all],
  });
  const pages = Array.from({ length: 1100 }, (_, n) => ({ tenant: "a", n }));
  const submit = () => double.map(pages).merge(merge).enqueue({ id: "doc" });
  const job = await submit();
  assert.equal((await submit()).id, job.id);
  assert.deepEqual(await drain(app, { concurrency: 50 }), []);
  assert.deepEqual(await job.result(), ["a", ...pages.map(({ n }) => 2 * n)]);
  assert.equal((await submit()).id, job.id);
  pages[0]!.n = -1;
  await assert.rejects(submit(), /ITEM_GROUP_CONFLICT/);
});

test("maps that are empty, invalid, failing or refused", async () => {
  const { app, queue } = newApp();
  const fail = app.task({ name: "fail", input: z.int(), run: () => Promise.reject<number>(new GiveUp("no")) });
  const count = app.task({ name: "count", run: (all: number[]) => all.length });
  await assert.rejects(fail.map([1, 1.5]).enqueue(), /invalid input/);
  await assert.rejects(queue.get(), /QUEUE_NOT_FOUND/);
  const [empty, merged, plain] = await Promise.all([
    fail.map([]).merge(count).enqueue(),
    fail.map([1]).merge(count).enqueue(),
    fail.map([1]).enqueue(),
  ]);
  assert.equal((await drain(app)).length, 3);
  assert.equal(await empty.result(), 0);
  await assert.rejects(merged.result(), NotDoneError);
  for (const job of [merged, count.job(merged.id)]) await assert.rejects(job.result(), /has failed; input 0: no/);
  await assert.rejects(plain.result(), /dead letter: no/);
  await queue.patch({ max_items: 1 });
  await assert.rejects(fail.map([1, 2]).enqueue(), /QUEUE_FULL/);
  await waitUntil(async () => !(await queue.get()).counts.waiting, "the incomplete map to be cancelled");
});

test("a careless repeat of a map never returns the wrong result", async () => {
  const { app } = newApp();
  const echo = app.task({ name: "echo", run: (text: string) => text });
  const join = app.task({ name: "join", run: (all: string[]) => all.join() });
  const count = app.task({ name: "count", run: (all: string[]) => all.length });
  const once = echo.map(["a", "b"].values()).merge(join);
  const first = await once.enqueue({ id: "doc" });
  await assert.rejects(once.enqueue(), /used up/);
  await assert.rejects(echo.map("ab").enqueue(), /pass an array/);
  await assert.rejects(echo.map([]).enqueue({ id: "" }), /is empty/);
  const other = echo.map(["a", "b"]).merge(count);
  await assert.rejects(async () => (await other.enqueue({ id: "doc" })).status(), /ITEM_GROUP_CONFLICT|another task/);
  await drain(app);
  await first.group.delete();
  await waitUntil(() => first.group.get().then(() => false, Boolean), "the group to be deleted");
  const submit = () => echo.map(["c"]).merge(join).enqueue({ id: "doc" });
  await submit();
  await drain(app);
  assert.equal(await (await submit()).result(), "c");
});

test("a handle refuses the job of another task, and says how to explain a wait", async () => {
  const { app, name } = newApp();
  const job = await app.task({ name: "a", run: () => 1 }).enqueue();
  await assert.rejects(job.result({ timeout: "0s" }), new RegExp(`willow why ${name} ${job.id}`));
  const wrong = app.task({ name: "b" }).job(job.id);
  await assert.rejects(wrong.cancel(), { code: "ITEM_NOT_FOUND" });
  await drain(app);
  for (const call of [wrong.result, wrong.status]) await assert.rejects(call, /another task than b/);
  for (const options of [5000, { timeoutMs: 5000 }]) await assert.rejects(job.result(options as never), TypeError);
});

function withTasks(client?: Willow) {
  const made = newApp(client && { client, queue: "tasks" });
  const echo = made.app.task({ name: "echo", run: (text: string) => text });
  return { ...made, echo, join: made.app.task({ name: "join", run: (all: string[]) => all.join() }) };
}

/** Starts a server with access control. Each call of the result adds a producer, with idempotency keys of its own. */
async function producers(t: TestContext) {
  const guarded = await Server.start();
  t.after(() => guarded.stop());
  const add = async (by: Willow, grants: Grant[]) => {
    const { token } = await by.access.createIdentity({ name: `i-${crypto.randomUUID()}`, grants });
    return new Willow(guarded.url, { token });
  };
  const admin = await add(new Willow(guarded.url), [{ allow: ["admin"] }]);
  await admin.queues.create({ name: "tasks" });
  return async (...grants: Grant[]) => withTasks(await add(admin, [{ allow: ["producer"] }, ...grants]));
}

test("a handle checks its task without the permission to read", async (t) => {
  const { echo, join } = await (await producers(t))();
  const { id } = await echo.enqueue("a");
  assert.equal((await echo.job(id).status()).state, "waiting");
  await assert.rejects(join.job(id).result({ timeout: "0s" }), { code: "ITEM_NOT_FOUND" });
});

test("a rescheduled merge waits for its group", async () => {
  const { app, queue, echo, join } = withTasks();
  const job = await echo.map(["a", "b"]).merge(join).enqueue();
  await queue.reschedule({ item: job.id, to: "now" });
  await app.work({ untilEmpty: true, tasks: ["join"] });
  assert.deepEqual(await drain(app), []);
  assert.equal(await job.result(), "a,b");
});

test("the handle of a merge watches, cancels and retries its whole map", async () => {
  const { app, queue, echo } = withTasks();
  let isBroken = true;
  const report = app.task({
    name: "report",
    input: z.object({ results: z.array(z.string()).min(1), tenant: z.string(), at: z.date() }),
    keys: ["tenant"],
    run: ({ results, at }, job) =>
      isBroken ? job.giveUp("broken") : `${results} ${at.getTime()} ${job.keyValues.tenant}`,
  });
  // @ts-expect-error: An argument is missing.
  const incomplete = echo.map(["a"]).merge(report, { tenant: "t" });
  await assert.rejects(incomplete.enqueue(), /invalid input of the task report: at/);
  const first = await echo
    .map(["a", "b"])
    .merge(report, { tenant: "t", at: new Date(7) })
    .enqueue({ id: "whole" });
  const job = report.job(first.id);
  assert.equal((await job.progress()).pending, 2);
  await job.cancel();
  await assert.rejects(job.result(), { result: "cancelled" });
  await waitUntil(
    async () => (await echo.mapping("whole").progress()).state === "cancelled",
    "the members to be cancelled",
  );
  assert.equal((await queue.get()).counts.waiting, 0);
  await job.retry();
  assert.equal((await drain(app))[0]?.id, job.id);
  assert.equal((await first.logs()).at(-1)?.reason, "broken");
  isBroken = false;
  await job.retry();
  await drain(app);
  await assert.rejects(job.retry(), /is done, and only a dead letter/);
  assert.deepEqual([await job.result(), await echo.mapping("whole").result()], ["a,b 7 t", ["a", "b"]]);
});

test("a merge that was cancelled while it ran can be retried", async () => {
  const { app, echo } = withTasks();
  let runs = 0;
  const merge = app.task({
    name: "interrupted",
    async run(parts: string[]): Promise<string> {
      if (!runs++) await job.cancel();
      return `${parts}`;
    },
  });
  const job = await echo.map(["a", "b"]).merge(merge).enqueue();
  await drain(app);
  await assert.rejects(job.result(), { result: "cancelled" });
  await job.retry();
  await drain(app);
  assert.equal(await job.result(), "a,b");
});

test("a failure handler gets the job after its last attempt", async () => {
  const { app, name } = newApp();
  const [failures, lasts]: [Failure[], boolean[]] = [[], []];
  const onFailure = app.task({
    name: "alert",
    queue: `${name}-alerts`,
    run: (failure: Failure) => void failures.push(failure),
  });
  const run = (_: unknown, job: Job) => assert.fail(`boom ${lasts.push(job.isLastAttempt)}`);
  const { id } = await app.task({ name: "a", input, keys: ["tenant"], retries: 1, onFailure, run }).enqueue(page);
  await drain(app);
  const reason = "AssertionError: boom 2";
  assert.deepEqual(lasts, [false, true]);
  assert.deepEqual(failures, [
    {
      id,
      task: "a",
      queue: name,
      keys: { task: "a", tenant: "a" },
      reason,
      death: "attempts_exhausted",
      attempts: 2,
      input: page,
    },
  ]);
});

test("a snooze or give-up counts although the task catches it", async () => {
  const { app, queue } = newApp();
  const task = app.task({
    name: "a",
    async run(how: "snooze" | "giveUp", job) {
      try {
        job[how]("1h");
      } catch {
        return "swallowed";
      }
    },
  });
  const [snoozed, dead] = await task.enqueueMany(["snooze", "giveUp"]);
  await app.work({ untilEmpty: true });
  const { state, attempts } = await queue.getItem(snoozed!.id);
  assert.deepEqual([state, attempts], ["delayed", 0]);
  await assert.rejects(dead!.result(), /dead letter: 1h/);
});

test("a batch task gets the valid inputs of one key, and each job has its own outcome", async () => {
  const { app, queue } = newApp();
  const batches: string[] = [];
  app.use(async (_, next) => 10 * Number(await next()));
  const task = app.batchTask({
    name: "batch",
    input,
    batch: { size: 9, key: "tenant" },
    retries: 0,
    run(pages, jobs) {
      batches.push(pages.map(({ tenant, n }) => tenant + n).join());
      return pages.map(({ n }, at) => (n === 3 ? jobs[at]!.giveUp("three") : n === 2 ? new RangeError("two") : n));
    },
  });
  const jobs = await task.enqueueMany([..."baaa"].map((tenant, n) => ({ tenant, n })));
  await queue.enqueue({ key_values: { task: "batch", tenant: "a" }, data: { n: "invalid" } });
  assert.equal((await drain(app, { concurrency: 1 })).length, 3);
  assert.deepEqual(batches.sort(), ["a1,a2", "a1,a2,a3", "b0"]);
  const results = await Promise.all(jobs.map((job) => job.result().catch((error: NotDoneError) => error.reason)));
  assert.deepEqual(results satisfies (number | string)[], [0, 10, "RangeError: two", "three"]);
  assert.equal(await task(page), 10);
});

test("enqueueMany sends nothing if an input is invalid, and says which jobs a full queue has taken", async () => {
  const { app, queue } = newApp();
  const task = app.task({ name: "many", input: z.int() });
  await assert.rejects(task.enqueueMany([1, 1.5]), /invalid input/);
  await app.client.queues.create({ name: task.queue, max_items: 1 });
  const error = await task.enqueueMany([1, 2]).catch((error) => error);
  assert(error instanceof PartialEnqueueError);
  assert.deepEqual([(await queue.getItem(error.jobs[0]!.id)).data, error.jobs[1]], [1, undefined]);
  assert.match(error.message, /only 1 of 2 .*QUEUE_FULL/);
});

test("a row of the outbox is the job, and what would abort the transaction is refused", async () => {
  const { app, queue, name } = newApp();
  const task = app.task({
    name: "a",
    input,
    retries: 2,
    limits: [{ rate: 9, window: "1s", per: "tenant", cost: () => 4 }],
    run: ({ n }) => n,
  });
  const rows: string[][] = [];
  const transaction = { query: async (_: string, values: string[]) => rows.push(values) };
  await task.enqueueIn(transaction, page, { priority: 3 });
  for (const tenant of ["\0", "😀".slice(1)])
    await assert.rejects(task.enqueueIn(transaction, { tenant, n: 1 }), /surrogate pair/);
  await assert.rejects(task.enqueueIn(transaction, { tenant: "x".repeat(2 ** 20), n: 1 }), /the outbox takes/);
  await assert.rejects(task.enqueueIn({ ...transaction, totalCount: 1 } as never, page), /a pool/);
  assert.deepEqual(rows, [Object.values(await task.outboxRow(page, { priority: 3 }))]);
  const [key_values, data, options] = rows[0]!.slice(1).map((text) => JSON.parse(text));
  const { costs, priority, declared } = options;
  assert.deepEqual([rows[0]![0], key_values, costs, priority], [name, { task: "a", tenant: "a" }, { cost: 4 }, 3]);
  assert.deepEqual([declared.fields, declared.max_attempts], [["n", "tenant"], 3]);
  await app.apply();
  const job = await queue.enqueue({ key_values, data, ...options });
  await drain(app);
  assert.equal(await job.result(), 1);
});

test("a failure whose message ends within a character is recorded", async () => {
  const { app } = newApp();
  await app.task({ name: "cut", run: () => Promise.reject(new GiveUp("a😀".slice(0, 2))) }).enqueue();
  assert.equal((await drain(app))[0]?.reason, "a?");
});

test("a worker warns once of jobs that escape a limit", async () => {
  const { app, queue, warnings } = newApp();
  app.task({ name: "keyed", input, limits: [{ concurrency: 1, per: "tenant" }], run() {} });
  app.task({ name: "shared", limits: [{ concurrency: 1, name: "db" }], run() {} });
  await app.task({ name: "free", limits: [{ concurrency: 1, cost: () => 0 }], run() {} }).enqueue();
  for (const task of ["keyed", "keyed", "shared"]) await queue.enqueue({ key_values: { task }, data: page });
  await drain(app);
  assert.match(warnings.shift()!, /do not count 2 of the waiting jobs/);
  assert.deepEqual(warnings.map((line) => /has no (.*?),/.exec(line)?.[1]).sort(), ["cost in db", "key tenant"]);
});

test("a worker waits for its server", async (t) => {
  const [{ app, warnings }, stop] = [newApp(), new AbortController()];
  const task = app.task({ name: "late", run: () => stop.abort() });
  t.after(() => stop.abort());
  await task.enqueue();
  await server.kill();
  const working = app.work({ signal: stop.signal });
  await waitUntil(() => warnings.join().includes("cannot start"), "the warning");
  await server.restart();
  await working;
});

test("a request and its job are one trace, and polling has none", async (t) => {
  const exporter = new InMemorySpanExporter();
  trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }));
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  for (const part of [new UndiciInstrumentation(), trace, context, propagation]) t.after(() => part.disable());
  const [{ app }, stop, tracer] = [newApp(), new AbortController(), trace.getTracer("test")];
  const task = app.task({
    name: "a",
    run: (_, job) => (job.attempt === 1 ? job.retry("0s") : tracer.startSpan("inside").end()),
  });
  const working = app.work({ signal: stop.signal });
  const job = await tracer.startActiveSpan("web", (span) => task.enqueue().finally(() => span.end()));
  await job.result().finally(() => stop.abort());
  await working;
  await app.client.close();
  const spans = exporter.getFinishedSpans();
  const names = new Map(spans.map((span) => [span.spanContext().spanId, span.name]));
  const edges = new Set(spans.map((span) => `${names.get(span.parentSpanContext?.spanId ?? "") ?? ""}>${span.name}`));
  assert.deepEqual(edges, new Set([">web", "web>send a", "send a>POST", "send a>process a", "process a>inside"]));
  assert.deepEqual(
    spans
      .filter(({ name }) => name === "process a")
      .map(({ status, attributes }) => [status.code, attributes["messaging.operation.name"], attributes["error.type"]]),
    [
      [2, "process", "Retry"],
      [0, "process", undefined],
    ],
  );
});
