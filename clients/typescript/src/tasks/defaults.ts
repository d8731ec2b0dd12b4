// The defaults that a producer sends beside the data. clients/conformance/tasks/README.md has their format.

import { byteLength, parse, stringify } from "../common/json.js";
import type { Codec } from "./codec.js";
import { type Fields, isPlain, join } from "./fields.js";
import { isObject, pathOf, valueAt } from "./restore.js";

/** The server's bound. */
const maxBytes = 64 * 1024;

interface Defaults {
  values?: Record<string, unknown>;
  parts?: Defaults[];
  at?: string[];
  in_data?: boolean;
  whole?: unknown;
}

/** A field that the caller has left out, with the producer's default. */
interface Gap {
  path: string[];
  /** The dotted path, without the indexes of arrays. */
  field: string;
  value: unknown;
}

interface Task {
  input: Codec;
  fields: Fields;
}

/** Describes the defaults that the schema has added to the JSON. */
export async function describeDefaults({ input: codec, fields }: Task, json: unknown, input: unknown): Promise<string | undefined> {
  const gaps: Gap[] = [];
  const visit = (given: any, made: any, path: string[], outer: string) => {
    const isList = Array.isArray(given) && Array.isArray(made);
    if (given === made || !(isList || (isPlain(given) && isPlain(made)))) return;
    for (const [key, part] of Object.entries(made)) {
      const field = isList ? outer : join(outer, key);
      if (Object.hasOwn(given, key)) visit(valueAt(given, [key]), part, [...path, key], field);
      else if (!isList && part !== undefined && fields.reads(field)) {
        try {
          gaps.push({ path: [...path, key], field, value: codec.encode(part) });
        } catch {
          // A default that is not JSON is left to the worker.
        }
      }
    }
  };
  visit(json, input, [], "");
  // What a transform has made of a default may mean something else as an input.
  const stable = await accepted(gaps, async (some) => {
    const again = await codec.decode(filled(json, some));
    return some.every(({ path, value }) => areEqual(codec.encode(valueAt(again, path)), value));
  });
  if (!stable.length) return undefined;
  const text = stringify(difference(json, filled(json, stable)));
  return byteLength(text) <= maxBytes ? text : undefined;
}

function difference(passed: any, complete: any): Defaults | undefined {
  if (!isObject(passed)) return undefined;
  const values = Object.entries(complete).filter(([key]) => !Object.hasOwn(passed, key));
  const groups = new Map<string, Defaults>();
  for (const key of Object.keys(passed)) {
    const inner = difference(passed[key], complete[key]);
    if (!inner) continue;
    const id = stringify(inner);
    if (!groups.has(id)) groups.set(id, { at: [], ...inner });
    groups.get(id)!.at!.push(key);
  }
  const parts = [...groups.values()];
  if (!values.length && !parts.length) return undefined;
  if (Array.isArray(passed) && parts[0]!.at!.length === passed.length) delete parts[0]!.at;
  return { values: values.length ? Object.fromEntries(values) : undefined, parts: parts.length ? parts : undefined };
}

/** Returns the data as the caller has passed it, and its gaps. Defaults in another format are ignored. */
export function separate(data: unknown, text: string | undefined): { passed: unknown; gaps: Gap[]; isOmitted?: true } {
  if (!text) return { passed: data, gaps: [] };
  try {
    // Outside of `data`, the parser would take `values` for key values.
    const root: Defaults = parse(`{"data":${text}}`).data;
    const [passed, gaps] = [structuredClone(data), [] as Gap[]];
    const visit = ({ values = {}, parts = [] }: Defaults, given: unknown, path: string[], outer: string) => {
      if (!isObject(given)) return;
      const isList: boolean = Array.isArray(given);
      for (const [key, value] of isList ? [] : Object.entries(values)) {
        if (root.in_data && areEqual(given[key], value)) delete given[key];
        if (!Object.hasOwn(given, key)) gaps.push({ path: [...path, key], field: join(outer, key), value });
      }
      for (const part of parts)
        for (const key of part.at ?? Object.keys(given))
          visit(part, valueAt(given, [key]), [...path, key], isList ? outer : join(outer, key));
    };
    visit(root, passed, [], "");
    return "whole" in root && areEqual(root.whole, data) ? { passed, gaps, isOmitted: true } : { passed, gaps };
  } catch {
    return { passed: data, gaps: [] };
  }
}

