/** The history of a queue, read once and then kept up to date. Each further read costs only what is new. */
import { read, type HistoryEntry, type Page } from './api'
import { nameOf } from './life'

/** Work that has ended, with the time of its end in ms since 1970. */
export interface Ended extends HistoryEntry {
  to: number
}

/** Entries of a page: when much is missing, and when only the newest are. */
const MANY = 1000
const FEW = 100
/** Pages of one read. */
const PAGES = 8
/** With more entries than this, it begins anew. */
const KEPT = 2 * PAGES * MANY

export class Feed {
  #known = new Map<string, Ended>()
  #oldest = Infinity
  /** Where the entries begin that have not been read. Nothing, if there are none. */
  #older: string | undefined

  constructor(readonly path: string) {}

  /** The entries that ended after `since`, and perhaps more, the newest first. */
  async read(since: number, signal: AbortSignal): Promise<Ended[]> {
    if (!(await this.#readNew(signal))) {
      this.#known.clear()
      this.#oldest = Infinity
      this.#older = await this.#page(MANY, undefined, signal).then(({ next }) => next)
    }
    for (let page = 1; page < PAGES && this.#older && this.#oldest > since; page++) {
      this.#older = (await this.#page(MANY, this.#older, signal)).next
    }
    return [...this.#known.values()].sort((one, other) => other.to - one.to)
  }

  /** Reads what has ended since the last time. Returns whether nothing is missing in between. */
  async #readNew(signal: AbortSignal): Promise<boolean> {
    let token: string | undefined
    for (let page = 0; page < PAGES && this.#known.size && this.#known.size < KEPT; page++) {
      const { isKnown, next } = await this.#page(FEW, token, signal)
      if (isKnown) return true
      if (!next) return false
      token = next
    }
    return false
  }

  async #page(limit: number, page_token: string | undefined, signal: AbortSignal) {
    const { items, next_page_token: next } = await read<Page<HistoryEntry>>(`${this.path}/query`, { limit, page_token }, signal)
    const now = this.#aligned(items, Date.now())
    let isKnown = false
    for (const entry of items) {
      const [name, to] = [nameOf(entry), now - entry.ended_ago_ms]
      if (this.#known.has(name)) isKnown = true
      else this.#known.set(name, { ...entry, to })
      this.#oldest = Math.min(this.#oldest, to)
    }
    return { isKnown, next }
  }

  /**
   * The time of an answer on the clock of the known entries. Each answer is late by another amount, so work that followed other work would
   * seem to overlap it. An entry in both says by how much they differ, and the one that was less late is right.
   */
  #aligned(items: HistoryEntry[], now: number): number {
    const both = items.find((entry) => this.#known.has(nameOf(entry)))
    if (!both) return now
    const later = now - both.ended_ago_ms - this.#known.get(nameOf(both))!.to
    if (later >= 0) return now - later
    for (const entry of this.#known.values()) entry.to += later
    return now
  }
}
