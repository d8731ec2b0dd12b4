<!-- All queues, by name or by one of their counts. -->
<script lang="ts">
  import { createQueue } from '../actions/settings'
  import { read, type Page, type Queue, type WorkerList } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { QUEUE } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import Act from '../parts/Act.svelte'
  import Pages from '../parts/Pages.svelte'
  import QueueTable from '../parts/QueueTable.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import { liveIfAvailable } from '../workers/workers'

  const [order, begin] = $derived([route.param('order'), route.param('begin')])
  const queues = live(() => {
    const query = {
      where: begin ? { [QUEUE]: { prefix: begin } } : undefined,
      order_by: [...(order ? [{ key: `_willow_${order}`, direction: 'desc' }] : []), { key: QUEUE }],
      count: true,
      page_token: route.param('page') || undefined,
    }
    return (signal) => read<Page<Queue>>('/queues/query', query, signal)
  })
  const registered = liveIfAvailable<WorkerList>('/workers', 3000)
</script>

<div class="stack">
  <div class="spread"><h1>Queues</h1><Act needs="queues.manage" onclick={createQueue}>New queue …</Act></div>
  <section class="card stack">
    <input type="search" aria-label="Name starts with" placeholder="Name starts with …" value={begin} spellcheck="false" autocapitalize="none"
      oninput={(event) => location.replace(route.with({ begin: event.currentTarget.value, page: undefined }))} />
    <Trouble of={queues} />
    {#if queues.value?.items.length}
      <QueueTable queues={queues.value.items} workers={registered.value?.workers ?? []} {order} {begin} />
      <Pages of={queues.value} one="queue" />
    {:else if queues.value}
      <p class="quiet">{begin ? 'No name starts with this.' : 'There is no queue yet.'}</p>
    {/if}
  </section>
</div>

<style>
  input { max-width: 22rem; }
  p { margin: 0; }
</style>
