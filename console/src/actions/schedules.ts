/** What can be done with the schedules of a queue. */
import { stringify } from 'lossless-json'
import { ask, askAfter, type After, type Field, type Question } from '../lib/ask.svelte'
import { change, readVerbatim, type Page, type Schedule } from '../lib/api'
import { clock, isZone } from '../lib/clock.svelte'
import { costsOf, dataOf, ifGiven, msOf, msText } from '../lib/inputs'
import { keyValues, pairsText, pairWords, split } from '../lib/pairs'
import { command, type Options } from '../lib/shell'
import { pathOf } from '../lib/text'
import { COSTS, itemFields, MAX_RUNTIME } from './items'

/** The last three fields of a cron expression, and what they say. */
const DAYS: [string, string][] = [
  ['* * *', 'every day'],
  ['* * MON-FRI', 'Monday to Friday'],
  ['* * MON', 'every Monday'],
  ['1 * *', 'on the first of each month'],
]
/** Whole expressions. */
const OFTEN: [string, string][] = [['0 * * * *', 'every hour, on the hour'], ['*/5 * * * *', 'every five minutes']]
const OWN = 'own'

const wordsOf = (choices: [string, string][], chosen: string) => choices.find(([value]) => value === chosen)?.[1]

/** The choice and the time with which the form writes a cron expression. */
function choiceOf(cron: string): [when: string, time?: string] {
  const [, minute = '', hour = '', days = ''] = /^(\d+) (\d+) (.+)$/.exec(cron) ?? []
  return wordsOf(DAYS, days) ? [days, `${hour.padStart(2, '0')}:${minute.padStart(2, '0')}`] : [wordsOf(OFTEN, cron) ? cron : OWN]
}

/** What a cron expression says, if it is one that the form writes. */
export function cronInWords(cron: string): string | undefined {
  const [when, time] = choiceOf(cron)
  return time ? `${wordsOf(DAYS, when)} at ${time}` : wordsOf(OFTEN, when)
}

function cronsOf(when: string, time: string, own: string): string[] {
  const [hour = 0, minute = 0] = time.split(':').map(Number)
  return when === OWN ? own.split(/\s*;\s*/).filter(Boolean) : [wordsOf(DAYS, when) ? `${minute} ${hour} ${when}` : when]
}

const timeText = (ms: number | null | undefined) => (ms === undefined || ms === null ? undefined : msText(Number(ms)))

/** The fields of the form, with the values of the schedule that it changes. */
function fieldsOf(old: Schedule | undefined): Field[] {
  const [pairs, data] = itemFields('kind=nightly') as [Field, Field]
  const cron = old?.cron.join('; ')
  const [when, time = '02:00'] = cron ? choiceOf(cron) : []
  const help = 'Minute, hour, day of the month, month, day of the week. Separate several expressions with semicolons.'
  return [
    { ...pairs, value: old && pairsText(old.key_values), isAsked: () => !old },
    { ...data, value: stringify(old?.item.data), isAsked: () => !old?.item.data_base64 },
    { label: 'When', choices: [...DAYS, ...OFTEN, [OWN, 'custom cron expression']], value: when },
    { label: 'At', kind: 'time', value: time, isShort: true, isAsked: (_pairs, _data, when) => wordsOf(DAYS, when) !== undefined },
    { label: 'Cron expression', example: '30 6 * * SAT,SUN', value: cron, help, isAsked: (_pairs, _data, when) => when === OWN },
    { label: 'Time zone', value: old?.time_zone ?? clock.zone, isShort: true },
    { ...COSTS, value: Object.entries(old?.item.costs ?? {}).map((cost) => cost.join('=')).join(' ') },
    { ...MAX_RUNTIME, value: timeText(old?.item.max_runtime_ms) },
  ]
}

/** The options that the form has no fields for. The command replaces the whole schedule, so it must repeat them. */
const keptOptions = ({ item, if_missed, if_overlapping }: Schedule): Options => ({
  'if-missed': if_missed === 'add_one' ? undefined : if_missed.replace('_', '-'),
  'if-overlapping': if_overlapping === 'skip' ? if_overlapping : undefined,
  'max-attempts': item.max_attempts?.toString(),
  'backoff': timeText(item.backoff?.initial_ms),
  'max-backoff': timeText(item.backoff?.max_ms),
  'retry-position': item.retry_position ?? undefined,
  'lease': timeText(item.lease_ms),
  'updatable': item.updatable?.toString(),
  'priority': item.priority?.toString(),
  'weight': item.weight?.toString(),
  'in-order': item.in_order?.toString(),
  'expires-in': timeText(item.expires_in_ms),
})

function nextRun({ paused, next_at = '' }: Schedule): string {
  const next = Date.parse(next_at)
  return paused ? 'It is still paused.' : next ? `The next run is at ${clock.time(next, 'minute')} ${clock.offset(next)}.` : 'But it is never due.'
}

