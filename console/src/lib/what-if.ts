/** What the page “What if” asks. All of it is in the address. */
import { read, type Override, type Rule, type WhatIfRequest } from './api'
import { ifGiven, integer, limitOf, msOf, wholeNumber } from './inputs'
import { pairWords, pattern, split } from './pairs'
import { command } from './shell'
import { amount } from './text'

export const INPUTS = ['change', 'rule', 'override', 'limit', 'for', 'guarantee', 'queue', 'add', 'since', 'by'] as const
export type Inputs = Record<(typeof INPUTS)[number], string>

/** The rule that a question is about, and its override if that has the limit. */
export interface Subject {
  rule: Rule
  override: Override | undefined
}

export async function subjectOf(rule: string, override: string, signal: AbortSignal): Promise<Subject> {
  const path = `/limiter/rules/${encodeURIComponent(rule)}`
  const [found, part] = await Promise.all([read<Rule>(path, undefined, signal), override ? read<Override>(`${path}/overrides/${encodeURIComponent(override)}`, undefined, signal) : undefined])
  // A share has no limit of its own.
  return { rule: found, override: part?.guarantee === undefined ? part : undefined }
}

export const limitNow = ({ rule, override }: Subject) => (override ?? rule).limit

/** The smallest raise that is worth trying: one slot, or a tenth of a limit with a unit, where one token would change nothing. */
export const stepOf = ({ unit }: Rule, limit: number) => (unit ? Math.max(1, Math.ceil(limit / 10)) : 1)

export function oneMore(subject: Subject): string {
  const limit = limitNow(subject)
  return limit === 'unlimited' ? limit : String(BigInt(limit) + BigInt(stepOf(subject.rule, Number(limit))))
}

export interface Question {
  request: WhatIfRequest
  command: string
  /** The change, such as `With a limit of 3`. */
  inWords: string
}

/** Throws if an input is wrong. */
export function questionOf(inputs: Inputs, subject: Subject | undefined): Question {
  const by = inputs.by ? split(inputs.by.replaceAll(',', ' ')) : undefined
  const common = { queue: inputs.queue || undefined, since_ms: ifGiven(inputs.since, msOf), group_by: by } as WhatIfRequest
  const shown = { since: inputs.since || undefined, by }
  if (inputs.change === 'workers' || !subject) {
    if (!inputs.queue) throw new Error('Choose a queue.')
    const add = integer(inputs.add || '1')
    const number = Math.abs(add)
    return {
      request: { ...common, workers: [{ add }] },
      command: command('whatif workers', [inputs.queue], { [add < 0 ? 'remove' : 'add']: String(number), ...shown }),
      inWords: `With ${number} ${add < 0 ? 'fewer' : 'more'} ${number === 1 ? 'worker' : 'workers'}`,
    }
  }
  const { rule, override } = subject
  const options = { queue: inputs.queue || undefined, ...shown }
  if (inputs.change === 'share') {
    const [key_values, guarantee] = [pattern(inputs.for), wholeNumber(inputs.guarantee || '1')]
    if (!inputs.for) throw new Error('Specify the key values of the share, such as team=search.')
    return {
      request: { ...common, shares: [{ rule: rule.id, key_values, guarantee }] },
      command: command('whatif share', [rule.name, ...pairWords(key_values)], { guarantee: String(guarantee), ...options }),
      inWords: `With ${guarantee} guaranteed to ${inputs.for}`,
    }
  }
  const limit = limitOf(inputs.limit || oneMore(subject))
  return {
    request: { ...common, limits: [{ rule: rule.id, limit, ...(override && { override: override.id }) }] },
    command: command(override ? 'whatif override' : 'whatif rule', override ? [rule.name, override.name] : [rule.name], { limit: String(limit), ...options }),
    inWords: limit === 'unlimited' ? 'Without this limit' : `With a limit of ${amount(limit, rule.unit)}`,
  }
}
