// Runs the examples that people read.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { Willow } from "../src/index.js";
import { Cluster, waitUntil } from "../src/testing.js";

const packageFolder = new URL("../../", import.meta.url);
const folder = new URL("dist/examples/", packageFolder);
const pipeline = new URL("../../examples/llm-pipeline/", packageFolder);

/** It compiles only if the wrong arguments do not. */
const submit = `
import { drain } from "willow-client/tasks/testing";
import { app, submit, summarize } from "./pipeline.js";

// @ts-expect-error
() => summarize.enqueue({ tenant: "a", text: 7 });
// @ts-expect-error
() => summarize.map([{ text: "no tenant" }]);
// @ts-expect-error
async (): Promise<number[]> => (await submit("a", "doc", [])).result();

const reports = await Promise.all(["a", "b"].map((tenant) => submit(tenant, "doc", [..."0123456789"].map((n) => tenant + n))));
await drain(app);
for (const report of reports) console.log((await report.result()).join());
`;

let cluster: Cluster;
before(async () => {
  const readme = readFileSync(new URL("README.md", packageFolder), "utf8");
  const blocks = [...readme.matchAll(/```ts\n(.*?)```/gs)].map(([, code]) => code);
  const program = [
    'const deploy = async (token: number, signal: AbortSignal) => console.log("deploying", token > 0, signal.aborted);',
    'const sendMail = async (subject: string, _: AbortSignal) => (console.log("mail:", subject), process.kill(process.pid, "SIGTERM"));',
    ...blocks,
  ];
  mkdirSync(folder, { recursive: true });
  writeFileSync(
    new URL("readme.ts", folder),
    program.join("\n").replace('"http://127.0.0.1:7070"', "process.env.WILLOW_SERVER!"),
  );
  writeFileSync(new URL("worker.ts", folder), readFileSync(new URL("../../examples/worker/worker.ts", packageFolder)));
  for (const name of ["pipeline.ts", "provider.ts"])
    writeFileSync(new URL(name, folder), readFileSync(new URL(name, pipeline)));
  writeFileSync(new URL("submit.ts", folder), submit);
  const manual = readFileSync(new URL("TASKS.md", packageFolder), "utf8");
  // A worker runs before each wait for a result.
  const tasks = [...manual.matchAll(/```ts\n(.*?)```/gs)].map(([, code]) => code).join("\n");
  writeFileSync(new URL("tasks.ts", folder), tasks.replaceAll("console.log(await", "await drain(app);\n$&"));
  const [tsc, options] = [
    "node_modules/typescript/bin/tsc",
    ["--strict", "--skipLibCheck", "--target", "es2022", "--module", "nodenext"],
  ];
  const files = ["readme", "worker", "submit", "tasks"].map((name) => `dist/examples/${name}.ts`);
  execFileSync(process.execPath, [tsc, ...options, "--types", "node", ...files], {
    stdio: "inherit",
    cwd: fileURLToPath(packageFolder),
  });
  cluster = await Cluster.start();
});
after(() => cluster.stop());

/** Starts a compiled example. Returns what it says, when it has ended. */
function start(name: string, variables = {}) {
  const environment = { ...process.env, ...variables, WILLOW_SERVER: cluster.urls };
  const program = spawn(process.execPath, [fileURLToPath(new URL(name, folder))], {
    env: environment,
    stdio: ["ignore", "pipe", "inherit"],
  });
  let said = "";
  program.stdout.on("data", (part) => (said += part));
  const ended = new Promise<string[]>((resolve, reject) => {
    program.on("close", (code) =>
      code === 0 ? resolve(said.trim().split("\n")) : reject(new Error(`${name} ended with ${code}: ${said}`)),
    );
  });
  return { program, ended };
}

test("the README is a program", async () => {
  const said = await start("readme.js").ended;
  // Two workers work at the same time.
  const kinds = said.splice(4, 2).sort();
  assert.deepEqual(kinds, ["invoice 1", "report 2"]);
  assert.deepEqual(said, [
    "deploying true false",
    "held by ci-7",
    "QUEUE_NOT_FOUND",
    "mail: Your build has failed",
    "built shop:3f2a91c",
    "page 0 ONE",
    "page 1 TWO",
    "denied by gpu-jobs",
    "99 requests left",
  ]);
});

test("TASKS.md is a program", async () => {
  const variables = { WILLOW_PUSH_SECRET: `whsec_${btoa("a".repeat(32))}` };
  const numbers = (await start("tasks.js", variables).ended).filter((line) => /^\d+$/.test(line));
  assert.deepEqual(numbers, ["2", "4"]);
});

test("the LLM pipeline has at most 30 lines, and survives a hung call and a 429", async (t) => {
  assert(readFileSync(new URL("pipeline.ts", pipeline), "utf8").trimEnd().split("\n").length <= 30);
  const options = ["-B", "mock_llm.py", "--unlucky-tenant=a", "--fault-every=5"];
  const llm = spawn("python3", options, { cwd: pipeline, stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => llm.kill());
  const url = String(await once(llm.stdout, "data", { signal: AbortSignal.timeout(120_000) })).trim();
  const said = await start("submit.js", { LLM_URL: url }).ended;
  const summary = (text: string) => createHash("sha256").update(text).digest("hex").slice(0, 16);
  const reports = ["a", "b"].map((tenant) => [..."0123456789"].map((n) => summary(tenant + n)).join());
  assert.deepEqual(said.slice(-2), reports);
  const calls = await (await fetch(`${url}/calls`)).text();
  assert(calls.includes('"hung"') && calls.includes('"overloaded"'));
});

test("the worker loses nothing when a server fails", async () => {
  const willow = new Willow(cluster.urls, { timeout: "2m", retry: { patience: "100s" } });
  await willow.queues.create({ name: "builds" });
  const queue = willow.queue("builds");
  const { program, ended } = start("worker.js");
  for (let commit = 0; commit < 100; commit++) {
    await queue.enqueue({ key_values: { os: "linux" }, data: { commit } });
    if (commit === 50) await (await cluster.leader()).kill();
  }
  await waitUntil(async () => !(await queue.find().page()).items.length, "the worker");
  program.kill("SIGTERM");
  assert.deepEqual(new Set(await ended), new Set(Array.from({ length: 100 }, (_, commit) => `built ${commit}`)));
});
