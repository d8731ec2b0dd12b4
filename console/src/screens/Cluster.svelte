<!-- The problems, the nodes, the groups with their availability, and the spaces. -->
<script lang="ts">
  import { backUp, handOver, isolateSpace, limitSpace, removeNode } from '../actions/cluster'
  import { read, type Cluster, type Space } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { bytes, count, visible } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Availability from '../parts/Availability.svelte'
  import Notices from '../parts/Notices.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  const cluster = live(() => (signal) => read<Cluster>('/cluster', undefined, signal))
  const spaces = live(() => async (signal) => (await read<{ spaces: Space[] }>('/spaces', undefined, signal)).spaces, 10_000)
  type Node = Cluster['nodes'][number]
  const groups = (node: Node) => node.groups ?? []
  const lag = (node: Node) => Math.max(0, ...groups(node).map(({ lag }) => lag))
  const hasPartitions = $derived(spaces.value?.some((space) => space.partition_by))
  const stateOf = ({ state, availability }: Space) => (state === 'active' && (availability === 'degraded' || availability === 'unavailable') ? availability : state)
  const hasZones = $derived(cluster.value?.nodes.some((node) => node.zone))
  const isSeveral = $derived((cluster.value?.nodes.length ?? 0) > 1)
</script>

<div class="stack">
  <div class="spread">
    <div class="row"><h1>Cluster</h1>{#if cluster.value}<span class="quiet">Willow {cluster.value.version}</span>{/if}</div>
    <Act needs="cluster.backup" onclick={backUp}>Back up …</Act>
  </div>
  <Trouble of={cluster} />
  {#if cluster.value}
    <Notices title="Problems" texts={cluster.value.problems} kind="bad" />
    <Notices title="Warnings" texts={cluster.value.warnings} kind="warn" />
    <section class="card">
      <h2>Nodes</h2>
      <Table label="Nodes" isSlim>
        <thead><tr><th>Node</th><th>Health</th>{#if hasZones}<th>Zone</th>{/if}<th>Address</th>{#if isSeveral}<th class="number">Round trip</th>{/if}<th class="number">Leads</th><th class="number">Lag (entries)</th><th class="number">Used disk</th><th class="number">Free disk</th>
          {#if isSeveral}<th><span class="unseen">Actions</span></th>{/if}</tr></thead>
        <tbody>
          {#each cluster.value.nodes as node (node.id)}
            <tr>
              <td class="named">{node.id}{#if node.id === cluster.value.answered_by}{' '}<span class="quiet">(this page)</span>{/if}</td>
              <td><span class="pill {node.health}">{node.health}</span> {node.reason ?? ''}</td>
              {#if hasZones}<td class:none={!node.zone}>{node.zone ?? '–'}</td>{/if}
              <td class:none={!node.client_url}>{node.client_url ?? '–'}</td>
              {#if isSeveral}<td class="number" class:none={node.round_trip_ms === undefined}>{node.round_trip_ms === undefined ? '–' : `${count(node.round_trip_ms)} ms`}</td>{/if}
              <td class="number">{count(groups(node).filter(({ role }) => role === 'leader').length)} of {count(groups(node).length)}</td>
              <td class="number">{count(lag(node))}</td>
              <td class="number">{node.disk ? bytes(node.disk.log_bytes + node.disk.snapshot_bytes + (node.disk.payload_bytes ?? 0)) : '–'}</td>
              <td class="number">{node.disk?.free_bytes === undefined ? '–' : bytes(node.disk.free_bytes)}</td>
              {#if isSeveral}<td><Act needs="cluster.manage" class="danger" onclick={() => removeNode(node, cluster.again)}>Remove …</Act></td>{/if}
            </tr>
          {/each}
        </tbody>
      </Table>
    </section>
    <section class="card">
      <h2>Groups</h2>
      <Table label="Groups" isSlim>
        <thead><tr><th>Group</th><th>Contents</th><th>Availability</th><th class="number">Live replicas</th><th>Leader</th><th>Voters</th><th>Catching up</th>{#if isSeveral}<th><span class="unseen">Actions</span></th>{/if}</tr></thead>
        <tbody>
          {#each cluster.value.groups ?? [] as group (group.id)}
            <tr>
              <td class="named">{group.id}</td>
              <td>{group.name}{#if group.reason}<div class="quiet">{group.reason}</div>{/if}</td>
              <Availability of={group} />
              <td>{#if group.leader === undefined}<span class="pill failed">none</span>{:else}node {group.leader}{/if}</td>
              <td>{group.voters?.join(', ') ?? '–'}</td>
              <td class:none={!group.learners?.length}>{group.learners?.join(', ') || '–'}</td>
              {#if isSeveral}<td><Act needs="cluster.manage" onclick={() => handOver(group, cluster.again)}>Transfer leadership …</Act></td>{/if}
            </tr>
          {/each}
        </tbody>
      </Table>
    </section>
  {/if}
  {#if spaces.value}
    <section class="card">
      <h2>Spaces</h2>
      <Table label="Spaces" isSlim>
        <thead><tr><th>Name</th><th>State</th><th>Group</th>{#if hasPartitions}<th>Partitions</th>{/if}<th class="number">Data</th><th><span class="unseen">Actions</span></th></tr></thead>
        <tbody>
          {#each spaces.value as space (space.number)}
            <tr>
              <td>{space.name}{#if space.queue}{' '}<span class="quiet">the queue {space.queue}</span>{/if}</td>
              <td><span class="pill {stateOf(space)}">{stateOf(space)}</span>{#if space.moving_to}{' '}<span class="pill delayed">moving to group {space.moving_to}</span>{/if}
                {#if space.scaling}<span class="pill delayed">scaling {space.scaling.percent}%</span>{/if}</td>
              <td>{space.group}</td>
              {#if space.partition_by}<td><a href={route.to(['partitions'], { space: space.name })}>{space.partitions} by {visible(space.partition_by)}</a></td>
              {:else if hasPartitions}<td class="none">–</td>{/if}
              <td class="number">{space.data_bytes === undefined ? '' : bytes(space.data_bytes)}{space.max_bytes === undefined ? '' : ` of ${bytes(space.max_bytes)}`}</td>
              <td>
                <Act needs="spaces.manage" onclick={() => limitSpace(space, spaces.again)}>Limit data …</Act>
                {#if isSeveral && space.name !== 'default' && !space.partition_by}<Act needs="spaces.manage" onclick={() => isolateSpace(space, spaces.again)}>Isolate …</Act>{/if}
              </td>
            </tr>
          {/each}
        </tbody>
      </Table>
    </section>
  {/if}
</div>
