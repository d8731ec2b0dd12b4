<!-- Those who wait for each other. Without any, this shows nothing. -->
<script lang="ts">
  import type { Deadlocks } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { circleTitle } from '../lib/chain'
  import { many } from '../lib/text'
  import Chain from './Chain.svelte'

  let { found, after }: { found: Deadlocks | undefined; after: After } = $props()
  /** Circles that are named. */
  const MOST = 3
  const circles = $derived(found?.circles ?? [])
  let isOpen = $state<boolean[]>([])
</script>

{#each circles.slice(0, MOST) as chain, index (index)}
  <section class="card" aria-label="Deadlock {index + 1}">
    <div class="head">
      <svg viewBox="0 0 24 24" aria-hidden="true"><path d="M4 11a8 8 0 0 1 14.500-3.500M19 3v5h-5M20 13a8 8 0 0 1-14.500 3.500M5 21v-5h5" /></svg>
      <div><h2>{circleTitle(chain)}</h2> <span class="quiet">Deadlock: none of them can proceed.</span></div>
      <button class="help" aria-expanded={Boolean(isOpen[index])} onclick={() => (isOpen[index] = !isOpen[index])}>{isOpen[index] ? 'Hide' : 'Show'} the deadlock</button>
    </div>
    {#if isOpen[index]}<Chain {chain} {after} />{/if}
  </section>
{/each}
{#if circles.length > MOST}<p class="bad">{many(circles.length - MOST, 'more deadlock is', 'more deadlocks are')} shown once these are resolved.</p>
{:else if circles.length && found?.is_cut_short}<p class="bad">There may be more deadlocks. They are shown once these are resolved.</p>{/if}

<style>
  section { display: grid; grid-template-columns: minmax(0, 1fr); gap: 1rem; border-color: var(--drawn-bad); padding-block: .7rem; }
  .head { display: grid; grid-template-columns: max-content minmax(0, 1fr) max-content; gap: .5rem .75rem; align-items: center; }
  .head div { display: flex; flex-wrap: wrap; gap: 0 .75rem; align-items: baseline; }
  h2 { color: var(--bad); margin: 0; overflow-wrap: anywhere; }
  span { font-size: .87rem; }
  svg { width: 1.35rem; fill: none; stroke: var(--bad); stroke-width: 2.2; stroke-linecap: round; stroke-linejoin: round; }
  @media (max-width: 40rem) {
    .head { grid-template-columns: max-content minmax(0, 1fr); align-items: start; }
    button { grid-column: 2; justify-self: start; }
  }
</style>
