// JSON with exact numbers. A JavaScript number rounds integers above 2^53, and does not tell 2.0 from 2, which are
// different key values.

/** Marks numbers in the text. It is random, so no data can look like it. */
let mark: string;
let marked: RegExp;

/** Cloudflare Workers have no random numbers while a module loads. */
function chooseMark(): void {
  mark ??= crypto.randomUUID();
  marked ??= new RegExp(`"${mark}(-?\\d+)"`, "g");
}

/** Numbers that need care: integers with 16 digits or more, and whole numbers with a point or an exponent. */
const special = /\d{16}|\.0+\b|\de\+?\d+\s*[,}\]]/i;
const token = /"(?:[^"\\]|\\.)*"|-?\d+(\.\d+)?([eE][+-]?\d+)?/g;

/** Fields that have key values. */
const valueFields = new Set(["key_values", "bucket", "group", "matching", "metadata", "set", "values"]);

class WholeFloat {
  constructor(readonly value: number) {}
}

/** Writes JSON. A `bigint` becomes a number. */
export function stringify(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch {
    // It may have a `bigint`. A replacer is several times slower, so only such values get one.
  }
  chooseMark();
  const text = JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${mark}${part}` : part));
  return text.replace(marked, "$1");
}

/** Returns the size of a text in UTF-8. */
export function byteLength(text: string): number {
  return /[^\0-\x7f]/.test(text) ? new TextEncoder().encode(text).length : text.length;
}

/** Reads JSON. An integer that would be rounded becomes a `bigint`, and the key value `2.0` becomes `{ f64: 2 }`. */
export function parse(text: string): any {
  if (!special.test(text)) return JSON.parse(text);
  chooseMark();
  const careful = text.replace(token, (part, fraction?: string, exponent?: string) => {
    if (part.startsWith('"')) return part;
    const isSpecial = fraction || exponent ? Number.isInteger(Number(part)) : !Number.isSafeInteger(Number(part));
    return isSpecial ? `"${mark}${part}"` : part;
  });
  const value = JSON.parse(careful, (_, part) => {
    if (typeof part !== "string" || !part.startsWith(mark)) return part;
    const number = part.slice(mark.length);
    return /[.e]/i.test(number) ? new WholeFloat(Number(number)) : BigInt(number);
  });
  return withoutFloats(value, "answer");
}

/** Replaces whole floats, depending on where they are. */
function withoutFloats(value: any, place: "answer" | "key values" | "elsewhere"): any {
  if (value instanceof WholeFloat) return place === "key values" ? { f64: value.value } : value.value;
  if (typeof value !== "object" || value === null) return value;
  for (const [name, part] of Object.entries(value)) {
    if (place === "answer" && name === "after_groups" && Array.isArray(part)) {
      for (const group of part) withoutFloats(group, "key values");
      continue;
    }
    // The data, output and checkpoint of an item belong to the caller, whatever their fields are called. Values such as
    // `{ f32: 2 }` name their type already.
    const inside =
      place !== "answer" || name === "data" || name === "output" || name === "checkpoint"
        ? "elsewhere"
        : valueFields.has(name)
          ? "key values"
          : "answer";
    const plain = withoutFloats(part, part instanceof WholeFloat ? place : inside);
    if (plain !== part) value[name] = plain;
  }
  return value;
}
