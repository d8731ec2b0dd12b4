/** Item groups in words, and their addresses. */
import type { ItemGroup, KeyValues } from '../lib/api'
import { pairsText } from '../lib/pairs'
import { route } from '../lib/route.svelte'
import { count } from '../lib/text'

/** Items know their group only by its key values, so these are its address. */
export const groupAddress = (pairs: KeyValues) => route.to(['item-groups', pairsText(pairs)])

/** Such as `7,210 of 10,000 done, 3 failed`. */
export function progressText({ done, total, failed, cancelled }: ItemGroup): string {
  if (!total) return 'no members'
  return [`${count(done)} of ${count(total)} done`, failed && `${count(failed)} failed`, cancelled && `${count(cancelled)} cancelled`].filter(Boolean).join(', ')
}

export const ON_FAILURE: Record<ItemGroup['on_failure'], string> = {
  fail: 'Run the others, then fail',
  cancel: 'Cancel the others, and fail',
  continue: 'Run the others, then succeed',
}
