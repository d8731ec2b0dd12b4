<!-- Queues with their counts. -->
<script lang="ts">
  import type { Queue, RegisteredWorker } from '../lib/api'
  import { deadLettersOf } from '../lib/records'
  import { route } from '../lib/route.svelte'
  import { bytes, count, many, visible } from '../lib/text'
  import { capacityOf } from '../workers/workers'
  import Table from './Table.svelte'

  /** `order` is the field by which they are ordered. Without it, they are ordered by name. */
  let { queues, workers, order = '', begin }: { queues: Queue[]; workers: RegisteredWorker[]; order?: string; begin?: string } = $props()
  const COLUMNS = { in_flight: 'In flight', waiting: 'Waiting', delayed: 'Delayed', dead_letters: 'Dead letters', consumers_waiting: 'Free slots', data_bytes: 'Data' }
  const STATES = ['in_flight', 'waiting', 'delayed'] as const
</script>

{#snippet sort(field: string, label: string)}
  <a href={route.to(['queues'], { begin, order: field })} title="Order all queues by this">{label}{order !== field ? '' : field ? ' ↓' : ' ↑'}</a>
{/snippet}
{#snippet number(number: number, href?: string)}
  <td class="number" class:none={!number}>{#if number && href}<a {href}>{count(number)}</a>{:else}{count(number)}{/if}</td>
{/snippet}

<Table label="Queues" isSlim>
  <thead><tr><th>{@render sort('', 'Name')}</th>{#each Object.entries(COLUMNS) as [field, label] (field)}<th class="number">{@render sort(field, label)}</th>{/each}</tr></thead>
  <tbody>
    {#each queues as queue (queue.id)}
      {@const { name, state, counts, consumers_waiting, data_bytes = 0, max_bytes } = queue}
      {@const capacity = capacityOf(workers, name)}
      <tr>
        <td class="name"><a href={route.to(['queues', name])}>{visible(name)}</a> {#if state !== 'active'}<span class="pill {state}">{state}</span>{/if}</td>
        {#each STATES as state (state)}{@render number(counts[state], route.to(['queues', name, 'items'], { q: `@state = "${state}"` }))}{/each}
        {@render number(deadLettersOf(queue), route.to(['queues', name, 'given-up']))}
        {#if capacity.workers}
          <td class="number"><a href={route.to(['workers'], { q: name })}>{count(capacity.free)} <span class="quiet">in {many(capacity.workers, 'worker')}</span></a></td>
        {:else}{@render number(consumers_waiting)}{/if}
        <td class="number" class:none={!data_bytes}>{bytes(data_bytes)}{max_bytes === undefined ? '' : ` of ${bytes(max_bytes)}`}</td>
      </tr>
    {/each}
  </tbody>
</Table>

<style>
  th a, .number a { color: inherit; text-decoration: none; }
  th a:hover, .number a:hover { color: var(--accent); text-decoration: underline; }
  .name a { font-weight: 550; }
</style>
