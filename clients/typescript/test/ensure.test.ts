// Programs that create what they need whenever they start.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { any, type RefusedError, Willow } from "../src/index.js";
import { Server } from "../src/testing.js";
import type { CreateRuleRequest, Rule } from "../src/common/types.js";

let server: Server;
let willow: Willow;
before(async () => {
  server = await Server.start();
  willow = new Willow(server.url);
});
after(() => server.stop());

const exists = (error: RefusedError) => error.code === "ALREADY_EXISTS";

test("a queue is created once, and then changed", async () => {
  const labels = { team: "shop", size: { u64: 4 }, share: { f64: 2 }, part: 0.5 };
  const request = { name: "mails", max_items: 10, key_values: labels, defaults: { max_attempts: 3 } };
  const first = await willow.queues.ensure(request);
  assert.equal(first.max_items, 10);
  const second = await willow.queues.ensure({ ...request, max_items: 20, defaults: { priority: 7 } });
  assert.equal(second.id, first.id);
  assert.equal(second.max_items, 20);
  assert.deepEqual([second.defaults.max_attempts, second.defaults.priority], [3, 7]);
  const third = await willow.queues.ensure({ name: "mails" });
  assert.deepEqual([third.max_items, third.revision], [20, second.revision]);
  await assert.rejects(willow.queues.ensure({ name: "mails", key_values: { team: "web" } }), exists);
});

test("a rule is created once, and then changed", async () => {
  const rule = { name: "jobs", key_values: { host: any }, limit: 1 };
  const first = await willow.rules.ensure({ ...rule, mode: "shadow", per_ms: 60_000 });
  const second = await willow.rules.ensure({ ...rule, limit: 2 });
  assert.deepEqual([second.id, second.limit, second.mode, second.per_ms], [first.id, 2, "shadow", 60_000]);
  const renamed = await willow.rules.ensure({ ...rule, name: "host-jobs", per_ms: 60_000 });
  assert.deepEqual([renamed.id, renamed.name], [first.id, "host-jobs"]);
  await assert.rejects(willow.rules.ensure({ name: "host-jobs", key_values: { gpu: any }, limit: 1 }), exists);
});

test("each field of a rule changes alone", async () => {
  type Step = Partial<CreateRuleRequest>;
  const fields = ["id", "name", "limit", "per_ms", "each", "time_zone", "mode"] as const;
  const settings = (rule: Step | Rule) => fields.map((field) => (rule as Rule)[field]);
  const windows: Step[] = [{}, { per_ms: 60_000 }, { each: "day" }, { each: "day", time_zone: "Asia/Tokyo" }];
  for (const [number, window] of windows.entries()) {
    const steps: Step[] = [{ limit: 2 }, { limit: "unlimited" }, { limit: 0 }, { name: `renamed-${number}` }];
    steps.push({ mode: "shadow" }, { mode: "enforce" });
    if (window.each) steps.push({ time_zone: "Europe/Berlin" }, { each: "month" }, { time_zone: "UTC" });
    else steps.push({ per_ms: 1000 });
    const request: CreateRuleRequest = { name: `alone-${number}`, key_values: { number }, limit: 1, ...window };
    let before = await willow.rules.ensure(request);
    for (const step of steps) {
      const after = await willow.rules.ensure(Object.assign(request, step));
      assert.deepEqual(settings(after), settings({ ...before, ...step }));
      before = after;
    }
  }
});

test("a rate limit and a concurrency limit coexist", async () => {
  const key_values = { tenant: any };
  for (let start = 0; start < 2; start++) {
    await willow.rules.ensure({ name: "tokens", key_values, limit: 60_000, per_ms: 60_000 });
    await willow.rules.ensure({ name: "at-once", key_values, limit: 3 });
  }
  const [tokens, atOnce] = [await willow.rules.get("tokens"), await willow.rules.get("at-once")];
  assert.deepEqual([tokens.limit, tokens.per_ms, atOnce.limit, atOnce.per_ms], [60_000, 60_000, 3, undefined]);
});

test("many programs may start at the same time", async () => {
  const rules = Array.from({ length: 8 }, (_, limit) =>
    willow.rules.ensure({ name: "many", key_values: { many: any }, limit }),
  );
  assert.equal(new Set((await Promise.all(rules)).map(({ id }) => id)).size, 1);
});

test("a rename is reported", async () => {
  const warnings: string[] = [];
  const { rules } = new Willow(server.url, { warn: (message) => warnings.push(message) });
  const rule = { key_values: { renamed: any }, limit: 2 };
  await rules.ensure({ ...rule, name: "a", limit: "unlimited", mode: "shadow" });
  await rules.ensure({ ...rule, name: "b" });
  await rules.ensure({ ...rule, name: "c", mode: "shadow" });
  await rules.ensure({ ...rule, name: "d", mode: "enforce" });
  await rules.ensure({ ...rule, name: "e" });
  const renamed = (from: string, to: string) =>
    `ensure renamed the rule "${from}" to "${to}", because it has the same key values and window`;
  const shadow = 'it stays a shadow rule and enforces nothing: pass mode: "enforce" to change this';
  assert.deepEqual(warnings, [
    `${renamed("a", "b")}; its limit changed from unlimited to 2; ${shadow}`,
    renamed("b", "c"),
    renamed("c", "d"),
    renamed("d", "e"),
  ]);
});

test("there is no warning without a rename", async () => {
  const warnings: string[] = [];
  const { rules } = new Willow(server.url, { warn: (message) => warnings.push(message) });
  const key_values = { quiet: any };
  for (const limit of [1, 1, 2]) await rules.ensure({ name: "quiet", key_values, limit });
  await rules.ensure({ name: "trial", key_values, limit: 3, mode: "shadow" });
  await rules.ensure({ name: "trial", key_values, limit: 4 });
  const [quiet, trial] = [await rules.get("quiet"), await rules.get("trial")];
  assert.deepEqual([quiet.limit, quiet.mode, trial.limit, trial.mode], [2, "enforce", 4, "shadow"]);
  assert.deepEqual(warnings, []);
});
