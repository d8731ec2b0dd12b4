<!-- The button that ends a circle at one of its links: at what is waited for, or at who has it. -->
<script lang="ts">
  import { cancelItem } from '../actions/items'
  import { allowMoreOf } from '../actions/limits'
  import { forceReleaseOf } from '../actions/locks'
  import type { ChainLink } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import Act from '../parts/Act.svelte'

  let { link, at, after }: { link: ChainLink; at: 'awaited' | 'party'; after: After } = $props()
  const { limit, lock, party } = $derived(link)
</script>

<span>
  {#if at === 'awaited'}
    {#if limit}<Act needs="limits.manage" class="small" onclick={() => allowMoreOf(limit, after)}>Raise limit …</Act>{/if}
  {:else if party?.queue && party.item}
    {@const { queue, item } = party}
    <Act needs="queues.manage" {queue} class="small danger" onclick={() => cancelItem(queue, { id: item, state: 'in_flight' }, after)}>Cancel its item …</Act>
  {:else if lock && party?.kind === 'holder'}
    <Act needs="locks.force" class="small danger" onclick={() => forceReleaseOf(lock.id, after)}>Force release …</Act>
  {/if}
</span>

<style>
  span:has(:global(button)) { margin-left: .3rem; }
  span:not(:has(:global(button))) { display: none; }
</style>
