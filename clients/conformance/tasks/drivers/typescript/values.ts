// Converts between native values and their descriptions, without the client's codec.

// The released client has no `TimeSpan`, so a named import would fail.
import * as tasks from "willow-client/tasks";
import { z } from "zod";

export function valuesSchema() {
  return z.object({
    text: z.string(),
    integer: z.bigint(),
    blob: z.instanceof(Uint8Array),
    tags: z.set(z.string()),
    waits: z.array(z.instanceof(tasks.TimeSpan)),
    counts: z.record(z.string(), z.int()),
    number: z.number().optional(),
    // Coercion would turn null into 1970.
    at: z.coerce.date().optional(),
    wait: z.instanceof(tasks.TimeSpan).optional(),
    day: z.iso.date().optional(),
    uuid: z.uuid().optional(),
    decimal: z.string().optional(),
  });
}

type Parts = [seconds: number, nanoseconds: number];

const second = 1_000_000_000n;

const partsOf = (nanoseconds: bigint): Parts => [Number(nanoseconds / second), Number(nanoseconds % second)];

function durationOf([seconds, nanoseconds]: Parts): tasks.TimeSpan {
  const total = BigInt(seconds) * second + BigInt(nanoseconds);
  const [whole, fraction] = partsOf(total < 0 ? -total : total);
  return new tasks.TimeSpan(`${total < 0 ? "-" : ""}PT${whole}.${`${fraction}`.padStart(9, "0")}S`);
}

const timestampOf = ([seconds, nanoseconds]: Parts) => new Date(seconds * 1000 + nanoseconds / 1e6);
const describeTimestamp = (at: Date) => partsOf(BigInt(at.getTime()) * 1_000_000n);
const describeDuration = (duration: tasks.TimeSpan) => partsOf(duration.nanoseconds);

/** For each field, the functions from and to its description. */
const conversions: Record<string, [(description: any) => unknown, (value: any) => unknown]> = {
  text: [(points) => String.fromCodePoint(...points), (text: string) => Array.from(text, (one) => one.codePointAt(0))],
  integer: [BigInt, String],
  blob: [(hex) => new Uint8Array(Buffer.from(hex, "hex")), (blob) => Buffer.from(blob).toString("hex")],
  tags: [(tags) => new Set(tags), Array.from],
  waits: [(waits) => waits.map(durationOf), (waits) => waits.map(describeDuration)],
  counts: [Object.fromEntries, Object.entries],
  number: [Number, String],
  at: [timestampOf, describeTimestamp],
  wait: [durationOf, describeDuration],
  day: [String, String],
  uuid: [String, String],
  decimal: [String, String],
};

function convert(fields: object, direction: 0 | 1): object {
  const present = Object.entries(fields).filter(([, value]) => value !== null && value !== undefined);
  return Object.fromEntries(present.map(([name, value]) => [name, conversions[name]![direction](value)]));
}

export const fromDescription = (description: object) => convert(description, 0);
export const describe = (values: object) => convert(values, 1);
