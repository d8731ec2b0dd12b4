// A declared task: its checked settings, and the item that an input becomes.

import type { Costs } from "../common/costs.js";
import type { DeclaredSchedule, DeclaredTask, JobDeclaration, KeyValues, NewItem } from "../common/types.js";
import { Codec, type Schema } from "./codec.js";
import { describeDefaults } from "./defaults.js";
import { checkPaths, Fields, pathsOf, strippedOf } from "./fields.js";
import { declareLimit, type Limit } from "./limits.js";
import {
  type AppOptions,
  type BatchSettings,
  checkInteger,
  type NewJob,
  optionalMs,
  refuseUnknown,
  type TaskSettings,
} from "./options.js";
import { isObject } from "./restore.js";

/** That of a new queue, in ms. The server refuses a first delay above the maximum. */
const defaultMaxBackoff = 60_000;

/**
 * All opaque schemas have the same hash. This one differs, so that an input which its producer has accepted and a worker refuses
 * counts as that of another version, and waits.
 */
const acceptedByOpaque = "ts:opaque";

export interface Settings extends TaskSettings {
  input?: Schema;
  output?: Schema;
  /** With `batch`, it gets a list of inputs and a list of jobs. */
  run?: (input: any, job: any) => unknown;
}

/** What both the declaration of a task and each of its jobs say. */
type Defaults = Omit<JobDeclaration, "fields" | "schema">;

export class Definition {
  readonly name: string;
  readonly queue: string;
  readonly aliases: string[];
  readonly input: Codec;
  readonly output: Codec;
  readonly run: Settings["run"];
  readonly batch?: { size: number; wait?: number; key?: string };
  readonly fair?: string;
  readonly limits: Limit[];
  readonly units: string[];
  readonly defaults: Defaults;
  private readonly schedule?: Exclude<TaskSettings["schedule"], string>;
  private readonly keys: string[];
  private readonly priority?: number;
  private readonly findFields: () => Fields;
  private foundFields?: Fields;

  constructor(settings: Settings, { queue: appQueue = "tasks", types = [] }: AppOptions, batch?: BatchSettings) {
    const { name, queue = appQueue, aliases = [], input, output, run, fields, ignoreFields, ...others } = settings;
    const { keys = [], fair, limits = [], schedule, priority, ...rest } = others;
    if (typeof name !== "string" || !name)
      throw new TypeError('a task needs a name; write app.task({ name: "…", run })');
    if (!Array.isArray(aliases) || !aliases.every((alias) => alias && typeof alias === "string"))
      throw new TypeError(`the aliases of the task ${name} are not valid; give a list of its earlier names`);
    this.name = name;
    this.queue = queue;
    this.aliases = aliases;
    this.input = new Codec(name, "input", input, types);
    this.output = new Codec(name, "result", output, types);
    this.run = run;
    this.batch = batch && checkBatch(batch);
    this.fair = fair;
    this.limits = limits.map((limit) => declareLimit(queue, name, limit));
    this.units = [...new Set(this.limits.flatMap(({ declared }) => declared.unit ?? []))];
    this.defaults = defaultsOf(name, rest);
    this.schedule = typeof schedule === "string" ? { cron: schedule } : schedule && checkSchedule(schedule);
    this.keys = [
      ...new Set([...keys, fair || [], batch?.key || [], ...this.limits.map(({ declared }) => declared.per)].flat()),
    ];
    this.priority = priority;
    const paths = [checkPaths("fields", fields), checkPaths("ignoreFields", ignoreFields) ?? []] as const;
    this.findFields = () => new Fields(input, ...paths);
    for (const unit of this.units) {
      if (new Set(this.limits.filter(({ declared }) => declared.unit === unit).map(({ cost }) => !cost)).size > 1)
        throw new TypeError(
          `the task ${name} has limits with and without a cost in the unit ${unit}; give each its own unit`,
        );
    }
    const reserved = this.keys.find((key) => key === "task" || key === "schedule");
    if (reserved) throw new TypeError(`the key "${reserved}" of the task ${name} is reserved; rename the field`);
  }

  /** Its name, and its earlier ones. */
  get names(): string[] {
    return [this.name, ...this.aliases];
  }

  /** They are found on first use, because a lazy schema may refer to one that its module declares later. */
  get fields(): Fields {
    return (this.foundFields ??= this.findFields());
  }

  declaration(): DeclaredTask {
    const { name, queue, aliases, fields, limits } = this;
    const types = { fields: fields.declared, schema: fields.schema };
    return { name, queue, aliases, ...types, ...this.defaults, limits: limits.map(({ declared }) => declared) };
  }

  async declaredSchedule(): Promise<DeclaredSchedule | undefined> {
    if (!this.schedule) return undefined;
    const { cron, timeZone, input, ifOverlapping } = this.schedule;
    const { item } = await this.newJob(input);
    // A generated default would change the declaration, and so the version, at each start.
    delete item.declared!.defaults;
    return { queue: this.queue, item, cron: [cron], time_zone: timeZone, if_overlapping: ifOverlapping };
  }

