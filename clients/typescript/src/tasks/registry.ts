// The state of an app, which its tasks, its workers and the test helpers share.

import { Willow } from "../client.js";
import { hasCode } from "../common/codes.js";
import { stringify } from "../common/json.js";
import type { EnqueueReply, Id, NewItem } from "../common/types.js";
import { readEnvironment } from "../transport/node.js";
import { traceHeaders } from "../transport/observers.js";
import { stackOf } from "../workers/failures.js";
import { uncaptured } from "../workers/logs.js";
import type { Definition } from "./definition.js";
import type { Middleware } from "./job.js";
import { settingsOf } from "./limits.js";
import type { AppOptions, Logger, NewJob } from "./options.js";

/** How many topics of warnings an app remembers. The reasons for invalid input can be endless. */
const maxTopics = 1000;

export class Registry {
  readonly tasks = new Map<string, Definition>();
  readonly middleware: Middleware[] = [];
  readonly hooks: ((job: NewJob) => unknown)[] = [];
  /** Its lines are not copied to the logs of an attempt. */
  readonly logger: Logger;
  target: AppOptions["client"];
  /** While a test captures jobs, they come here instead of going to a server. */
  captured?: NewJob[];
  private readonly topics = new Set<string>();

  constructor(readonly options: AppOptions) {
    const logger = options.logger ?? console;
    this.logger = {
      info: (message) => uncaptured(() => logger.info(message)),
      warn: (message) => uncaptured(() => logger.warn(message)),
    };
    this.target = options.client;
  }

  get name(): string | undefined {
    return this.options.name ?? (globalThis.process?.env?.WILLOW_APP_NAME || undefined);
  }

  get version(): string | undefined {
    return this.options.version ?? (globalThis.process?.env?.WILLOW_APP_VERSION || undefined);
  }

  get pool(): string | undefined {
    return this.options.pool || globalThis.process?.env?.WILLOW_APP_POOL || undefined;
  }

  get client(): Willow {
    if (typeof this.target === "object") return this.target;
    const { servers, space, options } = readEnvironment();
    return (this.target = new Willow(this.target ?? servers, { ...options, warn: this.warn }).space(space));
  }

  readonly warn = (message: string, error?: unknown): void =>
    this.logger.warn(error ? `${message}: ${stackOf(error) ?? textOf(error)}` : message);

  warnOnce(message: string, topic = message): void {
    if (this.isNews(topic)) this.logger.warn(message);
  }

  /** Returns true for the first call with a topic. */
  isNews(topic: string): boolean {
    if (this.topics.has(topic)) return false;
    if (this.topics.size >= maxTopics) this.topics.clear();
    return !!this.topics.add(topic);
  }

  add(task: Definition): void {
    const others = [...this.tasks.values()];
    const taken = task.names.find(
      (name, at) => task.names.indexOf(name) < at || others.some(({ names }) => names.includes(name)),
    );
    if (taken) throw new TypeError(`the app has two tasks named ${taken}; rename one, or remove the alias`);
    const limits = [...others, task].flatMap(({ limits }) => limits);
    for (const limit of task.limits) {
      const [{ label }, settings] = [limit, settingsOf(limit)];
      const other = limits.find((other) => other.label === label && settingsOf(other) !== settings);
      if (other)
        throw new TypeError(`the limit ${label} is declared as ${settingsOf(other)} and as ${settings}; use one value`);
    }
    const handler = this.tasks.get(task.defaults.on_failure?.task ?? "");
    if (handler?.input.schema && handler.queue === task.defaults.on_failure!.queue)
      throw new TypeError(`the failure handler ${handler.name} gets a Failure; remove its input schema`);
    this.tasks.set(task.name, task);
  }

