/** Parses the JSON of the server without losing what identifies something. */
import { isInteger, isSafeNumber, LosslessNumber, parse } from 'lossless-json'

const KEY_VALUES = new Set(['key_values', 'group', 'after_groups', 'isolated'])
const PAYLOADS = new Set(['data', 'output', 'checkpoint'])

type Place = 'key values' | 'payload' | undefined

function numberOf(text: string, place: Place): unknown {
  // JavaScript rounds integers above 2^53.
  if (isInteger(text)) return isSafeNumber(text) ? Number(text) : BigInt(text)
  const number = Number(text)
  // As a key value, 2.0 would be written back as an integer, and 1e-5 as a string. Both would name something else.
  return place === 'key values' && (Number.isInteger(number) || Math.abs(number) < 1e-4) ? { f64: number } : number
}

function withNumbers(value: unknown, place?: Place): unknown {
  if (value instanceof LosslessNumber) return numberOf(value.value, place)
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map((part) => withNumbers(part, place))
  const parts = value as Record<string, unknown>
  for (const [key, part] of Object.entries(parts)) {
    // A key value that is an object names its type already.
    const inner = place === 'key values' && !(part instanceof LosslessNumber) ? 'payload' : place
    parts[key] = withNumbers(part, inner ?? (KEY_VALUES.has(key) ? 'key values' : PAYLOADS.has(key) ? 'payload' : undefined))
  }
  return parts
}

export const parseReply = (text: string) => withNumbers(parse(text))
