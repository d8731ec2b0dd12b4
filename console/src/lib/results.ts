import { visible } from './text'

/** A text of a worker, without the colours of a terminal. */
export const withoutColours = (text: string) => text.replace(/\x1b\[[\d;]*[A-Za-z]/g, '')

/** A reason of a worker in one line of a list. */
export const reasonText = (text: string) => visible(withoutColours(text).replace(/\s+/g, ' '))

/** How work ends, and what it does before, in words. */
export const RESULTS = { done: 'done', failed: 'failed', dead: 'dead letter', cancelled: 'cancelled' }
export const STATES = { in_flight: 'in flight', waiting: 'waiting', delayed: 'delayed', dead: 'dead letter' }
