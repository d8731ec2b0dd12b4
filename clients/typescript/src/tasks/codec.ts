// Converts inputs and results to plain JSON and back, and validates them.

import { WillowError } from "../common/errors.js";
import { stringify } from "../common/json.js";
import { tagOf } from "../workers/failures.js";
import { changedNulls, Draft, isObject, type Issue, pathOf, type TextType, valueAt } from "./restore.js";

/** A validator that implements Standard Schema (https://standardschema.dev), such as those of Zod, Valibot and ArkType. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => ValidationResult | Promise<ValidationResult>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

interface ValidationResult {
  readonly value?: unknown;
  readonly issues?: readonly Issue[] | undefined;
}

/** What a value becomes without a schema that restores it. */
export type Json<T> = T extends void ? null : Plain<T>;

type Plain<T> = T extends Uint8Array
  ? string
  : T extends { toJSON(): infer Text }
    ? Text
    : T extends bigint
      ? number | bigint
      : T extends readonly unknown[]
        ? { [At in keyof T]: Json<T[At]> }
        : T extends object
          ? { [Key in keyof T]: Plain<T[Key]> }
          : T;

/** An input or a result does not fit its schema, or cannot be written as JSON. */
export class InvalidDataError extends WillowError {}

/** Deeper values are taken for cycles. */
const maxDepth = 100;

/** How many issues an error names. */
const maxIssues = 5;

export interface DecodeOptions {
  /** Wraps what the schema gets. */
  view?: (value: unknown) => unknown;
  /** Says that an issue at this path does not count. If there are only such issues, the result is not transformed. */
  ignores?: (path: string[]) => boolean;
}

/** The input or the result of one task. */
export class Codec {
  /** Whether `encode` has converted a value that JSON has no type for. */
  private hasMetSpecial = false;

  constructor(
    private readonly task: string,
    private readonly side: "input" | "result",
    readonly schema: Schema | undefined,
    private readonly types: TextType[],
  ) {
    if (schema && !schema["~standard"]?.validate)
      throw new TypeError(
        `the ${side} schema of the task ${task} is not a Standard Schema; use Zod 3.24 or newer, or a similar library`,
      );
  }

  /** Returns a copy that is plain JSON. Unlike `JSON.stringify`, it refuses what would be lost. */
  encode(value: any, path: string[] = []): unknown {
    if (value === undefined || value === null) return null;
    const type = typeof value;
    if (type === "string" && this.side === "input" && /\p{Surrogate}/u.test(value))
      throw this.invalid(at(path, "it has half of a surrogate pair; do not cut a text inside a character"));
    if (type === "string" || type === "boolean" || Number.isFinite(value)) return value;
    if (type !== "object" && type !== "bigint")
      throw this.invalid(at(path, `JSON has no ${type === "number" ? value : type}; leave it out`));
    if (path.length > maxDepth) throw this.invalid("it has a cycle, or is nested too deeply");
    if (Array.isArray(value)) return Array.from(value, (part, index) => this.encode(part, [...path, `${index}`]));
    const tag = tagOf(value);
    if (tag !== "Object" || typeof value.toJSON === "function") return this.encodeSpecial(value, tag, path);
    const copy = { ...value };
    for (const key of Object.keys(copy)) {
      if (copy[key] === undefined) delete copy[key];
      else copy[key] = this.encode(copy[key], [...path, key]);
    }
    return copy;
  }

  private encodeSpecial(value: any, tag: string, path: string[]): unknown {
    const refusal = (why: string) => this.invalid(at(path, `a ${value.constructor?.name ?? tag} ${why}`));
    if (!["Uint8Array", "BigInt", "Set"].includes(tag) && typeof value.toJSON !== "function")
      throw refusal("is not JSON; use an array, a plain object or a Uint8Array");
    if (!this.schema && (this.side === "input" || tag === "Set"))
      throw refusal(
        `would arrive as another type; give the task an ${this.side === "input" ? "input" : "output"} schema`,
      );
    this.hasMetSpecial = true;
    if (tag === "Set") return (this.encode([...value], path) as unknown[]).sort(compare);
    if (tag === "BigInt") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
    if (tag === "Uint8Array") return Buffer.from(value).toString("base64");
    if (tag === "Date" && !(value.getUTCFullYear() >= 1 && value.getUTCFullYear() <= 9999))
      throw refusal("must be a valid time in the years 1 to 9999");
    return this.encode(value.toJSON(), path);
  }

