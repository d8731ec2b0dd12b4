// A call that waits says within which work it runs. It never says more than is true.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, beforeEach, test } from "node:test";
import { promisify } from "node:util";

import {
  any,
  type Chain,
  type Hold,
  LimitReachedError,
  type Lock,
  LockHeldError,
  outside,
  Willow,
  within,
  withinText,
} from "../src/index.js";
import { Server, waitUntil } from "../src/testing.js";
import { answers, Fake, refuses } from "./fake.js";

/** Only a failing test waits so long. */
const long = { wait: "1m" } as const;
const [deploy, gpu] = [{ deploy: "prod" }, { pool: "a100" }];

let server: Server;
let space: string;
/** Has a space for each test, with a queue, and a limit of 1 for each pool. */
let willow: Willow;
before(async () => void (server = await Server.start()));
beforeEach(async () => {
  space = `chains-${crypto.randomUUID()}`;
  await new Willow(server.url).spaces.create({ name: space });
  willow = new Willow(server.url).space(space);
  await willow.rules.create({ name: "gpu", key_values: { pool: any }, limit: 1 });
  await willow.queues.create({ name: "builds" });
});
after(() => server.stop());

const add = async (build = 1) => (await willow.queue("builds").enqueue({ key_values: { ...gpu, build } })).item;
const work = (build: () => unknown) => willow.worker("builds", build, { consumer: "worker-3" }).runUntilEmpty();
const nameOf = (lock: Lock) => `lock:${lock.grants[0]!.lock}:${lock.token}:${lock.session.slice(-8)}`;
const steps = (chain?: Chain) => chain?.links.map(({ limit, party }) => `${limit?.rule_name ?? "lock"} ${party?.name}`);
const line = () =>
  waitUntil(async () => (await willow.locks.find().page()).items.some((lock) => lock.waiting), "a wait for the lock");
const waiterForCapacity = () =>
  waitUntil(async () => (await willow.buckets.find().page()).items.some((one) => one.waiting), "a wait for room");

test("a wait for a result under the worker's own limit is a deadlock", async () => {
  const [builds, parent] = [willow.queue("builds"), await add()];
  let isParent = true;
  const working = work(async () => {
    if (!isParent) return;
    isParent = false;
    await builds.result(await add(2)).catch(() => undefined);
  });
  await waitUntil(async () => (await builds.itemChain(parent)).end === "circle", "a deadlock");
  const chain = await builds.itemChain(parent);
  assert.deepEqual(steps(chain), ["gpu worker-3"]);
  await builds.cancelItem(chain.links[0]!.result_of!.item);
  await working;
});

test("a wait that would deadlock is refused", async () => {
  const first = await add();
  let working: Promise<void> | undefined;
  const refused = await willow.withLock(deploy, { owner: "ci-7" }, async () => {
    working = work(() => willow.withLock(deploy, long, () => "deployed"));
    await line();
    const chain = await willow.queue("builds").itemChain(await add(2));
    assert.deepEqual(steps(chain), ["gpu worker-3", "lock ci-7"]);
    assert.deepEqual(chain.links[1]?.lock?.key_values, deploy);
    return willow.hold(gpu, long).catch((error: unknown) => error);
  });
  await working;
  assert(refused instanceof LimitReachedError);
  assert.deepEqual(steps(refused.circle), ["gpu worker-3", "lock ci-7"]);
  assert.match(refused.message, /deadlock.*gpu.*worker-3.*deploy=prod.*ci-7/);
  assert.equal(await willow.queue("builds").result(first), "deployed");
});

test("a hold and a lock without a function can be in a deadlock", async () => {
  const lock = await willow.lock(deploy, { owner: "ann" });
  let waiting: Promise<Hold> | undefined;
  const refused = await willow.withHold(gpu, { owner: "ben" }, async () => {
    waiting = outside(() => within(lock, () => willow.hold(gpu, long)));
    await waiterForCapacity();
    return willow.locks.acquire({ key_values: deploy, wait_ms: 60_000 }).catch((error: unknown) => error);
  });
  await (await waiting!).release();
  await lock.release();
  assert(refused instanceof LockHeldError);
  assert.deepEqual(steps(refused.circle), ["lock ann", "gpu ben"]);
  assert.match(refused.message, /deadlock/);
});

