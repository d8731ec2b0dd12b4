// Limits and schedules in code, and what operators do to them.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Schedules } from "../../src/calls/extensions.js";
import type { TaskSettings } from "../../src/tasks/index.js";
import { newApp, vectors } from "./setup.js";

const { client } = newApp().app;

/** Starts a version of a program, and returns its log. */
async function deploy(queue: string, settings: Partial<TaskSettings>): Promise<string> {
  const { app, infos, warnings } = newApp({ queue });
  app.task({ name: "t", ...settings, run(_: any) {} });
  await app.apply();
  return [...infos, ...warnings.map((line) => `warning: ${line}`)].join("\n");
}

test("rules and schedules are those of the other languages", async () => {
  for (const {
    queue,
    task,
    limit: { limit, window_ms, cost, ...scope },
    rule,
  } of vectors.rules) {
    const kind = window_ms ? { rate: limit, window: `${window_ms}ms` } : { concurrency: limit };
    await deploy(queue, { name: task, limits: [{ ...scope, ...kind, cost: cost && (() => 1) }] });
    const { name, key_values, unit } = await client.rules.get(rule.name);
    assert.deepEqual({ name, key_values, unit }, { unit: undefined, ...rule });
  }
  for (const { task, cron, time_zone, key_values } of vectors.schedules) {
    await deploy("tasks", { name: task, schedule: { cron, timeZone: time_zone } });
    assert.deepEqual(
      (await client.queue("tasks").schedules.find().all()).map((found) => found.key_values),
      [key_values],
    );
  }
});

test("a limit follows the code until an operator changes it", async () => {
  const limit = (concurrency: number) => deploy("a", { limits: [{ concurrency }] });
  const together = async (n: number) => (await Promise.all([limit(n), limit(n), limit(n)])).join("");
  assert.equal(await together(3), "created the rule a.t.concurrency.default-3");
  assert.equal(await together(4), "changed the limit of the rule a.t.concurrency.default-4 from 3 to 4");
  assert.match(await deploy("a", {}), /^warning: the code no longer declares the rule a.t.concurrency.default-4/);
  const { id } = await client.rules.get("a.t.concurrency.default-4");
  for (const change of [{ limit: 9 }, { mode: "shadow" as const }, { per_ms: 1000 }, { name: "mine" }]) {
    const { revision } = await client.rules.update(id, { limit: 4, mode: "enforce", per_ms: 0, ...change });
    assert.match(await limit(5), /^warning: an operator has set the rule \S+ to [49].* declares 5/);
    assert.equal((await client.rules.get(id)).revision, revision);
  }
  await client.rules.update(id, { name: "a.t.concurrency.default-4", limit: 9, mode: "enforce" });
  assert.match(await limit(9), /^renamed .*default-9$/);
});

test("a named limit is shared by the tasks that declare it", async () => {
  const { app, queue } = newApp();
  for (const name of "abc")
    await app.task({ name, limits: name === "c" ? [] : [{ concurrency: 1, name: "db" }], run() {} }).enqueue();
  await app.apply();
  assert.deepEqual(
    (await queue.dequeue({ max_items: 3 })).items.map((item) => item.key_values.task),
    ["a", "c"],
  );
  assert.throws(() => app.task({ name: "d", limits: [{ concurrency: 2, name: "db" }] }), /as 1 and as 2/);
  const tokens = { rate: 9, window: "1s", name: "db", cost: () => 5 } as const;
  assert.throws(() => app.task({ name: "d", limits: [{ concurrency: 1, name: "db" }, tokens] }), /its own unit/);
});

test("a schedule follows the code, and keeps what an operator has done", async () => {
  const { schedules } = client.queue("b");
  const states = async () => (await schedules.find().all()).map(({ cron, paused }) => `${cron} ${paused}`);
  const first = { schedule: "0 3 * * *", retries: 1, timeout: "1m", backoff: { initial: "2s" } } as const;
  assert.match(await deploy("b", first), /^created the schedule/);
  await schedules.pause({ key_values: { task: "t", schedule: "0 3 * * *" } });
  assert.equal(await deploy("b", first), "");
  assert.match(await deploy("b", { ...first, retries: 2 }), /^changed the schedule.*: max_attempts from 2 to 3$/);
  await Promise.all([1, 2, 3].map(() => deploy("b", { schedule: "0 4 * * *" })));
  assert.deepEqual(await states(), ["0 4 * * * true"]);
  await schedules.set({ item: { key_values: { task: "t", schedule: "0 4 * * *" } }, cron: ["0 9 * * *"] });
  assert.match(await deploy("b", first), /^warning: .*"0 9 \* \* \* UTC".*"0 3 \* \* \*"/);
  assert.match(await deploy("b", {}), /^warning: .*no longer declares/);
  assert.deepEqual(await states(), ["0 9 * * * true"]);
  assert.match(await deploy("b", { schedule: "0 9 * * *" }), /^changed the schedule/);
});

test("two versions that start together leave one schedule", async (t) => {
  const { schedules } = client.queue("c");
  const setSecond: Schedules["set"] = async (request) => {
    await deploy("c", { schedule: "0 3 * * *" });
    return schedules.set(request);
  };
  const { mock } = t.mock.method(Schedules.prototype, "set", setSecond, { times: 1 });
  await deploy("c", { schedule: "0 4 * * *" });
  assert.deepEqual([mock.callCount(), (await schedules.find().all()).length], [1, 1]);
});

test("the spelling of a schedule is not taken for a change by an operator", async () => {
  const schedule = { cron: " 0  3 * * mon", timeZone: "europe/berlin" };
  await deploy("d", { schedule });
  assert.equal(await deploy("d", { schedule }), "");
});

test("a worker names what a renamed task has left", async () => {
  await deploy("e", { name: "old", schedule: "0 3 * * *", limits: [{ name: "llm", rate: 5, window: "1m" }] });
  const log = await deploy("e", { limits: [{ name: "llm", rate: 5, window: "1s" }] });
  assert.match(log, /the task old, which this app does not have.*no longer declares the rule e.llm.rate-60000ms/s);
});

test("different limits never become one rule", async () => {
  const limit = (name?: string) => ({ concurrency: 1, unit: "u", name });
  await assert.rejects(deploy("f", { limits: [limit("a"), limit("b")] }), /the same rule/);
  await assert.rejects(deploy("f", { limits: [limit(), limit("t")] }), /the same rule/);
  await assert.rejects(deploy("f", { limits: [{ concurrency: 1, unit: "weight" }] }), /reserved/);
  await deploy("f", { limits: [limit()] });
  await assert.rejects(deploy("f", { limits: [limit("t")] }), /other key values/);
});

test("a paused schedule survives if another version deletes it meanwhile", async (t) => {
  const { schedules } = client.queue("g");
  await deploy("g", { schedule: "0 3 * * *" });
  await schedules.pause({ key_values: { task: "t", schedule: "0 3 * * *" } });
  const pauseTooLate: Schedules["pause"] = async (request) => {
    for (const { key_values } of await schedules.find().all()) await schedules.delete({ key_values });
    return schedules.pause(request);
  };
  t.mock.method(Schedules.prototype, "pause", pauseTooLate, { times: 1 });
  await deploy("g", { schedule: "0 4 * * *" });
  const states = (await schedules.find().all()).map(({ cron, paused }) => `${cron} ${paused}`);
  assert.deepEqual(states, ["0 4 * * * true"]);
});
