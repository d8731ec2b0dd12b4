/** The form for a rule of any kind. */
import { ask, type After, type Field } from '../lib/ask.svelte'
import { change, type Rule } from '../lib/api'
import { isZone } from '../lib/clock.svelte'
import { ifGiven, limitOf, msOf } from '../lib/inputs'
import { inWords, pattern, split, WAITING } from '../lib/pairs'
import { command } from '../lib/shell'
import { periodStart } from '../lib/text'
import { ADAPTIVE, BURST, flowControlOf, flowOptions, flowRequest, flowText, PACE } from './flow-control'
import { allowed, ANCHOR, canHaveAnchor, LIMIT, missed } from './limits'

const PERIODS = ['hour', 'day', 'week', 'month', 'year'] as const
const TYPES: Field['choices'] = [
  ['', 'Concurrency limit'],
  ['1s', 'Rate limit per second'],
  ['1m', 'Rate limit per minute'],
  ['1h', 'Rate limit per hour'],
  ['1d', 'Rate limit per day'],
  ['custom', 'Rate limit with a custom window'],
  ...PERIODS.map((period): [string, string] => [period, `Quota per calendar ${period}`]),
  ['waiting', 'Limit on waiting items (backpressure)'],
]

const periodOf = (type: string) => PERIODS.find((period) => period === type)
const hasWindow = (type = '') => type !== '' && type !== 'waiting'
const ifType = (test: (type: string) => unknown) => (_name: string, _pairs: string, type: string) => Boolean(test(type))

/** The places of the fields on which others depend. */
const [TYPE, IS_ADAPTIVE, IS_PACED] = [2, 8, 9]
const FIELDS: Field[] = [
  { label: 'Name', example: 'one-build-per-branch' },
  { label: 'For each', example: 'repo=* branch=*', help: 'With a wildcard (*), each value has its own limit.' },
  { label: 'Type', choices: TYPES, isOptional: true },
  { ...LIMIT, value: '1', isShort: true },
  { label: 'Unit', help: 'Optional, such as tokens', isOptional: true, isShort: true, isAsked: ifType((type) => type !== 'waiting') },
  { label: 'Window', example: '15m', isAsked: ifType((type) => type === 'custom') },
  { label: 'Time zone', example: 'UTC', isOptional: true, isShort: true, isAsked: ifType(periodOf) },
  { ...ANCHOR, isShort: true, isAsked: ifType(canHaveAnchor) },
  { ...ADAPTIVE, isAsked: ifType((type) => type !== 'waiting') },
  { ...PACE, isAsked: (...inputs) => hasWindow(inputs[TYPE]) && !inputs[IS_ADAPTIVE] },
  { ...BURST, isAsked: (...inputs) => hasWindow(inputs[TYPE]) && Boolean(inputs[IS_ADAPTIVE] || inputs[IS_PACED]) },
  { label: 'Shadow mode: only count what it would deny', kind: 'box', isOptional: true },
]

/** The inputs by name. Those that the chosen type hides are left out. */
function named(inputs: string[]) {
  const asked = FIELDS.map(({ isAsked }, index) => (isAsked?.(...inputs) === false ? undefined : inputs[index] || undefined))
  const [name = '', pairs = '', type = '', limit = '', unit, window, zone, anchor, adaptive, pace, burst, shadow] = asked
  const per = /^\d/.test(type) ? type : type === 'custom' ? (window ?? '…') : undefined
  const flow = flowControlOf(hasWindow(type), adaptive, pace, burst)
  return { name, pairs, limit, unit, per, each: periodOf(type), zone, anchor, isWaiting: type === 'waiting', flow, mode: shadow && 'shadow' }
}

function request(inputs: string[]) {
  const { name, pairs, limit, unit, per, each, zone, anchor, isWaiting, flow, mode } = named(inputs)
  if (zone && !isZone(zone)) throw new Error(`${zone} is not a time zone. Use a name such as Europe/Berlin or UTC.`)
  const key_values = { ...pattern(pairs), ...(isWaiting && { [WAITING]: true }) }
  return { name, key_values, limit: limitOf(limit), unit, per_ms: ifGiven(per, msOf), each, time_zone: zone, anchor_date: anchor, ...flowRequest(flow), mode }
}

export function createRule(after: After) {
  ask({
    title: 'New rule',
    text: 'It takes effect immediately, for all queues and clients.',
    verb: 'Create',
    fields: FIELDS,
    effect: (...inputs) => {
      const rule = request(inputs)
      const flow = flowText(hasWindow(inputs[TYPE]), named(inputs).flow)
      return inputs[1] ? `${rule.mode ? 'Would allow' : 'Allows'} ${allowed(rule.limit, rule)} for ${inWords(rule.key_values)}.${flow} ${periodStart(rule)}` : ''
    },
    command: (...inputs) => {
      const { name, pairs, limit, unit, per, each, zone, anchor, isWaiting, flow, mode } = named(inputs)
      const options = { [isWaiting ? 'waiting' : 'limit']: limit || '…', unit, 'per': per ?? each, 'time-zone': zone, 'anchor-date': anchor, ...flowOptions(flow), mode }
      return command('rule create', [name, ...(pairs ? split(pairs) : [''])], options)
    },
    run: async (...inputs) => {
      const rule = await change<Rule>('POST', '/limiter/rules', request(inputs))
      return `The rule ${rule.name} is ${rule.mode === 'shadow' ? 'in shadow mode' : 'active'}.${missed(rule)}`
    },
    after,
  })
}