  /** Returns the JSON of a value, and what the receiver makes of it. It refuses a value that would arrive as another type. */
  async roundTrip(given: unknown, options?: DecodeOptions): Promise<{ json: unknown; value: unknown }> {
    this.hasMetSpecial = false;
    const json = this.encode(given);
    if (!this.schema) return { json, value: json };
    const mayChange = this.hasMetSpecial;
    const value = await this.decode(json, options);
    const path = mayChange && lostType((await this.schema["~standard"].validate(given)).value, value);
    if (path)
      throw this.invalid(
        at(path, "it would arrive as another type; let the schema accept only its type, or convert it"),
      );
    return { json, value };
  }

  /** Validates JSON, and returns what the schema makes of it. */
  async decode(json: unknown = null, { view, ignores }: DecodeOptions = {}): Promise<unknown> {
    if (!this.schema) return json;
    let draft: Draft | undefined;
    const removed = new Set<string>();
    for (;;) {
      const current = draft ? draft.value : json;
      const result = await this.schema["~standard"].validate(view ? view(current) : current);
      if (result.issues) {
        if ((draft ??= new Draft(json, this.types)).restore(result.issues)) continue;
        const issues = result.issues.filter((issue) => !ignores?.(pathOf(issue)));
        if (!issues.length && ignores) return draft.value;
        throw this.invalid(describe(issues, removed));
      }
      const suspects = changedNulls(current, result.value);
      const coerced = suspects.length ? await this.coerced(json, draft, suspects, result.value) : [];
      if (!coerced.length) return result.value;
      draft ??= new Draft(json, this.types);
      for (const path of coerced) {
        draft.replace(path, undefined);
        removed.add(path.join("."));
      }
    }
  }

  /** A schema may mean to turn `null` into 0. One that merely coerces also accepts a value of another type in its place. */
  private async coerced(
    json: unknown,
    draft: Draft | undefined,
    suspects: string[][],
    output: unknown,
  ): Promise<string[][]> {
    const probe = draft ?? new Draft(json, this.types);
    for (const path of suspects) probe.replace(path, valueAt(output, path) === false ? 0 : false);
    const { issues = [] } = await this.schema!["~standard"].validate(probe.value);
    for (const path of suspects) probe.replace(path, null);
    const rejected = new Set(issues.map((issue) => pathOf(issue).join(".")));
    // The issue of a union is about the whole value.
    return suspects.filter(
      (path) => !rejected.has("") && !path.some((_, at) => rejected.has(path.slice(0, at + 1).join("."))),
    );
  }

  invalid(reason: string): InvalidDataError {
    return new InvalidDataError(`invalid ${this.side} of the task ${this.task}: ${reason}`);
  }
}

/** `removed` has the paths of nulls that the schema would have coerced. */
function describe(issues: readonly Issue[], removed: Set<string>): string {
  const named = issues.slice(0, maxIssues).map((issue) => {
    const path = pathOf(issue);
    return at(
      path,
      removed.has(path.join(".")) ? "it is null, which is not coerced; make it optional or nullable" : issue.message,
    );
  });
  if (issues.length > maxIssues) named.push(`and ${issues.length - maxIssues} more`);
  return named.join("; ");
}

/** The order of a set's members in all languages: numbers by value, and anything else by the code points of its text. */
function compare(a: any, b: any): number {
  const [isNumber, isOtherNumber] = [a, b].map((value) => typeof value === "number" || typeof value === "bigint");
  if (isNumber || isOtherNumber) return isNumber && isOtherNumber ? Number(a > b) - Number(a < b) : isNumber ? -1 : 1;
  const [one, other] = [a, b].map((value) => Buffer.from(typeof value === "string" ? value : stringify(value)));
  return Buffer.compare(one!, other!);
}

/** Returns the path of an object that arrives as a string, or of a set that arrives as an array. */
function lostType(sent: any, arrived: any, path: string[] = []): string[] | undefined {
  if (!isObject(sent) || ArrayBuffer.isView(arrived)) return undefined;
  if (typeof arrived === "string") return path;
  if (tagOf(sent) === "Set") {
    const texts = (set: Iterable<unknown>) => [...set].filter((member) => typeof member === "string").length;
    return Array.isArray(arrived) || (tagOf(arrived) === "Set" && texts(arrived) > texts(sent as Set<unknown>))
      ? path
      : undefined;
  }
  // What a transform has made may have a cycle.
  if (!isObject(arrived) || !(Array.isArray(sent) || sent.constructor?.name === "Object") || path.length > maxDepth)
    return undefined;
  for (const [key, part] of Object.entries(sent)) {
    const found = lostType(part, arrived[key], [...path, key]);
    if (found) return found;
  }
  return undefined;
}

function at(path: string[], message: string): string {
  return path.length ? `${path.join(".")}: ${message}` : message;
}
