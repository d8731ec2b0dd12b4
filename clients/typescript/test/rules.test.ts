// How the client retries calls, and what it does if they are interrupted. The servers are fakes.

import assert from "node:assert/strict";
import { type AddressInfo, createServer } from "node:net";
import os from "node:os";
import { mock, test } from "node:test";

import {
  LimitReachedError,
  LockHeldError,
  NoAnswerError,
  RefusedError,
  refusal,
  ReplyError,
  ServerError,
  Willow,
} from "../src/index.js";
import { type Answer, answers, Fake, hangs, hangsUp, isGone, refuses } from "./fake.js";

const enqueue = (willow: Willow) => willow.queue("builds").enqueue({ key_values: { os: "linux" } });

test("a call is retried with the same request id", async () => {
  const repeated = {
    "an overloaded server": refuses("OVERLOADED", 503, { retry_after_ms: 1 }),
    "a quota": refuses("QUOTA_REACHED", 429),
    "no leader": refuses("NO_LEADER", 503),
    "an unknown outcome": refuses("OUTCOME_UNKNOWN", 500, { retryable: false }),
    "a new code": refuses("A_NEW_CODE", 503),
    "a closed connection": hangsUp,
    "a proxy": () => new Response("<html>Bad gateway</html>", { status: 502 }),
    "a proxy with HTTP/2": () => new Response("<html>Internal Server Error</html>", { status: 500 }),
  };
  for (const [name, answer] of Object.entries(repeated)) {
    const fake = new Fake(answer, answer, answers({ status: "created" }));
    assert.equal((await enqueue(fake.client())).status, "created", name);
    assert.equal(fake.seen.length, 3, name);
    assert.equal(fake.keys.size, 1, name);
    assert(!fake.keys.has(null), name);
  }
});

test("other errors reach the caller", async () => {
  const cases: [Answer, new (...args: any[]) => Error, number][] = [
    [refuses("LOCK_HELD", 409, { holders: [] }), LockHeldError, 1],
    [refuses("BACKLOG_FULL", 409, { denied_by: [] }), LimitReachedError, 5],
    [refuses("INVALID_FIELD", 400, { retryable: false }), RefusedError, 1],
    [refuses("NODE_REMOVED", 503, { retryable: false }), RefusedError, 1],
    [refuses("A_NEW_CODE", 409), RefusedError, 1],
    [refuses("OVERLOADED", 503, { retry_after_ms: 60_000 }), RefusedError, 1],
    [refuses("OVERLOADED", 503), RefusedError, 5],
    [hangsUp, ServerError, 5],
    [() => new Response("nginx", { status: 404 }), ReplyError, 1],
    [() => new Response('{"status": "crea'), ReplyError, 1],
  ];
  for (const [answer, error, calls] of cases) {
    const fake = new Fake(answer);
    await assert.rejects(enqueue(fake.client()), error);
    assert.equal(fake.seen.length, calls, error.name);
  }
  await assert.rejects(enqueue(new Fake(hangs).client("http://a", { timeout: 10 })), NoAnswerError);
});

test("another server does the same call", async () => {
  const fake = new Fake((request) =>
    request.url.startsWith("http://a") ? hangs(request) : Response.json({ status: "created" }),
  );
  const willow = fake.client("http://a,http://b", { attemptTimeout: 10 });
  await enqueue(willow);
  assert.deepEqual(
    fake.seen.map((request) => new URL(request.url).host),
    ["a", "b"],
  );
  assert.equal(fake.keys.size, 1);
  await enqueue(willow);
  assert.equal(new URL(fake.seen.at(-1)!.url).host, "b", "it stays with the server that works");
});

test("a wait counts only for the server that asks for it", async () => {
  const full = (retry_after_ms: number) => refuses("DISK_FULL", 503, { retry_after_ms });
  const cases: [Answer, boolean, number][] = [
    [answers({ status: "created" }), true, 2],
    [full(1), false, 9],
    [full(5000), false, 2],
  ];
  for (const [other, succeeds, calls] of cases) {
    const fake = new Fake((request) => (request.url.startsWith("http://a") ? full(5000) : other)(request));
    const enqueued = enqueue(fake.client("http://a,http://b"));
    await (succeeds ? enqueued : assert.rejects(enqueued, RefusedError));
    assert.equal(fake.seen.length, calls);
  }
});

test("an aborted dequeue is given back", async () => {
  const fake = new Fake(hangs, answers({ undone: true }));
  const willow = fake.client();
  const program = new AbortController();
  const taken = willow.queue("builds").dequeue({ wait_ms: 60_000 }, { signal: program.signal });
  while (!fake.seen.length) await new Promise(setImmediate);
  program.abort(new Error("enough"));
  await assert.rejects(taken, /enough/);
  await willow.close();
  const [dequeue, cancel] = fake.seen;
  assert.deepEqual(await cancel!.json(), { request_id: dequeue!.headers.get("Idempotency-Key") });
  assert.equal(cancel!.headers.get("Willow-Client"), dequeue!.headers.get("Willow-Client"));
});

