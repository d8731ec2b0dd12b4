import type { Cause } from './api'
import { visible } from './text'

type Holder = NonNullable<Cause['holders']>[number]

/** Who uses a part of a limit. A plain counter does not know who has raised it. */
export function holderName({ consumer, kind }: Holder): string {
  return consumer ? visible(consumer) : { item: 'an unnamed worker', hold: 'an unnamed client', counter: 'a counter, until it is decremented' }[kind]
}
