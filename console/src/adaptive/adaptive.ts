/** Adaptive limits and their circuit breakers. */
import { read, Refusal, type AdaptiveLimit, type Bucket, type Page, type Query, type Rule } from '../lib/api'
import { live } from '../lib/live.svelte'
import { backingOff } from '../lib/records'
import { amount, count, duration, inWindow, many } from '../lib/text'

/** A bucket, or what an explanation says of one. `limit` is the ceiling. */
export interface Adaptable {
  limit: number | string
  unit?: string
  adaptive?: AdaptiveLimit
}

/** Open breakers that are listed. */
const BREAKERS = 5

/** An adaptive rate limit is always paced. */
export const paces = (rule: Rule) => Boolean(rule.pace || (rule.adaptive && inWindow(rule)))
export const currentLimit = ({ limit, adaptive }: Adaptable) => adaptive?.limit ?? limit
/** This includes the time in which a probe runs. */
export const isBreakerOpen = ({ adaptive }: Adaptable) => adaptive !== undefined && adaptive.breaker !== 'closed'
/** Whether nothing starts, however little is used: the breaker is open, or a `Retry-After` has not passed. */
export const isStopped = (of: Adaptable) => isBreakerOpen(of) || Boolean(of.adaptive?.resumes_in_ms)
/** Whether it allows less than its ceiling. */
export const isLowered = (of: Adaptable) => isStopped(of) || Number(currentLimit(of)) < Number(of.limit)

const inSeconds = (ms: number) => duration(Math.ceil(ms / 1000) * 1000)

export function probeText({ breaker, resumes_in_ms }: AdaptiveLimit): string {
  if (breaker === 'probing') return 'a probe is running'
  return resumes_in_ms ? `next probe in ${inSeconds(resumes_in_ms)}` : 'a probe is due'
}

/** Such as `7 of 200, lowered 3 s ago`. */
export function loweredText({ limit, lowered_ago_ms, resumes_in_ms }: AdaptiveLimit, { limit: ceiling, unit }: Adaptable): string {
  const lowered = lowered_ago_ms === undefined ? '' : `, lowered ${lowered_ago_ms < 1000 ? 'just now' : `${duration(lowered_ago_ms)} ago`}`
  return `${count(limit)} of ${amount(Number(ceiling), unit)}${lowered}${resumes_in_ms ? `, paused for ${inSeconds(resumes_in_ms)} by Retry-After` : ''}`
}

export const totalOf = (page: Page<Bucket>) => page.count?.total ?? page.items.length
export const breakersText = (open: Page<Bucket>) => `${many(totalOf(open), 'circuit breaker is', 'circuit breakers are')} open`

/** The buckets whose breakers stop work. The overview of the API lists only buckets that are among the tightest. */
export function liveBreakers() {
  const where: Query['where'] = { _willow_breaker: { in: ['open', 'probing'] }, _willow_mode: { eq: 'enforce' } }
  const query = { where, order_by: [{ key: '_willow_held_back', direction: 'desc' }], limit: BREAKERS, count: true }
  const noneIfForbidden = (error: Error): Page<Bucket> => {
    if (error instanceof Refusal && error.status === 403) return { items: [] }
    throw error
  }
  return live(() => (signal) => read<Page<Bucket>>('/limiter/buckets/query', query, signal).catch(noneIfForbidden), backingOff(3000))
}