/** Returns the data with the producer's default for each field that the task's schema has none for. */
export async function withDefaults({ input: codec, fields }: Task, data: unknown, isListed: boolean, text?: string): Promise<unknown> {
  const separated = separate(data, text);
  if (separated.isOmitted && (await codec.decode(null).catch(() => null)) != null) return null;
  const passed = fields.pruned(separated.isOmitted ? readPart(fields, separated.passed, "") : separated.passed, isListed);
  const gaps = separated.gaps
    .filter(({ field }) => fields.reads(field))
    .map((gap) => ({ ...gap, value: readPart(fields, gap.value, gap.field) }));
  if (!gaps.length || !codec.schema) return filled(passed, gaps);
  const { issues = [] } = await codec.schema["~standard"].validate(structuredClone(passed));
  const missing = new Set(issues.map((issue) => stringify(pathOf(issue))));
  const isRequired = ({ path }: Gap) => missing.has(stringify(path));
  const json = filled(passed, gaps.filter(isRequired));
  const others = gaps.filter((gap) => !isRequired(gap) && !fields.defaulted.has(gap.field));
  if (!others.length) return json;
  let input: unknown;
  try {
    input = await codec.decode(structuredClone(json));
  } catch {
    // A union or a refinement can hide which field is missing.
    return filled(json, others);
  }
  const optional = others.filter(({ path }) => valueAt(input, path) === undefined);
  return filled(json, await accepted(optional, (some) => codec.decode(filled(json, some)).then(() => true)));
}

/** Returns a default without the fields that the task does not know. */
function readPart(fields: Fields, value: unknown, path: string): unknown {
  if (Array.isArray(value)) return value.map((part) => readPart(fields, part, path));
  if (!isPlain(value)) return value;
  const read = Object.entries(value).filter(([key]) => fields.reads(join(path, key)));
  return Object.fromEntries(read.map(([key, part]) => [key, readPart(fields, part, join(path, key))]));
}

/** Returns all gaps if they pass a check together, and otherwise those of the fields that pass it alone. */
async function accepted(gaps: Gap[], check: (some: Gap[]) => Promise<boolean>): Promise<Gap[]> {
  const passes = (some: Gap[]) => check(some).catch(() => false);
  if (!gaps.length || (await passes(gaps))) return gaps;
  // By the last name, because each key of a map makes another path.
  const nameOf = ({ path }: Gap) => path.at(-1);
  const names = new Set(gaps.map(nameOf));
  for (const name of names) if (!(await passes(gaps.filter((gap) => nameOf(gap) === name)))) names.delete(name);
  return gaps.filter((gap) => names.has(nameOf(gap)));
}

function filled(data: unknown, gaps: Gap[]): unknown {
  const copy = gaps.length ? structuredClone(data) : data;
  for (const { path, value } of gaps) {
    // An assignment to `__proto__` would not add a field.
    const field = { value: structuredClone(value), enumerable: true, writable: true, configurable: true };
    Object.defineProperty(valueAt(copy, path.slice(0, -1)), path.at(-1)!, field);
  }
  return copy;
}

/** The outbox changes the order of fields. */
function areEqual(one: unknown, other: unknown): boolean {
  if (!isObject(one) || !isObject(other)) return one === other;
  const keys = Object.keys(one);
  const isAlike = Array.isArray(one) === Array.isArray(other) && keys.length === Object.keys(other).length;
  return isAlike && keys.every((key) => areEqual(one[key], other[key]));
}
