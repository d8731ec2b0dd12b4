<!-- When an item begins, or why nobody knows it. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte'
  import { spaces } from '../lib/spaces.svelte'
  import type { Start } from '../lib/starts.svelte'
  import { count } from '../lib/text'

  let { start, isLarge = false }: { start: Start | undefined; isLarge?: boolean } = $props()
  /** Up to this time from now, seconds are shown, in ms. */
  const SOON = 5 * 60_000
  /** Within this time, a time of the clock has passed before anybody reads it, in ms. */
  const AT_ONCE = 2000
  const NUMBERS = ['none is', 'one is', 'two are', 'three are', 'four are', 'five are']

  const words = $derived.by(() => {
    if (!start || spaces.isPartitioned || start.unknown?.reason === 'not_waiting') return undefined
    const { at, ahead, estimate, unknown } = start
    const before = ahead === undefined ? '' : `${NUMBERS[ahead] ?? `${count(ahead)} are`} before it`
    if (!estimate) return { main: 'unknown', rest: `: ${unknown?.detail}${isLarge && ahead ? `; ${before}` : ''}` }
    const time = (ms: number) => clock.time(at + ms, estimate.latest_in_ms < SOON ? 'second' : 'minute')
    const [earliest, latest] = [time(estimate.earliest_in_ms), time(estimate.latest_in_ms)]
    const isNow = estimate.likely_in_ms < AT_ONCE
    const range = estimate.latest_in_ms < AT_ONCE || earliest === latest ? '' : ` (${isNow ? 'by' : `${earliest} to`} ${latest})`
    return { main: isNow ? 'any moment now' : `about ${time(estimate.likely_in_ms)}`, rest: range + (before && `, ${before}`) }
  })
</script>

{#if words && isLarge}
  <section class="card">
    <h2>Estimated start</h2>
    <p class="large"><b>{words.main}</b><span class="quiet">{words.rest}</span></p>
    {#if start?.estimate}<p class="quiet note">Estimated from similar items in the history, in {clock.offset()}. About four in five items start within their range.</p>{/if}
  </section>
{:else if isLarge && !start && !spaces.isPartitioned}
  <section class="card"><h2>Estimated start</h2><p class="quiet">Estimating …</p></section>
{:else if words}
  <p class="note when">{#if start?.estimate}starts {words.main}{:else}<span class="quiet">no estimate</span>{/if}<span class="quiet">{words.rest}</span></p>
{/if}

<style>
  p { margin: 0; font-variant-numeric: tabular-nums; }
  h2 { margin-bottom: .2rem; }
  b { font-size: 1.35rem; font-weight: 650; }
  .large::first-letter { text-transform: uppercase; }
  .note { font-size: .87rem; }
</style>
