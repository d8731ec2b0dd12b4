// The logs of attempts, and the records of jobs.

import assert from "node:assert/strict";
import { Console } from "node:console";
import { Writable } from "node:stream";
import { afterEach, beforeEach, mock, test } from "node:test";
import { stripVTControlCharacters } from "node:util";

import { type Item, type Queue, Release, Willow, within } from "../../src/index.js";
import type { FindOptions } from "../../src/tasks/index.js";
import { gate, problem, Relay, type Reply, upTo } from "../relay.js";
import { newApp, server } from "./setup.js";

const willow = new Willow(server.url, { warn() {} });

let name: string;
let queue: Queue;
let printed: string[];
beforeEach(async () => {
  printed = [];
  for (const stream of [process.stdout, process.stderr]) {
    const write = stream.write.bind(stream);
    // The test runner sends its reports as bytes.
    mock.method(stream, "write", (chunk: string | Uint8Array) => (typeof chunk === "string" ? !!printed.push(stripVTControlCharacters(chunk)) : write(chunk)));
  }
  ({ name, queue } = newApp());
  await willow.queues.create({ name, max_dead_letters: 1, defaults: { lease_ms: 3_600_000 } });
});
afterEach(() => mock.restoreAll());

const add = async (data: string | number) => (await queue.enqueue({ key_values: { data }, data, max_attempts: 1 })).item;
const attemptOf = async (id: string) => (await queue.jobs.logs(id)).attempts[0]!;
const logsOf = async (id: string) => (await attemptOf(id)).logs?.replace(/^\d{4}-\S+Z /gm, "");

function logAndEnd({ data }: Item): void {
  console.log("page %s", data, { of: 2 });
  if (data === "bad") throw new Error("no page");
}

for (const [keepLogs, kept] of [[undefined, ["bad"]], ["all", ["bad", "good"]], ["none", []]] as const) {
  test(`keepLogs ${keepLogs} keeps the logs of [${kept}], and the console still prints`, async () => {
    const [ids, log] = [{ bad: await add("bad"), good: await add("good") }, console.log];
    await willow.worker(name, logAndEnd, { keepLogs }).runUntilEmpty();
    for (const [data, id] of Object.entries(ids))
      assert.equal(await logsOf(id), kept.some((one) => one === data) ? `INFO page ${data} { of: 2 }\n` : undefined);
    assert.deepEqual(printed, ["page bad { of: 2 }\n", "page good { of: 2 }\n"]);
    assert.equal(console.log, log);
    assert.equal((await queue.jobs.get(ids.bad)).error, "Error");
  });
}

test("a console that redacts or drops lines does so in the logs, too", async (t) => {
  const [id, log] = [await add("bad"), console.log];
  t.mock.method(console, "log", (text: string) => text.includes("card") || log(text.replace("hunter2", "***")));
  const work = () => ["card 4111", "password hunter2"].forEach((text) => console.log(text));
  await willow.worker(name, work, { keepLogs: "all" }).runUntilEmpty();
  assert.deepEqual([await logsOf(id), printed], ["INFO password ***\n", ["password ***\n"]]);
});

test("a console with a stream that redacts does so in the logs, too", async (t) => {
  const write = (chunk: Buffer, _: unknown, done: () => void) => (process.stdout.write(`${chunk}`.replace("hunter2", "***")), done());
  const [original, { log }] = [console, console];
  t.after(() => void (globalThis.console = Object.assign(original, { log })));
  const replacements = [
    () => (globalThis.console = new Console(new Writable({ write }))),
    () => (globalThis.console = Object.assign(original, { log: new Console(new Writable({ write })).log })),
  ];
  for (const replace of replacements) {
    const id = await add("bad");
    replace();
    await willow.worker(name, () => console.log("password hunter2"), { keepLogs: "all" }).runUntilEmpty();
    assert.equal(await logsOf(id), "INFO password ***\n");
  }
});

test("an unknown keepLogs is refused", () => {
  assert.throws(() => willow.worker(name, logAndEnd, { keepLogs: true as never }), /give "failed", "all" or "none"/);
});

test("concurrent attempts have their own logs", async () => {
  const [ids, all] = [await Promise.all(upTo(3).map(add)), gate()];
  let started = 0;
  const work = async (item: Item) => {
    item.log(`${item.data}`);
    if (++started === 3) all.open();
    await all.opened;
    await within(item, () => new Promise((resolve) => setImmediate(() => resolve(console.error(item.data)))));
  };
  await willow.worker(name, work, { concurrency: 3, keepLogs: "all" }).runUntilEmpty();
  assert.deepEqual(await Promise.all(ids.map(logsOf)), upTo(3).map((n) => `INFO ${n}\nERROR ${n}\n`));
});

test("long logs keep their end as text", async () => {
  const ids = await Promise.all(["", "x", "xx"].map(add));
  const work = ({ data }: Item) => {
    for (const _ of upTo(5)) console.log("€".repeat(30_000));
    console.log(`\0\ud800${data}`);
  };
  await willow.worker(name, work, { keepLogs: "all" }).runUntilEmpty();
  for (const [padding, id] of ids.entries()) {
    const [, omitted, tail] = /^… (\d+) bytes omitted …\n(€+\n.* \0\ufffdx*\n)$/.exec((await attemptOf(id)).logs!)!;
    assert.equal(Number(omitted) + Buffer.byteLength(tail!), 6 * 31 + 5 * 90_000 + 4 + padding);
    assert(Buffer.byteLength(tail!) > 65_400);
  }
});

