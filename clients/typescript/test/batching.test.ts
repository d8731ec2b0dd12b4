// Calls and heartbeats that are ready together leave in one request.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { after, afterEach, before, beforeEach, mock, test } from "node:test";

import {
  type Item,
  LockHeldError,
  NoAnswerError,
  type Options,
  ReplyError,
  ServerError,
  Willow,
} from "../src/index.js";
import { Server, waitUntil } from "../src/testing.js";
import { stopClock } from "./clock.js";
import { gate, problem, Relay, type Reply, upTo } from "./relay.js";

let server: Server;
let direct: Willow;
let relay: Relay;
let queue = "";
before(async () => {
  server = await Server.start();
  direct = new Willow(server.url);
});
after(() => server.stop());
beforeEach(async () => {
  relay = await new Relay(server.url).start();
  queue = `q-${crypto.randomUUID()}`;
  await direct.queues.create({ name: queue });
});
afterEach(() => {
  relay.stop();
  mock.restoreAll();
});

const client = (options: Options = {}) => new Willow(relay.url, { retry: { firstDelay: 1 }, ...options });
const enqueue = (willow: Willow, data: unknown) => willow.queue(queue).enqueue({ key_values: { a: 1 }, data });
const enqueueAll = (willow: Willow, count: number) => Promise.all(upTo(count).map((n) => enqueue(willow, n)));
const stored = async () => (await direct.queue(queue).find().all()).length;
const sizes = () => relay.to("/calls").map(({ body }) => body.calls.length);

test("calls of one turn share a request, and each has its own answer", async () => {
  const willow = client();
  const held = await willow.lock({ queue, n: 0 }, { owner: "first" });
  assert.deepEqual(
    relay.seen.splice(0).map(({ path }) => path),
    ["/v1/locks"],
  );
  const big = 2n ** 60n + 1n;
  const [refused, lock, added] = await Promise.all([
    willow.lock({ queue, n: 0 }).catch((error) => error),
    willow.lock({ queue, n: big }),
    enqueue(willow, { text: 'ü"', big }),
    enqueue(willow, 1),
  ]);
  assert.deepEqual([sizes(), relay.seen.length], [[2, 2], 2]);
  assert(refused instanceof LockHeldError);
  assert.match(refused.message, /n=0 is held by first/);
  assert.equal((await direct.locks.get(lock.grants[0]!.lock)).key_values.n, big);
  assert.deepEqual((await direct.queue(queue).getItem(added.item)).data, { text: 'ü"', big });
  assert.equal(relay.seen[0]!.headers["idempotency-key"], undefined);
  await Promise.all([held.release(), lock.release()]);
});

test("calls that wait, are large or read stay alone", async () => {
  const willow = client();
  const twice = (call: (n: number) => Promise<unknown>) => upTo(2).map(call);
  await Promise.all([
    ...twice((n) => willow.lock({ queue, n }, { wait: "1m" }).then((lock) => lock.stop())),
    ...twice(() => enqueue(willow, "ü".repeat(2100))),
    ...twice(() => willow.queue(queue).get()),
    ...twice(() => willow.queue(queue).dequeue({})),
  ]);
  assert.deepEqual([sizes(), relay.seen.length], [[], 8]);
});

test("each space and each caller has a request of its own", async () => {
  await direct.spaces.create({ name: queue });
  await direct.space(queue).queues.create({ name: queue });
  const willow = client();
  const withId = (n: number) => willow.queue(queue).enqueue({ key_values: { a: 1 }, request_id: `${queue}-${n}` });
  await Promise.all([enqueueAll(willow, 2), enqueueAll(willow.space(queue), 3), ...upTo(4).map(withId)]);
  assert.deepEqual(sizes().sort(), [2, 3, 4]);
  assert.equal(relay.to(`/v1/spaces/${queue}/v1/calls`)[0]!.body.calls.length, 3);
  await direct.queue(queue).enqueue({ key_values: { a: 1 }, request_id: `${queue}-0` });
  assert.equal(await stored(), 6, "another client can repeat a call that has an id of the caller");
});

test("a request has at most 1000 calls and 512 KiB", async () => {
  const answer = { status: 200, body: { status: "created" } };
  relay.handle = ({ body }) => ({ status: 200, text: JSON.stringify({ answers: body.calls.map(() => answer) }) });
  await enqueueAll(client(), 1002);
  assert.deepEqual(new Set(sizes()), new Set([1000, 2]));
  relay.seen = [];
  const willow = client();
  await Promise.all(upTo(200).map(() => enqueue(willow, "ü".repeat(2000))));
  assert.equal(relay.seen.length, 2);
  for (const { headers } of relay.seen) assert(Number(headers["content-length"]) <= 512 * 1024);
});

test("if the answer is lost, each call is retried, and done once", async () => {
  relay.handle = (_, pass) => (relay.seen.length === 1 ? pass().then(() => "hang up" as const) : pass());
  const added = await enqueueAll(client(), 5);
  assert.equal(new Set(added.map(({ item }) => item)).size, 5);
  assert.equal(await stored(), 5);
});

