// A declared task: its checked settings, and the item that an input becomes.

import type { Costs } from "../common/costs.js";
import type { KeyValues, NewItem } from "../common/types.js";
import { Codec, type Schema } from "./codec.js";
import type { Job } from "./job.js";
import { declareLimit, type Limit } from "./limits.js";
import { type AppOptions, checkInteger, type NewJob, optionalMs, refuseUnknown, type TaskSettings } from "./options.js";

/** That of a new queue, in ms. The server refuses a first delay above the maximum. */
const defaultMaxBackoff = 60_000;

export interface Declaration extends TaskSettings {
  input?: Schema;
  output?: Schema;
  run?: (input: any, job: Job) => unknown;
}

export class Definition {
  readonly name: string;
  readonly queue: string;
  readonly input: Codec;
  readonly output: Codec;
  readonly run: Declaration["run"];
  readonly fair?: string;
  readonly limits: Limit[];
  readonly units: string[];
  readonly schedule?: Exclude<TaskSettings["schedule"], string>;
  private readonly keys: string[];
  private readonly itemOptions: Partial<NewItem>;

  constructor(declaration: Declaration, { queue: appQueue = "tasks", types = [] }: AppOptions) {
    const { name, queue = appQueue, input, output, run, keys = [], fair, limits = [], schedule, ...rest } = declaration;
    if (typeof name !== "string" || !name)
      throw new TypeError('a task needs a name; write app.task({ name: "…", run })');
    this.name = name;
    this.queue = queue;
    this.input = new Codec(name, "input", input, types);
    this.output = new Codec(name, "result", output, types);
    this.run = run;
    this.fair = fair;
    this.limits = limits.map((limit) => declareLimit(queue, name, limit));
    this.units = [...new Set(this.limits.flatMap(({ rule }) => rule.unit ?? []))];
    this.schedule = typeof schedule === "string" ? { cron: schedule } : schedule;
    this.keys = [...new Set([...keys, ...(fair ? [fair] : []), ...this.limits.flatMap(({ per }) => per)])];
    this.itemOptions = itemOptions(name, rest);
    for (const unit of this.units) {
      if (new Set(this.limits.filter(({ rule }) => rule.unit === unit).map(({ cost }) => !cost)).size > 1)
        throw new TypeError(
          `the task ${name} has limits with and without a cost in the unit ${unit}; give each its own unit`,
        );
    }
    const reserved = this.keys.find((key) => key === "task" || key === "schedule");
    if (reserved) throw new TypeError(`the key "${reserved}" of the task ${name} is reserved; rename the field`);
  }

  /** Validates an input as the worker will, and returns its job. */
  async newJob(given: unknown): Promise<NewJob> {
    const { json: data, value: input } = await this.input.roundTrip(given);
    const key_values = this.keyValuesOf(Array.isArray(input) ? input[0] : input);
    const item = { key_values, data, costs: this.costsOf(input), ...this.itemOptions };
    return { task: this.name, queue: this.queue, input, item };
  }

  /** Returns the job that merges a group, with the keys of the first input of the group. */
  newMergeJob(group: KeyValues, first: unknown): NewJob {
    if (this.limits.some(({ cost }) => cost))
      throw new TypeError(
        `the task ${this.name} cannot merge, because its input is not known in advance; remove its cost function`,
      );
    const key_values = this.keyValuesOf(first, "the first input of the map");
    const item = { key_values, data: null, costs: this.costsOf(null), after: [{ group }], ...this.itemOptions };
    return { task: this.name, queue: this.queue, input: null, item };
  }

  private keyValuesOf(input: any, source = "the input"): KeyValues {
    const keyValues: KeyValues = { task: this.name };
    for (const key of this.keys) {
      const value = input?.[key]?.toJSON?.() ?? input?.[key];
      if (!["string", "number", "boolean", "bigint"].includes(typeof value))
        throw this.input.invalid(`${key} is a key, so ${source} must have it as a string, a number or a boolean`);
      keyValues[key] = value;
    }
    return keyValues;
  }

  private costsOf(input: unknown): Costs | undefined {
    if (!this.units.length) return undefined;
    const costOf = (unit: string) => {
      const limits = this.limits.filter(({ rule, cost }) => cost && rule.unit === unit);
      const about = `the cost of the task ${this.name} in the unit ${unit}`;
      const [amount = 1, other] = new Set(limits.map(({ cost }) => checkInteger(about, cost!(input), 0)));
      if (other !== undefined)
        throw new TypeError(`${about} is both ${amount} and ${other}; give each limit its own unit`);
      return [unit, amount];
    };
    return Object.fromEntries(this.units.map(costOf));
  }
}

function itemOptions(
  task: string,
  settings: Pick<TaskSettings, "retries" | "backoff" | "timeout" | "lease" | "priority">,
): Partial<NewItem> {
  const { retries, backoff, timeout, lease, priority, ...unknown } = settings;
  refuseUnknown(`the task ${task}`, unknown);
  const options: Partial<NewItem> = {};
  if (priority !== undefined) options.priority = priority;
  if (timeout !== undefined) options.max_runtime_ms = optionalMs("timeout", timeout);
  if (lease !== undefined) options.lease_ms = optionalMs("lease", lease);
  if (retries !== undefined)
    options.max_attempts = retries === Infinity ? "unlimited" : checkInteger("retries", retries, 0) + 1;
  if (backoff !== undefined) {
    if (typeof backoff !== "object") throw new TypeError(`backoff: ${backoff} is not valid; write { initial: "1s" }`);
    const { initial, max, factor, jitter, ...unknown } = backoff;
    refuseUnknown("backoff", unknown);
    const initial_ms = optionalMs("backoff.initial", initial);
    const max_ms = optionalMs("backoff.max", max) ?? ((initial_ms ?? 0) > defaultMaxBackoff ? initial_ms : undefined);
    options.backoff = { initial_ms, max_ms, factor, jitter };
  }
  return options;
}
