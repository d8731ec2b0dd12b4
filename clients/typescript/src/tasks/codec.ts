// Converts inputs and results to plain JSON and back, and validates them.

import { WillowError } from "../common/errors.js";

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

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** A class that travels as a string. */
export type TextType = new (text: string) => { toJSON(): string };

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

const timestamp = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;
const base64 = /^[A-Za-z\d+/]*={0,2}$/;

/** Deeper values are taken for cycles. */
const maxDepth = 100;

/** How many issues an error names. */
const maxIssues = 5;

/** The input or the result of one task. */
export class Codec {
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
    if (type === "string" || type === "boolean" || Number.isFinite(value)) return value;
    if (type !== "object" && type !== "bigint")
      throw this.invalid(at(path, `JSON has no ${type === "number" ? value : type}; leave it out`));
    if (path.length > maxDepth) throw this.invalid("it has a cycle, or is nested too deeply");
    if (Array.isArray(value)) return Array.from(value, (part, index) => this.encode(part, [...path, `${index}`]));
    // Unlike `instanceof`, the tag also works for values of another realm, as under Jest.
    const tag = Object.prototype.toString.call(value).slice("[object ".length, -1);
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
    if (tag !== "Uint8Array" && tag !== "BigInt" && typeof value.toJSON !== "function")
      throw refusal("is not JSON; use an array, a plain object or a Uint8Array");
    if (!this.schema && this.side === "input")
      throw refusal("would arrive as another type; give the task an input schema");
    if (tag === "BigInt") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
    if (tag === "Uint8Array") return Buffer.from(value).toString("base64");
    if (tag === "Date" && Number.isNaN(value.getTime())) throw refusal("must be a valid time");
    return this.encode(value.toJSON(), path);
  }

  /**
   * Validates JSON, and returns what the schema makes of it. The JSON has no type tags, and a Standard Schema cannot be
   * inspected. So values are restored where the schema has rejected them and named the type that it expects.
   */
  async decode(json: unknown = null): Promise<unknown> {
    if (!this.schema) return json;
    let root = { json };
    for (let round = 0; ; round++) {
      const { value, issues } = await this.schema["~standard"].validate(root.json);
      if (!issues) return value;
      if (!round) root = structuredClone(root);
      // Each value is restored at most once, so this ends.
      if (issues.filter((issue) => this.restore(root, issue)).length) continue;
      const named = issues.slice(0, maxIssues).map((issue) => at(pathOf(issue), issue.message));
      if (issues.length > maxIssues) named.push(`and ${issues.length - maxIssues} more`);
      throw this.invalid(named.join("; "));
    }
  }

  /** Replaces the value that an issue is about. Returns whether it could. */
  private restore(root: { json: unknown }, issue: Issue & { expected?: unknown }): boolean {
    const path = ["json", ...pathOf(issue)];
    const key = path.pop()!;
    const own = (parent: any, key: string) => (parent && Object.hasOwn(parent, key) ? parent[key] : undefined);
    const parent = path.reduce(own, root);
    if (typeof parent !== "object") return false;
    const json = own(parent, key);
    const expected = String(issue.expected ?? /instance of (\w+)/.exec(issue.message)?.[1]);
    // Other languages write null for an optional field.
    if (json === null) parent[key] = undefined;
    const value = this.convert(json, expected.toLowerCase().split(/\W+/));
    if (value !== undefined) parent[key] = value;
    return json === null || value !== undefined;
  }

  private convert(json: unknown, expected: string[]): unknown {
    if (Number.isSafeInteger(json) && expected.includes("bigint")) return BigInt(json as number);
    // The client reads a large whole number, such as 1e20, as a bigint.
    if (typeof json === "bigint" && expected.includes("number")) {
      const number = Number(json);
      return !Number.isSafeInteger(number) && `${number}` === `${json}` ? number : undefined;
    }
    if (typeof json !== "string") return undefined;
    if (expected.includes("date") && timestamp.test(json)) return new Date(json);
    if (json.length % 4 === 0 && base64.test(json)) {
      if (expected.includes("buffer")) return Buffer.from(json, "base64");
      if (expected.includes("uint8array")) return new Uint8Array(Buffer.from(json, "base64"));
    }
    const Type = this.types.find(({ name }) => expected.includes(name.toLowerCase()));
    try {
      return Type && new Type(json);
    } catch {
      // The issue of the schema is reported.
      return undefined;
    }
  }

  invalid(reason: string): InvalidDataError {
    return new InvalidDataError(`invalid ${this.side} of the task ${this.task}: ${reason}`);
  }
}

function pathOf({ path = [] }: Issue): string[] {
  return Array.from(path, (part) => String(typeof part === "object" ? part.key : part));
}

function at(path: string[], message: string): string {
  return path.length ? `${path.join(".")}: ${message}` : message;
}
