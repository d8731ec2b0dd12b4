// Turns JSON into the values that a schema expects. The JSON has no type tags, and Standard Schema does not define how to ask
// for a type. So a value is replaced where the schema has rejected it, by the type that the issue names.

import { tagOf } from "../workers/failures.js";
import { TimeSpan } from "./span.js";

/** A class that travels as a string. */
export type TextType = new (text: string) => { toJSON(): string };

export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

const timestamp = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;
const base64 = /^[A-Za-z\d+/]*={0,2}$/;

/** A copy of some JSON, which changes until its schema accepts it. */
export class Draft {
  private readonly root: { json: unknown };
  /** For each path that was rejected, the values that are left to try. */
  private readonly untried = new Map<string, unknown[]>();

  constructor(
    json: unknown,
    private readonly types: TextType[],
  ) {
    this.root = structuredClone({ json });
  }

  get value(): unknown {
    return this.root.json;
  }

  /** Replaces the values that the issues are about. Returns whether it could replace any. Each has few candidates, so this ends. */
  restore(issues: readonly Issue[]): boolean {
    const changed = new Set<string>();
    for (const issue of issues) {
      const path = this.untilSet(pathOf(issue));
      const value = valueAt(this.value, path);
      const id = JSON.stringify([value instanceof Set, path]);
      if (changed.has(id)) continue;
      if (!this.untried.get(id)?.length) {
        const candidates = this.candidates(value, expectedBy(issue));
        if (this.untried.has(id) || !candidates.length) continue;
        this.untried.set(id, candidates);
      }
      this.replace(path, this.untried.get(id)!.shift());
      changed.add(id);
    }
    return changed.size > 0;
  }

  /** `undefined` deletes a field, because some schemas tell an absent field from an undefined one. */
  replace(path: string[], value: unknown): void {
    const keys = ["json", ...path];
    const key = keys.pop()!;
    const parent = valueAt(this.root, keys);
    if (value === undefined && !Array.isArray(parent)) delete parent[key];
    else parent[key] = value;
  }

  /** Libraries do not agree on the path of a set's member. */
  private untilSet(path: string[]): string[] {
    const end = path.findIndex((_, at) => valueAt(this.value, path.slice(0, at)) instanceof Set);
    return end < 0 ? path : path.slice(0, end);
  }

  private candidates(json: any, expected: string): unknown[] {
    const names = (pattern: RegExp) => pattern.test(expected);
    // Other languages write null for an optional field.
    if (json === null) return [undefined];
    if (json instanceof Set)
      return [new Set([...json].map((member) => this.candidates(member, expected)[0] ?? member))];
    // ArkType describes any union of a class and null as "an object or null".
    const isAnyClass = names(/\ban object\b/);
    if (Array.isArray(json)) return isAnyClass || names(/\b(Readonly)?set(FromSelf)?\b/i) ? [new Set(json)] : [];
    if (Number.isSafeInteger(json)) return names(/\bbigint\b/i) ? [BigInt(json)] : [];
    // The client reads a large whole number, such as 1e20, as a bigint.
    if (typeof json === "bigint")
      return names(/\bnumber\b/) && !Number.isSafeInteger(Number(json)) && `${Number(json)}` === `${json}`
        ? [Number(json)]
        : [];
    if (typeof json !== "string") return [];
    const words = expected.toLowerCase().replaceAll("fromself", "").split(/\W+/);
    const isNamed = (name: string) => isAnyClass || words.includes(name.toLowerCase());
    const found: unknown[] = [];
    if (isNamed("date") && timestamp.test(json)) found.push(new Date(json));
    for (const Type of [TimeSpan, ...this.types]) if (isNamed(Type.name)) found.push(...parsed(Type, json));
    if (json.length % 4 === 0 && base64.test(json)) {
      if (isNamed("uint8array")) found.push(new Uint8Array(Buffer.from(json, "base64")));
      if (isNamed("buffer")) found.push(Buffer.from(json, "base64"));
    }
    return found;
  }
}

function parsed(Type: TextType, text: string): unknown[] {
  try {
    return [new Type(text)];
  } catch {
    // The issue of the schema is reported.
    return [];
  }
}

/** Returns the part of an issue that names types. `errors` has the variants of a union in Zod. */
function expectedBy(issue: Issue & { expected?: unknown; errors?: unknown }): string {
  if (issue.expected) return String(issue.expected);
  const variants: Issue[] = Array.isArray(issue.errors) ? issue.errors.flat() : [];
  if (variants.length) return variants.flatMap((variant) => (variant.path?.length ? [] : expectedBy(variant))).join();
  // What follows quotes the value.
  return /(?:instance of|expected) (.*?)(?:, (?:actual|got|received)|$)/is.exec(issue.message)?.[1] ?? "";
}

export function pathOf({ path = [] }: Issue): string[] {
  return Array.from(path, (part) => String(typeof part === "object" ? part?.key : part));
}

export function valueAt(value: unknown, path: string[]): any {
  return path.reduce(
    (parent: any, key) => (isObject(parent) && Object.hasOwn(parent, key) ? parent[key] : undefined),
    value,
  );
}

export function isObject(value: unknown): value is Record<string, any> {
  return typeof value === "object" && value !== null;
}

/** Returns the paths at which a schema has turned `null` into what `Number`, `Date`, `String`, `Boolean` or `BigInt` make of it. */
export function changedNulls(json: unknown, output: any, path: string[] = [], found: string[][] = []): string[][] {
  if (
    json === null &&
    ([0, 0n, false, "null"].includes(output) || (tagOf(output) === "Date" && output.getTime() === 0))
  )
    found.push(path);
  if (!isObject(json) || !isObject(output) || json === output || ArrayBuffer.isView(json)) return found;
  for (const key of Object.keys(json))
    if (typeof json[key] === "object") changedNulls(json[key], output[key], [...path, key], found);
  return found;
}
