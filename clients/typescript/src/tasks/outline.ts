// Describes the schemas of Valibot, Zod 3 and Zod Mini, which do not implement Standard JSON Schema, but show their parts.

import { isObject } from "./restore.js";

/** The kinds of schemas whose values have no fields. A kind that is not known here takes its value whole. */
const scalar = /^(string|number|nan|bigint|boolean|date|null|undefined|void|never|literal|picklist|(native)?enum)$/;

/** What a schema says about itself, in the terms of its library. */
type Parts = Record<string, any>;

/**
 * Returns as much of a JSON Schema as the fields and the hash of a task need, or nothing for another library. It throws if the
 * schema cannot be described.
 */
export function outlineOf(schema: any): unknown {
  if (!["valibot", "zod"].includes(schema["~standard"].vendor)) return undefined;
  const [$defs, positions]: [Parts[], Map<unknown, number>] = [[], new Map()];
  // Schemas can be recursive, so each becomes a reference.
  const refer = (part: unknown): Parts => {
    if (!positions.has(part)) {
      const at = $defs.push({}) - 1;
      positions.set(part, at);
      $defs[at] = describe(partsOf(part), refer);
    }
    return { $ref: `#/$defs/${positions.get(part)}`, type: $defs[positions.get(part)!]!.type };
  };
  return { ...refer(schema), $defs };
}

function partsOf(schema: any): Parts {
  const parts = schema._zod?.def ?? schema._def ?? schema;
  return { ...parts, kind: parts.typeName?.slice("Zod".length).toLowerCase() ?? parts.type };
}

function describe(parts: Parts, refer: (part: unknown) => Parts): Parts {
  const { kind } = parts;
  const node = { "x-type": kind, "x-rules": rulesOf(parts) };
  const schemas = (...found: unknown[]) => found.flat().filter(isSchema).map(refer);
  if (scalar.test(kind)) return { ...node, type: kind };
  if (/object/.test(kind)) return { ...node, type: "object", ...membersOf(parts, refer) };
  if (kind === "record")
    return { ...node, type: "object", additionalProperties: schemas(parts.value, parts.valueType)[0] };
  if (/array|set|tuple/.test(kind)) {
    const { item, items, rest, element, type, value, valueType } = parts;
    return { ...node, type: "array", items: schemas(item, items, rest, element, type, value, valueType) };
  }
  const anyOf = schemas(innerOf(parts));
  const type = anyOf.length === 1 ? anyOf[0]!.type : undefined;
  // A function that gets the input first may read any field.
  const isOpen = parts.effect?.type === "preprocess" || takesAnything(parts.in ? partsOf(parts.in) : parts);
  return { ...node, type, anyOf: isOpen ? [...anyOf, {}] : anyOf };
}

function takesAnything({ kind }: Parts): boolean {
  return ["any", "unknown", "transform"].includes(kind);
}

function membersOf(parts: Parts, refer: (part: unknown) => Parts): Parts {
  const { kind, entries, shape, unknownKeys, rest = parts.catchall } = parts;
  const members = entries ?? (typeof shape === "function" ? shape() : shape);
  const names = Object.keys(members).sort();
  const properties = Object.fromEntries(names.map((name) => [name, refer(members[name])]));
  if (rest && partsOf(rest).kind !== "never") return { properties, additionalProperties: refer(rest) };
  if (kind === "loose_object" || unknownKeys === "passthrough") return { properties, additionalProperties: true };
  // In Zod 3, each object has the rest `never`.
  const isStrict = unknownKeys ? unknownKeys === "strict" : rest || kind === "strict_object";
  return isStrict ? { properties, additionalProperties: false } : { properties };
}

/** Returns what may be the schemas to which a union, a wrapper or a pipe passes its input. */
function innerOf(parts: Parts): unknown[] {
  if (parts.kind === "lazy" && parts.getter.length) throw new TypeError("the schema depends on its input");
  if (parts.kind === "lazy") return [parts.getter()];
  // As in Zod 4, a pipe that begins with anything is described by what follows.
  const stages: unknown[] = parts.pipe ?? [parts.in, parts.out];
  const first = stages.find((stage) => isSchema(stage) && !takesAnything(partsOf(stage)));
  if (parts.in || takesAnything(parts)) return [first];
  return [parts.options, parts.left, parts.right, parts.wrapped, parts.innerType, parts.schema, parts.type].flat();
}

/** Returns the literals and bounds of a schema, so that the hash changes with them. */
function rulesOf({ kind, literal, value, values, options, entries, checks = [], pipe = [], ...rest }: Parts): string[] {
  const literals = scalar.test(kind) ? [literal, value, values, options, entries, rest.enum] : [];
  // Zod 3 keeps the bound of a date as a number.
  const bounds = kind === "date" ? [] : [...checks, rest.minLength, rest.maxLength].map((it) => it?._zod?.def ?? it);
  const actions = pipe
    .filter((step: Parts) => step.kind === "validation")
    .map((it: Parts) => [it.type, it.requirement]);
  const textOf = (rule: unknown): string =>
    isObject(rule) && !(rule instanceof RegExp)
      ? `${Object.entries(rule).flatMap(([key, part]) => (key === "message" || isSchema(part) ? [] : plain(part)))}`
      : plain(rule);
  return [...literals, ...bounds, ...actions].filter((rule) => rule !== undefined && rule !== null).map(textOf);
}

/** Functions and dates are left out, because they can differ between two processes of one version. */
function plain(value: unknown): string {
  return typeof value === "function" || (isObject(value) && !(value instanceof RegExp)) ? "" : String(value);
}

function isSchema(value: unknown): boolean {
  return isObject(value) && "~standard" in value;
}