  /** Returns the tasks with a function: all, or those with these names in these queues. */
  runnable(names?: string[], queues?: string[]): Definition[] {
    let tasks = [...this.tasks.values()].filter(({ run }) => run);
    for (const [field, wanted] of [
      ["queue", queues],
      ["name", names],
    ] as const) {
      const known = new Set(tasks.map((task) => task[field]));
      const missing = wanted?.find((value) => !known.has(value));
      if (missing)
        throw new TypeError(`no task to run has the ${field} ${missing}; choose from: ${[...known].join(", ")}`);
      if (wanted) tasks = tasks.filter((task) => wanted.includes(task[field]));
    }
    if (!tasks.length)
      throw new TypeError("the app has no task with a run function; import the modules that declare its tasks");
    return tasks;
  }

  /** Adds the active trace to a job, and runs the hooks. */
  async prepare(job: NewJob): Promise<void> {
    const { traceparent } = traceHeaders();
    if (traceparent) job.item.traceparent = traceparent;
    for (const hook of this.hooks) await hook(job);
  }

  async send(job: NewJob, signal?: AbortSignal): Promise<Id> {
    if (this.captured?.push(job)) return crypto.randomUUID();
    const reply = await this.inQueue(job.queue, () => this.enqueue(job.queue, job.item, signal)).catch(
      async (error: unknown) =>
        (hasCode(error, "IDEMPOTENCY_KEY_REUSED") && (await this.sendUnderAliases(job, signal))) ||
        Promise.reject(error),
    );
    return this.idOf(job, reply);
  }

  /** Repeats a job whose idempotency key is taken, because the first job may be from before a rename. */
  async sendUnderAliases({ task, queue, item }: NewJob, signal?: AbortSignal): Promise<EnqueueReply | undefined> {
    for (const alias of this.tasks.get(task)?.names.slice(1) ?? []) {
      try {
        return await this.enqueue(queue, { ...item, key_values: { ...item.key_values, task: alias } }, signal);
      } catch (error) {
        if (!hasCode(error, "IDEMPOTENCY_KEY_REUSED", "FORBIDDEN")) throw error;
      }
    }
    return undefined;
  }

  /** `Queue.enqueue` would also make a handle, which a task does not use. */
  private enqueue(queue: string, item: NewItem, signal?: AbortSignal): Promise<EnqueueReply> {
    return this.client["core"].change("POST /v1/queues/{queue}/items", [queue], item, { signal });
  }

  /** Returns the id of a job that the server has accepted. */
  idOf(job: NewJob, reply: Pick<EnqueueReply, "item" | "cost_exceeds_limit">): Id {
    if (reply.cost_exceeds_limit)
      this.warn(
        `the job ${reply.item} of the task ${job.task} costs more than a limit allows; it waits until the limit is raised`,
      );
    return reply.item;
  }

  /** Makes a call, and creates its queue if that is missing. So a producer needs no permission to manage an existing one. */
  inQueue<T>(name: string, call: () => Promise<T>): Promise<T> {
    return call().catch(async (error: unknown) => {
      if (!hasCode(error, "QUEUE_NOT_FOUND")) explainOldServer(error);
      await this.client.queues.create({ name }).catch((error: unknown) => {
        if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      });
      return call().catch(explainOldServer);
    });
  }

  /** Returns the client for a call about a job that was enqueued. */
  get clientForJobs(): Willow {
    if (this.captured)
      throw new TypeError("captured jobs never run; call the task directly, or use testServer and drain");
    return this.client;
  }
}

/** Throws an error again, with the cure if the server lacks a call or a field that tasks need. */
export function explainOldServer(error: unknown): never {
  const isOld =
    hasCode(error, "ROUTE_NOT_FOUND") ||
    (hasCode(error, "INVALID_FIELD") &&
      /unknown field.{0,3}(declared|defaults|adaptive|pace|burst)\b/.test(error.problem.detail));
  if (isOld) (error as Error).message += "; tasks need a newer version of Willow, so upgrade the server first";
  throw error;
}

/** A task can throw any value. */
function textOf(thrown: unknown): string {
  try {
    return stringify(thrown);
  } catch {
    return "a value that is not JSON";
  }
}
