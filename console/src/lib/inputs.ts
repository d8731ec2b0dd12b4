/** Reads what users write into forms. A mistake is an error that says how to write it. */
import { parse } from 'lossless-json'
import type { Costs } from './api'

export function wholeNumber(text: string, reason = `“${text}” is not a whole number.`): number {
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(Number(text))) throw new Error(reason)
  return Number(text)
}

export function integer(text: string): number {
  return (text.startsWith('-') ? -1 : 1) * wholeNumber(text.replace(/^-/, ''), `“${text}” is not a whole number.`)
}

export function limitOf(text: string): number | 'unlimited' {
  return text === 'unlimited' ? text : wholeNumber(text, 'The limit is a whole number, or “unlimited”.')
}

type Units = Record<string, number>
const TIMES: Units = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 }
const SIZES: Units = { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, '': 1 }

function amountOf(text: string, units: Units, reason: string): number {
  const [, digits = '', unit = ''] = /^(\d+) ?(\w*)$/.exec(text) ?? []
  if (!Object.hasOwn(units, unit)) throw new Error(reason)
  return wholeNumber(digits, reason) * units[unit]!
}

/** An amount in the largest unit that says it exactly. */
function inUnit(amount: number, units: Units): string {
  const all = Object.entries(units)
  const [unit, size] = all.find(([, size]) => amount && amount % size === 0) ?? all.at(-1)!
  return `${amount / size}${unit}`
}

export const msOf = (text: string) => amountOf(text === '0' ? '0s' : text, TIMES, `Write a time like 250ms, 30s, 5m, 2h or 1d, and not “${text}”.`)
export const bytesOf = (text: string) => amountOf(text, SIZES, `Write a size like 65536, 256KiB or 1MiB, and not “${text}”.`)
export const msText = (ms: number) => (ms ? inUnit(ms, TIMES) : '0s')
export const bytesText = (bytes: number) => inUnit(bytes, SIZES)

/** Costs such as `tokens=1500 gpu=2`. */
export function costsOf(text: string): Costs {
  const costs = new Map<string, number>()
  for (const word of text.match(/\S+/g) ?? []) {
    const [, unit = '', digits = ''] = /^([^=]+)=(.*)$/.exec(word) ?? []
    if (costs.has(unit)) throw new Error(`The unit ${unit} is given twice.`)
    costs.set(unit, wholeNumber(digits, `Write a cost like tokens=1500, and not “${word}”.`))
  }
  return Object.fromEntries(costs)
}

/** JSON, with all numbers as they are written. */
export function dataOf(text: string): unknown {
  try {
    return parse(text)
  } catch (error) {
    throw new Error(`The data is not JSON, such as {"commit": "4be2a1"}: ${(error as Error).message}`)
  }
}

/** Nothing, if the field is empty. */
export const ifGiven = <T>(text: string | undefined, read: (text: string) => T) => (text ? read(text) : undefined)
