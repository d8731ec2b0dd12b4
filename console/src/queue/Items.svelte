<!-- The items of a queue. -->
<script lang="ts">
  import { cancelItems, runItemsNow } from '../actions/items'
  import When from '../forecast/When.svelte'
  import GroupLink from '../item-group/GroupLink.svelte'
  import type { Item, Queue } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { orderOf } from '../lib/order.svelte'
  import { route } from '../lib/route.svelte'
  import { startsOf } from '../lib/starts.svelte'
  import { costsText, count, duration, pathOf } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Found from '../parts/Found.svelte'
  import Linked from '../parts/Linked.svelte'
  import Only from '../parts/Only.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Sort from '../parts/Sort.svelte'
  import Reason from './Reason.svelte'

  let { queue, of }: { queue: string; of: Queue | undefined } = $props()
  const size = () => of && of.counts.waiting + of.counts.delayed + of.counts.in_flight
  const order = orderOf(size, { by: [{ key: '_willow_age_ms', direction: 'desc' }], inWords: 'the oldest first' })
  let rows = $state.raw<Item[]>([])
  const starts = startsOf(() => queue, () => rows.filter(({ state }) => state === 'waiting').map(({ id }) => id))
  const fields = ['state', 'priority', 'attempts', 'reason', 'consumer', 'age_ms', 'due_in_ms', 'lease_expires_in_ms']
  const STATES = { in_flight: 'in flight', waiting: 'waiting', delayed: 'delayed' }
</script>

{#if order.isKnown}
<Found path="{pathOf(queue)}/items" order={order.value} nothing="No item is in this queue now."
  example={'os = "linux" and @attempts > 1'} {fields} one="item" id={(item: Item) => item.id} onrows={(shown) => (rows = shown)}>
  {#snippet tools(text, isUnclear, again)}
    <Only field="state" values={STATES} />
    <span class="gap"></span>
    {#if of?.counts.delayed}<Act needs="queues.manage" {queue} class="help" disabled={isUnclear} onclick={() => runItemsNow(queue, text, again)}>Run delayed ones now …</Act>{/if}
    <Act needs="queues.manage" {queue} class="help danger" disabled={isUnclear} onclick={() => cancelItems(queue, text, again)}>Cancel {text ? 'these' : 'all'} …</Act>
  {/snippet}
  {#snippet head()}<th>Item</th><th>State</th><th class="keys" style:width="auto">Key values</th><th>What is next</th><th class="number"><Sort by="@attempts">Attempts</Sort></th><th class="number"><Sort by="@age_ms">Age</Sort></th>{/snippet}
  {#snippet row(item: Item, common)}
    {@const address = route.to(['queues', queue, 'item', item.id])}
    <td><a href={address}><code>{item.id.slice(0, 8)}</code></a></td>
    <td><span class="pill {item.state}">{item.cancelled ? 'stopping' : item.state === 'in_flight' ? 'in flight' : item.state}</span></td>
    <td>
      <Pairs pairs={otherPairs(item.key_values, common)} filter />
      {#if item.costs}<p class="quiet">costs {costsText(item.costs)}</p>{/if}
      {#if item.group}<p class="quiet">in the group <GroupLink pairs={item.group} /></p>{/if}
    </td>
    <td class="bare long">
      {#if item.state === 'in_flight'}on {item.consumer ?? 'a worker'}{#if item.progress}<p class="quiet"><Linked text={item.progress} /></p>{/if}
      {:else if item.after?.length}<a href={address}>waiting for dependencies</a>
      {:else if item.state === 'delayed' && item.after_groups && !item.due_in_ms}<a href={address}>waiting for an item group</a>
      {:else if item.state === 'delayed'}due in {duration(item.due_in_ms ?? 0)}
      {:else}<Reason {queue} channel={item.channel} href={address} />{/if}
      {#if item.state === 'waiting'}<When start={starts.of(item.id)} />{/if}
    </td>
    <td class="number" class:none={!item.attempts}>{count(item.attempts)}</td>
    <td class="number">{duration(item.age_ms)}</td>
  {/snippet}
</Found>
{/if}

<style>
  p { margin: 0; font-size: .87rem; }
</style>
