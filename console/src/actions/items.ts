/** What can be done with the items of a queue. */
import { ask, type After, type Field } from '../lib/ask.svelte'
import { change, parseQuery, type Item } from '../lib/api'
import { dataOf, ifGiven, integer, msOf } from '../lib/inputs'
import { keyValues, pairsText, split } from '../lib/pairs'
import { command } from '../lib/shell'
import { duration, many, pathOf } from '../lib/text'

const items = (number: number) => many(number, 'item')

interface Removed {
  items: number
  continuing?: boolean
  more?: boolean
}

interface Bulk {
  title: string
  text: string
  verb: string
  path: string
  body?: object
  command: string
  done: string
  isDangerous?: boolean
}

const CONDITIONS = ['and', 'not', 'or', 'where']

/** An action on all items that a query finds. A trial first says how many they are. */
function bulk(queue: string, text: string, after: After, action: Bulk) {
  const send = async (isTrial: boolean) => {
    const query = await parseQuery(text)
    // The list may show a part of what the conditions find. The action would be for all of it.
    const other = Object.keys(query).find((part) => !CONDITIONS.includes(part))
    if (other) throw new Error(`This action applies to all matching items. Remove “${other.replace('_', ' ')}” from the query.`)
    const body = { ...action.body, query: text.trim() ? query : undefined, dry_run: isTrial }
    return change<Removed>('POST', `${pathOf(queue)}/${action.path}`, body)
  }
  ask({
    ...action,
    preview: async () => `This affects ${items((await send(true)).items)}.`,
    command: () => command(action.command, [queue], { query: text.trim() }),
    run: async () => {
      const { items: number, continuing, more } = await send(false)
      return `${action.done}: ${items(number)}.${continuing || more ? ' The rest is still being processed.' : ''}`
    },
    after,
  })
}

const which = (text: string) => (text.trim() ? `all that match ${text.trim()}` : 'all')

export const cancelItems = (queue: string, text: string, after: After) =>
  bulk(queue, text, after, {
    title: 'Cancel items',
    text: `Cancels ${which(text)}. Workers of items in flight are told to stop.`,
    verb: 'Cancel items',
    path: 'cancel',
    command: 'item cancel',
    done: 'Cancelled',
    isDangerous: true,
  })

export const runItemsNow = (queue: string, text: string, after: After) =>
  bulk(queue, text, after, {
    title: 'Run delayed items now',
    text: `Delayed items become due immediately: ${which(text)}.`,
    verb: 'Run now',
    path: 'reschedule',
    body: { to: 'now' },
    command: 'item run-now',
    done: 'Due now',
  })

export const redrive = (queue: string, text: string, after: After) =>
  bulk(queue, text, after, {
    title: 'Retry dead letters',
    text: `They are requeued as if they were new: ${which(text)}.`,
    verb: 'Retry',
    path: 'dead-letters/redrive',
    command: 'dead-letter redrive',
    done: 'Requeued',
  })

export const purgeFailures = (queue: string, text: string, after: After) =>
  bulk(queue, text, after, {
    title: 'Delete dead letters',
    text: `Deletes ${which(text)}, with their data.`,
    verb: 'Delete',
    path: 'dead-letters/purge',
    command: 'dead-letter purge',
    done: 'Deleted',
    isDangerous: true,
  })

export function redriveItem(queue: string, item: Item, after: After) {
  ask({
    title: 'Retry this item',
    text: 'It is requeued as if it were new.',
    verb: 'Retry',
    command: () => command('dead-letter redrive', [queue], { query: `ids [${item.id}]` }),
    run: async () => {
      await change('POST', `${pathOf(queue)}/dead-letters/redrive`, { query: { ids: [item.id] } })
      return 'The item is requeued.'
    },
    after,
  })
}

export function cancelItem(queue: string, item: Pick<Item, 'id' | 'state'>, after: After) {
  const isRunning = item.state === 'in_flight'
  ask({
    title: 'Cancel this item',
    text: isRunning ? 'Its worker is told to stop at its next heartbeat.' : 'It is removed before a worker receives it.',
    verb: 'Cancel the item',
    isDangerous: true,
    command: () => command('item cancel', [queue, item.id]),
    run: async () => {
      await change('DELETE', `${pathOf(queue)}/items/${item.id}`)
      return isRunning ? 'The worker is told to stop.' : 'The item is cancelled.'
    },
    after,
  })
}

export function bringForward(queue: string, item: Item, to: 'now' | 'front', after: After) {
  ask({
    title: to === 'now' ? 'Run this item now' : 'Move this item to the front',
    text: to === 'now' ? 'Its remaining delay is skipped.' : 'It moves ahead of all other items in the queue.',
    verb: to === 'now' ? 'Run now' : 'Move to the front',
    command: () => command(to === 'now' ? 'item run-now' : 'item front', [queue, item.id]),
    run: async () => {
      await change('POST', `${pathOf(queue)}/reschedule`, { item: item.id, to })
      return to === 'now' ? 'The item is due now.' : 'The item is at the front.'
    },
    after,
  })
}

/** What every new item has. */
export const itemFields = (example: string): Field[] => [
  { label: 'Key values', example, help: 'They describe the work. Workers and limits select items by them.' },
  { label: 'Data for the worker, as JSON', example: '{"commit": "4be2a1"}', kind: 'lines', isOptional: true },
]

export function addItem(queue: string, after: After) {
  const request = (pairs = '', data = '', delay = '', priority = '') => ({
    key_values: keyValues(pairs),
    data: ifGiven(data, dataOf),
    delay_ms: ifGiven(delay, msOf),
    priority: ifGiven(priority, integer),
  })
  ask({
    title: `New item for ${queue}`,
    text: 'A worker gets it as soon as the limits allow.',
    verb: 'Add the item',
    fields: [
      ...itemFields('repo=shop branch=main'),
      { label: 'Not before', example: '10m', help: 'A delay from now', isSeldom: true },
      { label: 'Priority', help: 'Higher goes first', isSeldom: true },
    ],
    effect: (...inputs) => {
      const { key_values, delay_ms } = request(...inputs)
      return inputs[0] ? `Adds ${pairsText(key_values)}, due ${delay_ms ? `in ${duration(delay_ms)}` : 'now'}.` : ''
    },
    command: (pairs, data, delay, priority) =>
      command('item enqueue', [queue, ...(pairs ? split(pairs) : [''])], { data: data || undefined, delay: delay || undefined, priority: priority || undefined }),
    run: async (...inputs) => {
      await change('POST', `${pathOf(queue)}/items`, request(...inputs))
      return `The item is in ${queue}.`
    },
    after,
  })
}
