// Runs the examples that people read.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { Willow } from "../src/index.js";
import { Cluster, waitUntil } from "../src/testing.js";

const packageFolder = new URL("../../", import.meta.url);
const folder = new URL("dist/examples/", packageFolder);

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
  const [tsc, options] = [
    "node_modules/typescript/bin/tsc",
    ["--strict", "--skipLibCheck", "--target", "es2022", "--module", "nodenext"],
  ];
  const files = ["dist/examples/readme.ts", "dist/examples/worker.ts"];
  execFileSync(process.execPath, [tsc, ...options, "--types", "node", ...files], {
    stdio: "inherit",
    cwd: fileURLToPath(packageFolder),
  });
  cluster = await Cluster.start();
});
after(() => cluster.stop());

/** Starts a compiled example. Returns what it says, when it has ended. */
function start(name: string) {
  const environment = { ...process.env, WILLOW_SERVER: cluster.urls };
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
  ]);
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
