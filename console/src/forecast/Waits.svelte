<!-- How long work has waited, and how long it would have waited with a change. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { KeyValues, WhatIfReply } from '../lib/api'
  import { count, duration, many, roughly, sentence, visible } from '../lib/text'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'

  let { reply, change, children }: { reply: WhatIfReply; change: string; children: Snippet } = $props()
  const { total, groups, queues, gaps } = $derived(reply)
  const rows = $derived(groups.length === 1 && reply.group_by.length ? groups : [total, ...(groups.length > 1 ? groups : [])])
  const longest = $derived(Math.max(1, ...rows.flatMap(({ real, changed }) => [real.mean_ms, changed.mean_ms])))
  /** What differs from reality without the change, too, is not its effect. */
  const hasEffect = $derived([total, ...groups].some(({ changed, unchanged }) => roughly(changed.mean_ms) !== roughly(unchanged.mean_ms)))
  const doubt = $derived(gaps.find(({ reason }) => reason === 'poor_fit' || reason === 'rule_unused'))
  /** A pause, for example, is in no history. Work that waited for one would seem to gain from any change. */
  const isUnexplained = ({ real, unchanged }: typeof total) => Math.abs(real.mean_ms - unchanged.mean_ms) > Math.max(1000, real.mean_ms / 2)
  const played = $derived(queues.map(({ name, places, changed_places }) => `${visible(name)} (${places === changed_places ? '' : `${count(places)} → `}${many(changed_places, 'worker slot')})`).join(', '))
</script>

{#snippet both(before: string, after: string)}
  <td class="number">{#if before !== after}<span class="quiet">{before} →</span>{/if} {after}</td>
{/snippet}

<section class="card" aria-label="Result">
  <div class="spread">
    <h2>
      {#if !total.count}No work started in this period.
      {:else if !hasEffect}{visible(change)}, work would have waited just as long.
      {:else}{visible(change)}, work would have waited {roughly(total.changed.mean_ms)} on average, instead of {roughly(total.real.mean_ms)}.{/if}
    </h2>
    {@render children()}
  </div>
  <p class="quiet">The last {duration(reply.since_ms)} of {played}. Simulated without the change, the average is {roughly(total.unchanged.mean_ms)}.</p>
  {#if doubt}<p class="doubt">{sentence(doubt.detail)}</p>{/if}
  {#if total.count}
    <p class="quiet legend" aria-hidden="true">Average wait: <i class="real"></i> actual <i class="changed"></i> with the change</p>
    <Table label="Waits">
      <thead>
        <tr>
          <th>Work</th>
          <th class="bars">Average wait: <i class="real"></i> actual <i class="changed"></i> with the change</th>
          <th class="number">9 in 10 within</th><th class="number">Longest</th><th class="number">Still waiting</th><th class="number">Attempts</th>
        </tr>
      </thead>
      <tbody>
        {#each rows as group, index (index)}
          {@const { values, real, changed } = group}
          <tr>
            <td class="name">{#if group === total}<b>All</b>{:else if Object.keys(values).length}<Pairs pairs={values as KeyValues} />{:else}the rest{/if}</td>
            <td class="bare long">
              <div class="bar quiet"><i class="real" style:--part={real.mean_ms / longest}></i><span class="unseen">was</span> {roughly(real.mean_ms)}</div>
              <div class="bar"><i class="changed" style:--part={changed.mean_ms / longest}></i><span class="unseen">would be</span> <b>{roughly(changed.mean_ms)}</b></div>
              {#if isUnexplained(group)}<small>Simulated without the change, it is {roughly(group.unchanged.mean_ms)}. The history does not explain the real wait.</small>{/if}
            </td>
            {@render both(roughly(real.p90_ms), roughly(changed.p90_ms))}
            {@render both(roughly(real.max_ms), roughly(changed.max_ms))}
            {@render both(count(real.still_waiting), count(changed.still_waiting))}
            <td class="number">{count(group.count)}</td>
          </tr>
        {/each}
      </tbody>
    </Table>
  {/if}
</section>

<style>
  section.card > .spread:has(> h2) { margin-bottom: 0; }
  h2 { font-size: 1.2rem; line-height: 1.3; overflow-wrap: anywhere; flex: 1 1 20rem; }
  p { margin: .5rem 0 .75rem; overflow-wrap: anywhere; }
  .doubt { color: var(--warn); background: var(--warn-back); border-radius: 8px; padding: .5rem .9rem; }
  small { color: var(--warn); display: block; line-height: 1.3; }
  .bars { width: 40%; }
  i { display: inline-block; width: .6rem; height: .6rem; border-radius: 3px; margin-left: .4rem; forced-color-adjust: none; }
  .real { background: color-mix(in srgb, var(--quiet) 55%, var(--card)); }
  .changed { background: var(--drawn-running); }
  .bar { display: flex; align-items: center; gap: .5rem; font-size: .87rem; line-height: 1.3; white-space: nowrap; }
  .bar i { width: calc((100% - 6rem) * var(--part)); min-width: 2px; margin: 0; }
  b { font-weight: 650; }
  .legend { display: none; font-size: .82rem; margin: 0 0 .6rem; }
  @media (max-width: 48rem) { .legend { display: block; } td.long { flex-basis: 100%; } }
</style>
