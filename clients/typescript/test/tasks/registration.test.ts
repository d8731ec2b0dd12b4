// What a worker sends to register and to renew its lease, with servers that know profiles and servers that do not.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { type RegisterWorkerRequest, Willow } from "../../src/index.js";
import { Registration } from "../../src/tasks/registration.js";
import { newApp, server } from "./setup.js";

type Profiles = "known" | "ignored" | "refused";

/** Registers a worker. Its lease is so long that it renews only on request. */
async function start(t: TestContext, queue: string, profiles: Profiles, { apply = true, runs = ["a", "b"] } = {}) {
  const { app, warnings } = newApp({ queue });
  for (const name of ["a", "b"]) app.task({ name, run() {} });
  const worker = { profiles, warnings, busy: "", sent: [] as string[], renew: (): Promise<void> => registration.renew(t.signal) };
  const relay: typeof fetch = async (url, init) => {
    if (init?.method !== "PUT") return fetch(url, init);
    const body: RegisterWorkerRequest = await new Request(url, init).json();
    const parts = [body.profile && "profile", body.declaration && "declaration", ...body.tasks.map(({ task }) => task)];
    worker.sent.push(parts.filter(Boolean).join(" "));
    if (body.profile && worker.profiles === "refused")
      return Response.json({ code: "INVALID_FIELD", field: "profile", status: 400, detail: "", retryable: false }, { status: 400 });
    if (worker.profiles === "ignored") delete body.profile;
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

test("only the first worker of a profile declares", async (t) => {
  for (const apply of [true, false]) {
    const first = await start(t, "shared", "known", { apply });
    assert.deepEqual([first.sent, first.warnings], [["profile", "profile declaration a b"], []]);
    const second = await start(t, "shared", "known", { apply });
    second.busy = "b";
    await second.renew();
    assert.deepEqual(second.sent, ["profile", "profile b"]);
  }
  assert.deepEqual((await start(t, "shared", "known", { runs: ["a"] })).sent, ["profile", "profile declaration a"]);
});

test("a profile that a server refuses or ignores is not sent again", async (t) => {
  const cases: [Profiles, string[]][] = [
    ["refused", ["profile", "declaration a b", "a b", "a b"]],
    ["ignored", ["profile", "profile declaration a b", "a b", "a b"]],
    ["known", ["profile", "profile declaration a b", "profile", "a b", "a b"]],
  ];
  for (const [atStart, expected] of cases) {
    const worker = await start(t, atStart, atStart);
    worker.profiles = "refused";
    await worker.renew();
    await worker.renew();
    assert.deepEqual([worker.sent, worker.warnings], [expected, []]);
  }
});