test("a failure of the request is the failure of each call, and grants are given back", async () => {
  const failures: [Reply, object][] = [
    ["hang up", ServerError],
    [{ status: 502, text: "<html>" }, ServerError],
    [{ status: 200, text: '{"answers":[]}' }, ReplyError],
    [problem(500, "OUTCOME_UNKNOWN"), { code: "OUTCOME_UNKNOWN" }],
  ];
  for (const [failure, error] of failures) {
    relay.seen = [];
    relay.handle = async ({ path }, pass) => (path === "/v1/calls" ? (await pass()) && failure : pass());
    const willow = client({ retry: { attempts: 1 } });
    await Promise.all(upTo(2).map((n) => assert.rejects(willow.lock({ queue, n }), error)));
    await willow.close();
    assert.deepEqual([sizes(), relay.to("/v1/locks").length], [[2], 0]);
    for (const n of upTo(2)) await direct.withLock({ queue, n }, {}, () => {});
  }
});

test("a call that is given up does not disturb the others", async () => {
  const [arrived, answer] = [gate(), gate()];
  relay.handle = async ({ path }, pass) => {
    const reply = await pass();
    if (path !== "/v1/calls") return reply;
    arrived.open();
    return answer.opened.then(() => reply);
  };
  const [willow, early, late] = [client(), new AbortController(), new AbortController()];
  const unsent = assert.rejects(willow.lock({ queue, n: 0 }, { signal: early.signal }), /early/);
  const sent = assert.rejects(willow.lock({ queue, n: 1 }, { signal: late.signal }), /late/);
  const kept = willow.lock({ queue, n: 2 });
  early.abort(new Error("early"));
  await arrived.opened;
  late.abort(new Error("late"));
  await Promise.all([unsent, sent]);
  await willow.close();
  await direct.withLock({ queue, n: 1 }, {}, () => {});
  answer.open();
  await (await kept).release();
  assert.deepEqual(sizes(), [2]);
});

test("each call has its time limit, and the request ends with the last one", async () => {
  relay.handle = () => new Promise(() => {});
  const [willow, enough] = [client(), new AbortController()];
  const hasty = Object.assign(willow.stale(), { core: willow["core"].with({ timeout: 200 }) });
  const patient = willow.queue(queue).enqueue({ key_values: { a: 1 } }, { signal: enough.signal });
  await assert.rejects(enqueue(hasty, 1), NoAnswerError);
  await waitUntil(() => relay.seen.length === 1, "the request");
  assert(!relay.seen[0]!.hasEnded);
  enough.abort(new Error("enough"));
  await assert.rejects(patient, /enough/);
  await waitUntil(() => relay.seen[0]!.hasEnded, "the end of the request");
});

test("if only the request is refused, calls go alone, and the client asks again after a minute", async () => {
  const refusals = [problem(404, "ROUTE_NOT_FOUND"), ...[400, 403, 405, 413].map((status) => ({ status, text: "nginx" }))];
  for (const refusal of refusals) {
    relay.seen = [];
    relay.handle = ({ path }, pass) => (path === "/v1/calls" ? refusal : pass());
    const willow = client({ retry: { attempts: 1 } });
    await enqueueAll(willow, 2);
    await enqueueAll(willow, 2);
    assert.deepEqual([sizes(), relay.to("/items").length], [[2], 4]);
    const now = performance.now.bind(performance);
    mock.method(performance, "now", () => now() + 61_000);
    await enqueueAll(willow, 3);
    mock.restoreAll();
    assert.deepEqual(sizes(), [2, 3]);
  }
});

test("batching stays on after a 403 of Willow", async () => {
  relay.handle = ({ path }, pass) => (path === "/v1/calls" ? problem(403, "FORBIDDEN") : pass());
  const willow = client();
  await enqueueAll(willow, 2);
  await enqueueAll(willow, 3);
  assert.deepEqual([sizes(), relay.to("/items").length], [[2, 3], 5]);
});

test("requests become smaller if they are too large", async () => {
  relay.handle = ({ headers }, pass) =>
    Number(headers["content-length"]) > 10_000 ? { status: 413, text: "nginx" } : pass();
  const willow = client();
  const burst = () => Promise.all(upTo(12).map(() => enqueue(willow, "x".repeat(1000))));
  await burst();
  relay.seen = [];
  await burst();
  assert(relay.seen.length <= 3, `${relay.seen.length}`);
  assert.equal(await stored(), 24);
});

test("a call that the server does not allow with others goes alone", async () => {
  const answers = [
    { status: 200, body: { status: "updated" } },
    { status: 400, body: { status: 400, code: "INVALID_FIELD", field: "calls" } },
  ];
  relay.handle = ({ path }, pass) =>
    path === "/v1/calls" ? { status: 200, text: JSON.stringify({ answers }) } : pass();
  const added = await enqueueAll(client(), 2);
  assert.deepEqual(
    added.map(({ status }) => status),
    ["updated", "created"],
  );
});

