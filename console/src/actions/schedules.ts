/** What can be done with the schedules of a queue. */
import { ask, type After } from '../lib/ask.svelte'
import { change, type Schedule } from '../lib/api'
import { clock, isZone } from '../lib/clock.svelte'
import { dataOf, ifGiven } from '../lib/inputs'
import { keyValues, pairsText, pairWords, split } from '../lib/pairs'
import { command } from '../lib/shell'
import { pathOf } from '../lib/text'
import { itemFields } from './items'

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

/** What a cron expression says, if it is one that the form writes. */
export function cronInWords(cron: string): string | undefined {
  const [, minute = '', hour = '', days = ''] = /^(\d+) (\d+) (.+)$/.exec(cron) ?? []
  return wordsOf(DAYS, days) ? `${wordsOf(DAYS, days)} at ${hour.padStart(2, '0')}:${minute.padStart(2, '0')}` : wordsOf(OFTEN, cron)
}

function cronOf(when: string, time: string, own: string): string {
  const [hour = 0, minute = 0] = time.split(':').map(Number)
  return when === OWN ? own : wordsOf(DAYS, when) ? `${minute} ${hour} ${when}` : when
}

/** `others` are the schedules that the user sees. */
export function createSchedule(queue: string, others: Schedule[], after: After) {
  function request(pairs = '', data = '', when = '', time = '', own = '', time_zone = '') {
    if (!isZone(time_zone)) throw new Error(`${time_zone} is not a time zone. Use a name such as Europe/Berlin or UTC.`)
    return { item: { key_values: keyValues(pairs), data: ifGiven(data, dataOf) }, cron: [cronOf(when, time, own)], time_zone }
  }
  ask({
    title: `New schedule for ${queue}`,
    text: 'It enqueues a recurring item. It replaces a schedule with the same key values.',
    verb: 'Set the schedule',
    fields: [
      ...itemFields('kind=nightly'),
      { label: 'When', choices: [...DAYS, ...OFTEN, [OWN, 'custom cron expression']] },
      { label: 'At', kind: 'time', value: '02:00', isShort: true, isAsked: (_pairs, _data, when) => wordsOf(DAYS, when) !== undefined },
      { label: 'Cron expression', example: '30 6 * * SAT,SUN', help: 'Minute, hour, day of the month, month, day of the week', isAsked: (_pairs, _data, when) => when === OWN },
      { label: 'Time zone', value: clock.zone, isShort: true },
    ],
    effect: (...inputs) => {
      const { item, cron: [cron = ''], time_zone } = request(...inputs)
      const sorted = (pairs: Schedule['key_values']) => pairWords(pairs).sort().join(' ')
      const old = others.find(({ key_values }) => sorted(key_values) === sorted(item.key_values))
      const instead = old ? ` This replaces its schedule ${old.cron.join(', ')}, with its data and options.` : ''
      return inputs[0] && cron ? `Adds ${pairsText(item.key_values)} ${cronInWords(cron) ?? `at ${cron}`}, in ${time_zone}.${instead}` : ''
    },
    command: (pairs, data, when, time, own, zone) =>
      command('schedule set', [queue, ...(pairs ? split(pairs) : [''])], { 'cron': cronOf(when, time, own) || '…', 'time-zone': zone, 'data': data || undefined }),
    run: async (...inputs) => {
      const { next_at } = await change<Schedule>('PUT', `${pathOf(queue)}/schedules`, request(...inputs))
      const next = Date.parse(next_at ?? '')
      return `The schedule is set. ${next ? `The next run is at ${clock.time(next, 'minute')} ${clock.offset(next)}.` : 'But it is never due.'}`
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

export function deleteSchedule(queue: string, { key_values }: Schedule, after: After) {
  ask({
    title: `Delete the schedule of ${pairsText(key_values)}`,
    text: 'No more items are enqueued. An item that is already waiting remains.',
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
