/** What can be done with nodes, groups and spaces. */
import { ask, type After } from '../lib/ask.svelte'
import { change, download, type Cluster, type Space } from '../lib/api'
import { command } from '../lib/shell'

type Node = Cluster['nodes'][number]
type Group = NonNullable<Cluster['groups']>[number]

const number = (text: string) => {
  if (!/^\d+$/.test(text)) throw new Error(`${text} is not the number of a node.`)
  return Number(text)
}

export function handOver(group: Group, after: After) {
  const others = (group.voters ?? []).filter((node) => node !== group.leader)
  ask({
    title: `Another leader for the group ${group.name}`,
    text: 'Its callers notice a pause of some milliseconds.',
    verb: 'Hand over',
    fields: [{ label: `The node that leads from now on: ${others.join(' or ')}`, value: String(others[0] ?? '') }],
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
    text: 'It leaves all groups for good. To use its machine again, empty its data directory and let it join as a new node.',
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
  const nodesOf = (text = '') => text.split(/[\s,]+/).filter(Boolean)
  ask({
    title: `Nodes of its own for the space ${space.name}`,
    text: 'Its load then does not slow down other spaces. It can be used while it moves.',
    verb: 'Move it',
    fields: [{ label: 'Numbers of nodes. Leave it empty, and Willow chooses three', isOptional: true }],
    command: (nodes) => command('space isolate', [space.name], { nodes: nodesOf(nodes).join(',') || undefined }),
    run: async (nodes) => {
      const chosen = nodesOf(nodes).map(number)
      await change('POST', `/spaces/${encodeURIComponent(space.name)}/isolate`, chosen.length ? { nodes: chosen } : {})
      return `${space.name} moves. The table shows when it has arrived.`
    },
    after,
  })
}

export function backUp() {
  ask({
    title: 'Back up all spaces',
    text: 'Your browser saves a file with everything that Willow stores. A new cluster can start from it.',
    verb: 'Save the file',
    command: () => 'willow cluster backup --file willow.backup',
    run: async () => {
      await download('/cluster/backup', 'willow.backup')
      return 'The backup is saved.'
    },
  })
}
