// The push handler. The official library of Standard Webhooks signs the requests.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";

import { Webhook } from "standardwebhooks";
import { z } from "zod";

import { App, type Failure, type HandlerOptions, type Job, toNodeHandler } from "../../src/tasks/index.js";
import { newApp } from "./setup.js";

const [secret, newer, foreign] = ["a", "b", "c"].map((byte) => `whsec_${btoa(byte.repeat(32))}`) as [string, string, string];

function bodyOf(fields: object = {}): string {
  return JSON.stringify({ item: "i-1", queue: "q", attempt: 2, key_values: { task: "t" }, data: { text: "grüß" }, ...fields });
}

function signed(body = bodyOf(), secrets = [secret], age = 0) {
  const at = new Date(Date.now() - age);
  const headers: Record<string, string> = {
    "webhook-id": "i-1",
    "webhook-timestamp": `${Math.floor(at.getTime() / 1000)}`,
    "webhook-signature": secrets.map((one) => new Webhook(one).sign("i-1", at, body)).join(" "),
  };
  return { method: "POST", headers, body };
}

/** Declares the task `t`. */
function receiver(run: (job: Job) => unknown = (job) => job.input, options: HandlerOptions = { secrets: secret }) {
  const { app, warnings } = newApp();
  const jobs: Job[] = [];
  app.task({ name: "t", aliases: ["old"], input: z.object({ text: z.string() }), run: (_, job) => (jobs.push(job), run(job)) });
  const handler = app.handler(options);
  return { app, warnings, jobs, handler, post: (init: RequestInit = signed()) => handler(new Request("http://app/", init)) };
}

/** The status, the headers of the protocol, and the first line of the body. */
async function summary(pending: Promise<Response>): Promise<string> {
  const response = await pending;
  const headers = [...response.headers].filter(([name]) => /^(willow-|retry-after)/.test(name));
  const parts = [response.status, ...headers.map((pair) => pair.join("=")), (await response.text()).split("\n")[0]];
  return parts.join(" ").trim();
}

