/** What can be done with queues. */
import { stringify } from 'lossless-json'
import { ask, askAfter, type After, type Field, type Question } from '../lib/ask.svelte'
import { change, parseQuery, read, type Query, type Queue, type Taint } from '../lib/api'
import { ifGiven, msOf } from '../lib/inputs'
import { command } from '../lib/shell'
import { duration, keyValuesOf, pathOf, queryOf, taintText } from '../lib/text'

const DURATION: Field = { label: 'Duration', example: '10m', help: 'Leave it empty to resume manually.', isOptional: true }
const howLong = (time: string) => (time ? `for ${duration(msOf(time))}` : 'until you resume it')

export function pauseQueue(queue: string, after: After) {
  ask({
    title: `Pause the queue ${queue}`,
    text: 'Workers get no more items. Items in flight continue, and new items are still accepted.',
    verb: 'Pause',
    fields: [DURATION, { label: 'Which items?', example: 'tenant = "acme"', help: 'Leave it empty for the whole queue.', isOptional: true }],
    effect: (time, query) => `Pauses ${query || 'the whole queue'} ${howLong(time)}.`,
    command: (time, query) => command('queue pause', [queue], { query: query || undefined, for: time || undefined }),
    run: async (time, query) => {
      await change('POST', `${pathOf(queue)}/pause`, { query: await ifGiven(query, parseQuery), for_ms: ifGiven(time, msOf) })
      return `${query ? 'This part of ' : ''}${queue} is paused.`
    },
    after,
  })
}

export function resumeQueue(queue: string, after: After) {
  ask({
    title: `Resume the queue ${queue}`,
    text: 'Workers get its items again, and it accepts new ones.',
    verb: 'Resume',
    command: () => command('queue resume', [queue]),
    run: async () => {
      await change('POST', `${pathOf(queue)}/resume`, {})
      return `${queue} is active again.`
    },
    after,
  })
}

export function drainQueue(queue: Queue, after: After) {
  ask({
    title: `Drain the queue ${queue.name}`,
    text: 'New items are rejected. Workers still receive the waiting ones.',
    verb: 'Drain',
    fields: [DURATION],
    effect: (time) => `Drains the queue ${howLong(time)}.`,
    command: (time) => command('queue drain', [queue.name], { for: time || undefined }),
    run: async (time) => {
      await change('POST', `${pathOf(queue.name)}/drain`, { for_ms: ifGiven(time, msOf) })
      return `${queue.name} rejects new items.`
    },
    after,
  })
}

/** A taint as on the command line, such as `gpu` or `pool=large`. */
function taintsOf(text: string): Taint[] {
  return text.split(/\s+/).filter(Boolean).map((word) => {
    const [key = '', ...value] = word.split('=')
    return { key, value: value.join('='), effect: 'NoSchedule' }
  })
}

export function taintQueue(queue: string, text: string, after: After) {
  ask({
    title: 'Add a taint',
    text: 'A taint marks items, including those added later. Only workers that tolerate it receive them.',
    verb: 'Set the taint',
    fields: [
      { label: 'Which items?', value: text, example: 'os = "mac"', help: 'Leave it empty for the whole queue.', isOptional: true },
      { label: 'Taint', example: 'frozen', help: 'A word, or a pair such as pool=large. It replaces the taints of the same query.' },
    ],
    effect: (query, taint) => taint && `Only workers that tolerate ${taint} get ${query ? `items with ${query}` : `any item of ${queue}`}.`,
    command: (query, taint) => command('queue taint', [queue], { query: query || undefined, with: taint ? taintsOf(taint).map(taintText) : '…' }),
    run: async (query = '', taint = '') => {
      const request = { query: query ? await parseQuery(query) : undefined, taints: taintsOf(taint) }
      await change('PUT', `${pathOf(queue)}/taints`, request)
      return `Only workers that tolerate ${taint} get these items.`
    },
    after,
  })
}

export function deleteQueue(queue: Queue, after: After) {
  ask({
    title: `Delete the queue ${queue.name}`,
    text: 'All its contents and its history are deleted. This cannot be undone.',
    verb: 'Delete the queue',
    isDangerous: true,
    fields: [{ label: `Type ${queue.name} to confirm` }],
    command: () => command('queue delete', [queue.name]),
    run: async (name) => {
      if (name !== queue.name) throw new Error(`This is not ${queue.name}.`)
      await change('DELETE', pathOf(queue.name))
      return `${queue.name} is deleted.`
    },
    after,
  })
}

/** A query as `--query` takes it. Empty for the whole queue. */
function textOf(query: Query | undefined): string {
  const pairs = keyValuesOf((query ?? {}) as Record<string, unknown>)
  return pairs ? queryOf(pairs) : (stringify(query) ?? '')
}

/** Ends the pause of a part of the queue. */
export function endPause(queue: string, query: Query, after: After) {
  ask({
    title: `End this pause of ${queue}`,
    text: `These items are delivered and accepted again: ${textOf(query)}.`,
    verb: 'End it',
    command: () => command('queue resume', [queue], { query: textOf(query) }),
    run: async () => {
      await change('POST', `${pathOf(queue)}/resume`, { query })
      return 'The pause has ended.'
    },
    after,
  })
}

type Tainted = NonNullable<Queue['query_taints']>[number]

function removal(queue: string, all: Tainted[], after: After): Question {
  const describe = ({ query, taints }: Tainted) => `${taints.map(taintText).join(', ')} from ${textOf(query) || 'the whole queue'}`
  return {
    title: `Remove a taint of ${queue}`,
    text: 'Then workers get these items, even if they do not tolerate it.',
    verb: 'Remove it',
    fields: all.length > 1 ? [{ label: 'Which one', choices: all.map((one, index) => [String(index), describe(one)]) }] : [],
    effect: (index = '0') => `Removes ${describe(all[Number(index)]!)}.`,
    command: (index = '0') => command('queue taint', [queue], { query: textOf(all[Number(index)]!.query) || undefined, none: true }),
    run: async (index = '0') => {
      await change('PUT', `${pathOf(queue)}/taints`, { query: all[Number(index)]!.query, taints: [] })
      return 'The taint is removed.'
    },
    after,
  }
}

export const removeTaint = (queue: string, tainted: Tainted, after: After) => ask(removal(queue, [tainted], after))

/** Finds out where these taints come from, and offers to remove them. */
export function removeTaints(queue: string, taints: Taint[], after: After) {
  const names = taints.map(taintText)
  const question = ({ query_taints = [] }: Queue): Question => {
    const found = query_taints.filter(({ taints }) => taints.some((taint) => names.includes(taintText(taint))))
    if (found.length) return removal(queue, found, after)
    return {
      title: `Remove a taint of ${queue}`,
      text: `Individual channels have ${names.join(', ')} as their own taints. The Channels tab shows which. This removes the taints of one:`,
      command: () => command('channel taint', [queue, 'KEY=VALUE'], { none: true }),
    }
  }
  askAfter(read<Queue>(pathOf(queue)).then(question))
}

/** Shows how to start a worker. The page cannot do this. */
export function startWorker(queue: string, taints: Taint[] = []) {
  const tolerate = taints.map(taintText)
  // The program comes after `--`, so a name that looks like an option cannot.
  const name = queue.startsWith('-') ? 'ID_OF_THE_QUEUE' : queue
  ask({
    title: `Start a worker for ${queue}`,
    text: 'Run this on the worker machine. It starts your program for each item, with the data as its input. The clients for Python, TypeScript, Go and Rust have workers, too.',
    command: () => `${command('item work', [name], { tolerate })} -- ./your-program`,
  })
}