test("an observer of requests sees each call", async () => {
  const original = fetch;
  await enqueueAll(client({ fetch: original }), 2);

  const willow = client();
  mock.method(globalThis, "fetch", (...call: Parameters<typeof fetch>) => original(...call));
  await enqueueAll(willow, 2);
  mock.restoreAll();

  const trace = (message: any) => message.request.addHeader("traceparent", "00-1-2-01");
  subscribe("undici:request:create", trace);
  await enqueueAll(willow, 2).finally(() => unsubscribe("undici:request:create", trace));

  const openTelemetry = Symbol.for("opentelemetry.js.api.1");
  Reflect.set(globalThis, openTelemetry, { propagation: {} });
  await enqueueAll(willow, 2).finally(() => Reflect.deleteProperty(globalThis, openTelemetry));

  assert.deepEqual([sizes(), relay.seen.length], [[], 8]);
  await enqueueAll(willow, 2);
  assert.deepEqual(sizes(), [2]);
});

/** These leases are due after 20 steps of the clock, and are renewed with others after 10. */
const [lease, step] = ["10h", 600_000] as const;

for (const [machine, slowness] of [["quick", 0] as const, ["slow", step / 50] as const]) {
  test(`the heartbeats of 200 leases that began at different times become one request, on a ${machine} machine`, async (t) => {
    const [willow, advance] = [client(), stopClock(t)];
    const { repeatable } = willow["core"];
    // So long does it take to make a heartbeat.
    willow["core"].repeatable = function (...call) {
      advance(slowness);
      return repeatable.apply(this, call);
    };
    const take = (n: number) => (n % 2 ? willow.lock({ queue, n }, { lease }) : willow.hold({ queue, n }, { lease }));
    const held: Awaited<ReturnType<typeof take>>[] = [];
    t.after(() => held.forEach((one) => one.stop()));
    const began = performance.now();
    for (const group of upTo(20)) {
      if (group) advance(step);
      held.push(...(await Promise.all(upTo(10).map((n) => take(10 * group + n)))));
    }
    const requestsAt = async (steps: number) => {
      relay.seen = [];
      advance(began + steps * step - performance.now());
      await waitUntil(() => relay.seen.length > 0 && held.every((one) => one["joinsFrom"] < Infinity), "the answers");
      return relay.seen.map(({ body }) => body.calls?.filter(({ path }: any) => path.endsWith("/heartbeat")).length);
    };
    assert.deepEqual(await requestsAt(20), [110], "the first group is due, and takes ten more along");
    assert.deepEqual(await requestsAt(31), [200], "the next group is due, and takes all others along");
    assert(held.every((one) => !one.isLost));
  });
}

test("a lease that is far from due is not renewed with others, and one that is lost is lost alone", async (t) => {
  const [willow, advance] = [client(), stopClock(t)];
  const long = await willow.lock({ queue, n: 0 }, { lease: "24h" });
  const [kept, taken] = await Promise.all([1, 2].map((n) => willow.lock({ queue, n }, { lease })));
  await direct.locks.forceRelease(taken!.grants[0]!.lock, { by: "test" });
  advance(20 * step);
  await waitUntil(() => taken!.isLost, "the heartbeat");
  assert.deepEqual([sizes(), kept!.isLost], [[2, 2], false]);
  assert(!JSON.stringify(relay.seen).includes(long.session));
  await Promise.all([long.release(), kept!.release()]);
});

test("a queue that never answers holds up neither another queue nor locks", async (t) => {
  const [willow, advance, down] = [client(), stopClock(t), `down-${queue}`];
  const [items, over, enough] = [[] as Item[], gate(), new AbortController()];
  t.after(() => (enough.abort(), over.open()));
  await direct.queues.create({ name: down });
  const workers = [down, queue].map(async (name) => {
    await direct.queue(name).enqueueBatch({ items: upTo(2).map(() => ({ key_values: { a: 1 }, data: name })) });
    const work = (item: Item) => (items.push(item), over.opened);
    await willow.worker(name, work, { concurrency: 2, lease }).run(enough.signal);
  });
  await waitUntil(() => items.length === 4, "the work");
  const hung: string[] = [];
  relay.handle = ({ path, body }, pass) => {
    const paths: string[] = (body.calls ?? [{ path }]).map(({ path }: any) => path);
    if (!paths.some((path) => path.includes(down))) return pass();
    hung.push(...paths);
    return over.opened.then(pass);
  };
  const stuck = willow.queue(down).enqueue({ key_values: { a: 1 } });
  const [lock] = await Promise.all([willow.lock({ queue }, { lease }), enqueue(willow, 1)]);
  const healthy = [lock, ...items.filter(({ data }) => data === queue)];
  for (const _ of upTo(2)) {
    advance(20 * step);
    await waitUntil(() => healthy.every((one) => one["sent"].steady === performance.now()), "the heartbeats");
  }
  await waitUntil(() => hung.filter((path) => path.endsWith("/extend")).length >= 2, "the heartbeats of the queue");
  assert(healthy.every((one) => !one.isLost) && hung.every((path) => path.includes(down)));
  enough.abort();
  over.open();
  await Promise.all([...workers, stuck, lock.release()]);
});