/** The form for a new schedule beside `others`, or for a change of `old`. */
function setting(queue: string, old: Schedule | undefined, others: Schedule[], after: After): Question {
  function request(pairs = '', data = '', when = '', time = '', own = '', time_zone = '', costs = '', runtime = '') {
    if (!isZone(time_zone)) throw new Error(`${time_zone} is not a time zone. Use a name such as Europe/Berlin or UTC.`)
    const payload = old?.item.data_base64 ? {} : { data: ifGiven(data, dataOf), data_base64: undefined, content_type: undefined }
    const item = { ...old?.item, key_values: keyValues(pairs), ...payload, costs: ifGiven(costs, costsOf), max_runtime_ms: ifGiven(runtime, msOf) }
    return { item, cron: cronsOf(when, time, own), time_zone, if_missed: old?.if_missed, if_overlapping: old?.if_overlapping }
  }
  return {
    title: old ? `Change the schedule of ${pairsText(old.key_values)}` : `New schedule for ${queue}`,
    text: old ? `Its other options stay as they are.${old.declared ? ` Your change replaces what ${old.declared.app} declares, also after deployments, until you reset it.` : ''}` : 'It enqueues a recurring item. It replaces a schedule with the same key values.',
    verb: 'Set the schedule',
    fields: fieldsOf(old),
    effect: (pairs, ...inputs) => {
      const { cron, time_zone } = request(pairs, ...inputs)
      const sorted = (pairs: Schedule['key_values']) => pairWords(pairs).sort().join(' ')
      const replaced = others.find(({ key_values }) => sorted(key_values) === sorted(keyValues(pairs)))
      const instead = replaced ? ` This replaces its schedule ${replaced.cron.join(', ')}, with its data and options.` : ''
      const times = cron.map((one) => cronInWords(one) ?? `at ${one}`).join(' and ')
      return pairs && times && `Adds ${pairsText(keyValues(pairs))} ${times}, in ${time_zone}.${instead}`
    },
    command: (pairs, data, when, time, own, zone, costs, runtime) =>
      command('schedule set', [queue, ...(pairs ? split(pairs) : [''])], {
        'cron': cronsOf(when, time, own || '…'),
        'time-zone': zone,
        'data': data || undefined,
        'cost': split(costs),
        'max-runtime': runtime || undefined,
        ...(old && keptOptions(old)),
      }),
    run: async (...inputs) => `The schedule is set. ${nextRun(await change('PUT', `${pathOf(queue)}/schedules`, request(...inputs)))}`,
    after,
  }
}

export const createSchedule = (queue: string, others: Schedule[], after: After) => ask(setting(queue, undefined, others, after))

export function changeSchedule(queue: string, { channel, key_values }: Schedule, after: After) {
  const question = ({ items: [now] }: Page<Schedule>) => {
    if (!now) throw new Error('This schedule has been deleted.')
    return setting(queue, { ...now, key_values }, [], after)
  }
  askAfter(readVerbatim<Page<Schedule>>(`${pathOf(queue)}/schedules/query`, { ids: [channel] }).then(question))
}

/** Pauses a schedule, or resumes one that is paused. */
export function pauseSchedule(queue: string, { key_values, paused }: Schedule, after: After) {
  const [verb, action] = paused ? ['Resume', 'resume'] : ['Pause', 'pause']
  ask({
    title: `${verb} the schedule of ${pairsText(key_values)}`,
    text: paused ? 'It continues at its next due time. Skipped runs are not caught up.' : 'Its due times are skipped until you resume it. An item that is already waiting remains.',
    verb,
    command: () => command(`schedule ${action}`, [queue, ...pairWords(key_values)]),
    run: async () => {
      const schedule = await change<Schedule>('POST', `${pathOf(queue)}/schedules/${action}`, { key_values })
      return paused ? `The schedule is resumed. ${nextRun(schedule)}` : 'The schedule is paused.'
    },
    after,
  })
}

export function runSchedule(queue: string, { key_values }: Schedule, after: After) {
  ask({
    title: `Add ${pairsText(key_values)} now`,
    text: 'The schedule stays as it is.',
    verb: 'Add the item',
    command: () => command('schedule run', [queue, ...pairWords(key_values)]),
    run: async () => {
      await change('POST', `${pathOf(queue)}/schedules/run`, { key_values })
      return 'The item waits in the queue.'
    },
    after,
  })
}

export function deleteSchedule(queue: string, { key_values, declared }: Schedule, after: After) {
  ask({
    title: `Delete the schedule of ${pairsText(key_values)}`,
    text: `No more items are enqueued. An item that is already waiting remains.${declared ? ` The schedule returns when a worker of ${declared.app} starts. To stop it for longer, pause it.` : ''}`,
    verb: 'Delete',
    isDangerous: true,
    command: () => command('schedule delete', [queue, ...pairWords(key_values)]),
    run: async () => {
      await change('POST', `${pathOf(queue)}/schedules/delete`, { key_values })
      return 'The schedule is deleted.'
    },
    after,
  })
}
