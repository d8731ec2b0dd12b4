/** What can be done with nodes, groups, spaces and partitions. */
import { ask, type After } from '../lib/ask.svelte'
import { change, download, type Cluster, type KeyValues, type Space } from '../lib/api'
import { bytesOf, bytesText } from '../lib/inputs'
import { pairsText } from '../lib/pairs'
import { route } from '../lib/route.svelte'
import { command } from '../lib/shell'

type Node = Cluster['nodes'][number]
type Group = NonNullable<Cluster['groups']>[number]

const number = (text: string) => {
  if (!/^\d+$/.test(text)) throw new Error(`${text} is not a node id.`)
  return Number(text)
}

const NODES = { label: 'Node ids. If empty, Willow chooses three', isOptional: true }
const nodesOf = (text = '') => text.split(/[\s,]+/).filter(Boolean)

export function handOver(group: Group, after: After) {
  const others = (group.voters ?? []).filter((node) => node !== group.leader)
  ask({
    title: `Transfer leadership of the group ${group.name}`,
    text: 'Clients see a pause of a few milliseconds.',
    verb: 'Transfer',
    fields: [{ label: `New leader: ${others.join(' or ')}`, value: String(others[0] ?? '') }],
    command: (node) => command('cluster transfer-leader', [node], { group: String(group.id) }),
    run: async (node = '') => {
      await change('POST', `/cluster/groups/${group.id}/transfer-leader`, { node: number(node) })
      return `Node ${node} leads the group ${group.name}.`
    },
    after,
  })
}

export function removeNode(node: Node, after: After) {
  ask({
    title: `Remove node ${node.id}`,
    text: 'It leaves all groups permanently. To reuse its machine, empty its data directory and let it join as a new node.',
    verb: 'Remove the node',
    isDangerous: true,
    command: () => `willow cluster remove ${node.id}`,
    run: async () => {
      await change('DELETE', `/cluster/nodes/${node.id}`)
      return `Node ${node.id} leaves the cluster.`
    },
    after,
  })
}

export function isolateSpace(space: Space, after: After) {
  ask({
    title: `Isolate the space ${space.name}`,
    text: 'It moves to its own nodes, so that its load does not slow down other spaces. It stays available during the move.',
    verb: 'Isolate',
    fields: [NODES],
    command: (nodes) => command('space isolate', [space.name], { nodes: nodesOf(nodes).join(',') || undefined }),
    run: async (nodes) => {
      const chosen = nodesOf(nodes).map(number)
      await change('POST', `/spaces/${encodeURIComponent(space.name)}/isolate`, chosen.length ? { nodes: chosen } : {})
      return `${space.name} is moving. The table shows when the move is complete.`
    },
    after,
  })
}

export function isolateValue(key_values: KeyValues, after: After) {
  const where = pairsText(key_values)
  ask({
    title: `Isolate ${where}`,
    text: 'Its locks, counters and items move to a partition and a group of their own, so that their load does not slow down other values. The space stays available during the move.',
    verb: 'Isolate',
    fields: [NODES],
    command: (nodes) => command('space isolate', [route.space], { where, nodes: nodesOf(nodes).join(',') || undefined }),
    run: async (nodes) => {
      await change('POST', '/partitions/isolate', { key_values, nodes: nodesOf(nodes).map(number) })
      return `${where} is moving to its own partition.`
    },
    after,
  })
}

export function rejoinValue(key_values: KeyValues, after: After) {
  const where = pairsText(key_values)
  ask({
    title: `End the isolation of ${where}`,
    text: 'It returns to its hash partition, which it shares with other values. The space stays available during the move.',
    verb: 'Rejoin',
    command: () => command('space rejoin', [route.space], { where }),
    run: async () => {
      await change('POST', '/partitions/rejoin', { key_values })
      return `${where} is returning to its hash partition.`
    },
    after,
  })
}

export function limitSpace(space: Space, after: After) {
  ask({
    title: `Limit the data of the space ${space.name}`,
    text: 'Above this size, all its queues reject new items. Stored items stay.',
    verb: 'Save',
    fields: [{ label: 'Maximum data, such as 20GiB, or unlimited', value: space.max_bytes === undefined ? 'unlimited' : bytesText(space.max_bytes) }],
    command: (size) => command('space update', [space.name], { 'max-bytes': size }),
    run: async (size = '') => {
      await change('PATCH', `/spaces/${encodeURIComponent(space.name)}`, { max_bytes: size === 'unlimited' ? size : bytesOf(size) })
      return `The limit of ${space.name} is saved.`
    },
    after,
  })
}

export function backUp() {
  ask({
    title: 'Back up all spaces',
    text: 'Your browser downloads a backup of everything that Willow stores. A new cluster can be restored from it.',
    verb: 'Save the file',
    command: () => 'willow cluster backup --file willow.backup',
    run: async () => {
      await download('/cluster/backup', 'willow.backup')
      return 'The backup is saved.'
    },
  })
}
