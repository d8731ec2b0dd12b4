/** Key values as on the command line, such as `repo=shop cpu:u8=4 title="two words"`. The page reads them as `willow` does. */
import type { KeyValues, Value } from './api'
import { inQuotes, keyText, plain, queryOf, UNSEEN } from './text'

/** The keys that Willow sets on the counters of items. */
export const [QUEUE, WAITING] = ['_willow_queue_name', '_willow_queue_waiting']

export const isAny = (value: Value | undefined) => typeof value === 'object' && 'any' in value

/** The pairs of a text, each as it is written. */
export const split = (text: string): string[] => text.match(/(?:"(?:\\.|[^"\\])*"|`(?:\\.|[^`\\])*`|\S)+/g) ?? []

const PAIR = /^(`(?:\\.|[^`\\])*`|[^=:`"]+)(?::(\w+))?=(.+)$/s
const ESCAPES: Record<string, string> = { 'n': '\n', 'r': '\r', 't': '\t', '"': '"', '`': '`', '\\': '\\' }

function unescaped(quoted: string): string {
  return quoted.slice(1, -1).replace(/\\(?:u\{([\da-f]{1,6})\}|(.))/gis, (all, number?: string, letter = '') => {
    const found = number ? String.fromCodePoint(parseInt(number, 16)) : ESCAPES[letter]
    if (found === undefined) throw new Error(`${all} is not an escape sequence. Write \\\\ for a backslash.`)
    return found
  })
}

/** Large numbers are sent with all their digits, although their type says less. */
const exactly = (digits: string) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : (BigInt(digits) as unknown as number))

/** A value without quotes and type: a number only if it is written in exactly this way, so that 1.10 stays a version. */
function bareValue(text: string): Value {
  if (text === 'true' || text === 'false') return text === 'true'
  if (/^(0|-?[1-9]\d*)$/.test(text)) return BigInt.asIntN(64, BigInt(text)) === BigInt(text) ? exactly(text) : text
  const number = /^-?\d+\.\d+$/.test(text) ? Number(text) : Number.NaN
  const size = Math.abs(number)
  const hasExponent = size !== 0 && (size < 1e-4 || size >= 1e16)
  const written = Number.isInteger(number) ? number.toFixed(1) : String(number)
  if (hasExponent || written !== text) return text
  // JSON does not tell 2.0 from 2.
  return Number.isInteger(number) ? { f64: number } : number
}

function typedValue(text: string, type: string): Value {
  if (type === 'string') return text
  if (type === 'bool' && /^(true|false)$/.test(text)) return text === 'true'
  if (/^[ui](8|16|32|64)$/.test(type) && /^-?\d+$/.test(text)) return { [type]: exactly(text) }
  if (/^f(32|64)$/.test(type) && Number.isFinite(Number(text))) return { [type]: Number(text) }
  throw new Error(`${text} is not of the type ${type}. Write a key that contains a colon in backquotes.`)
}

function pairOf(text: string, isPattern: boolean): [string, Value] {
  const [, written, type, value] = PAIR.exec(text) ?? []
  if (!written || !value) throw new Error(`Write key=value, and not “${text}”. A value with spaces needs quotes: title="two words"`)
  const key = written.startsWith('`') ? unescaped(written) : written
  if (value.startsWith('"')) {
    if (!/^"(?:\\.|[^"\\])*"$/s.test(value) || (type ?? 'string') !== 'string') throw new Error(`Write ${written}="text", with nothing around the quotes.`)
    return [key, unescaped(value)]
  }
  if (type) return [key, typedValue(value, type)]
  if (value === '*' && isPattern) return [key, { any: true }]
  // A rule for `branch=release-*` would be for this text, and limit nothing.
  if (isPattern && (value === 'any' || value.includes('*'))) throw new Error(`Write ${key}=* for any value, or ${key}="${value}" for just this text.`)
  return [key, bareValue(value)]
}

function read(text: string, isPattern: boolean): KeyValues {
  const pairs = split(text).map((pair) => pairOf(pair, isPattern))
  const twice = pairs.find(([key], index) => pairs.findIndex(([other]) => other === key) < index)
  if (twice) throw new Error(`The key ${twice[0]} is given twice.`)
  return Object.fromEntries(pairs)
}

/** The key values of a rule or an override. A star is any value. */
export const pattern = (text: string) => read(text, true)

/** The key values of an item. */
export const keyValues = (text: string) => read(text, false)

function pairText(key: string, value: Value): string {
  if (typeof value === 'string') {
    const isBare = /^[^\s"`*]+$/.test(value) && value !== 'any' && value.search(UNSEEN) < 0 && bareValue(value) === value
    return `${keyText(key)}=${isBare ? value : inQuotes(value)}`
  }
  const [type] = typeof value === 'object' && !isAny(value) ? Object.keys(value) : []
  return `${keyText(key)}${type ? `:${type}` : ''}=${plain(value)}`
}

/** Each pair as an argument of a command. */
export const pairWords = (pairs: KeyValues) => Object.entries(pairs).map(([key, value]) => pairText(key, value))

export const pairsText = (pairs: KeyValues) => pairWords(pairs).join(' ')

/** The key values in a sentence, such as `branch=main and each repo, in the queue builds`. */
export function inWords({ [QUEUE]: queue, [WAITING]: _, ...pairs }: KeyValues): string {
  const all = Object.entries(pairs)
  const [stars, named] = [all.filter(([, value]) => isAny(value)), all.filter(([, value]) => !isAny(value))]
  const parts = [...named.map(([key, value]) => pairText(key, value)), ...stars.map(([key]) => `each ${keyText(key)}`)].join(' and ')
  const place = queue === undefined ? '' : isAny(queue) ? 'each queue' : `the queue ${plain(queue)}`
  return [parts, place].filter(Boolean).join(' in ') || 'everything'
}

/** Pairs as on the command line, such as `repo=shop branch=main`, in the query language. */
export function queryOfPairs(text: string): string | undefined {
  try {
    return /[<>!]=|==|'/.test(text) ? undefined : queryOf(pattern(text)) || undefined
  } catch {
    return undefined
  }
}
