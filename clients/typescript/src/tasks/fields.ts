// The fields of a task's input, as dotted paths. With them, a worker can tell a job of another version from one that it can run.

import { byteLength, stringify } from "../common/json.js";
import type { Codec, Schema } from "./codec.js";
import { outlineOf } from "./outline.js";
import { isObject } from "./restore.js";

/** The bounds of a declaration. */
const [maxDepth, maxDeclared] = [4, 256];

/** A recursive schema can have very many paths. Below those beyond this number, the input counts as untyped. */
const maxPaths = 10_000;

/** The server's bound for a path, in bytes. */
const maxPathBytes = 256;

/** The keywords of JSON Schema that say nothing about types. */
const annotations = ["$schema", "$comment", "title", "description", "default", "examples", "deprecated"];

/** What makes each library describe a type that JSON lacks, such as a date, instead of throwing. */
const libraryOptions: Record<string, object> = {
  zod: {
    unrepresentable: "any",
    // The type becomes part of the hash.
    override: ({ zodSchema, jsonSchema }: any) => {
      const type = zodSchema._zod?.def?.type;
      if (["date", "bigint", "set", "custom"].includes(type)) jsonSchema["x-type"] = type;
    },
  },
  arktype: { fallback: ({ base }: any) => base },
  valibot: { errorMode: "ignore" },
};

export class Fields {
  /** What the task declares, sorted. An untyped task declares none. */
  readonly declared?: string[];
  /** Identifies the types of the input. */
  readonly schema?: string;
  /** Whether the task has a schema whose fields show only in what it makes of a value. */
  readonly isOpaque: boolean;
  private readonly known = new Set<string>();
  /** The paths below which any field is known. The input itself has the empty path. */
  private readonly open = new Set<string>();
  /** The paths for which the JSON Schema names a default. */
  readonly defaulted = new Set<string>();
  /** The objects whose schema refuses other keys. */
  private readonly strict = new Set<string>();
  /** The declared paths that a job lists if it has them. */
  private readonly listed: Set<string>;
  private readonly ignored: string[];
  private readonly isList: boolean;

  constructor(schema: Schema | undefined, given: string[] | undefined, ignored: string[]) {
    const json = schema && jsonSchemaOf(schema);
    this.isList = isObject(json) && json.type === "array";
    this.isOpaque = !!schema && !json && !given;
    if (given) this.addGiven(given);
    else if (json) this.addSchema(json, json, "", 0, new Set());
    else this.open.add("");
    this.ignored = ignored.filter((path) => !this.known.has(path));
    if (this.known.size || !this.open.has("")) this.declared = outermost([...new Set([...this.known, ...ignored])]);
    this.listed = new Set(this.declared?.filter((path) => !this.isIgnored(path)));
    if (schema) this.schema = `ts:${hash(canonical([json, given && [...given].sort()]))}`;
  }

  /**
   * Returns the list of a job: the declared paths that its data has, or those that an opaque schema has not stripped. An untyped
   * task has none, so that workers compare the data with the fields of other versions. That would not protect an opaque schema's
   * fields, which no version declares, so it sends a list even if not all of them fit.
   */
  passedIn(data: unknown, stripped: string[]): string[] | undefined {
    if (!this.declared && !this.isOpaque) return undefined;
    const paths = [...pathsOf(data)];
    if (this.declared) return paths.filter((path) => this.listed.has(path)).sort();
    return firstOfEach(paths.filter((path) => isListable(path) && !isWithin(path, stripped) && !this.isIgnored(path)));
  }

  /** Returns those of a job's fields that the task does not declare. Go lists paths with `#` for its older workers. */
  undeclared(fields: string[]): string[] {
    return fields.filter((path) => !this.known.has(path) && !path.includes("#") && !this.isIgnored(path));
  }

  /** Returns whether the task may read a field. */
  reads(path: string): boolean {
    return this.known.has(path) || (this.isInOpenValue(path) && !this.isIgnored(path));
  }

  /** Returns whether the input itself has this field, and is not a list of such objects. */
  isObjectWith(field: string): boolean {
    return !this.isList && this.known.has(field);
  }

  /** Returns whether the task takes the value around a field as a whole. */
  isInOpenValue(path: string): boolean {
    const parent = parentOf(path);
    return this.open.has(parent) || (!!parent && !this.known.has(parent) && this.isInOpenValue(parent));
  }

