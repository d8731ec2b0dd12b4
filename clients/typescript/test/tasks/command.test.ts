// `willow-worker`, as real processes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";

import type { NewItem } from "../../src/index.js";
import { waitUntil } from "../../src/testing.js";
import { newApp, packageFolder, server } from "./setup.js";

/** Modules in here can import the package by its name. */
const dist = fileURLToPath(new URL("dist", packageFolder));

/** It is CommonJS, so it loads another copy of the package than the command. */
const tasks = `
const { App, GiveUp } = require("willow-client/tasks");
const app = (exports.app = new App({ queue: process.env.QUEUE, onShutdown: () => console.log("flushed") }));
const tasks = {
  pid: () => process.pid,
  spin(_, job) { job.progress("spinning"); for (;;); },
  crash: () => (console.log("about to", "crash"), process.exit(3)),
  fail() { throw new RangeError("boom"); },
  flood(_, job) {
    for (let line = 0; line < 300; line++) job.log(String(line).padStart(1000, "."));
    console.warn("last");
  },
  quit() { throw new GiveUp("never"); },
  async resume(_, job) {
    job.used({ tokens: 5 });
    if (job.checkpoint) return [job.attempt, job.checkpoint];
    await job.saveCheckpoint("saved");
    job.snooze("0s");
  },
  locked: (_, job) => (job.log("waits"), app.client.withLock({ gate: 1 }, { wait: "5m" }, () => "through")),
};
for (const [name, run] of Object.entries(tasks)) app.task({ name, run });
`;

const batches = `
const { App } = require("willow-client/tasks");
const app = (exports.app = new App({ queue: process.env.QUEUE }));
const run = (inputs, jobs) => inputs.map((n, at) => (jobs[at].used({ tokens: n }), n ? process.pid : new Error("zero")));
app.batchTask({ name: "pids", batch: { size: 2, wait: "10m" }, run });
`;

function start(t: TestContext, file: string, code: string, ...options: string[]) {
  const [{ queue, name }, cwd] = [newApp(), mkdtempSync(join(dist, "worker-"))];
  const save = (code: string) => {
    writeFileSync(join(cwd, "draft"), code);
    renameSync(join(cwd, "draft"), join(cwd, file));
  };
  save(code);
  const env = { ...process.env, WILLOW_SERVER: server.url, QUEUE: name };
  const worker = spawn(process.execPath, [join(dist, "src/command/main.js"), file, ...options], {
    cwd,
    env,
    detached: true,
  });
  let log = "";
  for (const stream of [worker.stdout, worker.stderr]) stream.on("data", (part) => (log += part));
  // The pipes close only when all child processes have ended, too.
  const closed = once(worker, "close").then(([code]) => code);
  t.after(() => (worker.kill("SIGKILL"), rmSync(cwd, { recursive: true })));
  const says = (pattern: RegExp) =>
    waitUntil(
      () => pattern.test(log) || (worker.stderr.closed && worker.stdout.closed && assert.fail(log)),
      `${pattern}`,
    );
  const add = (task: string, item: Partial<NewItem> = {}) =>
    queue.enqueue({ key_values: { task }, max_attempts: 1, ...item });
  const run = async (task: string, item?: Partial<NewItem>) => (await add(task, item)).result({ timeout: "2m" });
  return { worker, queue, closed, save, says, add, run };
}

test("a process that hangs or crashes is replaced, while another job goes on", async (t) => {
  const gate = await newApp().app.client.lock({ gate: 1 });
  t.after(() => gate.stop());
  const { worker, queue, closed, says, add, run } = start(
    t,
    "tasks.cjs",
    tasks,
    "--processes=2",
    "--kill-after=0s",
    "--grace=2m",
  );
  await says(/running pid, spin/);
  const locked = await add("locked");
  await says(/waits \(queue q\d+, key values {"task":"locked"}, attempt 1\)/);
  const first = await run("pid");
  assert.equal(await run("pid"), first);
  // On a machine that stalls, the time can be over before the job begins.
  await waitUntil(async () => {
    await assert.rejects(run("spin", { max_runtime_ms: 200 }), /timed out/);
    return (await run("pid")) !== first;
  }, "a new process");
  assert.throws(() => process.kill(first, 0), /ESRCH/);
  await says(/killed its process: timed out/);
  await assert.rejects(run("crash"), /exit code 3 during the job/);
  await assert.rejects(run("fail"), /RangeError: boom/);
  await says(/at .*fail.*tasks.cjs/);
  await assert.rejects(run("quit", { max_attempts: "unlimited" }), /dead letter: never/);
  const resumed = await add("resume", { costs: { tokens: 9 } });
  assert.deepEqual(await resumed.result(), [1, "saved"]);
  assert.deepEqual((await queue.finishedItems.get(resumed.item)).used, { tokens: 5 });

  // As Ctrl-C does, this signals the children, too.
  process.kill(-worker.pid!, "SIGINT");
  await says(/stopping/);
  await gate.release();
  assert.deepEqual([await locked.result(), await closed], ["through", 0]);
  await says(/(flushed.*){3}/s);
});

