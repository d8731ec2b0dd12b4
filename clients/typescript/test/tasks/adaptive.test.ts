// Adaptive and paced limits of tasks.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Down, Overloaded, signalFrom, type TaskSettings } from "../../src/tasks/index.js";
import { packError, unpackError } from "../../src/tasks/messages.js";
import { newApp } from "./setup.js";

test("a declaration has the new settings only if they are used", async () => {
  const { app } = newApp();
  const limits: TaskSettings["limits"] = [
    { concurrency: 5, adaptive: false },
    { rate: 60, window: "1m", adaptive: true, burst: 3 },
    { rate: 600, window: "1h", pace: true },
  ];
  app.task({ name: "call", limits, run() {} });
  assert.deepEqual(JSON.parse(JSON.stringify((await app.declaration()).tasks![0]!.limits)), [
    { limit: 5, per: [] },
    { limit: 60, per_ms: 60_000, per: [], adaptive: true, burst: 3 },
    { limit: 600, per_ms: 3_600_000, per: [], pace: true },
  ]);
});

test("settings that contradict each other are refused", () => {
  const { app } = newApp();
  const declare = (limit: any) => app.task({ name: crypto.randomUUID(), limits: [limit], run() {} });
  const rate = { rate: 60, window: "1m", name: "shared" };
  assert.throws(() => declare({ concurrency: 5, pace: true }), /no window to pace/);
  assert.throws(() => declare({ ...rate, burst: 0 }), /burst: 0 is not valid/);
  assert.throws(() => declare({ ...rate, burst: 2, pace: false }), /implies pace/);
  declare({ ...rate, pace: true });
  declare({ ...rate, burst: 1 });
  assert.throws(() => declare({ ...rate, adaptive: true }), /as 60 \(paced, burst 1\) and as 60 \(adaptive\)/);
});

test("a signal lowers the limit that it names, even if the task catches it", async () => {
  const { app, queue, infos } = newApp();
  const limits = [{ concurrency: 8, adaptive: true, name: "partner" }, { concurrency: 6, adaptive: true }];
  const task = app.task({
    name: "signals",
    limits,
    run(_, job) {
      job.reportSignal(signalFrom({ status: 200 }));
      const signal = signalFrom({ status: 429, headers: { "Retry-After": "3600" } }, { limit: "partner" });
      assert.throws(() => job.reportSignal(signal), Overloaded);
    },
  });
  const job = await task.enqueue();
  await app.work({ untilEmpty: true });
  const { state, attempts } = await queue.getItem(job.id);
  assert.deepEqual([state, attempts], ["delayed", 0]);
  const adapted = (await app.client.buckets.find().all()).filter(({ adaptive }) => adaptive);
  assert.deepEqual(adapted.map(({ limit }) => limit), [8]);
  assert.match(infos.join("\n"), /snoozed for 3600000 ms: the downstream service is overloaded/);
});

test("a job with an estimate of 0 waits when the budget is spent", async () => {
  const { app, queue, warnings } = newApp();
  const limits: TaskSettings["limits"] = [{ rate: 1000, window: "1h", unit: "tokens", cost: () => 0 }];
  const task = app.task({ name: "estimates", limits, run: (_, job) => job.used(2000) });
  const states = [];
  for (let round = 0; round < 2; round++) {
    const job = await task.enqueue();
    await app.work({ untilEmpty: true });
    states.push((await queue.jobs.get(job.id)).state);
  }
  assert.deepEqual([states, warnings], [["done", "waiting"], []]);
});

test("a signal survives the way from a child process", () => {
  for (const signal of [new Overloaded(), new Down("5s", { limit: "partner" })])
    assert.deepEqual(unpackError(structuredClone(packError(signal))), signal);
});