test("the items of a batch share its logs", async () => {
  const ids = await Promise.all(upTo(4).map(add));
  const work = (items: Item[]) => (console.log("x".repeat(20_000)), items.map(({ data }) => data && new Error()));
  await willow.workBatches(name, work, { size: 4 }).runUntilEmpty();
  const sizes = (await Promise.all(ids.map(logsOf))).map((logs = "") => Math.round(logs.length / 1024));
  assert.deepEqual(sizes, [0, 16, 16, 16]);
});

test("a release has no logs", async () => {
  const [id, outcomes] = [await add(1), [undefined, new Release()]];
  await willow.worker(name, () => (console.log(outcomes.length), outcomes.pop()), { keepLogs: "all" }).runUntilEmpty();
  assert.equal(await logsOf(id), "INFO 1\n");
});

const refusals: Record<string, Reply> = {
  "an older server": problem(400, "INVALID_FIELD", { field: "items[0].logs" }),
  "a proxy": { status: 413, text: "too large" },
  "a firewall": { status: 403, text: "forbidden" },
};
for (const [who, refusal] of Object.entries(refusals)) {
  test(`logs that ${who} refuses cost nothing else`, async (t) => {
    const relay = await new Relay(server.url).start();
    t.after(() => relay.stop());
    relay.handle = ({ body }, pass) => (body.items?.some((end: object) => "logs" in end) ? refusal : pass());
    const [good, bad] = [await add(0), await add(1)];
    const work = (items: Item[]) => (console.log("working"), items.map(({ data }) => (data ? new RangeError() : "kept")));
    await new Willow(relay.url, { warn() {} }).workBatches(name, work, { size: 2, keepLogs: "all" }).runUntilEmpty();
    assert.equal(await queue.result(good, { timeout: 0 }), "kept");
    const { logs, traceback } = await attemptOf(bad);
    assert.deepEqual([logs, traceback?.split("\n")[0]], [undefined, "RangeError"]);
  });
}

function declare() {
  const { app } = newApp({ queue: name, logger: undefined });
  const send = app.task({
    name: "send",
    keys: ["tenant"],
    retries: 0,
    run({ tenant }: { tenant: string }, job) {
      job.log(`sending to ${tenant}`);
      if (tenant === "bad") throw new RangeError("no route");
    },
  });
  const enqueue = async (tenant: string) => (await send.enqueue({ tenant })).id;
  return { app, send, enqueue, other: app.task({ name: "other", run() {} }) };
}

test("handles outlast thousands of other jobs", async (t) => {
  t.mock.method(console, "warn", () => {});
  const { app, send, enqueue, other } = declare();
  const [done, cancelled, archived] = [await enqueue("acme"), await enqueue("acme"), await enqueue("bad"), await enqueue("bad")];
  await send.job(cancelled).cancel();
  await app.work({ untilEmpty: true, concurrency: 1, keepLogs: "all", logJobs: true });
  for (const _ of upTo(5)) await queue.enqueueBatch({ items: upTo(1000).map(() => ({ key_values: { task: "filler" } })) });
  await willow.workBatches(name, () => {}, { size: 250 }).runUntilEmpty();
  assert((await queue.jobs.get(archived)).archived);
  const states = await Promise.all([done, cancelled, archived].map((id) => send.job(id).status()));
  assert.deepEqual(states.map(({ result }) => result), ["done", "cancelled", "dead"]);
  assert.equal((await send.job(done).result({ timeout: "0s" })) ?? undefined, undefined);
  await assert.rejects(send.job(archived).result({ timeout: "0s" }), /RangeError: no route/);
  assert.match((await send.job(done).logs())[0]!.logs!, /^\S+ INFO sending to acme\n$/);
  assert.match((await send.job(archived).logs())[0]!.logs!, /^\S+ INFO sending to bad\n$/);
  await assert.rejects(other.job(archived).logs(), { code: "ITEM_NOT_FOUND" });
  await assert.rejects(other.job(done).status(), { code: "ITEM_NOT_FOUND" });
});

test("find selects by keys, state and time, and stats counts", async (t) => {
  t.mock.method(console, "warn", () => {});
  const { app, send, enqueue, other } = declare();
  const [done, dead] = [await enqueue("acme"), await enqueue("bad"), await other.enqueue()];
  await app.work({ untilEmpty: true });
  const [waiting, tomorrow] = [await enqueue("acme"), new Date(Date.now() + 86_400_000)];
  const finds = async (options: FindOptions, ...ids: string[]) =>
    assert.deepEqual((await send.find(options).all()).map(({ id }) => id).sort(), ids.sort());
  await finds({ since: "1h", until: tomorrow }, done, dead, waiting);
  await finds({ keys: { tenant: "acme" } }, done, waiting);
  await finds({ state: ["done", "dead"] }, done, dead);
  await finds({ until: "1h" });
  await finds({ since: tomorrow });
  assert.throws(() => send.find({ keys: { tenant: undefined as never } }), /the key tenant is undefined/);
  const { totals } = await queue.stats({ query: 'task = "send"' });
  assert.deepEqual([totals.completed, totals.failed], [1, 1]);
});
