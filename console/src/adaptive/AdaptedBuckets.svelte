<!-- The buckets of a rule that have adapted, the lowest limits first, each with its chart. -->
<script lang="ts">
  import { resetBucket, resetRule } from '../actions/adaptive'
  import { read, type Bucket, type Page, type Rule } from '../lib/api'
  import { clock } from '../lib/clock.svelte'
  import { live } from '../lib/live.svelte'
  import { pairsText } from '../lib/pairs'
  import { backingOff } from '../lib/records'
  import { route } from '../lib/route.svelte'
  import Act from '../parts/Act.svelte'
  import Pages from '../parts/Pages.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import Adapted from './Adapted.svelte'
  import LimitChart from './LimitChart.svelte'

  let { rule }: { rule: Rule } = $props()
  /** Charts on a page. */
  const CHARTS = 6
  const name = $derived(rule.name)
  const adapted = live(() => {
    const where = { _willow_rule: { eq: name }, _willow_current_limit: { gte: 0 } }
    const query = { where, order_by: [{ key: '_willow_current_limit' }], limit: CHARTS, count: true, page_token: route.param('page') || undefined }
    return async (signal) => ({ ...(await read<Page<Bucket>>('/limiter/buckets/query', query, signal)), at: Date.now() })
  }, backingOff(3000))
  /** By name, so that the charts stay in their places while the limits move. */
  const shown = $derived((adapted.value?.items ?? []).toSorted((one, other) => pairsText(one.key_values).localeCompare(pairsText(other.key_values), 'en', { numeric: true })))
</script>

<section class="card stack" aria-label="Current limits">
  <div class="spread">
    <h2>Current limits</h2>
    {#if shown.length}<Act needs="limits.manage" onclick={() => resetRule(rule, adapted.again)}>Reset all limits …</Act>{/if}
  </div>
  <Trouble of={adapted} />
  {#if adapted.value && shown.length}
    <ul class="halves">
      {#each shown as bucket, index (index)}
        <li>
          <div class="head">
            <span class="row">
              <Pairs pairs={bucket.key_values} most={4} />
              {#if bucket.isolated_queue}<span class="quiet">in the isolated queue {bucket.isolated_queue}</span>{/if}
            </span>
            <Act needs="limits.manage" class="small" onclick={() => resetBucket(bucket, adapted.again)}>Reset limit …</Act>
            <p><Adapted of={bucket} /></p>
          </div>
          <LimitChart of={bucket} now={adapted.value.at} />
        </li>
      {/each}
    </ul>
    <p class="note quiet">Times in {clock.offset()}. While a breaker is open, the chart is shaded red.</p>
  {:else if adapted.value && !route.param('page')}
    <p class="quiet">All limits are at the ceiling. A limit is lowered when a worker reports overload or an outage.</p>
  {/if}
  {#if adapted.value?.next_page_token || route.param('page')}<Pages of={adapted.value} one="adapted limit" order="the lowest first" />{/if}
</section>

<style>
  section.stack { gap: .75rem; }
  ul { list-style: none; margin: 0; padding: 0; column-gap: 2rem; }
  li { min-width: 0; border-top: 1px solid var(--line); padding-top: .75rem; }
  .head { display: grid; grid-template-columns: minmax(0, 1fr) max-content; gap: .2rem 1rem; align-items: start; margin-bottom: .4rem; overflow-wrap: anywhere; }
  .head p { grid-column: 1 / -1; margin: 0; }
  .row { gap: .2rem .5rem; font-size: .87rem; }
  .note { font-size: .85rem; }
</style>
