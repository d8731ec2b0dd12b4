import type { Cause } from './api'
import { visible } from './text'

type Holder = NonNullable<Cause['holders']>[number]

/** Who uses a part of a limit. A plain counter does not know who has raised it. */
export function holderName({ consumer, kind }: Holder): string {
  return consumer ? visible(consumer) : { item: 'a worker without a name', hold: 'a program without a name', counter: 'a counter, until it is lowered' }[kind]
}
