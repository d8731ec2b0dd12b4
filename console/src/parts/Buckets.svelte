<!-- How full limits are. Those that hold back most come first. -->
<script lang="ts">
  import { currentLimit, isBreakerOpen } from '../adaptive/adaptive'
  import Adapted from '../adaptive/Adapted.svelte'
  import Paced from '../adaptive/Paced.svelte'
  import { read, type Bucket, type Cause, type Overview, type Page } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { pairsText, QUEUE } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, inWindow, plain, queryOf } from '../lib/text'
  import LimitBar from './LimitBar.svelte'
  import Pairs from './Pairs.svelte'
  import Trouble from './Trouble.svelte'

  interface Props {
    /** The name of a rule, to show only its limits. */
    rule?: string
    most?: number
    /** Replaces all reads. */
    given?: Overview
  }
  let { rule, most = 50, given }: Props = $props()
  const isGiven = $derived(given !== undefined)
  const buckets = live(() => {
    const order_by = [{ key: '_willow_held_back', direction: 'desc' }, { key: '_willow_fullness', direction: 'desc' }]
    const [query, isRead] = [{ where: rule ? { _willow_rule: { eq: rule } } : undefined, order_by, limit: most }, !isGiven]
    return async (signal) => {
      if (!isRead) return undefined
      const [{ items }, { causes }] = await Promise.all([read<Page<Bucket>>('/limiter/buckets/query', query, signal), read<Overview>('/overview', undefined, signal)])
      return tightest(items, causes)
    }
  })

  /** A limit counts only the work that it has refused to a worker. The causes also know work for which no worker has asked yet. */
  function tightest(found: Bucket[], causes: Cause[] = []): Bucket[] {
    const nameOf = ({ rule, override, key_values, isolated_queue }: Bucket) => `${rule} ${override} ${pairsText(key_values)} ${isolated_queue}`
    const inTheWay = causes.flatMap(({ limit, waiting }) => (limit && (!rule || limit.rule_name === rule) ? [{ ...limit, held_back: waiting }] : []))
    const others = found.filter((bucket) => !inTheWay.some((other) => nameOf(other) === nameOf(bucket)))
    return [...inTheWay, ...others].sort((one, other) => (other.held_back ?? 0) - (one.held_back ?? 0)).slice(0, most)
  }
  /** The check of these key values names those who use the limit. */
  function users({ key_values, isolated_queue, unit }: Bucket): string {
    const { [QUEUE]: queue, ...others } = key_values
    return route.to(['limits'], { q: queryOf(others), queue: queue === undefined ? isolated_queue : plain(queue), costs: unit && `${unit}=1` })
  }
  /** Checks never wait, so an exhausted rate limit refuses requests even if it holds nothing back. */
  const isInTheWay = (bucket: Bucket) => Boolean(bucket.held_back || isBreakerOpen(bucket) || (inWindow(bucket) && bucket.used >= Number(currentLimit(bucket))))
  const shown = $derived(given ? tightest(given.fullest_limits, given.causes) : buckets.value)
</script>

{#if !given}<Trouble of={buckets} />{/if}
{#if shown?.length}
  <div><ul>
    {#each shown as bucket, index (index)}
      <li>
        <span class="row">
          {#if !rule}<a href={route.to(['limits', bucket.rule])}>{bucket.rule_name}</a>{/if}
          <Pairs pairs={bucket.key_values} most={4} />
          {#if bucket.override_name}<span class="quiet">by its override {bucket.override_name}</span>{/if}
          {#if bucket.isolated_queue}<span class="quiet">in the isolated queue {bucket.isolated_queue}</span>{/if}
          {#if inWindow(bucket)}<span class="quiet">{inWindow(bucket)}</span>{/if}
          {#if !rule && bucket.mode === 'shadow'}<span class="pill">shadow</span>{/if}
          {#if !rule && bucket.held_back}<Paced of={bucket} />{/if}
          <Adapted of={bucket} />
        </span>
        <LimitBar used={bucket.used} limit={currentLimit(bucket)} unit={bucket.unit} users={users(bucket)} isInTheWay={isInTheWay(bucket)} />
        <span class="back bad">{bucket.held_back ? `holds back ${count(bucket.held_back)}` : ''}</span>
      </li>
    {/each}
  </ul></div>
{:else if shown}
  <p class="quiet">Nothing is used under {rule ? 'this rule' : 'any limit'} now.</p>
{/if}

<style>
  div { container-type: inline-size; }
  ul { list-style: none; margin: 0; padding: 0; display: grid; grid-template-columns: minmax(0, 1fr) 12rem max-content max-content; gap: .6rem 1rem; }
  li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; align-items: center; }
  .row { gap: .2rem .5rem; overflow-wrap: anywhere; }
  .row :global(.pairs), .row .quiet { font-size: .87rem; }
  .back { font-size: .87rem; font-weight: 600; text-align: right; font-variant-numeric: tabular-nums; }
  p { margin: 0; }
  @container (max-width: 44rem) {
    ul { grid-template-columns: minmax(0, 1fr) max-content max-content; }
    ul { row-gap: .7rem; }
    li { row-gap: .15rem; }
    li :global(.number) { font-size: .87rem; }
    li .row { grid-column: 1 / -1; }
  }
</style>
