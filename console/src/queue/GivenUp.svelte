<!-- The dead letters of a queue: items that had their last attempt, or were too old. -->
<script lang="ts">
  import { purgeFailures, redrive } from '../actions/items'
  import type { Item, Queue } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { orderOf } from '../lib/order.svelte'
  import { reasonText } from '../lib/results'
  import { route } from '../lib/route.svelte'
  import { count, duration, pathOf } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Found from '../parts/Found.svelte'
  import Groups from '../parts/Groups.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Sort from '../parts/Sort.svelte'

  let { queue, of }: { queue: string; of: Queue | undefined } = $props()
  const order = orderOf(() => of?.dead_letters, { by: [{ key: '_willow_age_ms', direction: 'asc' }], inWords: 'the newest first' })
  const path = $derived(`${pathOf(queue)}/dead-letters`)
  const fields = ['reason', 'death', 'attempts', 'age_ms', 'priority']
</script>

{#if order.isKnown}
<Found {path} order={order.value} example={'@reason prefix "no space"'} {fields} one="item" nothing="There are no dead letters." id={(item: Item) => item.id}>
  {#snippet tools(text, isUnclear, again)}
    <Groups {path} />
    <span class="gap actions">
      <Act needs="queues.manage" {queue} class="help" disabled={isUnclear} onclick={() => redrive(queue, text, again)}>Retry {text ? 'these' : 'all'} …</Act>
      <Act needs="queues.manage" {queue} class="help danger" disabled={isUnclear} onclick={() => purgeFailures(queue, text, again)}>Delete {text ? 'these' : 'all'} …</Act>
    </span>
  {/snippet}
  {#snippet head()}<th>Item</th><th class="keys">Key values</th><th>Reason</th><th class="number"><Sort by="@attempts">Attempts</Sort></th><th class="number"><Sort by="@age_ms">Age</Sort></th>{/snippet}
  {#snippet row(item: Item, common)}
    <td><a href={route.to(['queues', queue, 'item', item.id])}><code>{item.id.slice(0, 8)}</code></a></td>
    <td><Pairs pairs={otherPairs(item.key_values, common)} filter /></td>
    <td class="long bare">{item.reason ? reasonText(item.reason) : (item.death === 'expired' ? 'expired' : 'no attempts left')}</td>
    <td class="number">{count(item.attempts)}</td>
    <td class="number">{duration(item.age_ms)}</td>
  {/snippet}
</Found>
{/if}