test("tasks of one item take a lock in turns", async () => {
  const [item, turns] = [await add(), [] as string[]];
  const takeTurn = () =>
    willow.withLock(deploy, long, async (lock) => {
      if (turns.push(withinText().replace(nameOf(lock), "lock")) === 1) await line();
    });
  await work(() => Promise.all([takeTurn(), takeTurn(), takeTurn()]));
  assert.deepEqual(turns, Array(3).fill(`item:${item},lock`));
});

test("a call that is not awaited may wait for the end of its lock", async () => {
  const [next] = await willow.withLock([{ pr: 7 }, deploy], {}, async () => {
    const next = willow.lock({ pr: { i64: 7 } }, long);
    await line();
    return [next];
  });
  await (await next!).release();
});

test("a call that is not awaited may wait for the capacity of its hold or item", async () => {
  const holds: Promise<Hold>[] = [];
  const cleanLater = async () => {
    holds.push(willow.hold({ ...gpu, step: "clean" }, long));
    await waiterForCapacity();
  };
  await willow.withHold({ ...gpu, step: "build" }, {}, cleanLater);
  await (await holds[0]!).release();
  await add();
  await work(cleanLater);
  await (await holds[1]!).release();
});

test("what has ended counts no longer", async () => {
  const [item, seen] = [await add(), {} as Record<string, string>];
  let end = () => {};
  const ended = new Promise<void>((resolve) => (end = resolve));
  let later: Promise<string> | undefined;
  await willow.withLock({ leader: "builds" }, {}, () =>
    work(() =>
      willow.withLock(deploy, {}, async (lock) => {
        later = ended.then(withinText);
        seen.outside = await outside(() => Promise.resolve().then(withinText));
        await lock.release();
        seen.released = withinText();
      }),
    ),
  );
  const lock = await willow.lock(deploy);
  seen.plain = withinText();
  const [afterWithin] = await within(lock, () => [ended.then(withinText)]);
  end();
  assert.deepEqual([await later, await afterWithin], ["", ""]);
  assert.deepEqual(seen, { outside: "", released: `item:${item}`, plain: "" });
  await lock.release();
});

test("the innermost 16 count", async () => {
  const locks = Array.from({ length: 18 }, (_, a) => ({ a }));
  await willow.withLock(locks, {}, ({ grants, session }) => {
    const names = grants.map(({ lock, token }) => `lock:${lock}:${token}:${session.slice(-8)}`);
    assert.equal(withinText(), names.slice(2).join(","));
  });
});

test("each retry of a wait says it, and no other call", async () => {
  const granted = answers({ session: "s", expires_in_ms: 30_000, locks: [{ lock: "l", token: 7 }] });
  const fake = new Fake(granted, refuses("STILL_WAITING", 202), granted);
  const [client, request] = [fake.client(), { key_values: gpu, wait_ms: 5000 }];
  await client.withLock(deploy, {}, async () => {
    await client.locks.acquire(request);
    await client.counters.increment(request);
    await client.locks.acquire({ key_values: gpu });
    await client.queue("builds").dequeue({ wait_ms: 5000 });
    await client.space("other").locks.acquire(request);
    await fake.client("http://b").locks.acquire(request);
  });
  const sent = fake.seen.slice(1, -1).map(({ headers }) => headers.get("Willow-Within"));
  assert.deepEqual(sent, [...Array(3).fill("lock:l:7:s"), ...Array(4).fill(null)]);
});

/** Runs a program that waits for the lock within another one. Returns what it was within, and how its wait has ended. */
async function child(text: string, wait: number, first = ""): Promise<unknown> {
  const program = `${first}
    const { Willow, withinText } = await import(${JSON.stringify(new URL("../src/index.js", import.meta.url))});
    const [willow, text] = [Willow.fromEnvironment(), withinText()];
    const error = await willow.withLock({ a: 1 }, {}, () => willow.lock({ deploy: "prod" }, { wait: ${wait} })).catch((e) => e);
    console.log(JSON.stringify([text, error.circle?.end ?? error.code]));`;
  const env = { ...process.env, WILLOW_SERVER: server.url, WILLOW_SPACE: space, WILLOW_WITHIN: text };
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { env });
  return JSON.parse(stdout);
}

test("a program begins within its variable, also without AsyncLocalStorage", async () => {
  await willow.withLock(deploy, {}, async (lock) => {
    const circle = [nameOf(lock), "circle"];
    assert.deepEqual(await child(` ${withinText()} ,`, 60_000), circle);
    assert.deepEqual(await child(withinText(), 60_000, "process.getBuiltinModule = undefined;"), circle);
    assert.deepEqual(await child(`${withinText()},item:7`, 1), ["", "LOCK_HELD"]);
  });
});