  /** Returns the data without the ignored fields. With `isListed`, the keys that a strict schema would refuse go, too. */
  pruned(data: unknown, isListed: boolean, path = "", depth = 0): unknown {
    if (!isObject(data) || depth === maxDepth || !(this.ignored.length || (isListed && this.strict.size))) return data;
    if (Array.isArray(data)) return data.map((part) => this.pruned(part, isListed, path, depth));
    const isStrict = isListed && this.strict.has(path) && !this.open.has(path);
    const kept = Object.entries(data).flatMap(([key, part]) => {
      const inner = join(path, key);
      if (this.ignored.includes(inner) || (isStrict && !this.known.has(inner))) return [];
      return [[key, this.pruned(part, isListed, inner, depth + 1)]];
    });
    return Object.fromEntries(kept);
  }

  private isIgnored(path: string): boolean {
    return isWithin(path, this.ignored);
  }

  private addGiven(paths: string[]): void {
    for (let path of paths) for (; path; path = parentOf(path)) this.known.add(path);
    const parents = new Set([...this.known].map(parentOf));
    for (const path of this.known) if (!parents.has(path)) this.open.add(path);
  }

  /** `seen` has the schemas that were added at this path, because references can form a cycle. */
  private addSchema(root: any, node: any, path: string, depth: number, seen: Set<unknown>): void {
    if (node === false || seen.has(node)) return;
    seen.add(node);
    if (!isObject(node) || depth === maxDepth || this.known.size > maxPaths) return void this.open.add(path);
    const {
      $ref,
      anyOf = [],
      oneOf = [],
      allOf = [],
      prefixItems = [],
      items,
      properties,
      additionalProperties,
    } = node;
    const parts = [...anyOf, ...oneOf, ...allOf, ...prefixItems, ...(items === undefined ? [] : [items].flat())];
    if ($ref) parts.push(resolve(root, $ref));
    for (const part of parts) this.addSchema(root, part, path, depth, seen);
    const isUntyped =
      !(node.type ?? node.enum ?? node.const) || [node.type].flat().some((type) => /object|array/.test(type));
    const hasFreeKeys = additionalProperties || node.patternProperties;
    if (hasFreeKeys || (isUntyped && !properties && !parts.length && additionalProperties !== false))
      this.open.add(path);
    if (additionalProperties === false) this.strict.add(path);
    for (const [key, part] of Object.entries(properties ?? {})) {
      this.known.add(join(path, key));
      if (isObject(part) && "default" in part) this.defaulted.add(join(path, key));
      this.addSchema(root, part, join(path, key), depth + 1, new Set());
    }
  }
}

export function checkPaths(name: string, paths: string[] | undefined): string[] | undefined {
  const isValid = (path: unknown) =>
    typeof path === "string" && path.split(".").every(Boolean) && depthOf(path) <= maxDepth;
  if (paths === undefined || (Array.isArray(paths) && paths.every(isValid))) return paths;
  throw new TypeError(
    `${name} is not valid; give a list of paths with at most ${maxDepth} parts, such as ["page.lang"]`,
  );
}

/** Returns the paths that a value has. Arrays and sets add nothing to a path. */
export function pathsOf(value: unknown, path = "", depth = 0, found = new Set<string>()): Set<string> {
  if (!isObject(value) || depth === maxDepth || ArrayBuffer.isView(value)) return found;
  if (Array.isArray(value) || value instanceof Set) for (const part of value) pathsOf(part, path, depth, found);
  else
    for (const key of Object.keys(value)) pathsOf(value[key], join(path, key), depth + 1, found.add(join(path, key)));
  return found;
}

/** Returns the paths that the input of a merge has, apart from its further arguments. */
export function pathsOfResults(input: any): Set<string> {
  return Array.isArray(input) ? pathsOf(input) : pathsOf(input.results, "results", 1);
}

/**
 * Returns those of some fields that a schema strips, given what it has made of the data. A transform may also remove or rename
 * a field, but then the schema has read it.
 */
export async function strippedOf(
  { input: codec, fields: { isOpaque } }: { input: Codec; fields: Fields },
  data: unknown,
  input: unknown,
  fields: string[],
): Promise<string[]> {
  const [given, kept] = [pathsOf(data), pathsOf(input)];
  const missing = fields.filter((path) => given.has(path) && !kept.has(path));
  if (!missing.length) return [];
  const { read, copied } = await watch(codec, data);
  // A value that the schema has moved without looking into it is whole.
  const parents = new Set(["", ...kept, ...[...read].map(parentOf)]);
  const stripped: string[] = [];
  for (const path of missing.filter((path) => parents.has(parentOf(path)))) {
    // A library that copies its input reads all fields, but checks only those that it knows.
    const isUnchecked = () => accepts(codec, data, (value) => spoiled(value, path));
    if (!read.has(path) || (isOpaque && copied.has(parentOf(path)) && (await isUnchecked()))) stripped.push(path);
  }
  return stripped;
}

