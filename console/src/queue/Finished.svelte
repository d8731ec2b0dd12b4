<!-- The finished items that a queue keeps. -->
<script lang="ts">
  import type { FinishedItem, Queue } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { RESULTS } from '../lib/results'
  import { route } from '../lib/route.svelte'
  import { bytes, costsText, count, duration, many, pathOf } from '../lib/text'
  import Found from '../parts/Found.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Sort from '../parts/Sort.svelte'

  let { queue, of }: { queue: string; of: Queue | undefined } = $props()
  const fields = ['result', 'attempts', 'output_bytes', 'ended_ago_ms']
</script>

{#if of}
  <p class="lead">
    {#if of.keep_results_ms}Finished items are kept for {duration(of.keep_results_ms)}, and take {bytes(of.finished_bytes ?? 0)} now. Of those without an output, only the last 200 are kept.
    {:else}This queue keeps only the finished members of item groups. To keep other items, set “Keep results” in its settings.{/if}
    {#if of.evicted_results}<span class="bad">{many(of.evicted_results, 'result was', 'results were')} evicted early. To keep more, raise “Maximum data” in the settings.</span>{/if}
  </p>
{/if}
<Found path="{pathOf(queue)}/finished-items" keysOf="{pathOf(queue)}/channels" example={'tenant = "acme" and @attempts > 1'} {fields} one="finished item"
  nothing="There are no finished items." id={(item: FinishedItem) => item.id}>
  {#snippet head()}
    <th>Item</th><th>Result</th><th class="keys">Key values</th><th class="number">Used</th><th class="number"><Sort by="@output_bytes">Output</Sort></th>
    <th class="number"><Sort by="@attempts">Attempts</Sort></th><th class="number">Took</th><th class="number"><Sort by="@ended_ago_ms">Finished</Sort></th>
  {/snippet}
  {#snippet row(item: FinishedItem, common)}
    {@const used = item.attempts ? costsText({ ...item.costs, ...item.used }) : ''}
    <td><a href={route.to(['queues', queue, 'item', item.id])}><code>{item.id.slice(0, 8)}</code></a></td>
    <td><span class="pill {item.result}">{RESULTS[item.result]}</span></td>
    <td><Pairs pairs={otherPairs(item.key_values, common)} filter /></td>
    <td class="number" style:white-space="normal" class:none={!used}>{used || '–'}</td>
    <td class="number" class:none={!item.output_bytes}>{item.output_bytes ? bytes(item.output_bytes) : '–'}</td>
    <td class="number">{count(item.attempts)}</td>
    <td class="number">{duration(item.worked_ms)}</td>
    <td class="number">{duration(item.ended_ago_ms)} ago</td>
  {/snippet}
</Found>
