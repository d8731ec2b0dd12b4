/** Who worked when: the work of a queue in lanes, for its timeline. */
import type { Bucket, Item, KeyValues, RegisteredWorker, Rule } from './api'
import type { Ended } from './feed'
import { QUEUE } from './pairs'
import { plain } from './text'

/** A piece of work that a worker had. All times are in ms since 1970. */
export interface Bar {
  item: string
  kind: 'done' | 'failed' | 'cancelled' | 'running'
  key_values: KeyValues
  from: number
  to: number
  attempt: number
  waited_ms: number
  consumer?: string | undefined
  reason?: string | undefined
}

/** All work with the same value, or of the same worker. */
export interface Group {
  name: string
  /** One list for each place. Bars in a list do not overlap. */
  lanes: Bar[][]
  /** Work at the same time for which there were no more lanes. */
  hidden: number
  /** How much is allowed at once. Nothing, if this is not known. */
  limit?: number
  rule?: string
  /** The part of the limit, or of the worker's slots, that was used: 0 to 1. */
  used?: number
  /** The median of the waits, in ms. */
  waited_ms: number
  bars: Bar[]
}

export const WORKER = 'worker'
/** Lanes of a group. */
const LANES = 12
/** Bars that meet may overlap by so much, because times are rounded, in ms. */
const SAME = 60
/** Running work comes from another call than the history, which may have been faster by so much, in ms. */
const LATE = 1500

export function barsOf(entries: Ended[], running: Item[], now: number): Bar[] {
  const ended = entries.filter(({ worked_ms, consumer }) => worked_ms > 0 || consumer)
  // Work that ends between the two calls is in both answers.
  const hasEnded = new Set(ended.map(({ item, attempt }) => `${item} ${attempt}`))
  return [
    ...running.filter(({ id, attempts }) => !hasEnded.has(`${id} ${attempts}`)).map(({ id, key_values, consumer, attempts, waited_ms = 0, worked_ms = 0 }): Bar =>
      ({ item: id, kind: 'running', key_values, consumer, attempt: attempts, waited_ms, from: now - worked_ms, to: now })),
    ...ended.map(({ result, worked_ms, ...entry }): Bar => ({ ...entry, kind: result === 'dead' ? 'failed' : result, from: entry.to - worked_ms })),
  ]
}

/** The keys by which the work can be grouped, those with the fewest values first. Others would have a lane for each item. */
export function keysOf(bars: Bar[]): string[] {
  const values = new Map<string, Set<string>>()
  for (const { key_values } of bars) {
    for (const [key, value] of Object.entries(key_values)) values.set(key, (values.get(key) ?? new Set()).add(plain(value)))
  }
  return [...values].sort(([, one], [, other]) => one.size - other.size).map(([key]) => key)
}

/** The rules that count the work of this queue by one key alone, such as two at once for each `repo`. */
export function rulesBy(rules: Rule[], queue: string): Map<string, Rule> {
  const found = new Map<string, Rule>()
  for (const rule of rules) {
    const { [QUEUE]: of, ...others } = rule.key_values
    const [[key, value] = ['', undefined], ...more] = Object.entries(others)
    const isHere = of !== undefined && (plain(of) === queue || plain(of) === '*')
    const hasWindow = rule.per_ms !== undefined || rule.each !== undefined
    if (isHere && key && !more.length && plain(value!) === '*' && !hasWindow && !rule.unit && rule.mode === 'enforce') found.set(key, rule)
  }
  return found
}

/** How many places this value has. For an adaptive limit, this is the ceiling, because earlier work ran under other limits. */
function placesOf(value: string, key: string, rule: Rule | undefined, buckets: Bucket[]): number | undefined {
  const bucket = buckets.find((bucket) => bucket.rule === rule?.id && plain(bucket.key_values[key] ?? '') === value)
  const limit = bucket ? bucket.limit : rule?.overrides ? undefined : rule?.limit
  return limit === undefined || limit === 'unlimited' ? undefined : Number(limit)
}

/** Puts the work between these times into lanes. The groups with the most work come first in `most`, then all by name. */
export function groupsOf(bars: Bar[], by: string, rule: Rule | undefined, buckets: Bucket[], [begin, end]: [number, number], most: number, workers: RegisteredWorker[]) {
  const byName = new Map<string, Bar[]>()
  for (const bar of bars) {
    const value = by === WORKER ? bar.consumer : bar.key_values[by]
    const name = value === undefined ? '–' : plain(value)
    const others = byName.get(name)
    if (others) others.push(bar)
    else byName.set(name, [bar])
  }
  const isShown = ({ from, to }: Bar) => to >= begin && from <= end
  const all = [...byName]
    .map(([name, bars]) => ({ name, bars, work: workIn(bars.filter(isShown), begin, end) }))
    .filter(({ bars }) => bars.some(isShown))
    .sort((one, other) => other.work - one.work)
  const groups = all.slice(0, most).map(({ name, bars: ofAllTimes, work }): Group => {
    const limit = by === WORKER ? undefined : placesOf(name, by, rule, buckets)
    // Each bar stays in its lane while others leave the picture.
    const { lanes, hidden } = packed(ofAllTimes, limit ?? 1, isShown)
    const bars = ofAllTimes.filter(isShown)
    // A worker that is not registered has at least as many slots as it has used at once.
    const slots = workers.reduce((sum, worker) => sum + (worker.name === name ? worker.slots : 0), 0) || lanes.length
    const places = by === WORKER ? slots : limit
    const waits = bars.map(({ waited_ms }) => waited_ms).sort((one, other) => one - other)
    return {
      name, lanes, hidden, bars, waited_ms: waits[waits.length >> 1] ?? 0,
      ...(limit === undefined ? {} : { limit }), ...(rule && limit !== undefined ? { rule: rule.id } : {}),
      ...(places ? { used: Math.min(1, work / ((end - begin) * places)) } : {}),
    }
  })
  return { groups: groups.sort((one, other) => one.name.localeCompare(other.name, 'en', { numeric: true })), others: all.length - groups.length }
}

const workIn = (bars: Bar[], begin: number, end: number) => bars.reduce((sum, { from, to }) => sum + Math.max(0, Math.min(to, end) - Math.max(from, begin)), 0)

/** Gives each bar the first lane that is free. Only lanes with bars that are shown remain, but at least `least`. */
function packed(bars: Bar[], least: number, isShown: (bar: Bar) => boolean): { lanes: Bar[][]; hidden: number } {
  const all: Bar[][] = []
  let hidden = 0
  for (const bar of bars.toSorted((one, other) => one.from - other.from)) {
    const free = all.find((lane) => lane.at(-1)!.to <= bar.from + SAME)
    const isTooMany = !free && bar.kind === 'running' && all.length >= least
    const soon = isTooMany ? all.find((lane) => lane.at(-1)!.kind !== 'running' && lane.at(-1)!.to <= bar.from + LATE) : undefined
    if (free) free.push(bar)
    else if (soon) soon.push({ ...bar, from: Math.min(soon.at(-1)!.to, bar.to) })
    else if (all.length < LANES) all.push([bar])
    else if (isShown(bar)) hidden++
  }
  const shown = all.map((lane) => lane.filter(isShown))
  const lanes = shown.filter((lane, at) => lane.length || at < least)
  while (lanes.length < Math.min(least, LANES)) lanes.push([])
  return { lanes, hidden }
}