async function accepts(codec: Codec, data: unknown, view: (value: unknown) => unknown): Promise<boolean> {
  try {
    await codec.decode(data, { view });
    return true;
  } catch {
    // A transform may also throw at a value that it does not expect.
    return false;
  }
}

/** Validates the data, and returns the paths that the schema has read, and those of the objects whose keys it has listed. */
async function watch(codec: Codec, data: unknown): Promise<Record<"read" | "copied", Set<string>>> {
  const [read, copied] = [new Set<string>(), new Set<string>()];
  const watched = (value: any, path = ""): unknown => {
    if (Array.isArray(value)) return value.map((part) => watched(part, path));
    if (!isPlain(value)) return value;
    const get = (_: object, key: string | symbol) => {
      if (typeof key !== "string" || !Object.hasOwn(value, key)) return value[key as string];
      read.add(join(path, key));
      return watched(value[key], join(path, key));
    };
    return new Proxy(value, { get, ownKeys: () => (copied.add(path), Reflect.ownKeys(value)) });
  };
  await accepts(codec, data, watched);
  return { read, copied };
}

/** Returns a copy in which a field has a value that fits no type. */
function spoiled(value: unknown, field: string, path = ""): unknown {
  if (path === field) return Symbol();
  if (Array.isArray(value)) return value.map((part) => spoiled(part, field, path));
  if (!isPlain(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, spoiled(part, field, join(path, key))]));
}

export function isPlain(value: unknown): value is Record<string, any> {
  return isObject(value) && value.constructor?.name === "Object";
}

/** Uses Standard JSON Schema, which not all libraries implement. */
function jsonSchemaOf(schema: Schema): unknown {
  const { jsonSchema, vendor } = schema["~standard"] as any;
  try {
    return jsonSchema?.input({ target: "draft-2020-12", libraryOptions: libraryOptions[vendor] }) ?? outlineOf(schema);
  } catch {
    // The schema is opaque.
    return undefined;
  }
}

function resolve(root: unknown, reference: string): unknown {
  const keys = reference.split("/").map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
  return keys.shift() === "#" ? keys.reduce((node: any, key) => node?.[key], root) : undefined;
}

/** Returns a text of a JSON Schema that depends neither on its annotations nor on the order of its fields. */
function canonical(node: unknown, keyword = ""): string {
  if (!isObject(node)) return stringify(node ?? null);
  if (Array.isArray(node)) {
    const parts = node.map((part) => canonical(part));
    return `[${keyword === "required" ? parts.sort() : parts}]`;
  }
  const isNames = keyword === "properties";
  const keys = Object.keys(node).filter((key) => isNames || !annotations.includes(key));
  return `{${keys.sort().map((key) => `${stringify(key)}:${canonical(node[key], isNames ? "" : key)}`)}}`;
}

/** FNV-1a with 64 bits. The hashes of Web Crypto are asynchronous. */
function hash(text: string): string {
  let state = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(text))
    state = BigInt.asUintN(64, (state ^ BigInt(byte)) * 0x100000001b3n);
  return state.toString(16).padStart(16, "0");
}

/** Returns as many paths as a list can have, sorted. The deepest are left out. */
function outermost(paths: string[]): string[] {
  const byDepth = [...paths].sort().sort((a, b) => depthOf(a) - depthOf(b));
  return byDepth.slice(0, maxDeclared).sort();
}

/** Returns as many paths as a list can have, sorted. The largest objects, which are maps, lose their last keys. */
function firstOfEach(paths: string[]): string[] {
  const [sizes, ranks] = [new Map<string, number>(), new Map<string, number>()];
  for (const path of paths) {
    const parent = parentOf(path);
    sizes.set(parent, (sizes.get(parent) ?? 0) + 1);
    ranks.set(path, Math.max(sizes.get(parent)!, ranks.get(parent) ?? 0));
  }
  const byRank = [...paths].sort((a, b) => ranks.get(a)! - ranks.get(b)!);
  return byRank.slice(0, maxDeclared).sort();
}

/** The keys of a map can be any text. No version can declare a path that the server refuses. */
function isListable(path: string): boolean {
  return /^\P{Cs}+$/u.test(path) && byteLength(path) <= maxPathBytes;
}

function isWithin(path: string, fields: string[]): boolean {
  return fields.some((field) => path === field || path.startsWith(`${field}.`));
}

export function join(path: string, key: string): string {
  return path ? `${path}.${key}` : key;
}

function parentOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf("."), 0));
}

function depthOf(path: string): number {
  return path.split(".").length;
}
