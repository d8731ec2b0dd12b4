/** Chains in words. */
import type { Chain, ChainLink } from './api'
import { pairsText } from './pairs'
import { count, visible } from './text'

type Party = NonNullable<ChainLink['party']>

const UNNAMED: Partial<Record<Party['kind'], string>> = { item: 'an unnamed worker', counter: 'a counter' }

export const partyName = ({ name, kind }: Party) => (name ? visible(name) : (UNNAMED[kind] ?? 'an unnamed client'))

export function awaitedName({ limit, lock, result_of }: ChainLink): string {
  if (result_of) return `the result of an item of ${result_of.queue}`
  return limit ? `the limit ${limit.rule_name}` : `the lock ${pairsText(lock?.key_values ?? {})}`
}

/** How a chain ends. */
export function endOf({ end, links }: Chain): { title: string; text: string } {
  const party = links.at(-1)?.party
  const who = party?.name ? visible(party.name) : 'It'
  const ends: Record<Chain['end'], [title: string, text: string]> = {
    works: links.length && !party ? ['That item has not started.', 'It is not blocked by a limit.'] : [`${who} is working.`, 'It is not waiting for a lock or limit.'],
    circle: ['Deadlock.', 'None of them can proceed.'],
    unnamed: ['It is anonymous.', 'It is unknown whether it is waiting, too.'],
    unlinked: [`${who} may wait, too.`, 'A request with this name is waiting, but does not declare the work it belongs to.'],
    nobody: ['No holder can release it.', 'The limit is a rate limit, is too low, or reserves its capacity for others.'],
    too_long: ['The chain continues.', 'It is longer than one response can show.'],
    hidden: ['You do not have permission to see the rest.', ''],
  }
  const [title, text] = ends[end] ?? ends.too_long
  return { title, text }
}

/** Who is in a circle, such as `anna and ben wait for each other`. */
export function circleTitle({ links, back_to = 0 }: Chain): string {
  const circle = links.slice(back_to)
  const names = circle.flatMap(({ party }) => (party ? [partyName(party)] : [])).sort()
  const others = circle.reduce((sum, { others_stuck }) => sum + others_stuck, 0)
  if (others) names.push(`${count(others)} more`)
  return names.length === 1 ? `${names[0]} waits for itself` : `${new Intl.ListFormat('en-GB').format(names)} wait for each other`
}
