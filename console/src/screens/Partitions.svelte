<!-- The partitions of a space, and the values that cause its load. -->
<script lang="ts">
  import { isolateValue, rejoinValue } from '../actions/cluster'
  import { read, type KeyValues, type Partitions, type TopValues } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { pairsText } from '../lib/pairs'
  import { count, many, visible } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Availability from '../parts/Availability.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  const map = live(() => (signal) => read<Partitions>('/partitions', undefined, signal))
  const key = $derived(map.value?.key)
  // This read goes to every partition, so it is repeated less often, and whenever values have moved.
  const epoch = $derived(key ? map.value?.epoch : undefined)
  const top = live(() => {
    const isPartitioned = epoch !== undefined
    return async (signal) => (isPartitioned ? (await read<TopValues>('/partitions/top', undefined, signal)).values : undefined)
  }, 10_000)
  const mostWrites = $derived(Math.max(1, ...(top.value ?? []).map((value) => value.operations_per_minute)))

  function again() {
    map.again()
    top.again()
  }
</script>

{#snippet action(value: KeyValues, isIsolated: boolean)}
  <Act needs="spaces.manage" onclick={() => (isIsolated ? rejoinValue : isolateValue)(value, again)}>{isIsolated ? 'Rejoin …' : 'Isolate …'}</Act>
{/snippet}

<div class="stack">
  <div class="row">
    <h1>Partitions</h1>
    {#if map.value && key}<span class="quiet">{many(map.value.hash_partitions, 'hash partition')} by {visible(key)}</span>{/if}
    {#if map.value?.scaling}<span class="pill delayed">scaling {map.value.scaling.percent}%</span>{/if}
  </div>
  <Trouble of={map} />
  {#if map.value && key}
    <section class="card">
      <h2>Busiest values</h2>
      <Trouble of={top} />
      {#if top.value?.length}
        <Table label="Busiest values" isSlim>
          <thead><tr><th>Value</th><th>Partition</th><th class="number">Writes per minute</th><th class="number">Unfinished items</th><th><span class="unseen">Actions</span></th></tr></thead>
          <tbody>
            {#each top.value as { key_values, partition, isolated, operations_per_minute, items } (`${partition} ${pairsText(key_values)}`)}
              <tr>
                <td><Pairs pairs={key_values} />{#if isolated}{' '}<span class="pill running">isolated</span>{/if}</td>
                <td>{partition}</td>
                <td class="number">{count(operations_per_minute)}<span class="bar"><i style:width="{(100 * operations_per_minute) / mostWrites}%"></i></span></td>
                <td class="number">{count(items)}</td>
                <td class="number bare">{@render action(key_values, isolated)}</td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else if top.value}
        <p class="quiet">No value has recent writes or unfinished items.</p>
      {/if}
    </section>
    <section class="card">
      <h2>Placement</h2>
      <Table label="Placement" isSlim>
        <thead><tr><th>Partition</th><th>Contents</th><th>Availability</th><th class="number">Live replicas</th><th>Group</th><th>Nodes</th><th>Leader</th><th><span class="unseen">Actions</span></th></tr></thead>
        <tbody>
          {#each map.value.partitions as partition (partition.index)}
            {@const { index, share, isolated, group, nodes, leader } = partition}
            <tr>
              <td class="named">{index}</td>
              <td class="bare">{#if isolated}<Pairs pairs={isolated} />{:else}{(100 * share).toFixed(1)}% of the hashes{/if}</td>
              <Availability of={partition} />
              <td>{group}</td>
              <td>{nodes.join(', ')}</td>
              <td>{#if leader === undefined}<span class="quiet">none</span>{:else}node {leader}{/if}</td>
              <td class="number bare" class:none={!isolated}>{#if isolated}{@render action(isolated, true)}{/if}</td>
            </tr>
          {/each}
        </tbody>
      </Table>
    </section>
  {:else if map.value}
    <p class="card">This space is not partitioned. <code>willow space partition</code> spreads any space except <code>default</code> over many nodes.</p>
  {/if}
</div>

<style>
  .bar { display: inline-block; width: 6rem; margin-left: .6rem; border-radius: 3px; background: var(--line); }
  i { display: block; height: .5rem; border-radius: 3px; background: var(--drawn-running); forced-color-adjust: none; }
</style>
