/** Chains in words. */
import type { Chain, ChainLink } from './api'
import { pairsText } from './pairs'
import { count, visible } from './text'

type Party = NonNullable<ChainLink['party']>

const UNNAMED: Partial<Record<Party['kind'], string>> = { item: 'a worker without a name', counter: 'a counter' }

export const partyName = ({ name, kind }: Party) => (name ? visible(name) : (UNNAMED[kind] ?? 'a program without a name'))

export const awaitedName = ({ limit, lock }: ChainLink) => (limit ? `the limit ${limit.rule_name}` : `the lock ${pairsText(lock?.key_values ?? {})}`)

/** How a chain ends. */
export function endOf({ end, links }: Chain): { title: string; text: string } {
  const party = links.at(-1)?.party
  const who = party?.name ? visible(party.name) : 'It'
  const ends: Record<Chain['end'], [title: string, text: string]> = {
    works: [`${who} is at work.`, 'It waits for no lock and no limit.'],
    circle: ['A circle.', 'Nobody in it can go on.'],
    unnamed: ['It does not say who it is.', 'So nobody knows whether it waits, too.'],
    unlinked: [`${who} may wait, too.`, 'A call with this name does, but does not say within which work it runs.'],
    nobody: ['Nobody can give it back.', 'The limit has a window, allows too little, or keeps its room for others.'],
    too_long: ['The chain goes on.', 'It is longer than one answer can show.'],
    hidden: ['You may not see the rest.', ''],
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
