<!-- One channel: how much waits in it, and why. -->
<script lang="ts">
  import Chain from '../chain/Chain.svelte'
  import { read, type Chain as Links, type Channel, type ChannelExplanation, type Item, type Page } from '../lib/api'
  import { taintQueue } from '../actions/queues'
  import { live } from '../lib/live.svelte'
  import { pairsText } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, duration, pathOf, queryOf, taintText } from '../lib/text'
  import { named } from '../lib/title.svelte'
  import Act from '../parts/Act.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import Why from '../parts/Why.svelte'

  const [, queue = '', , id = ''] = route.path
  const path = `${pathOf(queue)}/channels/${encodeURIComponent(id)}`
  const found = live(() => async (signal) => {
    const [channel, explanation] = await Promise.all([
      read<Channel>(path, undefined, signal),
      read<ChannelExplanation>(`${path}/explain`, undefined, signal),
    ])
    const isLimited = explanation.reasons.some(({ reason }) => reason === 'limited')
    // The item may begin meanwhile. The next read has another one.
    return { channel, explanation, chain: isLimited ? await chainOf(channel, signal).catch(() => undefined) : undefined }
  })

  /** Who is in the way of the next item, if anybody is. */
  async function chainOf({ key_values }: Channel, signal: AbortSignal): Promise<Links | undefined> {
    const where = Object.fromEntries(Object.entries({ ...key_values, _willow_state: 'waiting' }).map(([key, eq]) => [key, { eq }]))
    const { items } = await read<Page<Item>>(`${pathOf(queue)}/items/query`, { where, limit: 20 }, signal)
    const item = items.find(({ channel }) => channel === id)
    const chain = item && (await read<Links>(`${pathOf(queue)}/items/${item.id}/chain`, undefined, signal))
    return chain?.links.some(({ party }) => party) ? chain : undefined
  }
  const channel = $derived(found.value?.channel)
  const query = $derived(queryOf(channel?.key_values ?? {}))
  named(() => channel && `${pairsText(channel.key_values)} · ${queue}`)
</script>

<div class="stack">
  <p class="quiet"><a href={route.to(['queues', queue])}>{queue}</a> / <a href={route.to(['queues', queue, 'channels'])}>channels</a></p>
  <div class="spread">
    <h1>{#if channel}<Pairs pairs={channel.key_values} />{:else}Channel{/if}</h1>
    {#if channel}<Act needs="queues.manage" {queue} onclick={() => taintQueue(queue, query, found.again)}>Add a taint …</Act>{/if}
  </div>
  <Trouble of={found} />
  {#if found.error && channel}
    <p>The channel is gone, because it has no items any more.</p>
  {:else if channel}
    <section class="card">
      <h2>Who gets the next item?</h2>
      <Why of={found.value!.explanation} {queue} />
    </section>
    {#if found.value?.chain}
      <section class="card">
        <h2>Wait chain</h2>
        <Chain chain={found.value.chain} first="The next item" after={found.again} />
      </section>
    {/if}
    <section class="card">
      <h2>Details</h2>
      <dl>
        <dt>Items</dt>
        <dd><a href={route.to(['queues', queue, 'items'], { q: query })}>{count(channel.counts.waiting)} waiting, {count(channel.counts.delayed)} delayed, {count(channel.counts.in_flight)} in flight</a></dd>
        {#if channel.oldest_waiting_ms !== undefined}<dt>Oldest wait</dt><dd>{duration(channel.oldest_waiting_ms)}</dd>{/if}
        {#if channel.taints.length}<dt>Taints</dt><dd>{channel.taints.map(taintText).join(', ')}</dd>{/if}
        {#if Object.keys(channel.metadata ?? {}).length}<dt>Metadata</dt><dd><Pairs pairs={channel.metadata!} /></dd>{/if}
      </dl>
    </section>
  {/if}
</div>
