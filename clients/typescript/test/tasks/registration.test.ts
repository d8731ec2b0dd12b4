// What a worker sends to register and to renew its lease, with servers that know pools and servers that do not.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { type RegisterWorkerRequest, Willow } from "../../src/index.js";
import { Registration } from "../../src/tasks/registration.js";
import { newApp, server } from "./setup.js";

type Pools = "known" | "ignored" | "refused";

/** Registers a worker. Its lease is so long that it renews only on request. */
async function start(t: TestContext, queue: string, pools: Pools, { apply = true, runs = ["a", "b"] } = {}) {
  const { app, warnings } = newApp({ queue });
  for (const name of ["a", "b"]) app.task({ name, run() {} });
  const worker = { pools, warnings, busy: "", sent: [] as string[], renew: (): Promise<void> => registration.renew(t.signal) };
  const relay: typeof fetch = async (url, init) => {
    if (init?.method !== "PUT") return fetch(url, init);
    const body: RegisterWorkerRequest = await new Request(url, init).json();
    const parts = [body.pool && "pool", body.declaration && "declaration", ...body.tasks.map(({ task }) => task)];
    worker.sent.push(parts.filter(Boolean).join(" "));
    if (body.pool && worker.pools === "refused")
      return Response.json({ code: "INVALID_FIELD", field: "pool", status: 400, detail: "", retryable: false }, { status: 400 });
    if (worker.pools === "ignored") delete body.pool;
    return fetch(url, { ...init, body: JSON.stringify({ ...body, lease_ms: 600_000 }) });
  };
  const registration = new Registration(app["registry"], {
    client: new Willow(server.url, { fetch: relay }),
    declaration: await app.declaration(),
    apply,
    status: () => ({ name: "w", slots: 1, tasks: runs.map((task) => ({ queue, task, running: +(task === worker.busy) })) }),
    onAdvice() {},
  });
  await registration.open(false, t.signal);
  t.after(() => registration.close());
  return worker;
}

test("only the first worker of a pool declares", async (t) => {
  for (const apply of [true, false]) {
    const first = await start(t, "shared", "known", { apply });
    assert.deepEqual([first.sent, first.warnings], [["pool", "pool declaration a b"], []]);
    const second = await start(t, "shared", "known", { apply });
    second.busy = "b";
    await second.renew();
    assert.deepEqual(second.sent, ["pool", "pool b"]);
  }
  assert.deepEqual((await start(t, "shared", "known", { runs: ["a"] })).sent, ["pool", "pool declaration a"]);
});

test("a pool that a server refuses or ignores is not sent again", async (t) => {
  const cases: [Pools, string[]][] = [
    ["refused", ["pool", "declaration a b", "a b", "a b"]],
    ["ignored", ["pool", "pool declaration a b", "a b", "a b"]],
    ["known", ["pool", "pool declaration a b", "pool", "a b", "a b"]],
  ];
  for (const [atStart, expected] of cases) {
    const worker = await start(t, atStart, atStart);
    worker.pools = "refused";
    await worker.renew();
    await worker.renew();
    assert.deepEqual([worker.sent, worker.warnings], [expected, []]);
  }
});
