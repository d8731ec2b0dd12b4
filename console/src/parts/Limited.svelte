<!-- Limits that are full, and who has them. -->
<script lang="ts">
  import type { Blocking } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { holderName } from '../lib/holders'
  import { route } from '../lib/route.svelte'
  import { count, duration, inWindow } from '../lib/text'
  import Pairs from './Pairs.svelte'

  let { by }: { by: Blocking[] } = $props()
  const PAIRS = 4
</script>

{#each by as limit, index (index)}
  <div class="limit">
    <p>
      The rule {#if limit.rule}<a href={route.to(['limits', limit.rule])}>{limit.rule_name}</a>{:else}{limit.rule_name}{/if} allows {limit.limit ? count(limit.limit) : 'nothing'}
      {inWindow(limit) || (limit.limit ? 'at once' : '')}{#if limit.bucket}{' '}for <Pairs pairs={limit.bucket} />{:else}.{/if}
    </p>
    {#if limit.limit}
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
            {#if holder.held_for_ms !== undefined}<small class="quiet">for {duration(holder.held_for_ms)}</small>{/if}
          </li>
        {/each}
      </ul>
    {/if}
    {#if limit.retry_after_ms}<p class="quiet taken">Capacity may be available in {duration(limit.retry_after_ms)}{inWindow(limit) ? '' : ', if a lease is not renewed'}.</p>{/if}
  </div>
{/each}

<style>
  .limit + .limit { margin-top: .6rem; }
  .limit { overflow-wrap: anywhere; }
  p { margin: 0; }
  .taken { font-size: .87rem; margin-top: .35rem; }
  ul { list-style: none; margin: .2rem 0 0; padding: 0 0 0 .75rem; border-left: 2px solid var(--line); display: grid; grid-template-columns: minmax(0, 1fr); gap: .3rem; }
  li { display: flex; flex-wrap: wrap; gap: .15rem .4rem; align-items: baseline; }
  li a, b { font-weight: 550; }
  small, .limit :global(.pairs) { font-size: .87rem; }
  li :global(.pairs) { display: contents; }
</style>
