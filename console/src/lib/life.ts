/** What happened to an item, from its history and from what it does now. */
import type { Costs, HistoryEntry, Item, Job, JobLogs } from './api'
import { steady } from './steady'

/** A part of the life of an item. All times are in ms since 1970. */
export interface Step {
  kind: 'waited' | 'later' | 'running' | HistoryEntry['result']
  from: number
  to: number
  /** The attempt, if a worker had the item. */
  attempt?: number
  consumer?: string | undefined
}

/** An attempt, or the way in which an item ended without one. */
export interface Attempt extends Step {
  attempt: number
  /** Only the history knows this. */
  waited_ms?: number
  used?: Costs
  /** The time from the enqueue to its end. */
  age_ms?: number | undefined
  reason?: string | undefined
  output?: unknown
  progress?: string | undefined
  traceback?: string | undefined
  logs?: string | undefined
  logs_error?: string | undefined
  /** The version of the worker's app. */
  version?: string | undefined
  /** Whether a worker had the item. */
  isWork: boolean
}

/** Tells entries of a history apart. If an item is tried again from the beginning, only its times differ. */
export const nameOf = ({ item, attempt, result, waited_ms, worked_ms }: HistoryEntry) => [item, attempt, result, waited_ms, worked_ms].join()

/** Times that are less than this apart come from rounding, in ms. */
const SAME = 50

/** The attempts in their order. The last one may still run. */
export function attemptsOf(entries: HistoryEntry[], item: Item | undefined, now: number): Attempt[] {
  const ended = entries.map((found): Attempt => {
    const { result, ended_ago_ms, worked_ms, ...entry } = found
    const to = steady(nameOf(found), now - ended_ago_ms)
    return { ...entry, kind: result, from: to - worked_ms, to, isWork: entry.consumer !== undefined || worked_ms > 0 }
  })
  ended.sort((one, other) => one.to - other.to)
  if (item?.state !== 'in_flight') return ended
  const { id, attempts: attempt, consumer, version, progress, waited_ms = 0, worked_ms = 0 } = item
  // It has ended between the two reads.
  if ((ended.at(-1)?.to ?? 0) > now - worked_ms + SAME) return ended
  return [...ended, { kind: 'running', attempt, consumer, version, progress, waited_ms, from: steady(`${id}/${attempt}`, now - worked_ms), to: now, isWork: true }]
}

/** The attempts of the history, after those that only the item itself still knows. */
export function withKeptAttempts(known: Attempt[], of: Item | Job | undefined, now: number): Attempt[] {
  const kept = (of?.failed_attempts ?? []).map(({ ended_at, worked_ms, ...failed }): Attempt => {
    const to = Date.parse(ended_at)
    return { ...failed, kind: 'failed', from: to - worked_ms, to, isWork: true }
  })
  if (of?.state === 'done') {
    const { attempts: attempt, consumer, progress, used } = of
    const to = steady(`${of.id}/end`, now - (of.ended_ago_ms ?? 0))
    kept.push({ kind: 'done', attempt, consumer, progress, used, from: to - (of.worked_ms ?? 0), to, isWork: true })
  }
  // Numbers start again after a redrive.
  const isKnown = ({ attempt, kind }: Attempt) => known.some((other) => other.attempt === attempt && (other.kind === 'dead' ? 'failed' : other.kind) === kind)
  return [...kept.filter((attempt) => !isKnown(attempt)), ...known]
}

/** The attempts with their tracebacks and logs. Numbers repeat after a redrive, so both lists are matched from their ends. */
export function withLogs(attempts: Attempt[], logs: JobLogs['attempts'], of: Item | Job | undefined): Attempt[] {
  const [left, kept] = [[...logs], [...(of?.failed_attempts ?? [])]]
  function take<T>(from: T[], isIt: (one: T) => boolean): T | undefined {
    const index = from.findLastIndex(isIt)
    return index < 0 ? undefined : from.splice(index, 1)[0]
  }
  function complete(attempt: Attempt): Attempt {
    const log = take(left, (one) => one.attempt === attempt.attempt && one.result === attempt.kind)
    const failed = ['failed', 'dead'].includes(attempt.kind) ? take(kept, (one) => one.attempt === attempt.attempt) : undefined
    return { ...attempt, traceback: log?.traceback ?? failed?.traceback, logs: log?.logs, logs_error: log?.logs_error, version: log?.version ?? attempt.version }
  }
  return attempts.toReversed().map(complete).reverse()
}

/** All steps without a gap, the oldest first. */
export function stepsOf(attempts: Attempt[], item: Item | undefined, now: number): Step[] {
  const steps: Step[] = []
  const add = (kind: Step['kind'], from: number, to: number) => to - from > SAME && steps.push({ kind, from, to })
  const isLive = item !== undefined && item.state !== 'dead'
  const first = attempts[0]
  const firstDue = first && first.from - (first.waited_ms ?? 0)
  const enqueued = isLive ? now - item.age_ms : first?.age_ms === undefined ? now : first.to - first.age_ms
  let before = Math.min(enqueued, firstDue ?? now)
  for (const attempt of attempts) {
    const due = Math.max(before, attempt.from - (attempt.waited_ms ?? 0))
    add('later', before, due)
    add('waited', due, attempt.from)
    if (attempt.isWork) steps.push(attempt)
    before = attempt.to
  }
  if (item?.state === 'delayed') add('later', before, now)
  if (item?.state === 'waiting') {
    const due = Math.max(before, now - (item.waited_ms ?? 0))
    add('later', before, due)
    add('waited', due, now)
  }
  return steps
}
