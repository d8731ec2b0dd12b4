// What errors say, and the names that others see.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { any, refusal, Willow, type WillowError } from "../src/index.js";
import { Server } from "../src/testing.js";
import { Fake, refuses } from "./fake.js";

const said = async (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "no error",
    (error: WillowError) => error.message,
  );

let server: Server;
let willow: Willow;
before(async () => {
  server = await Server.start();
  willow = new Willow(server.url);
});
after(() => server.stop());

test("a held lock says who has it", async () => {
  const lock = await willow.lock({ deploy: "web" }, { owner: "ci-7", lease: "20d" });
  const until = "held by ci-7, free in 20 days at the latest, unless its lease is renewed";
  const advice = "wait with the option wait, or retry later";
  assert.equal(await said(willow.lock({ deploy: "web" })), `LOCK_HELD: the lock deploy=web is ${until}; ${advice}`);
  assert.equal(
    await said(willow.lock([{ a: 1, b: "x y" }, { deploy: "web" }])),
    `LOCK_HELD: one of the locks a=1 b="x y", deploy=web is ${until}; ${advice}`,
  );
  await lock.release();
});

test("an error that is made again says the same", async () => {
  const fake = new Fake(refuses("LOCK_HELD", 409, { advice: "wait with `wait_ms`" }));
  const error = await fake
    .client()
    .lock({ a: 1 })
    .catch((error) => error);
  assert.equal(refusal(structuredClone(error.problem)).message, error.message);
});

test("many holders are counted", async () => {
  const holders = ["a", undefined, "c", "d", "e"].map((owner) => ({ owner }));
  const fake = new Fake(refuses("LOCK_HELD", 409, { holders }));
  assert.equal(
    await said(fake.client().lock({ a: { u64: 1 } })),
    "LOCK_HELD: the lock a=1 is held by a, an unnamed owner, c and 2 other holders; wait with the option wait, or retry later",
  );
});

test("a limit says how much of it is used, and for what", async () => {
  await willow.rules.create({ name: "gpu-jobs", key_values: { gpu_host: any }, limit: 1 });
  const hold = await willow.hold({ gpu_host: "g1" });
  assert.equal(
    await said(willow.hold({ gpu_host: "g1" })),
    "LIMIT_REACHED: gpu-jobs: 1 of 1 used for gpu_host=g1; wait with the option wait, or retry later",
  );
  assert.match(
    await said(willow.hold({ gpu_host: "g1" }, { amount: 2 })),
    /^LIMIT_REACHED: gpu-jobs: 1 of 1 used for gpu_host=g1, and you ask for 2; .* raises the limit$/,
  );
  await hold.release();
});

test("something missing has its name, and the method that creates it", async () => {
  assert.equal(
    await said(willow.queue("mails").enqueue({ key_values: { a: 1 } })),
    "QUEUE_NOT_FOUND: there is no queue mails; create it with queues.create()",
  );
  assert.equal(
    await said(willow.worker("mails", () => {}).run()),
    "QUEUE_NOT_FOUND: there is no queue mails; create it with queues.create()",
  );
  assert.equal(
    await said(willow.rules.get("gpus")),
    "RULE_NOT_FOUND: there is no rule gpus; create it with rules.create()",
  );
  await willow.spaces.create({ name: "team-a" });
  assert.match(await said(willow.space("team-a").queue("mails").get()), /no queue mails in the space team-a;/);
});

test("advice names methods and options", async () => {
  const held = new Fake(refuses("LOCK_HELD", 409, { reason: "the lock is held", advice: "wait with `wait_ms`" }));
  assert.equal(
    await said(held.client().locks.acquire({ key_values: { a: 1 } })),
    "LOCK_HELD: the lock a=1 is held; wait with wait_ms",
  );
  const long = new Fake(refuses("OUT_OF_BOUNDS", 400, { field: "ttl_ms", bounds: "100 to 200" })).client();
  assert.equal(await said(long.lock({ a: 1 })), "OUT_OF_BOUNDS: lease is out of bounds: 100 to 200 ms");
  const unknown = { detail: "nobody knows", advice: "retry with the same `request_id`", reason: "nobody knows" };
  const client = new Fake(refuses("OUTCOME_UNKNOWN", 500, unknown)).client("http://a", { retry: { patience: 10 } });
  assert.equal(
    await said(client.queues.create({ name: "a" })),
    "OUTCOME_UNKNOWN: nobody knows; check whether the change was applied before you retry",
  );
});

test("locks, sessions and workers have a name for others", async () => {
  const named = new RegExp(`@.+:${process.pid}$`);
  const names = async (owner?: string) => {
    const fake = new Fake(refuses("FORBIDDEN", 403, { retryable: false }));
    const client = fake.client();
    await assert.rejects(client.lock({ a: 1 }, { owner }));
    await assert.rejects(client.sessions.create({ owner }));
    await assert.rejects(client.worker("a", () => {}, { consumer: owner }).run());
    const bodies = await Promise.all(fake.seen.slice(0, 3).map((request) => request.json()));
    return bodies.map(({ owner, consumer }) => owner ?? consumer);
  };
  for (const name of await names()) assert.match(name, named);
  assert.deepEqual(await names("ci-7"), ["ci-7", "ci-7", "ci-7"]);
});
