/** What can be done with locks. */
import { ask, askAfter, type After, type Question } from '../lib/ask.svelte'
import { change, read, type Lock } from '../lib/api'
import { pairsText } from '../lib/pairs'
import { command } from '../lib/shell'
import { count } from '../lib/text'

/** Who has a lock, such as `ci-7 and 2 more`. */
export const holdersOf = ({ holders, holding }: Lock) => `${holders[0]?.owner ?? 'an unnamed client'}${holding > 1 ? ` and ${count(holding - 1)} more` : ''}`

function forcing(lock: Lock, after: After): Question {
  const next = lock.waiters[0]
  return {
    title: `Force-release ${pairsText(lock.key_values)}, held by ${holdersOf(lock)}`,
    text: `Then ${next ? `${next.owner ?? 'the next waiter'} gets it` : 'it is free'}. The old holder notices this only at its next heartbeat, and may still be working.`,
    verb: 'Force release',
    isDangerous: true,
    fields: [{ label: 'Reason', help: 'This is written to the audit log.' }],
    command: (reason) => command('lock force-release', [lock.id], { reason: reason || '…' }),
    run: async (reason) => {
      // The lock may have gone to the next while the user wrote the reason.
      const now = await read<Lock>(`/locks/${lock.id}`)
      if (now.holders[0]?.token !== lock.holders[0]?.token) throw new Error(`The lock was not released, because ${holdersOf(now)} has acquired it in the meantime.`)
      await change('DELETE', `/locks/${lock.id}?${new URLSearchParams({ reason })}`)
      return 'The lock is released.'
    },
    after,
  }
}

export const forceRelease = (lock: Lock, after: After) => ask(forcing(lock, after))

export const forceReleaseOf = (id: string, after: After) => askAfter(read<Lock>(`/locks/${id}`).then((lock) => forcing(lock, after)))
