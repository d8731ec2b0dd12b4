// Calls of the API that do more in this client: they name this process, or create only what is missing.

import { hasCode } from "../common/codes.js";
import type { RefusedError } from "../common/errors.js";
import { parse, stringify } from "../common/json.js";
import { processName } from "../common/names.js";
import type * as t from "../common/types.js";
import type { CallOptions } from "../transport/options.js";
import * as api from "./api.js";
import { type Enqueued, withResult } from "./results.js";

/** How often `ensure` begins again if others create, change or delete the same thing at the same time. */
const ensureTries = 100;

/** The calls for sessions. */
export class Sessions extends api.Sessions {
  /** Starts a session. With Node.js, its default owner names this process, such as ann@build-7:4711. */
  override create(request: t.CreateSessionRequest = {}, options: CallOptions = {}): Promise<t.Session> {
    return super.create({ ...request, owner: request.owner ?? processName() }, options);
  }
}

/** The calls for schedules. */
export class Schedules extends api.Schedules {
  /**
   * Adds the item of a schedule at once. This changes nothing about the times at which it is due. The `result` of the
   * answer waits for the end of the work.
   */
  override async run(request: t.ScheduleActionRequest, options: CallOptions = {}): Promise<Enqueued> {
    return withResult(this.core, this.scope[0]!, await super.run(request, options));
  }
}

/** The calls for finished items. */
export class FinishedItems extends api.FinishedItems {
  /** Enqueues a new item with the same key values, data, costs and options. Its `result` waits for the end of the work. */
  override async rerun(item: string, options: CallOptions = {}): Promise<Enqueued> {
    return withResult(this.core, this.scope[0]!, await super.rerun(item, options));
  }
}

/** The calls for queues. */
export class Queues extends api.Queues {
  /**
   * Creates the queue if it is missing. If it exists, this changes the settings that you give, and keeps the others. So
   * a program can call it whenever it starts. Labels (`key_values`) never change: if the queue has others, the error is
   * ALREADY_EXISTS.
   */
  async ensure(request: t.CreateQueueRequest, options: CallOptions = {}): Promise<t.QueueInfo> {
    const { name, key_values, request_id: _, ...settings } = request;
    const queue = new api.Queue(this.core.with({ isStale: false }), name);
    return ensure(
      () => this.create(request, options),
      async (conflict) => {
        const found = await queue.get(options);
        if (key_values && !areSame(key_values, found.key_values ?? {})) throw conflict;
        const isGiven = Object.values(settings).some((value) => value !== undefined);
        return isGiven ? queue.patch(settings, options) : found;
      },
    );
  }
}

/** The calls for rules. */
export class Rules extends api.Rules {
  /**
   * Creates the rule if it is missing. If it exists, this changes the settings that you give, and keeps the others. So
   * a program can call it whenever it starts. A concurrency limit and a rate limit for the same key values are two rules.
   *
   * It finds the rule by its name, otherwise by its key values, unit and window. In the second case it renames the rule, and
   * reports that to the client's `warn`. Without `mode`, a shadow rule stays one and enforces nothing. With
   * `mode: "shadow"` and a new name, a shadow rule is added beside an enforced one.
   *
   * If the name belongs to a rule with other key values, another unit or another anchor date, the error is ALREADY_EXISTS,
   * because these never change.
   */
  async ensure(request: t.CreateRuleRequest, options: CallOptions = {}): Promise<t.Rule> {
    const { request_id: _, beside: __, ...settings } = request;
    const rules = new api.Rules(this.core.with({ isStale: false }));
    return ensure(
      () => this.create(request, options),
      async (conflict) => {
        const found = await rules.get(conflict.problem.existing ?? request.name, options);
        const { id, mode, revision } = found;
        const hasOtherAnchor = request.anchor_date && request.anchor_date !== found.anchor_date;
        if ((request.unit ?? undefined) !== found.unit || hasOtherAnchor) throw conflict;
        try {
          // An update needs a mode. If it is the old one, no other client may have changed it in the meantime.
          const ifRevision = request.mode ? undefined : revision;
          const rule = await rules.update(id, { ...settings, mode: request.mode ?? mode }, { ...options, ifRevision });
          if (rule.name !== found.name) this.core.warn(renameWarning(found, rule, request));
          return rule;
        } catch (error) {
          throw hasCode(error, "KEY_VALUES_IMMUTABLE") ? conflict : error;
        }
      },
    );
  }
}

/** Says what a rename has changed, because the caller may have meant to add a second rule. */
function renameWarning(old: t.Rule, rule: t.Rule, request: t.CreateRuleRequest): string {
  let text = `ensure renamed the rule "${old.name}" to "${rule.name}", because it has the same key values and window`;
  if (old.limit !== rule.limit) text += `; its limit changed from ${old.limit} to ${rule.limit}`;
  if (!request.mode && rule.mode === "shadow") {
    text += '; it stays a shadow rule and enforces nothing: pass mode: "enforce" to change this';
  }
  return text;
}

/** Creates something, or changes it if it exists. `change` gets the error that says so. */
async function ensure<T>(create: () => Promise<T>, change: (conflict: RefusedError) => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await create();
    } catch (conflict) {
      if (!hasCode(conflict, "ALREADY_EXISTS")) throw conflict;
      try {
        return await change(conflict);
      } catch (error) {
        // Another client has just deleted or changed it.
        const isRace = hasCode(error, "QUEUE_NOT_FOUND", "RULE_NOT_FOUND", "REVISION_MISMATCH");
        if (!isRace || tries === ensureTries) throw error;
      }
    }
  }
}

/** Whether the server would store the same key values. */
function areSame(given: t.KeyValues, stored: t.KeyValues): boolean {
  const text = (values: t.KeyValues) => {
    const { key_values } = parse(stringify({ key_values: values }));
    const pairs = Object.entries<t.Value>(key_values).map(
      ([key, value]) => `${stringify(key)}:${stringify(plain(value))}`,
    );
    return pairs.sort().join();
  };
  return text(given) === text(stored);
}

/** Leaves out the type of a value if it is the one that the value has without it. */
function plain(value: t.Value): t.Value {
  if (typeof value !== "object") return value;
  const { i64, string, bool, f64 } = value;
  return i64 ?? string ?? bool ?? (f64 !== undefined && !Number.isInteger(f64) ? f64 : value);
}
