// Runs the scenarios that all clients share. `clients/conformance` describes them.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { type Held, LimitReachedError, type Lock, LockHeldError, RefusedError, Willow } from "../src/index.js";
import { parse } from "../src/common/json.js";
import { Cluster, Server, waitUntil } from "../src/testing.js";
import { Proxy } from "./proxy.js";

const folder = new URL("../../../conformance/scenarios/", import.meta.url);

type Seen = Record<string, unknown>;
type Step = Record<string, any>;

let single: Cluster;
let several: Cluster;
before(async () => {
  single = new Cluster([await Server.start()]);
  several = await Cluster.start();
});
after(() => Promise.all([single.stop(), several.stop()]));

for (const file of readdirSync(folder)) {
  test(`conformance: ${file}`, async () => {
    const scenario = parse(readFileSync(new URL(file, folder), "utf8"));
    const config = scenario.config && fileURLToPath(new URL(`../${scenario.config}`, folder));
    const own = config ? new Cluster([await Server.start("--config", config)]) : undefined;
    const cluster = own ?? (scenario.nodes ? several : single);
    await cluster.repair();
    const proxies = await Promise.all(cluster.nodes.map((node) => new Proxy(node.url).start()));
    // Even on a busy machine, a cluster has a new leader after this time.
    const patient = { timeout: "2m", retry: { patience: "100s" } } as const;
    const options = { ...patient, attemptTimeout: scenario.attempt_timeout_ms, warn: () => {} };
    const willow = new Willow(proxies.map((proxy) => proxy.url).join(","), options);
    if (scenario.wait_part_s) willow["core"].waitPart = scenario.wait_part_s;
    try {
      const name = file.replace(".json", "");
      await willow.spaces.create({ name });
      await new Driver(willow.space(name), cluster, proxies).run(scenario.steps);
    } finally {
      for (const proxy of proxies) proxy.stop();
      await own?.stop();
    }
  });
}

test("a stream goes on when its connection breaks", async () => {
  const proxy = await new Proxy(single.urls).start();
  const seen = [];
  for await (const event of new Willow(proxy.url).locks.follow('stream = "yes"')) {
    seen.push(event.event);
    if (event.event === "ready") {
      proxy.losesReply = true;
      await new Willow(single.urls).withLock({ stream: "yes" }, {}, () => {});
    }
    if (event.event === "changed" || event.event === "removed") break;
  }
  proxy.stop();
  assert.equal(seen.length, 3);
});

/** Does the steps of a scenario. */
class Driver {
  /** Locks and holds, by their names in the scenario. */
  private readonly held = new Map<string, Held>();
  private readonly running = new Map<string, { result: Promise<Seen>; giveUp: AbortController }>();

  constructor(
    private readonly willow: Willow,
    private readonly cluster: Cluster,
    private readonly proxies: Proxy[],
  ) {}

  async run(steps: Step[]): Promise<void> {
    for (const [index, step] of steps.entries()) {
      const giveUp = new AbortController();
      const result = this.do(step, giveUp.signal);
      if (step.in_background) {
        this.running.set(step.as, { result, giveUp });
        continue;
      }
      const seen = await result;
      const place = `step ${index + 1}, ${step.do}`;
      assert(!seen.error || step.see?.error, `${place} has failed: ${seen.error}`);
      assertContains(seen, step.see ?? {}, place);
    }
  }

  /** Does one step, and returns what it has led to. */
  private async do(step: Step, signal: AbortSignal): Promise<Seen> {
    try {
      return ((await this.steps[step.do]!(step, signal)) as Seen) ?? {};
    } catch (error) {
      if (signal.aborted) return {};
      if (error instanceof LockHeldError)
        return { error: error.code, holders: error.holders.map((holder) => holder.owner) };
      if (error instanceof LimitReachedError)
        return { error: error.code, denied_by: error.deniedBy.map((limit) => limit.rule_name) };
      return { error: error instanceof RefusedError ? error.code : String(error) };
    }
  }