  /** Validates an input as the worker will, and returns its job. */
  async newJob(given: unknown): Promise<NewJob> {
    const { json, value: input } = await this.input.roundTrip(given);
    const keyValues = this.keyValuesOf(Array.isArray(input) ? input[0] : input);
    const item = this.newItem(keyValues, json, input, await this.strippedIn(json, input));
    const defaults = await describeDefaults(this, json, input);
    if (defaults) item.declared!.defaults = defaults;
    if (this.fields.isOpaque) item.declared!.schema = acceptedByOpaque;
    return { task: this.name, queue: this.queue, input, item };
  }

  /** Returns the job that merges a map. Its keys come from its further arguments, or else from the first input of the map. */
  async newMergeJob(first: unknown, given?: object): Promise<NewJob> {
    if (this.limits.some(({ cost }) => cost))
      throw new TypeError(
        `the task ${this.name} cannot merge, because its input is not known in advance; remove its cost function`,
      );
    let [data, keys, stripped]: [unknown, unknown, string[]] = [null, first, []];
    let defaults: string | undefined;
    if (given || this.takesResultsField) {
      // What depends on the results is checked by the worker.
      const ignores = (path: string[]) => !path.length || path[0] === "results";
      const { json, value } = await this.input.roundTrip({ ...given, results: [] }, { ignores });
      const { results: _, ...rest } = json as Record<string, unknown>;
      if (!this.takesResultsField && !Object.keys(rest).length)
        throw new TypeError(`the further arguments of the merge ${this.name} are empty; pass some, or leave them out`);
      [data, keys] = [rest, { ...(first as object), ...(value as object) }];
      stripped = await this.strippedIn(json, value);
      defaults = await describeDefaults(this, json, value);
    }
    const item = this.newItem(this.keyValuesOf(keys, "the first input of the map"), data, null, stripped);
    if (defaults) item.declared!.defaults = defaults;
    return { task: this.name, queue: this.queue, input: null, item };
  }

  /** Returns the input of a merge, given the data of its job. */
  mergeInput(results: unknown[], data: unknown): unknown {
    const hasArguments = isObject(data) && Object.keys(data).length > 0;
    return hasArguments ? { ...data, results } : this.takesResultsField ? { results } : results;
  }

  private get takesResultsField(): boolean {
    return this.fields.isObjectWith("results");
  }

  /** Returns the fields of the data that an opaque schema does not know. */
  private async strippedIn(data: unknown, input: unknown): Promise<string[]> {
    return this.fields.isOpaque ? strippedOf(this, data, input, [...pathsOf(data)]) : [];
  }

  private newItem(key_values: KeyValues, data: unknown, input: unknown, stripped: string[]): NewItem {
    const { fields, defaults, priority } = this;
    const declared = { fields: fields.passedIn(data, stripped), schema: fields.schema, ...defaults };
    return { key_values, data, costs: this.costsOf(input), priority, declared };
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
      const limits = this.limits.filter(({ declared, cost }) => cost && declared.unit === unit);
      const about = `the cost of the task ${this.name} in the unit ${unit}`;
      const [amount = 1, other] = new Set(limits.map(({ cost }) => checkInteger(about, cost!(input), 0)));
      if (other !== undefined)
        throw new TypeError(`${about} is both ${amount} and ${other}; give each limit its own unit`);
      return [unit, amount];
    };
    return Object.fromEntries(this.units.map(costOf));
  }
}

function checkBatch({ size, wait, key, ...unknown }: BatchSettings): Definition["batch"] {
  refuseUnknown("batch", unknown);
  return { size: checkInteger("batch.size", size, 1), wait: optionalMs("batch.wait", wait), key };
}

function checkSchedule<Schedule extends Exclude<TaskSettings["schedule"], string | undefined>>(
  schedule: Schedule,
): Schedule {
  if (![undefined, "enqueue", "skip"].includes(schedule.ifOverlapping))
    throw new TypeError(`ifOverlapping: ${schedule.ifOverlapping} is not valid; give "enqueue" or "skip"`);
  return schedule;
}

function defaultsOf(
  task: string,
  settings: Pick<TaskSettings, "retries" | "backoff" | "timeout" | "lease" | "onFailure">,
): Defaults {
  const { retries, backoff, timeout, lease, onFailure, ...unknown } = settings;
  refuseUnknown(`the task ${task}`, unknown);
  const defaults: Defaults = {};
  if (timeout !== undefined) defaults.max_runtime_ms = optionalMs("timeout", timeout);
  if (lease !== undefined) defaults.lease_ms = optionalMs("lease", lease);
  if (retries !== undefined)
    defaults.max_attempts = retries === Infinity ? "unlimited" : checkInteger("retries", retries, 0) + 1;
  if (backoff !== undefined) {
    if (typeof backoff !== "object") throw new TypeError(`backoff: ${backoff} is not valid; write { initial: "1s" }`);
    const { initial, max, factor, jitter, ...unknown } = backoff;
    refuseUnknown("backoff", unknown);
    const initial_ms = optionalMs("backoff.initial", initial);
    const max_ms = optionalMs("backoff.max", max) ?? ((initial_ms ?? 0) > defaultMaxBackoff ? initial_ms : undefined);
    defaults.backoff = { initial_ms, max_ms, factor, jitter };
  }
  if (onFailure !== undefined) {
    if (typeof onFailure?.queue !== "string")
      throw new TypeError(
        `onFailure of the task ${task} is not a task; declare the handler with app.task, and pass that`,
      );
    defaults.on_failure = { task: onFailure.name, queue: onFailure.queue };
  }
  return defaults;
}
