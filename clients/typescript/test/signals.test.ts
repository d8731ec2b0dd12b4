// Signals for adaptive limits, and usage that is known only afterwards.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";

import { Down, type Hold, type Item, Overloaded, ServerError, signalFrom, Willow } from "../src/index.js";
import { Server } from "../src/testing.js";
import { Fake, refuses } from "./fake.js";

const server = await Server.start();
after(() => server.stop());
const warnings: string[] = [];
const willow = new Willow(server.url, { warn: (message) => warnings.push(message) });

function derived(source: unknown): string | undefined {
  const found = signalFrom(source);
  return found && `${found.signal} ${found.retryAfter ?? ""}`.trim();
}

/** Creates a queue and an adaptive rule of 8, both with the returned name. */
async function newLimit() {
  const name = `l-${crypto.randomUUID()}`;
  const key_values = { host: name };
  await willow.queues.create({ name });
  const { id } = await willow.rules.ensure({ name, key_values, limit: 8, adaptive: true });
  const adaptive = async () => (await willow.buckets.find(`host = "${name}"`).all())[0]?.adaptive;
  return { name, id, key_values, queue: willow.queue(name), adaptive };
}

test("a status decides the signal", () => {
  const signals = [200, 404, 429, 500, 502, 503, 504].map((status) => derived(new Response(null, { status })));
  assert.deepEqual(signals, [undefined, undefined, "overloaded", undefined, "down", "overloaded", "down"]);
  const headers = { "Retry-After": "2" };
  for (const source of [
    new Response(null, { status: 429, headers }),
    { status: 429, headers },
    { statusCode: 429, headers: { "retry-after": ["2"] } },
    Object.assign(new Error("failed"), { response: { status: 429, headers } }),
    new Error("failed", { cause: { status: 429, headers: new Headers(headers) } }),
  ])
    assert.equal(derived(source), "overloaded 2000");
  assert.equal(signalFrom({ status: 502 }, { limit: "partner" })?.limit, "partner");
  for (const source of [undefined, null, "429", new Error("failed")]) assert.equal(derived(source), undefined);
});

test("Retry-After is seconds or a date, and at most an hour", (t) => {
  t.mock.method(Date, "now", () => Date.UTC(2030, 0, 6, 8, 49, 30));
  const delayOf = (text: string) => signalFrom({ status: 503, headers: { "retry-after": text } })!.retryAfter;
  assert.deepEqual(["0", " 7 ", "1.1", ".5", "9".repeat(400)].map(delayOf), [0, 7000, 1100, 500, 3_600_000]);
  for (const date of ["Sun, 06 Jan 2030 08:49:37 GMT", "Sunday, 06-Jan-30 08:49:37 GMT", "Sun Jan  6 08:49:37 2030"])
    assert.equal(delayOf(date), 7000, date);
  for (const text of ["", "-1", "1e3", "soon 2099", "Sun, 06 Jan 2030 08:49:29 GMT"]) assert.equal(delayOf(text), undefined, text);
});

test("a failure to connect is down, and a broken connection is no signal", async () => {
  const { hostname } = new URL(server.url);
  const listener = createServer((request) => request.socket.destroy());
  await once(listener.listen(0, hostname), "listening");
  const url = `http://${hostname}:${(listener.address() as AddressInfo).port}`;
  const errors = async () => [await fetch(url).catch((error: unknown) => error), (await once(get(url), "error"))[0]];
  assert.deepEqual((await errors()).map(derived), [undefined, undefined]);
  await once(listener.close(), "close");
  assert.deepEqual((await errors()).map(derived), ["down", "down"]);
  const withCode = (code: string) => Object.assign(new Error(code), { code });
  const ofDeno = new Error("error sending request: client error (Connect): tcp connect error: Connection refused");
  for (const cause of [withCode("ENOTFOUND"), withCode("EAI_AGAIN"), ofDeno, new AggregateError([withCode("EHOSTUNREACH")])])
    assert.equal(derived(new TypeError("fetch failed", { cause })), "down");
  assert.equal(derived(new ServerError("Willow itself", { cause: withCode("ECONNREFUSED") })), undefined);
});

