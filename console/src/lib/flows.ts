/** Lays out the bands from what waits to the causes. The width of a band is how many wait. */
import type { Cause } from './api'

/** Where work waits. */
export interface Source {
  kind: 'queue' | 'callers' | 'others'
  name: string
  /** How many wait for each cause, by the place of the cause in its list. */
  waiting: number[]
  total: number
}

/** Queues that a cause names at most. If it names so many, its rest may be in further queues. */
const NAMED = 5
/** The widest and the thinnest band, in pixels. */
const [WIDEST, THINNEST] = [52, 2]
/** The height of the label of a source, and the room below it, in pixels. */
const [LABEL, GAP] = [38, 8]

const sum = (numbers: number[]) => numbers.reduce((sum, number) => sum + number, 0)

/** Those who wait for a cause and are in none of the queues that it names. */
export function restOf({ waiting, queues }: Cause): Pick<Source, 'kind' | 'total'> {
  return { kind: queues.length < NAMED ? 'callers' : 'others', total: waiting - sum(queues.map(({ waiting }) => waiting)) }
}

/** The sources, in an order in which few bands cross. Small queues are joined, so that all labels have room. */
export function sourcesOf(causes: Cause[]): Source[] {
  const totals = new Map<string, number>()
  for (const { queue, waiting } of causes.flatMap(({ queues }) => queues)) totals.set(queue, (totals.get(queue) ?? 0) + waiting)
  const largest = [...totals].sort((one, other) => other[1] - one[1]).map(([name]) => name)
  // Each cause has at least its largest queue.
  const named = [...new Set([...causes.flatMap(({ queues }) => queues[0]?.queue ?? []), ...largest])].slice(0, Math.max(NAMED, causes.length + 1))
  const source = (kind: Source['kind'], name: string, of: (cause: Cause) => number): Source => ({ kind, name, waiting: causes.map(of), total: sum(causes.map(of)) })
  const inQueues = (cause: Cause, isIt: (queue: string) => boolean) => sum(cause.queues.filter(({ queue }) => isIt(queue)).map(({ waiting }) => waiting))
  const rest = (cause: Cause, kind: Source['kind']) => (restOf(cause).kind === kind ? restOf(cause).total : 0)
  const middle = ({ waiting, total }: Source) => sum(waiting.map((number, index) => number * index)) / total
  return [
    ...named.map((name) => source('queue', name, (cause) => inQueues(cause, (queue) => queue === name))),
    source('callers', 'waiting clients', (cause) => rest(cause, 'callers')),
    source('others', 'others', (cause) => rest(cause, 'others') + inQueues(cause, (queue) => !named.includes(queue))),
  ]
    .filter(({ total }) => total > 0)
    .sort((one, other) => middle(one) - middle(other))
}

/** A bar at which bands begin or end, in pixels. */
export interface Bar {
  top: number
  height: number
}

export interface Band {
  source: number
  cause: number
  waiting: number
  /** Its upper edge at the left and at the right. */
  from: number
  to: number
  width: number
}

function widthsOf(sources: Source[], causes: Cause[]): number[][] {
  const scale = WIDEST / Math.max(...causes.map(({ waiting }) => waiting))
  return sources.map(({ waiting }) => waiting.map((number) => number && Math.max(number * scale, THINNEST)))
}

const roomFor = (height: number) => Math.max(height, LABEL) + GAP

/** The height that the sources need. */
export const leastHeight = (sources: Source[], causes: Cause[]) => sum(widthsOf(sources, causes).map((widths) => roomFor(sum(widths))))

/** `rows` are the heights of the rows of the causes. Each source stands as near to its causes as the others allow. */
export function layOut(sources: Source[], causes: Cause[], rows: number[]): { left: Bar[]; right: Bar[]; bands: Band[] } {
  const widths = widthsOf(sources, causes)
  const right = causes.map((_, cause): Bar => {
    const height = sum(widths.map((widths) => widths[cause]!))
    return { top: sum(rows.slice(0, cause)) + ((rows[cause] ?? 0) - height) / 2, height }
  })
  const rooms = widths.map((widths) => roomFor(sum(widths)))
  let free = 0
  const left = widths.map((widths, source): Bar => {
    const [height, room] = [sum(widths), rooms[source]!]
    const wanted = sum(widths.map((width, cause) => width * (right[cause]!.top + right[cause]!.height / 2))) / height - room / 2
    const top = Math.max(free, Math.min(wanted, sum(rows) - sum(rooms.slice(source))))
    free = top + room
    return { top: top + (room - height) / 2, height }
  })
  const bands = widths.flatMap((ofSource, source) =>
    ofSource.map((width, cause): Band => {
      const from = left[source]!.top + sum(ofSource.slice(0, cause))
      const to = right[cause]!.top + sum(widths.slice(0, source).map((widths) => widths[cause]!))
      return { source, cause, waiting: sources[source]!.waiting[cause]!, from, to, width }
    }),
  )
  return { left, right, bands: bands.filter(({ width }) => width > 0) }
}