  private readonly steps: Record<string, (step: Step, signal: AbortSignal) => unknown> = {
    lock: async ({ as, key_values, owner, wait_ms: wait, lease_ms: lease }, signal) => {
      this.held.set(as, await this.willow.lock(key_values, { owner, wait, lease, signal }));
      return { held: true };
    },
    unlock: async ({ as }) => {
      const held = this.held.get(as)!;
      await held.release().catch((error) => assert(held.signal.aborted, error));
    },
    take_away: ({ as }) => this.willow.locks.forceRelease(this.lockOf(as), { by: "conformance" }),
    wait_until_lost: async ({ as }) => {
      const { signal } = this.held.get(as)!;
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
    },
    wait_for_line: ({ as, waiting }) =>
      waitUntil(async () => (await this.willow.locks.get(this.lockOf(as))).waiting === waiting, "the line"),
    create_rule: ({ name, key_values, limit, per_ms }) => this.willow.rules.create({ name, key_values, limit, per_ms }),
    check: ({ sets, amount }) => this.willow.check(sets, { amount }),
    check_each: async ({ key_values, calls }) => {
      const replies = await Promise.all(Array.from({ length: calls }, () => this.willow.check(key_values)));
      return { allowed: replies.filter(({ allowed }) => allowed).length };
    },
    hold: async ({ as, key_values, wait_ms: wait }, signal) => {
      this.held.set(as, await this.willow.hold(key_values, { wait, signal }));
      return { held: true };
    },
    release: (step, signal) => this.steps.unlock!(step, signal),
    create_queue: ({ queue: name, retry_at_once }) =>
      this.willow.queues.create({ name, defaults: retry_at_once ? { backoff: { initial_ms: 0 } } : undefined }),
    enqueue: async ({ queue, items }) => {
      const { results } = await this.willow.queue(queue).enqueueBatch({ items });
      return { status: results.map((result) => ("status" in result ? result.status : result.error.code)) };
    },
    enqueue_many: (step, signal) => {
      const items = Array.from({ length: step.items }, (_, index) => ({ key_values: { n: index + 1 } }));
      return this.steps.enqueue!({ ...step, items }, signal);
    },
    enqueue_each: async ({ queue, items, bytes = 0 }) => {
      const enqueue = () =>
        this.willow.queue(queue).enqueue({ key_values: { id: randomUUID() }, data: "x".repeat(bytes) });
      const replies = await Promise.all(Array.from({ length: items }, enqueue));
      return { created: new Set(replies.filter(({ status }) => status === "created").map(({ item }) => item)).size };
    },
    work_many: async ({ queue, items, concurrency, prefetch, bytes }) => {
      const attempts: number[] = [];
      const enough = new AbortController();
      const work = ({ attempt }: { attempt: number }) => {
        if (attempts.push(attempt) === items) enough.abort();
        return bytes ? "x".repeat(bytes) : undefined;
      };
      await this.willow.worker(queue, work, { concurrency, prefetch }).run(enough.signal);
      return { redelivered: attempts.filter((attempt) => attempt > 1).length };
    },
    traffic: () => {
      const proxy = this.proxies[0]!;
      const seen = { batched: proxy.sawBatch, too_large: proxy.sawTooLarge };
      proxy.sawBatch = proxy.sawTooLarge = false;
      return seen;
    },
    find: async ({ queue, query }) => {
      const items = await this.willow.queue(queue).find(query).all();
      assert.equal(new Set(items.map((item) => item.id)).size, items.length, "an item was found twice");
      return { found: items.length, items };
    },
    work: async ({ queue, query, items, fail = [] }, signal) => {
      const worked: Seen[] = [];
      const enough = new AbortController();
      signal.addEventListener("abort", () => enough.abort());
      const worker = this.willow.worker(
        queue,
        ({ data, attempt, traceparent, token }) => {
          assert.ok(token > 0, "a fencing token");
          if (worked.push({ data, attempt, traceparent }) === items) enough.abort();
          if (attempt === 1 && fail.includes(data)) throw new Error("it has to fail");
        },
        { query },
      );
      await worker.run(enough.signal);
      return { worked };
    },
    wait_for_workers: ({ queue, waiting }) =>
      waitUntil(async () => (await this.willow.queue(queue).get()).consumers_waiting === waiting, "the workers"),
    await: ({ as }) => this.running.get(as)!.result,
    give_up: ({ as }) => this.running.get(as)!.giveUp.abort(),
    pause: ({ ms }) => new Promise((resolve) => setTimeout(resolve, ms)),
    lose_reply: () => this.proxies.forEach((proxy) => (proxy.losesReply = true)),
    delay_replies: ({ ms }) => void (this.proxies[0]!.delay = ms),
    fill_disk: () => void (this.proxies[0]!.always = readFileSync(new URL("../disk-full.http", folder))),
    kill_leader: async () => (await this.cluster.leader()).kill(),
  };

  private lockOf(name: string): string {
    return (this.held.get(name) as Lock).grants[0]!.lock;
  }
}

/** Checks that a result has what is expected. Objects may have more fields, but lists have as many elements. */
function assertContains(seen: any, expected: any, place: string): void {
  if (typeof expected !== "object" || expected === null) return assert.strictEqual(seen, expected, place);
  if (Array.isArray(expected)) assert.equal(seen?.length, expected.length, `${place}: the number of elements`);
  for (const [name, value] of Object.entries(expected)) assertContains(seen?.[name], value, `${place}.${name}`);
}
