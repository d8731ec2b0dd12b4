/** Resets what the buckets of an adaptive rule have learned. */
import { ask, askAfter, type After, type Question } from '../lib/ask.svelte'
import { change, read, type Bucket, type KeyValues, type Rule } from '../lib/api'
import { inWords, pairWords } from '../lib/pairs'
import { command } from '../lib/shell'
import { countedBy, missed } from './limits'

function resetting(rule: Rule, key_values: KeyValues | undefined, after: After): Question {
  const which = key_values ? `${rule.name} for ${inWords(key_values)}` : rule.name
  return {
    title: key_values ? `Reset the limit of ${which}` : `Reset all limits of ${which}`,
    text: `${key_values ? 'The limit returns' : 'Each limit returns'} to its ceiling, and its circuit breaker closes. Work that waits starts immediately, without a ramp-up, and may overload the service again.`,
    verb: 'Reset',
    command: () => command('rule reset', [rule.name, ...pairWords(key_values ?? {})]),
    run: async () => `${which} is back at its ceiling.${missed(await change<Rule>('POST', `/limiter/rules/${rule.id}/reset`, { key_values }))}`,
    after,
  }
}

export const resetRule = (rule: Rule, after: After) => ask(resetting(rule, undefined, after))

export function resetBucket({ rule, key_values }: Bucket, after: After) {
  // Long values are not in the answer, and then only the whole rule can be named.
  const isNamed = (rule: Rule) => Object.keys(key_values).length && Object.keys(countedBy(rule)).every((key) => key in key_values)
  askAfter(read<Rule>(`/limiter/rules/${rule}`).then((rule) => resetting(rule, isNamed(rule) ? key_values : undefined, after)))
}
