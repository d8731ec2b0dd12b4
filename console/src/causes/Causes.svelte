<!-- What is in the way: what waits, the causes with the largest first, who has them, and what helps. -->
<script lang="ts">
  import type { Cause, RegisteredWorker } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { leastHeight, restOf, sourcesOf } from '../lib/flows'
  import { pairsText } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, many, taintText } from '../lib/text'
  import Flows from './Flows.svelte'
  import Help from './Help.svelte'
  import What from './What.svelte'
  import Who from './Who.svelte'

  let { causes, workers = [], after }: { causes: Cause[]; workers?: RegisteredWorker[]; after: After } = $props()
  const sources = $derived(sourcesOf(causes))
  /** A row stays the same when the order changes, and keeps the focus. */
  const rows = $derived.by(() => {
    const seen = new Set<string>()
    return causes.map((cause, index) => {
      const { kind, limit, lock, queues, query, taints = [] } = cause
      const which = limit ? [limit.rule, limit.override, pairsText(limit.key_values)] : [lock?.id ?? queues[0]?.queue, query && index, ...taints.map(taintText)]
      const name = [kind, ...which].join()
      const id = seen.has(name) ? name + index : name
      seen.add(name)
      return { cause, id }
    })
  })
  let heights = $state<Record<string, number>>({})
  let pointed = $state<string>()
  const colourOf = ({ kind }: Cause) => `var(--cause-${kind})`
</script>

<div class="causes">
  <div class="all">
    <div class="heads" aria-hidden="true"><span>Waiting</span><span>Blocked by</span><span>Held by</span></div>
    <div class="flows">
      <Flows {causes} {sources} {colourOf} rows={rows.map(({ id }) => heights[id] ?? 0)} pointed={rows.findIndex(({ id }) => id === pointed)} />
    </div>
    <ol aria-label="Causes" style:--least="{leastHeight(sources, causes)}px">
      {#each rows as { cause, id } (id)}
        {@const rest = restOf(cause)}
        <li bind:offsetHeight={heights[id]} onpointerenter={() => (pointed = id)} onpointerleave={() => (pointed = undefined)}>
          <b class="number">{count(cause.waiting)}<span class="unseen"> wait:</span></b>
          <div class="what"><What {cause} {workers} /></div>
          <div class="from">
            <span class="bar" style:width="{(cause.waiting / causes[0]!.waiting) * 100}%" style:background={colourOf(cause)}></span>
            {#each cause.queues as { queue, waiting } (queue)}<span>{count(waiting)} in <a href={route.to(['queues', queue, 'items'])}>{queue}</a></span>{/each}
            {#if rest.total}<span>{rest.kind === 'callers' ? `${many(rest.total, 'client')} waiting` : many(rest.total, 'other')}</span>{/if}
          </div>
          <div class="who"><Who {cause} /></div>
          <div class="help"><Help {cause} {after} /></div>
        </li>
      {/each}
    </ol>
  </div>
</div>

<style>
  .causes { container-type: inline-size; }
  .all { --number: minmax(2.25rem, max-content); display: grid; grid-template-columns: 26% var(--number) minmax(0, 1.75fr) minmax(0, 1fr) max-content; column-gap: .85rem; }
  .heads, ol, li { display: grid; grid-template-columns: subgrid; }
  .heads { grid-column: 1 / -1; color: var(--quiet); font-size: .82rem; font-weight: 550; padding-bottom: .25rem; }
  .heads :nth-child(2) { grid-column: span 2; }
  .flows { position: relative; }
  ol { grid-column: 2 / -1; list-style: none; margin: 0; padding: 0; min-height: var(--least); }
  li { grid-column: 1 / -1; align-items: center; min-height: 4rem; padding: .5rem 0; }
  li + li { border-top: 1px solid var(--line); }
  .number { font-size: 1.35rem; font-weight: 650; text-align: right; font-variant-numeric: tabular-nums; }
  @container (min-width: 56.01rem) { .number { padding-left: .3rem; } }
  .what, .who { overflow-wrap: anywhere; }
  .help { display: grid; }
  .from { display: none; }
  @container (max-width: 56rem) {
    .all { grid-template-columns: var(--number) minmax(0, 1.35fr) minmax(0, 1fr) max-content; }
    .heads, .flows { display: none; }
    ol { grid-column: 1 / -1; min-height: 0; }
    li { padding: .8rem 0; align-items: start; }
    li:first-child { padding-top: 0; }
    li:last-child { padding-bottom: 0; }
    .number { line-height: 1.15; }
    .from { display: flex; flex-wrap: wrap; gap: 0 .9rem; grid-area: 2 / 2 / auto / -1; position: relative; margin-top: .4rem; padding-top: .55rem; color: var(--quiet); font-size: .85rem; overflow-wrap: anywhere; }
    .bar { position: absolute; top: 0; height: .35rem; min-width: .35rem; border-radius: 9px; forced-color-adjust: none; }
  }
  @container (max-width: 36rem) {
    .all { --number: max-content; grid-template-columns: var(--number) minmax(0, 1fr); }
    .who, .help { grid-column: 2; }
    .who:has(:global(*)) { margin-top: .3rem; }
    .help:has(:global(*)) { margin-top: .5rem; display: flex; flex-wrap: wrap; gap: 0 .9rem; align-items: baseline; }
  }
</style>
