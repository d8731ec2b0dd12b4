// The driver of the TypeScript task layer. It also runs with the released client, so it passes only the given settings.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
// A named import of what the released client lacks would fail.
import * as tasks from "willow-client/tasks";
import { App, type DeclaredTask, type Failure, GiveUp, type Job } from "willow-client/tasks";
import { z } from "zod";

import { describe, fromDescription, valuesSchema } from "./values.js";

/** A task or a command, as the runner has sent it. */
type Json = Record<string, any>;

const { tasks: specs, ...names } = JSON.parse(process.env.CONFORMANCE_APP!) as { tasks: Json[] };
export const app = new App(names);

const declared = new Map<string, DeclaredTask<any, any>>();
let isRepaired = false;

function send(message: Json): void {
  process.stdout.write(`@driver ${JSON.stringify(message)}\n`);
}

function report(job: Job, input: unknown): void {
  send({ run: { id: job.id, attempt: job.attempt, is_last: job.isLastAttempt, input } });
}

async function act(input: Json, job: Job): Promise<string> {
  report(job, input);
  switch (isRepaired ? "" : input.does) {
    case "work":
      await sleep(50);
      break;
    case "hang":
      while (!isRepaired) await sleep(20);
      break;
    case "fail":
      job.log("about to fail");
      throw new Error("the provider is down");
    case "return too much":
      return "x".repeat(1_100_000);
    case "snooze too long":
      return job.snooze("4000d");
    case "swallow snooze":
      await (async () => job.snooze("1h"))().catch(() => {});
      break;
    case "overloaded":
      return job.overloaded("1h");
    case "down":
      return job.down("1h", { limit: "partner api" });
    case "swallow overloaded":
      await (async () => job.overloaded("1h"))().catch(() => {});
      break;
    case "use":
      job.used({ tokens: 2000 });
      break;
    case "snooze in group":
      return Promise.any([(async () => job.snooze("1h"))()]);
    case "give up in group":
      return Promise.any([Promise.reject(new GiveUp("it is hopeless"))]);
  }
  return `${input.n}`;
}

function pageSchema({ knows = [] }: Json): z.ZodType<Json> {
  return z.object({ text: z.string(), ...(knows.includes("page.lang") && { lang: z.string().default("") }) });
}

function inputSchema({ knows = [], n_is_text }: Json): z.ZodType<Json> {
  const page = pageSchema({ knows });
  const dryRun = knows.includes("dry_run") && { dry_run: z.boolean().default(false) };
  return z.object({ tenant: z.string(), n: n_is_text ? z.string() : z.int(), does: z.string(), page, ...dryRun });
}

function withoutUndefined(object: Json): any {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined));
}

function settingsOf(spec: Json): { name: string } {
  const duration = (ms?: number) => ms && `${ms}ms`;
  const limitOf = ({ limit, per_ms, cost, ...scope }: Json) => ({
    ...(per_ms ? { rate: limit, window: duration(per_ms) } : { concurrency: limit }),
    ...(cost && { cost: ({ n }: Json) => n, unit: "tokens" }),
    ...scope,
  });
  return withoutUndefined({
    name: spec.name,
    queue: spec.queue,
    aliases: spec.aliases,
    ignoreFields: spec.ignore_fields,
    retries: spec.retries,
    backoff: spec.backoff_ms && { initial: duration(spec.backoff_ms) },
    timeout: duration(spec.timeout_ms),
    lease: duration(spec.lease_ms),
    onFailure: declared.get(spec.on_failure),
    limits: spec.limits?.map(limitOf),
    schedule: spec.schedule && withoutUndefined({ cron: spec.schedule, ifOverlapping: spec.if_overlapping }),
  });
}