async function listen(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("any secret of a rotation may sign a request", async () => {
  for (const secrets of [`${newer}\r\n${secret}\n`, [undefined, newer, secret]]) {
    const { post } = receiver(undefined, { secrets });
    for (const signers of [[secret], [newer], [foreign, secret]])
      assert.equal(await summary(post(signed(bodyOf(), signers, 60_000))), '200 {"text":"grüß"}');
  }
});

test("no job runs without a valid signature", async () => {
  const { post, jobs } = receiver();
  const valid = signed();
  const changed = (name: string, value: string) => ({ ...valid, headers: { ...valid.headers, [name]: value } });
  const signature = valid.headers["webhook-signature"]!;
  for (const [init, expected] of [
    [{ ...valid, headers: {} }, /^401 .*--secret-file/],
    [signed(bodyOf(), [foreign]), /^401 no signature/],
    [{ ...valid, body: `${valid.body} ` }, /^401 no signature/],
    [changed("webhook-id", "i-2"), /^401 no signature/],
    [changed("webhook-signature", signature.replace("v1", "v2")), /^401 no signature/],
    [changed("webhook-signature", signature.slice(0, -2)), /^401 no signature/],
    [changed("webhook-timestamp", "soon"), /^401 .*clocks/],
    [signed(bodyOf(), [secret], 600_000), /^401 .*clocks/],
    [signed(bodyOf(), [secret], -600_000), /^401 .*clocks/],
    [{ method: "GET" }, /^405/],
    [signed("null"), /^400/],
    [signed("{"), /^400/],
  ] as const)
    assert.match(await summary(post(init)), expected);
  assert.equal(jobs.length, 0);
});

test("a handler needs secrets, or an explicit exception", async () => {
  const app = new App();
  for (const secrets of [undefined, " \n", [undefined]]) assert.throws(() => app.handler({ secrets }), /has no secret/);
  assert.throws(() => app.handler({ unsigned: "false" as never }), /has no secret/);
  assert.throws(() => app.handler({ secrets: secret, unsigned: true }), /remove one/);
  for (const invalid of ["whsec_c2hvcnQ=", "whsec_!"])
    assert.throws(() => app.handler({ secrets: [secret, invalid] }), /^TypeError: secret 2 of the handler is not valid; write whsec_ and/);
  assert.equal((await receiver(undefined, { unsigned: true }).post({ method: "POST", body: bodyOf() })).status, 200);
});

test("each outcome has its response", async () => {
  const outcomes: [(job: Job) => unknown, string][] = [
    [() => {}, "204"],
    [(job) => (job.used({ tokens: 212, weight: 0 }), 2n ** 60n), "200 willow-used=tokens=212, weight=0 1152921504606846976"],
    [(job) => job.snooze("1.5s", { pauseKey: "task" }), "429 willow-pause-key=task willow-snooze=1.5 snoozed"],
    [(job) => job.overloaded(), "429 willow-signal=overloaded overloaded"],
    [(job) => job.down("1m", { limit: "a ü" }), "503 retry-after=60 willow-signal=down willow-signal-rule=a%20%C3%BC down"],
    [(job) => job.retry("2s", "later"), "500 retry-after=2 later"],
    [(job) => (job.used({ tokens: 1 }), job.giveUp("no\nway")), "422 willow-give-up=true willow-used=tokens=1 no way"],
    [() => Promise.reject(new RangeError("boom")), "500 RangeError: boom"],
  ];
  for (const [run, expected] of outcomes) assert.equal(await summary(receiver(run).post()), expected);
  const failed = await receiver(() => Promise.reject(new Error("boom"))).post();
  assert.match(await failed.text(), /^Error: boom\n +at /);
});

test("it declines what it does not know", async () => {
  const { app, post, jobs } = receiver();
  app.task({ name: "remote" });
  const answer = (fields: object) => summary(post(signed(bodyOf(fields))));
  assert.equal(await answer({ key_values: { task: "remote" } }), "422 willow-decline=true it does not know the task `remote`");
  assert.equal(await answer({ fields: ["text", "lang"] }), "422 willow-decline=true it does not know the field `lang`");
  assert.match(await answer({ data: { text: 7 } }), /^422 willow-decline=true willow-input-schema=ts:\w+ .*text/);
  assert.equal(jobs.length, 0);
  assert.match(await answer({ key_values: { task: "old" } }), /^200/);
});

test("middleware, batch tasks, failure handlers and merges run as in a worker", async () => {
  const { app, post } = receiver();
  const answer = (task: string, fields: object) => summary(post(signed(bodyOf({ key_values: { task }, ...fields }))));
  const double = app.batchTask({ name: "double", batch: { size: 9 }, run: (all: number[]) => all.map((n) => 2 * n) });
  const { group } = await double.map([1, 2]).enqueue();
  await app.work({ untilEmpty: true });
  app.task({ name: "sum", run: (all: number[]) => all.reduce((a, b) => a + b) });
  app.task({ name: "alert", run: ({ reason }: Failure) => reason });
  app.use(async (job, next) => [job.attempt, await next()]);
  assert.equal(await answer("double", { data: 4 }), "200 [2,8]");
  assert.equal(await answer("sum", { data: null, after_groups: [group.keyValues] }), "200 [2,6]");
  assert.equal(await answer("alert", { failure: { item: "i-0", reason: "boom" } }), '200 [2,"boom"]');
});

test("progress is harmless, and a checkpoint warns once", async () => {
  const { post, warnings } = receiver((job) => (job.progress("40%"), job.saveCheckpoint(1)));
  assert.deepEqual([await summary(post()), await summary(post()), warnings.length], ["204", "204", 1]);
  assert.match(warnings[0]!, /has not saved its checkpoint/);
});

test("a timeout aborts the job, and is answered even if the job hangs", async () => {
  const { post, jobs } = receiver(() => new Promise(() => {}));
  assert.match(await summary(post(signed(bodyOf({ timeout_in_ms: 20 })))), /^500 timed out/);
  assert.equal(jobs[0]!.signal.reason.name, "MaxRuntimeError");
});

test("node:http passes the raw body, bounds it, and aborts the job on a disconnect", async (t) => {
  const url = await listen(t, toNodeHandler(receiver(undefined, { secrets: secret, maxBodyBytes: 500_000 }).handler));
  const sized = (length: number) => signed(bodyOf({ data: { text: "ü".repeat(length) } }));
  assert.equal((await (await fetch(url, sized(200_000))).json()).text.length, 200_000);
  assert.match(await summary(fetch(url, sized(400_000))), /^413 .*maxBodyBytes/);
  assert.match(await summary(fetch(url)), /^405/);

  const client = new AbortController();
  const hanging = receiver(() => new Promise(() => client.abort()));
  const hangingUrl = await listen(t, toNodeHandler(hanging.handler));
  await assert.rejects(fetch(hangingUrl, { ...signed(), signal: client.signal }));
  const { signal } = hanging.jobs[0]!;
  if (!signal.aborted) await once(signal, "abort", { signal: AbortSignal.timeout(120_000) });
  assert.equal(signal.reason.name, "LeaseLostError");
});

test("after a body parser, the adapter uses the raw body or says that it is gone", async (t) => {
  const listener = toNodeHandler(receiver().handler);
  const after = async (parser: (raw: Buffer) => object) => {
    const parse = async (request: IncomingMessage) => Object.assign(request, parser(await buffer(request)));
    return summary(fetch(await listen(t, async (request, response) => listener(await parse(request), response)), signed()));
  };
  assert.match(await after((raw) => ({ rawBody: raw, body: JSON.parse(`${raw}`) })), /^200/);
  assert.match(await after((raw) => ({ body: raw })), /^200/);
  assert.match(await after((raw) => ({ body: JSON.parse(`${raw}`) })), /^500 .*before express\.json/);
});

test("an app and a client need no random numbers while their module loads, as in Cloudflare Workers", () => {
  const program = `
    crypto.randomUUID = crypto.getRandomValues = undefined;
    const { App } = await import("${new URL("../../src/tasks/index.js", import.meta.url)}");
    const app = new App({ client: "http://willow" });
    app.task({ name: "t", run() {} });
    console.log(typeof app.client, typeof app.handler({ secrets: "${secret}" }));`;
  assert.equal(execFileSync(process.execPath, ["--input-type=module"], { input: program, encoding: "utf8" }), "object function\n");
});
