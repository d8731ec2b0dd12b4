<!-- Those who wait for each other. Without any, this shows nothing. -->
<script lang="ts">
  import { read, type Deadlocks } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { circleTitle } from '../lib/chain'
  import { live } from '../lib/live.svelte'
  import { many } from '../lib/text'
  import Chain from './Chain.svelte'

  let { after }: { after: After } = $props()
  /** Circles that are drawn. */
  const MOST = 3
  /** The server searches for each answer, so this asks less often than the lists. */
  const PAUSE = 6000
  const found = live(() => (signal) => read<Deadlocks>('/deadlocks', undefined, signal), PAUSE)
  const circles = $derived(found.value?.circles ?? [])
  const again = () => [found.again, after].forEach((run) => run())
</script>

{#each circles.slice(0, MOST) as chain, index (index)}
  <section class="card" aria-label="Circle {index + 1}">
    <h2>{circleTitle(chain)}</h2>
    <Chain {chain} after={again} />
  </section>
{/each}
{#if circles.length > MOST}<p class="bad">{many(circles.length - MOST, 'more circle is', 'more circles are')} shown when these have ended.</p>
{:else if circles.length && found.value?.is_cut_short}<p class="bad">There may be more circles. They are shown when these have ended.</p>{/if}

<style>
  section { border-color: var(--drawn-bad); }
  h2 { color: var(--bad); font-size: 1.1rem; overflow-wrap: anywhere; }
</style>