/** Lets time pass for the client, which then waits for nothing. Returns the longest pause, as a function. */
function skipTime(): () => number {
  const [now, timeout] = [performance.now.bind(performance), globalThis.setTimeout];
  let [skipped, longest] = [0, 0];
  mock.method(performance, "now", () => now() + skipped);
  mock.method(globalThis, "setTimeout", (call: () => void, ms = 0) => {
    // Longer ones are time limits.
    const isPause = ms <= 5000;
    const skip = () => {
      [skipped, longest] = [skipped + ms, Math.max(longest, ms)];
      call();
    };
    return timeout(isPause ? skip : call, isPause ? 0 : ms);
  });
  return () => longest;
}

test("a wait goes on however long its server is away", async () => {
  const cases: Record<string, Answer> = {
    "still waits": () => Response.json({ status: "waiting" }, { status: 202 }),
    breaks: hangsUp,
    stops: refuses("SHUTTING_DOWN", 503, { retry_after_ms: 1000 }),
    "asks for time": refuses("DISK_FULL", 503, { retry_after_ms: 3_600_000 }),
    "a proxy": () => new Response("", { status: 502 }),
  };
  for (const [name, last] of Object.entries(cases)) {
    const granted = answers({ session: "s", expires_in_ms: 30 * 86_400_000, locks: [{ lock: "l", token: 7 }] });
    const fake = new Fake(last, ...Array<Answer>(100).fill(isGone), granted, answers({}));
    const warnings: string[] = [];
    const [longest, began] = [skipTime(), performance.now()];
    try {
      const retry = { maxDelay: "1m" } as const;
      const client = fake.client("http://a", { retry, warn: (message) => warnings.push(message) });
      const lock = await client.lock({ deploy: "web" }, { wait: "1d" });
      assert(performance.now() - began > 30_000, name);
      assert(longest() <= 2000, `${name}: the longest pause was ${longest()} ms`);
      assert(warnings.length >= 1 && warnings.length <= 4, `${name}: somebody must hear of it, but not often`);
      await lock.release();
    } finally {
      mock.restoreAll();
    }
  }
});

test("a call that reaches no server fails soon, and others are not retried if retries are off", async () => {
  const wrongName: Answer = () => {
    throw new TypeError("fetch failed", { cause: Object.assign(new Error("not found"), { code: "ENOTFOUND" }) });
  };
  const inBrowser: Answer = () => {
    throw new TypeError("Failed to fetch");
  };
  const once = { attempts: 1 };
  const cases: [Answer, object, number][] = [
    [isGone, {}, 5],
    [wrongName, {}, 5],
    [inBrowser, {}, 5],
    [hangsUp, once, 1],
  ];
  for (const [answer, retry, calls] of cases) {
    const fake = new Fake(answer);
    const willow = fake.client("http://a", { retry: { firstDelay: 1, ...retry } });
    await assert.rejects(willow.lock({ deploy: "web" }, { wait: "1d" }), ServerError);
    assert.equal(fake.seen.filter(({ url }) => url.endsWith("/locks")).length, calls);
  }
});

test("a suspended waiter waits again", async () => {
  const takes = {
    "/v1/locks": (willow: Willow) => willow.lock({ a: 1 }, { wait: "1m" }),
    "/v1/limiter/counters/increment": (willow: Willow) => willow.hold({ a: 1 }, { wait: "1m" }),
  };
  for (const [path, take] of Object.entries(takes)) {
    const waits: number[] = [];
    const [uptime, start] = [os.uptime, performance.now()];
    const fake = new Fake(async (request) => {
      const { pathname } = new URL(request.url);
      if (pathname.endsWith("heartbeat"))
        return refuses(path === "/v1/locks" ? "SESSION_EXPIRED" : "HOLD_NOT_FOUND", 404, { retryable: false })(request);
      if (pathname === path && waits.push((await request.json()).wait_ms) === 1)
        mock.method(os, "uptime", () => uptime() + 36);
      const lease = { expires_in_ms: 30_000 };
      return Response.json({ session: "s", ...lease, locks: [{ lock: "l", token: 7 }], hold: { id: "h", ...lease } });
    });
    try {
      await (await take(fake.client())).release();
    } finally {
      mock.restoreAll();
    }
    assert.equal(waits.length, 2);
    assert.equal(waits[0], 60_000);
    // Real time counts, too.
    const elapsed = performance.now() - start;
    assert(waits[1]! > 23_000 - elapsed && waits[1]! <= 24_000, `${waits[1]}`);
  }
});

