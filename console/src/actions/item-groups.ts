/** What can be done with item groups. */
import { groupAddress, ON_FAILURE } from '../item-group/group'
import { ask, type After, type Question } from '../lib/ask.svelte'
import { change, type ItemGroup } from '../lib/api'
import { ifGiven, msOf } from '../lib/inputs'
import { keyValues, pairsText, pairWords, split } from '../lib/pairs'
import { command } from '../lib/shell'
import { many } from '../lib/text'

export function createGroup() {
  let made: ItemGroup
  ask({
    title: 'New item group',
    text: 'Items can join it until it is sealed.',
    verb: 'Create',
    fields: [
      { label: 'Key values', example: 'tenant=acme doc=7', help: 'They identify the group.' },
      { label: 'If a member fails', choices: Object.entries(ON_FAILURE) },
      { label: 'Keep for', example: '1d', help: 'With its results, after its last change', isOptional: true },
    ],
    command: (pairs, onFailure, keep) => command('group create', pairs ? split(pairs) : [''], { 'on-failure': onFailure, 'keep': keep || undefined }),
    run: async (pairs, on_failure, keep) => {
      made = await change('POST', '/item-groups', { key_values: keyValues(pairs), on_failure, keep_ms: ifGiven(keep, msOf) })
      return `The item group is ${made.state}.`
    },
    after: () => (location.hash = groupAddress(made.key_values)),
  })
}

interface Action extends Pick<Question, 'text' | 'isDangerous'> {
  verb: 'Seal' | 'Cancel' | 'Retry' | 'Delete'
  done: string
  total?: number
}

function act({ key_values }: ItemGroup, after: After, { verb, done, total, ...question }: Action) {
  const action = verb.toLowerCase()
  ask({
    ...question,
    title: `${verb} the item group ${pairsText(key_values)}`,
    verb: `${verb} the group`,
    command: () => command(`group ${action}`, pairWords(key_values), { total: total?.toString() }),
    run: async () => {
      await change('POST', `/item-groups/${action}`, { key_values, total })
      return done
    },
    after,
  })
}

/** The total makes the server refuse if a producer is still adding members. */
export const sealGroup = (group: ItemGroup, after: After) =>
  act(group, after, {
    verb: 'Seal',
    text: `It has ${many(group.total, 'member')}, and will accept no more. It ends when all of them have ended.`,
    total: group.total,
    done: 'The group is sealed.',
  })

export const cancelGroup = (group: ItemGroup, after: After) =>
  act(group, after, {
    verb: 'Cancel',
    text: `Cancels ${many(group.pending, 'unfinished member')}, and any that are added later.${group.merge ? ' Its merge is cancelled, too.' : ''} Workers of items in flight are told to stop.`,
    done: 'The group is being cancelled.',
    isDangerous: true,
  })

export const retryGroup = (group: ItemGroup, after: After) =>
  act(group, after, {
    verb: 'Retry',
    text: `Runs ${many(group.failed + group.cancelled, 'failed or cancelled member')} again, and requeues ${group.merge ? 'its merge and ' : ''}the items that were dead-lettered because of the group.`,
    done: 'The group is being retried.',
  })

export const deleteGroup = (group: ItemGroup, after: After) =>
  act(group, after, {
    verb: 'Delete',
    text: 'Items that still wait for it fail. The results of its members stay as long as their queues keep results.',
    done: 'The group is deleted.',
    isDangerous: true,
  })
