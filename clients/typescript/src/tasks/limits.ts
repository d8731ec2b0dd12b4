// Turns limits in code into rules. The name of a rule ends with the declared limit, so a worker can tell a change in the code
// from a change by an operator. `clients/conformance/tasks` has the names on which all languages agree.

import { any, type Willow } from "../client.js";
import { hasCode } from "../common/codes.js";
import { stringify } from "../common/json.js";
import type { Delivery, KeyValues, Rule } from "../common/types.js";
import { findAll } from "./find.js";
import { checkInteger, type ConcurrencyLimit, type Logger, type RateLimit, refuseUnknown, toMs } from "./options.js";

/** A longer stem is cut, so that any limit fits into the 128 bytes of a name. */
const [maxStemBytes, cutStemBytes] = [99, 90];

const suffix = /\.default-(\d+)$/;

/** How often to start again while other workers change the same rule. */
const maxTries = 20;

export interface Limit {
  /** The name of the rule before `.default-`, not yet cut. */
  stem: string;
  /** The name of a shared limit. */
  name?: string;
  per: string[];
  cost?: (input: any) => number;
  rule: { key_values: KeyValues; limit: number; per_ms?: number; unit?: string };
}

export function declareLimit(queue: string, task: string, declared: ConcurrencyLimit | RateLimit): Limit {
  const {
    concurrency,
    rate,
    window,
    name,
    cost,
    unit = name ?? (cost && "cost"),
    per: keys = [],
    ...unknown
  } = declared;
  const about = `a limit of the task ${task}`;
  refuseUnknown(about, unknown);
  if (concurrency === undefined ? rate === undefined : (rate ?? window) !== undefined)
    throw new TypeError(`${about} needs either concurrency, or rate and window`);
  if (unit === "weight") throw new TypeError(`${about} has the reserved unit "weight"; give it another unit`);
  const per = [...new Set([keys].flat())].sort();
  const per_ms = rate === undefined ? undefined : checkInteger("window", toMs("window", window), 1);
  const parts = [
    queue,
    name ?? task,
    per_ms ? `rate-${per_ms}ms` : "concurrency",
    unit,
    per.length && `per-${per.join("-")}`,
  ];
  const key_values: KeyValues = name ? { _willow_queue_name: queue } : { _willow_queue_name: queue, task };
  for (const key of per) key_values[key] = any;
  const rule = { key_values, limit: checkInteger(about, concurrency ?? rate, 0), per_ms, unit };
  return { stem: parts.filter(Boolean).join("."), name, per, cost, rule };
}

/** Returns a text that is equal for rules that count the same. */
export function scopeOf({ key_values, unit }: Pick<Rule, "key_values" | "unit">): string {
  return stringify([unit, Object.entries(key_values).sort()]);
}

/** Names a key or a cost without which a limit does not count a job. */
export function missingFor({ per, rule: { unit } }: Limit, { key_values, costs }: Delivery): string | undefined {
  const key = per.find((key) => !Object.hasOwn(key_values, key));
  if (key) return `key ${key}`;
  return unit && costs?.[unit] === undefined ? `cost in ${unit}` : undefined;
}

async function stemOf({ stem }: Limit): Promise<string> {
  const bytes = new TextEncoder().encode(stem);
  if (bytes.length <= maxStemBytes) return stem;
  const hash = Buffer.from(await crypto.subtle.digest("SHA-256", bytes)).toString("hex", 0, 4);
  // As a stream, the decoder leaves out a character that is cut.
  return `${new TextDecoder().decode(bytes.subarray(0, cutStemBytes), { stream: true })}-${hash}`;
}

/** Creates or updates the rule of a limit, unless an operator has changed it. */
export async function applyLimit(client: Willow, logger: Logger, limit: Limit): Promise<void> {
  const stem = await stemOf(limit);
  const wanted = { ...limit.rule, name: `${stem}.default-${limit.rule.limit}` };
  const create = async (): Promise<Rule> => {
    try {
      const created = await client.rules.create(wanted);
      logger.info(`created the rule ${wanted.name}`);
      return created;
    } catch (error) {
      if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      return client.rules.get(error.problem.existing ?? wanted.name);
    }
  };
  for (let tries = 1; ; tries++) {
    try {
      const named = await findAll(client.rules, {
        where: { _willow_limiter_rule_name: { prefix: `${stem}.default-` } },
      });
      const rule = named.find(({ name }) => name.replace(suffix, "") === stem) ?? (await create());
      if (scopeOf(rule) !== scopeOf(wanted))
        throw new TypeError(
          `the rule ${rule.name} has other key values or another unit; rename it, or the task or limit`,
        );
      // If the code now declares the operator's limit, the rule is the code's again.
      const hasOurLimit =
        rule.name === `${stem}.default-${rule.limit}` ||
        (rule.limit === wanted.limit && rule.name.startsWith(`${stem}.default-`));
      const isOurs = hasOurLimit && rule.mode === "enforce" && rule.per_ms === wanted.per_ms && !rule.each;
      if (!isOurs) return logger.warn(keptWarning(rule, limit));
      if (rule.name === wanted.name) return;
      const change = { name: wanted.name, limit: wanted.limit, mode: rule.mode };
      await client.rules.update(rule.id, change, { ifRevision: rule.revision });
      if (rule.limit === wanted.limit) return logger.info(`renamed the rule ${rule.name} to ${wanted.name}`);
      return logger.info(`changed the limit of the rule ${wanted.name} from ${rule.limit} to ${wanted.limit}`);
    } catch (error) {
      if (!hasCode(error, "REVISION_MISMATCH", "RULE_NOT_FOUND") || tries === maxTries) throw error;
    }
  }
}

function keptWarning(rule: Rule, declared: Limit): string {
  const text = ({ limit, per_ms, each, mode }: Partial<Rule>) =>
    [limit, per_ms && `per ${per_ms} ms`, each && `per ${each}`, mode === "shadow" && "in shadow mode"]
      .filter((part) => part || part === 0)
      .join(" ");
  return (
    `an operator has set the rule ${rule.name} to ${text(rule)}, and the code declares ${text(declared.rule)}; keeping the rule. ` +
    "Declare the same limit in the code, or delete the rule, which also removes its overrides, and restart the worker"
  );
}

/** Warns of rules that these tasks have declared earlier. Older workers may still rely on them, so they stay. */
export async function warnOfOldRules(
  client: Willow,
  logger: Logger,
  queue: string,
  tasks: { name: string; limits: Limit[] }[],
  declared: Limit[],
): Promise<void> {
  const stems = await Promise.all(declared.map(stemOf));
  const shared = tasks.flatMap(({ limits }) => limits).flatMap(({ name }) => (name ? `${queue}.${name}.` : []));
  for (const { name, key_values } of await findAll(client.rules, { where: { _willow_queue_name: { eq: queue } } })) {
    const isOwn =
      "task" in key_values
        ? tasks.some((task) => task.name === key_values.task)
        : shared.some((prefix) => name.startsWith(prefix));
    if (isOwn && suffix.test(name) && !stems.includes(name.replace(suffix, "")))
      logger.warn(
        `the code no longer declares the rule ${name}, but it still applies; remove it with \`willow rule delete ${name}\``,
      );
  }
}