test("a server may restart when it is your turn", async () => {
  const uptime = os.uptime;
  const grantLate = () => {
    mock.method(os, "uptime", () => uptime() + 20);
    return Response.json({ session: "s", expires_in_ms: 30_000, locks: [{ lock: "l", token: 7 }] });
  };
  const fake = new Fake(grantLate, ...Array<Answer>(20).fill(isGone), answers({ expires_in_ms: 30_000 }));
  skipTime();
  try {
    await (await fake.client().lock({ a: 1 }, { wait: "1m" })).release();
  } finally {
    mock.restoreAll();
  }
  assert.equal(fake.seen.filter(({ url }) => url.endsWith("/locks")).length, 1);
});

test("a wait takes several calls in the same position in the wait queue", async () => {
  const waits = () => Response.json({ status: "waiting" }, { status: 202 });
  const granted = answers({ session: "s", expires_in_ms: 30_000, locks: [{ lock: "l", token: 7 }] });
  // Each sign that the call still waits begins the attempts anew.
  const fake = new Fake(waits, hangsUp, hangsUp, waits, hangsUp, hangsUp, granted, answers({}));
  const willow = fake.client("http://a", { retry: { attempts: 3, firstDelay: 1 } });
  const lock = await willow.lock({ deploy: "web" }, { wait: "1d" });
  const calls = fake.seen.splice(0);
  assert.equal(calls.length, 7);
  const bodies = await Promise.all(calls.map((request) => request.text()));
  const headers = ["Idempotency-Key", "Willow-Client", "Prefer"].map((name) => calls[0]!.headers.get(name));
  assert.equal(headers[2], "wait=25");
  for (const [index, { headers: again }] of calls.entries()) {
    assert.equal(bodies[index], bodies[0]);
    assert.deepEqual(
      ["Idempotency-Key", "Willow-Client", "Prefer"].map((name) => again.get(name)),
      headers,
    );
  }
  await lock.release();
  assert.deepEqual(
    fake.seen.map((request) => new URL(request.url).pathname),
    ["/v1/sessions/end"],
  );
});

test("a server that holds a wait for too long is asked again", async () => {
  const fake = new Fake(hangs, hangs, answers({ items: [] }));
  const willow = fake.client("http://a", { attemptTimeout: 10 });
  willow["core"].waitPart = 0.01;
  assert.deepEqual(await willow.queue("builds").dequeue({ wait_ms: 60_000 }), { items: [] });
  assert.equal(fake.keys.size, 1);
});

test("a worker retries the same call until a server answers", async () => {
  const enough = new AbortController();
  const ids: string[] = [];
  const fake = new Fake(async (request) => {
    ids.push((await request.json()).request_id);
    if (ids.length > 2) enough.abort();
    return hangsUp(request);
  });
  const willow = fake.client("http://a", { retry: { attempts: 1 } });
  await willow.worker("builds", () => {}).run(enough.signal);
  await willow.close();
  assert(ids.length > 3, "the last call gives back what the others may have brought");
  assert.equal(new Set(ids).size, 1);
});

test("a time must be valid", async () => {
  const fake = new Fake(answers({}));
  for (const wait of [Infinity, NaN, "forever", "1.5.2s", "5 m", ""]) {
    await assert.rejects(fake.client().lock({ a: 1 }, { wait: wait as number }), /write it as/, String(wait));
  }
  assert.equal(fake.seen.length, 0);
});

test("an error can be made again from what other threads get", async () => {
  const fake = new Fake(refuses("LOCK_HELD", 409, { holders: [{ owner: "ci-7" }] }));
  const error = await enqueue(fake.client()).catch((error) => error);
  const again = refusal(structuredClone(error.problem));
  assert(again instanceof LockHeldError);
  assert.equal(again.holders[0]?.owner, "ci-7");
  assert.equal(again.message, error.message);
});

test("an address must be valid, and a token needs encryption", () => {
  for (const address of ["", "n1:7070", "ftp://n1", "http://", "http://n1/?a=b"]) {
    assert.throws(() => new Willow(address), /write it as/, address);
  }
  assert.throws(() => new Willow("http://n1:7070", { token: "secret" }), /https/);
  new Willow("http://127.0.0.1:7070,http://localhost:7070,http://[::1]:7070,https://n1:7070", { token: "secret" });
});

test("half an answer is asked for again, and one without end does not last for ever", async () => {
  const whole = 'HTTP/1.1 200 OK\r\ncontent-length: 20\r\nconnection: close\r\n\r\n{"status":"created"}';
  const half = whole.slice(0, -5);
  const keys: string[] = [];
  const answers = [half, "", "garbage", whole];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", (request) => {
      keys.push(/idempotency-key: (\S+)/i.exec(request.toString())![1]!);
      const answer = answers.shift();
      if (answer === undefined) return socket.write(half);
      return socket.end(answer);
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  assert.equal((await enqueue(new Willow(url, { retry: { firstDelay: 1 } }))).status, "created");
  assert.equal(keys.length, 4);
  assert.equal(new Set(keys).size, 1);
  await assert.rejects(enqueue(new Willow(url, { timeout: 100 })), NoAnswerError);
  server.close();
});
