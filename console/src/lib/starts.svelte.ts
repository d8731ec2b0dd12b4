/** When items begin. An estimate costs the server more than a list, so a whole page asks in one call, and seldom. */
import { untrack } from 'svelte'
import { read, Refusal, type ItemStart, type Queue } from './api'
import { live } from './live.svelte'
import { spaces } from './spaces.svelte'
import { pathOf } from './text'

/** How long an answer is good, in ms. */
const GOOD_FOR = 30_000
/** The same while items are new on the page, or should have begun. */
const GOOD_AT_LEAST = 9000
/** The server plays the whole queue for an answer. So with each item that waits there, it is good for this much longer, in ms. */
const PER_ITEM = 150
/** The server plays no more items. */
const PLAYED = 2000
/** One call takes no more. */
const MOST = 1000

/** An answer, and when it came, in ms since 1970. */
export type Start = ItemStart & { at: number }

export function startsOf(queue: () => string, items: () => string[]): { of: (item: string) => Start | undefined } {
  let known = $state.raw(new Map<string, Start>())
  let last = { at: 0, address: '', ids: new Set<string>() }
  let waiting = 0
  // The list is read anew again and again. While its items stay the same, nothing begins anew.
  const which = $derived(spaces.isPartitioned ? '' : items().slice(0, MOST).join())
  live(() => {
    const [path, ids] = [pathOf(queue()), which ? which.split(',') : []]
    return async () => {
      const hasNew = ids.some((id) => !last.ids.has(id))
      const isOverdue = untrack(() => [...known.values()]).some(({ at, estimate }) => estimate && at + estimate.likely_in_ms < Date.now())
      const pause = hasNew && last.address !== location.hash ? 0 : Math.max(hasNew || isOverdue ? GOOD_AT_LEAST : GOOD_FOR, PER_ITEM * Math.min(waiting, PLAYED))
      if (!ids.length || Date.now() - last.at < pause) return
      const asked = (last = { at: Date.now(), address: location.hash, ids: new Set(ids) })
      read<Queue>(path).then(({ counts }) => (waiting = counts.waiting + counts.delayed), () => {})
      const starts = await read<{ items: ItemStart[] }>(`${path}/items/when`, { items: ids }).then(
        ({ items }) => items,
        (error: Error) => {
          const detail = error instanceof Refusal && error.status === 403 ? 'you do not have permission to see the whole queue' : 'the server gives no estimate now'
          return ids.map((item) => ({ item, unknown: { reason: 'refused', detail } }))
        },
      )
      if (last === asked) known = new Map(starts.map((start) => [start.item, { ...start, at: Date.now() }]))
    }
  })
  return { of: (item) => known.get(item) }
}