function declare(spec: Json): DeclaredTask<any, any> {
  const settings = settingsOf(spec);
  const local = <Run>(run: Run) => (spec.remote ? undefined : run);
  switch (spec.kind ?? "job") {
    case "job":
      return app.task({ ...settings, input: inputSchema(spec), run: local(act) });
    case "batch": {
      const run = (inputs: Json[]) =>
        inputs.map(({ n, does }) => (does ? new Error("the provider is down") : `${n} of ${inputs.length}`));
      return app.batchTask({ ...settings, input: inputSchema(spec), batch: { size: 3, wait: "1h" }, run });
    }
    case "merge": {
      const input = z.object({ results: z.array(z.string()), separator: z.string() });
      const run = (merge: z.infer<typeof input>, job: Job) => (report(job, merge), merge.results.join(merge.separator));
      return app.task({ ...settings, input, run: local(run) });
    }
    case "page_merge": {
      const input = z.object({ results: z.array(pageSchema(spec)) });
      return app.task({ ...settings, input, run: (merge, job) => report(job, merge.results) });
    }
    case "handler":
      return app.task({ ...settings, run: local((failure: Failure, job: Job) => report(job, failure)) });
    case "cron":
      return app.task({ ...settings, run: (_: void, job) => report(job, null) });
    case "purge": {
      const dry_run = spec.keep_days ? z.boolean().default(true) : z.boolean();
      const keep_days = spec.keep_days ? z.int().default(spec.keep_days) : z.int();
      const input = z.object({ tenant: z.string(), dry_run, keep_days });
      const run = (purge: z.infer<typeof input>, job: Job) => (report(job, purge), purge.tenant);
      declared.set("join", app.task({ name: "join", run: (results: string[]) => results.join("+") }));
      return app.task({ ...settings, input, run: local(run) });
    }
    case "values": {
      const schema = valuesSchema();
      const run = (values: z.output<typeof schema>, job: Job) => (report(job, describe(values)), values);
      return app.task({ ...settings, input: schema, output: schema, run: local(run) });
    }
  }
  throw new Error(`there is no kind ${spec.kind}`);
}

async function execute(command: Json): Promise<unknown> {
  const task = declared.get(command.task)!;
  const hasValues = specs.some(({ name, kind }) => name === command.task && kind === "values");
  switch (command.do) {
    case "repair":
      return void (isRepaired = true);
    case "declaration":
      return app.declaration();
    case "apply":
      return app.apply({ dryRun: command.dry_run });
    case "handler": {
      const server = createServer(tasks.toNodeHandler(app.handler({ secrets: command.secrets })));
      await once(server.listen(0, "127.0.0.1"), "listening");
      return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    }
    case "enqueue":
      return (await task.enqueue(hasValues ? fromDescription(command.input) : command.input)).id;
    case "enqueue_many":
      return (await task.enqueueMany(command.inputs)).map(({ id }) => id);
    case "map": {
      const merging = task.map(command.inputs).merge(declared.get(command.merge)!, { separator: command.separator });
      return (await merging.enqueue({ id: command.id })).id;
    }
    case "purge":
      return (await task.enqueue(command.input, { idempotencyKey: command.id })).id;
    case "purge_all":
      return (await task.map(command.inputs).merge(declared.get("join")!).enqueue({ id: command.id })).id;
    case "result": {
      const result = await task.job(command.id).result();
      return hasValues ? describe(result) : result;
    }
    case "progress":
      return task.job(command.id).progress();
    case "logs":
      return task.job(command.id).logs();
    case "cancel":
      return void (await task.job(command.id).cancel());
    case "retry":
      return void (await task.job(command.id).retry());
  }
  throw new Error(`there is no command ${command.do}`);
}

async function serve(): Promise<never> {
  for await (const line of createInterface({ input: process.stdin })) {
    await execute(JSON.parse(line)).then(
      (reply) => send({ reply }),
      (error) => send({ error: `${error}` }),
    );
  }
  process.exit(1);
}

for (const spec of specs) declared.set(spec.name, declare(spec));
void serve();