test(
  "the parent renews the lease of a job that blocks, and the job does not outlive it",
  { timeout: 240_000 },
  async (t) => {
    const { worker, queue, closed, says, add } = start(t, "tasks.cjs", tasks, "--processes=1", "--task=spin");
    await says(/running spin from/);
    const { item } = await add("spin");
    await waitUntil(async () => (await queue.getItem(item)).progress === "spinning", "a heartbeat");
    worker.kill("SIGKILL");
    await closed;
  },
);

test("it reloads TypeScript, also after a mistake", async (t) => {
  const version = (n: number) => `
    import { App } from "willow-client/tasks";
    export const app = new App({ queue: process.env.QUEUE });
    app.task({ name: "version", run: (): number => ${n} });`;
  const { worker, closed, save, says, run } = start(t, "tasks.ts", version(1), "--reload");
  await says(/running version/);
  assert.equal(await run("version"), 1);
  save("const (");
  await says(/cannot load tasks.ts.*waiting for a change/s);
  save(version(2));
  assert.equal(await run("version"), 2);
  worker.kill();
  assert.equal(await closed, 0);
});

test("a process runs batches, and is replaced after its jobs", async (t) => {
  const { queue, says, run } = start(t, "tasks.cjs", batches, "--processes=1", "--max-jobs=4", "--name=w1");
  await says(/running pids/);
  const pair = (...all: number[]) =>
    Promise.all(all.map((data) => run("pids", { data, costs: { tokens: 9 } }).catch((error) => error.reason)));
  const [pid, failure] = await pair(1, 0);
  assert.deepEqual([failure, await pair(2, 3)], ["Error: zero", [pid, pid]]);
  assert.notEqual((await pair(4, 5))[0], pid);
  assert.throws(() => process.kill(pid, 0), /ESRCH/);
  for (const { id } of await queue.jobs.find('@state = "done"').all()) {
    const { data, used } = await queue.finishedItems.get(id);
    assert.deepEqual(used, { tokens: data });
  }
});

test("a job that outlasts the grace period is released, and --apply starts no worker", async (t) => {
  const code = `${tasks}; app.task({ name: "stuck", run: () => (console.log("began"), new Promise(() => {})) });`;
  const { worker, queue, closed, says, add } = start(t, "tasks.cjs", code, "--grace=0s");
  await says(/running pid/);
  const { item } = await add("stuck");
  await says(/began/);
  worker.kill();
  const [status, { state, attempts }] = [await closed, await queue.getItem(item)];
  assert.deepEqual([status, state, attempts], [0, "waiting", 0]);
  const applied = start(t, "tasks.cjs", tasks, "--apply");
  assert.equal(await applied.closed, 0);
  await applied.queue.get();
});

test("mistakes end it with their cure", async (t) => {
  for (const [code, option, message] of [
    ["", "--quiet", /exports no App; write/],
    [tasks, "--grace=5", /--grace: 5 is not a duration/],
    [tasks, "--max-memory=1GiB", /add --processes/],
    [tasks, "--task=pdi", /no task to run has the name pdi; choose from: pid/],
    [`${tasks}; if (process.send) process.exit(4)`, "--processes=1", /exit code 4 while it loaded/],
  ] as const) {
    const { closed, says } = start(t, "tasks.cjs", code, option);
    assert.equal(await closed, 1);
    await says(message);
  }
});

test("the logs of a child process survive its crash, and keep their end in a flood", async (t) => {
  const { queue, add } = start(t, "tasks.cjs", tasks, "--processes=1", "--keep-logs=all");
  await waitUntil(() => queue.get().then(Boolean, () => false), "the queue");
  const logsOf = async (task: string) => {
    const added = await add(task);
    await added.result({ timeout: "2m" }).catch(() => {});
    return (await queue.jobs.logs(added.item)).attempts[0]!.logs!;
  };
  assert.match(await logsOf("crash"), /^\S+ INFO about to crash\n$/);
  const [, omitted, tail] = /^… (\d+) bytes omitted …\n(.*\.299\n\S+ WARN last\n)$/s.exec(await logsOf("flood"))!;
  assert.equal(Number(omitted) + tail!.length, 300 * 1031 + 35);
});
