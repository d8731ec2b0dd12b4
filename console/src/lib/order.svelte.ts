/** The order of a list for which the user has chosen none. */
import type { Query } from './api'

export interface Order {
  by: Query['order_by']
  inWords: string
}

/** To order by a field, the server looks at each row. So longer lists are ordered only if the user asks for it. */
const MOST_ORDERED = 5000

/** The first size decides, because a page belongs to an order. */
export function orderOf(size: () => number | undefined, order: Order): { isKnown: boolean; value: Order | undefined } {
  const chosen = $state({ isKnown: false, value: undefined as Order | undefined })
  $effect(() => {
    const rows = size()
    if (rows !== undefined && !chosen.isKnown) Object.assign(chosen, { isKnown: true, value: rows <= MOST_ORDERED ? order : undefined })
  })
  return chosen
}
