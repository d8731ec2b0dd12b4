<!-- The data of the timeline as tables, for the keyboard and for screen readers. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte'
  import { WORKER, type Bar, type Group } from '../lib/lanes'
  import { RESULTS } from '../lib/results'
  import { count, duration } from '../lib/text'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'
  import Time from '../parts/Time.svelte'

  let { groups, by, address }: { groups: Group[]; by: string; address: (bar: Bar) => string } = $props()
  /** Rows that are shown. */
  const ROWS = 200
  let isOpen = $state(false)
  const bars = $derived(isOpen ? groups.flatMap(({ bars }) => bars).sort((one, other) => other.from - one.from) : [])
  const of = (group: Group, ...kinds: Bar['kind'][]) => count(group.bars.filter(({ kind }) => kinds.includes(kind)).length)
</script>

<details bind:open={isOpen}>
  <summary>Show as a table</summary>
  {#if isOpen}
    <Table label="Work by {by}">
      <thead><tr><th>{by === WORKER ? 'Worker' : by}</th><th class="number">Concurrency</th><th class="number">Used</th><th class="number">Waits (median)</th><th class="number">Done</th><th class="number">Failed</th><th class="number">In flight</th></tr></thead>
      <tbody>
        {#each groups as group (group.name)}
          <tr>
            <td>{group.name}</td>
            <td class="number">{group.limit === undefined ? '–' : count(group.limit)}</td>
            <td class="number">{group.used === undefined ? '–' : `${Math.round(group.used * 100)}%`}</td>
            <td class="number">{duration(group.waited_ms)}</td>
            <td class="number">{of(group, 'done')}</td><td class="number">{of(group, 'failed')}</td><td class="number">{of(group, 'running')}</td>
          </tr>
        {/each}
      </tbody>
    </Table>
    <Table label="All attempts">
      <thead><tr><th>Started, {clock.offset()}</th><th>Item</th><th>Key values</th><th>Worker</th><th>Result</th><th class="number">Waited</th><th class="number">Ran</th></tr></thead>
      <tbody>
        {#each bars.slice(0, ROWS) as bar, index (index)}
          <tr>
            <td><Time at={bar.from} isBare /></td>
            <td><a href={address(bar)}><code>{bar.item.slice(0, 8)}</code></a></td>
            <td><Pairs pairs={bar.key_values} /></td>
            <td>{bar.consumer ?? '–'}</td>
            <td>{bar.kind === 'running' ? 'in flight' : RESULTS[bar.kind]}{#if bar.reason}: {bar.reason}{/if}</td>
            <td class="number">{duration(bar.waited_ms)}</td>
            <td class="number">{duration(bar.to - bar.from)}</td>
          </tr>
        {/each}
      </tbody>
    </Table>
    {#if bars.length > ROWS}<p class="quiet">These are the newest {ROWS} of {count(bars.length)}. Choose a shorter time to see the others.</p>{/if}
  {/if}
</details>

<style>
  details { margin-top: .75rem; }
  summary { cursor: pointer; color: var(--quiet); font-size: .85rem; width: max-content; }
  details[open] summary { margin-bottom: .5rem; }
</style>
