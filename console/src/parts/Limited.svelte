<!-- Limits that are full, and who has them. -->
<script lang="ts">
  import { isStopped } from '../adaptive/adaptive'
  import Adapted from '../adaptive/Adapted.svelte'
  import type { Blocking } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { holderName } from '../lib/holders'
  import { route } from '../lib/route.svelte'
  import { amount, count, duration, inWindow } from '../lib/text'
  import Pairs from './Pairs.svelte'

  /** `who` asks for the capacity. */
  let { by, who = 'It' }: { by: Blocking[]; who?: string } = $props()
  const PAIRS = 4
  /** An open breaker is named by itself, beside the ceiling. */
  const allowedBy = ({ limit, adaptive }: Blocking) => adaptive?.limit || limit

  /** Such as `It waits for 1,500 tokens; 400 are left; enough in 12 s.` */
  function shortfall(of: Blocking): string {
    const [needed, left] = [amount(of.requested, of.unit), Math.max(0, allowedBy(of) - of.used)]
    if (of.requested > of.limit) return `${who} needs ${needed}, more than the whole limit. It waits until the limit is raised.`
    const reserved = of.requested <= left ? ', but reserved for work that is ahead of it' : ''
    const when = of.retry_after_ms && inWindow(of) ? `; enough in ${duration(of.retry_after_ms)}` : ''
    return `${who} waits for ${needed}; ${left ? count(left) : 'none'} ${left === 1 ? 'is' : 'are'} left${reserved}${when}.`
  }
</script>

{#each by as limit, index (index)}
  {@const isFull = !limit.paced && !isStopped(limit)}
  <div class="limit">
    <p>
      The rule {#if limit.rule}<a href={route.to(['limits', limit.rule])}>{limit.rule_name}</a>{:else}{limit.rule_name}{/if} {limit.adaptive?.limit === 0 ? 'normally allows' : 'allows'} {limit.limit ? amount(allowedBy(limit), limit.unit) : limit.unit ? `no ${limit.unit}` : 'nothing'}
      {inWindow(limit) || (limit.limit ? 'at once' : '')}{#if limit.bucket}{' '}for <Pairs pairs={limit.bucket} />{:else}.{/if}
    </p>
    {#if limit.adaptive}<p class="shortfall"><Adapted of={limit} /></p>{/if}
    {#if limit.paced && !isStopped(limit)}<p class="shortfall">Starts are paced: the window has capacity, but the next start is {limit.retry_after_ms ? `due in ${duration(limit.retry_after_ms)}` : 'not due yet'}.</p>{/if}
    {#if limit.unit && isFull}<p class="shortfall">{shortfall(limit)}</p>{/if}
    {#if limit.unit || !isFull ? limit.holders?.length : limit.limit}
      <p class="quiet taken">{count(limit.used)} {limit.used === 1 ? 'is' : 'are'} in use{limit.holders?.length ? ' by' : '.'}</p>
    {/if}
    {#if limit.holders?.length}
      <ul>
        {#each limit.holders as holder, index (index)}
          {@const pairs = otherPairs(holder.key_values, limit.bucket ?? {})}
          <li>
            {#if holder.item && holder.queue}<a href={route.to(['queues', holder.queue, 'item', holder.item])} title="Its item in {holder.queue}">{holderName(holder)}</a>
            {:else}<b>{holderName(holder)}</b>{/if}
            {#if Object.keys(pairs).length}<Pairs {pairs} most={PAIRS} />{/if}
            {#if limit.unit}<small>{amount(holder.amount, limit.unit)}</small>{/if}
            {#if holder.held_for_ms !== undefined}<small class="quiet">for {duration(holder.held_for_ms)}</small>{/if}
          </li>
        {/each}
      </ul>
    {/if}
    {#if isFull && limit.retry_after_ms && !(limit.unit && inWindow(limit))}<p class="quiet taken">Capacity may be available in {duration(limit.retry_after_ms)}{inWindow(limit) ? '' : ', if a lease is not renewed'}.</p>{/if}
  </div>
{/each}

<style>
  .limit + .limit { margin-top: .6rem; }
  .limit { overflow-wrap: anywhere; }
  p { margin: 0; }
  .shortfall { margin-top: .35rem; }
  .taken { font-size: .87rem; margin-top: .35rem; }
  ul { list-style: none; margin: .2rem 0 0; padding: 0 0 0 .75rem; border-left: 2px solid var(--line); display: grid; grid-template-columns: minmax(0, 1fr); gap: .3rem; }
  li { display: flex; flex-wrap: wrap; gap: .15rem .4rem; align-items: baseline; }
  li a, b { font-weight: 550; }
  small, .limit :global(.pairs) { font-size: .87rem; }
  li :global(.pairs) { display: contents; }
</style>
