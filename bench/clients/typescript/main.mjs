// Measures one cell of `cargo xtask bench clients`, and prints it as one line of JSON.
//
//     node main.mjs --system willow|bullmq --job enqueue|enqueue-32|worker --url URL --count N
//
// Both systems get the same payload and an empty handler. The only setting that is not a default is `concurrency: 32` of both
// workers. Willow is used through its task layer, without a schema (BullMQ has none) and without prefetch.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { parseArgs } from "node:util";

/**
 * @typedef {{ n: number, to: string }} Payload
 * @typedef {object} Subject A new queue of one system.
 * @property {(payload: Payload) => Promise<unknown>} enqueue
 * @property {(payloads: Payload[]) => Promise<unknown>} fill
 * @property {(until: Promise<void>) => Promise<void>} work Returns when the started jobs are acknowledged.
 * @property {() => Promise<number>} unfinished
 * @property {() => Promise<unknown>} close
 * @typedef {(url: string, name: string, handle: (payload: Payload) => void) => Promise<Subject>} System
 */

const slots = 32;

/** Both systems warm up with three times the count, up to this. V8 keeps compiling for many thousand calls. */
const maxWarmUp = 20_000;

/** @type {System} */
async function willow(url, name, handle) {
  const { App } = await import("willow-client/tasks");
  const app = new App({ queue: name, client: url, logger: { info() {}, warn: console.warn } });
  const mail = app.task({ name: "mail", run: async (/** @type {Payload} */ payload) => handle(payload) });
  await app.client.queues.create({ name });
  return {
    enqueue: (payload) => mail.enqueue(payload),
    fill: (payloads) => Promise.all(payloads.map((payload) => mail.enqueue(payload))),
    work(until) {
      const stop = new AbortController();
      void until.then(() => stop.abort());
      return app.work({ concurrency: slots, signal: stop.signal });
    },
    async unfinished() {
      const { counts, dead_letters } = await app.client.queue(name).get();
      return counts.waiting + counts.delayed + counts.in_flight + dead_letters;
    },
    close: () => app.client.close(),
  };
}

/** @type {System} */
async function bullmq(url, name, handle) {
  const { Queue, Worker } = await import("bullmq");
  const { hostname, port } = new URL(url);
  const connection = { host: hostname, port: Number(port) };
  const queue = new Queue(name, { connection });
  await queue.waitUntilReady();
  return {
    enqueue: (payload) => queue.add("mail", payload),
    fill: (payloads) => queue.addBulk(payloads.map((data) => ({ name: "mail", data }))),
    async work(until) {
      const worker = new Worker(name, async (job) => handle(job.data), { connection, concurrency: slots });
      await until;
      await worker.close();
    },
    unfinished: () => queue.getJobCountByTypes("waiting", "delayed", "active", "failed"),
    close: () => queue.close(),
  };
}

/** @type {(system: System, url: string, job: string, count: number) => Promise<object>} */
async function measure(system, url, job, count) {
  const payloads = Array.from({ length: count }, (_, n) => ({ n, to: "ann@example.com" }));
  const handled = new Set();
  let finish = () => {};
  /** @type {Promise<void>} */
  const finished = new Promise((resolve) => (finish = resolve));
  const subject = await system(url, `bench-${randomUUID()}`, ({ n }) => {
    if (handled.add(n).size === count) finish();
  });
  const left = payloads.values();
  const produce = async () => {
    for (const payload of left) await subject.enqueue(payload);
  };
  if (job === "worker") for (let at = 0; at < count; at += 500) await subject.fill(payloads.slice(at, at + 500));

  const [began, cpu] = [performance.now(), process.cpuUsage()];
  if (job === "worker") await subject.work(finished);
  else await Promise.all(Array.from({ length: job === "enqueue" ? 1 : slots }, produce));
  const [took, used] = [performance.now() - began, process.cpuUsage(cpu)];

  assert.equal(await subject.unfinished(), job === "worker" ? 0 : count, "not all the work was done");
  await subject.close();
  return { per_second: (count * 1000) / took, cpu_ms_per_call: (used.user + used.system) / 1000 / count };
}

const text = /** @type {const} */ ({ type: "string" });
const { values } = parseArgs({ options: { system: text, job: text, url: text, count: text } });
const { job = "", url } = values;
const [system, count] = [[willow, bullmq].find(({ name }) => name === values.system), Number(values.count)];
if (!system || !url || !(count > 0) || !["enqueue", "enqueue-32", "worker"].includes(job))
  throw new Error("usage: main.mjs --system willow|bullmq --job enqueue|enqueue-32|worker --url URL --count N");
await measure(system, url, job, Math.min(3 * count, maxWarmUp));
console.log(JSON.stringify(await measure(system, url, job, count)));