test("each way to signal snoozes the item without an attempt, and lowers the limit until a reset", async () => {
  const other = createRequire(import.meta.url)("../commonjs/index.js");
  const ways: ((item: Item) => unknown)[] = [
    (item) => item.overloaded("1h"),
    (item) => item.reportSignal(signalFrom({ status: 429, headers: { "retry-after": "3600" } })),
    () => new Overloaded("4000d"),
    () => Promise.reject(new Error("failed", { cause: new other.Overloaded("1h") })),
  ];
  for (const way of ways) {
    const { name, id, key_values, queue, adaptive } = await newLimit();
    const { item } = await queue.enqueue({ key_values });
    await willow.worker(name, way).runUntilEmpty();
    const { state, attempts } = await queue.getItem(item);
    assert.deepEqual([state, attempts], ["delayed", 0]);
    assert((await adaptive())!.limit < 8);
    await willow.rules.reset(id, { key_values });
    assert.equal(await adaptive(), undefined);
  }
});

test("a worker warns once of signals that no adaptive limit hears", async () => {
  const { name, queue } = await newLimit();
  for (const other of [1, 2]) await queue.enqueue({ key_values: { other } });
  await willow.worker(name, (item) => item.down("1h")).runUntilEmpty();
  assert.equal(warnings.filter((line) => line.includes(`${name} has only snoozed`)).length, 1);
});

test("holds report signals, and five that are down open the breaker", async () => {
  const { name, key_values, adaptive } = await newLimit();
  await willow.withHold(key_values, {}, (hold) => hold.reportSignal(signalFrom({ status: 200 })));
  assert.equal(await adaptive(), undefined);
  await willow.withHold(key_values, {}, (hold) => hold.overloaded(undefined, { limit: name }));
  assert((await adaptive())!.limit < 8);
  const ways: ((hold: Hold) => unknown)[] = [
    (hold) => hold.down(),
    (hold) => hold.reportSignal(signalFrom({ status: 502 })),
    () => new Down(),
    () => Promise.reject(new Down()),
    () => Promise.reject(new Error("failed", { cause: new Down("1h") })),
  ];
  const errors: string[] = [];
  for (const way of ways) await willow.withHold(key_values, {}, way).catch((error) => errors.push(error.message));
  assert.deepEqual(errors, ["the downstream service is down", "failed"]);
  assert.equal((await adaptive())?.breaker, "open");
  const misuse = willow.withHold({ other: 1 }, {}, (hold) => hold.reportSignal(new Response() as never));
  await assert.rejects(misuse, /write reportSignal\(signalFrom\(response\)\)/);
});

test("a server that does not know signals still gets the snooze and the release", async () => {
  const [accepted, said]: [any[], string[]] = [[], []];
  const items = [{ item: "i", lease_token: "1-a", key_values: {}, attempt: 1, expires_in_ms: 3_600_000 }];
  const fake = new Fake(async (request) => {
    const text = await request.text();
    if (text.includes("signal")) return refuses("INVALID_FIELD", 400, { retryable: false })(request);
    if (/(settle|release)$/.test(request.url)) accepted.push(JSON.parse(text));
    const taken = request.url.endsWith("dequeue") ? items.splice(0) : [];
    return Response.json({ items: taken, results: [{}], hold: { id: "h", expires_in_ms: 3_600_000 } });
  });
  const old = fake.client(undefined, { warn: (message) => said.push(message) });
  await old.worker("q", (item) => item.overloaded("5s", { limit: "partner" })).runUntilEmpty();
  await old.withHold({ host: "a" }, {}, (hold) => hold.down());
  assert.deepEqual(accepted[0].items, [{ item: "i", lease_token: "1-a", action: "snooze", delay_ms: 5000 }]);
  assert.equal(accepted[1].hold, "h");
  assert.match(said.join("\n"), /only snoozed[^]*released without its signal/);
});

test("usage that has happened counts beyond the limit, which then refuses a cost of 0", async () => {
  const key_values = { tenant: "spent" };
  await willow.rules.ensure({ name: "budget", key_values, unit: "tokens", limit: 1000, per_ms: 3_600_000 });
  const isAllowed = async (tokens: number, alreadyUsed?: boolean) =>
    (await willow.check(key_values, { costs: { tokens }, alreadyUsed })).allowed;
  assert.deepEqual([await isAllowed(2000), await isAllowed(0)], [false, true]);
  assert.deepEqual([await isAllowed(2000, true), await isAllowed(0)], [true, false]);
  await assert.rejects(willow.hold(key_values, { costs: { tokens: 0 } }), { code: "LIMIT_REACHED" });
});
