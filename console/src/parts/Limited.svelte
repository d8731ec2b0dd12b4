<!-- Limits that are full, and who has them. -->
<script lang="ts">
  import type { Blocking } from '../lib/api'
  import { holderName } from '../lib/holders'
  import { route } from '../lib/route.svelte'
  import { count, duration, inWindow } from '../lib/text'
  import Pairs from './Pairs.svelte'

  let { by }: { by: Blocking[] } = $props()
</script>

{#each by as limit, index (index)}
  <div class="limit">
    <p>
      The rule {#if limit.rule}<a href={route.to(['limits', limit.rule])}>{limit.rule_name}</a>{:else}{limit.rule_name}{/if} allows {limit.limit ? count(limit.limit) : 'nothing'}
      {inWindow(limit) || (limit.limit ? 'at once' : '')}{#if limit.bucket}{' '}for <Pairs pairs={limit.bucket} />{/if}{#if limit.limit}, and {count(limit.used)} {limit.used === 1 ? 'is' : 'are'} taken{/if}.
      {#if limit.retry_after_ms}There may be room in {duration(limit.retry_after_ms)}.{/if}
    </p>
    {#if limit.holders?.length}
      <ul>
        {#each limit.holders as holder (holder)}
          <li>
            {#if holder.item && holder.queue}
              <a href={route.to(['queues', holder.queue, 'item', holder.item])}>an item of {holder.queue}</a>
            {:else}{holderName(holder)}:{/if}
            <Pairs pairs={holder.key_values} />
            {#if holder.item && holder.consumer}at {holder.consumer}{/if}
            {#if holder.held_for_ms !== undefined}for {duration(holder.held_for_ms)}{/if}
          </li>
        {/each}
      </ul>
    {/if}
  </div>
{/each}

<style>
  .limit + .limit { margin-top: .6rem; }
  .limit { overflow-wrap: anywhere; }
  p { margin: 0; }
  ul { margin: .4rem 0 0; padding-left: 1.2rem; display: grid; gap: .3rem; }
</style>
