/** The options `adaptive`, `pace` and `burst` in the forms of rules. */
import type { Rule } from '../lib/api'
import type { Field } from '../lib/ask.svelte'
import { wholeNumber } from '../lib/inputs'
import type { Options } from '../lib/shell'
import { count } from '../lib/text'

type FlowControl = Pick<Rule, 'adaptive' | 'pace' | 'burst'>

export const ADAPTIVE: Field = { label: 'Adaptive: lower the limit when workers report overload or an outage', kind: 'box', isOptional: true }
export const PACE: Field = { label: 'Pace: spread the starts evenly over the window', kind: 'box', isOptional: true }
export const BURST: Field = { label: 'Burst', example: '1', help: 'Optional: how much may start at once after an idle time', isOptional: true }

/** What the three fields say. An adaptive rate limit is paced in any case, so its burst counts without the box. */
export function flowControlOf(hasWindow: boolean, adaptive = '', pace = '', burst = '') {
  const hasBurst = hasWindow && Boolean(burst && (adaptive || pace))
  return { adaptive: Boolean(adaptive), pace: hasBurst || (hasWindow && Boolean(pace)), burst: hasBurst ? burst : '' }
}
type Inputs = ReturnType<typeof flowControlOf>

/** Only what differs from `old`. The server keeps what a request leaves out. */
function differences({ adaptive, pace, burst }: Inputs, old: FlowControl) {
  const ifNew = (value: boolean, before = false) => (value === before ? undefined : value)
  return { adaptive: ifNew(adaptive, old.adaptive), pace: ifNew(pace, old.pace), burst: pace && (burst || '1') !== String(old.burst ?? 1) ? burst || '1' : undefined }
}

export function flowRequest(inputs: Inputs, old: FlowControl = {}) {
  const { burst, ...others } = differences(inputs, old)
  const reason = 'The burst is a whole number, at least 1.'
  if (burst && !Number(burst)) throw new Error(reason)
  return { ...others, burst: burst ? wholeNumber(burst, reason) : undefined }
}

export function flowOptions(inputs: Inputs, old: FlowControl = {}): Options {
  const { adaptive, pace, burst } = differences(inputs, old)
  const flag = (name: string, value?: boolean): Options => (value === undefined ? {} : { [value ? name : `no-${name}`]: true })
  return { ...flag('adaptive', adaptive), ...flag('pace', pace), burst }
}

/** Sentences, each with a space before it. */
export function flowText(hasWindow: boolean, { adaptive, pace, burst }: Inputs): string {
  const paced = pace || (adaptive && hasWindow) ? ` Starts are paced${Number(burst) > 1 ? `, with a burst of ${count(Number(burst))}` : ''}.` : ''
  return (adaptive ? ' The limit adapts below this ceiling.' : '') + paced
}
