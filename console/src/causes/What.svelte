<!-- A cause in two lines: what it is, and how it stands. -->
<script lang="ts">
  import { currentLimit, isBreakerOpen } from '../adaptive/adaptive'
  import Adapted from '../adaptive/Adapted.svelte'
  import Paced from '../adaptive/Paced.svelte'
  import type { Cause, Query, RegisteredWorker } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { QUEUE } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { amount, count, duration, inWindow, many, taintText, visible } from '../lib/text'
  import Pairs from '../parts/Pairs.svelte'
  import Which from '../parts/Which.svelte'
  import { capacityOf } from '../workers/workers'

  let { cause, workers }: { cause: Cause; workers: RegisteredWorker[] } = $props()
  const PAIRS = 4
  const { kind, limit, lock, query, taints = [], in_flight = 0, consumers_waiting = 0 } = $derived(cause)
  const queue = $derived(cause.queues[0]?.queue ?? '')
  const ofQueue = $derived(route.to(['queues', queue, 'items']))
  const capacity = $derived(capacityOf(workers, queue))
  /** The queue is named beside it. */
  const pairs = $derived(otherPairs(limit?.key_values ?? {}, queue ? { [QUEUE]: queue } : {}))
</script>

{#if limit}
  <div>
    <a href={route.to(['limits', limit.rule])}>{limit.rule_name}</a>
    {#if Object.keys(pairs).length}<Pairs {pairs} most={PAIRS} />{/if}
  </div>
  {#if !isBreakerOpen(limit)}
    <p>
      {#if limit.limit === 0}This limit allows nothing{:else}{count(limit.used)} of {limit.limit === 'unlimited' ? 'any number' : amount(Number(currentLimit(limit)), limit.unit)} in use{inWindow(limit) && ` ${inWindow(limit)}`}{/if}{#if limit.override_name}, by the override {limit.override_name}{/if}
      <Paced of={limit} />
    </p>
  {/if}
  {#if limit.adaptive}<p><Adapted of={limit} /></p>{/if}
{:else if lock}
  {@const names = lock.waiters.map(({ owner }) => visible(owner ?? 'unnamed client'))}
  <div><a href={route.to(['locks', lock.id])}>A lock</a> <Pairs pairs={lock.key_values} most={PAIRS} /></div>
  <p>Waiting{#if lock.waiters[0]}{' '}for {duration(lock.waiters[0].waiting_for_ms)}{/if}: {names.join(', ')}{lock.waiting > names.length ? ` and ${count(lock.waiting - names.length)} more` : ''}</p>
{:else if kind === 'pause'}
  <div><a href={ofQueue}>A pause</a> {#if query}<Which query={query as Query} />{/if}</div>
  <p>{query ? `This part of ${queue}` : `All of ${queue}`} is paused</p>
{:else if kind === 'taints'}
  <div><a href={ofQueue}>{taints.length > 1 ? 'Taints' : 'A taint'}</a> {#each taints as taint (taint)}<span class="pill warn">{visible(taintText(taint))}</span>{' '}{/each}</div>
  <p>No free worker tolerates it</p>
{:else if kind === 'earlier_item'}
  <div><a href={ofQueue}>An earlier item</a></div>
  <p>Items with the same key values run in FIFO order</p>
{:else if kind === 'no_worker'}
  <div><a href={ofQueue}>{consumers_waiting ? 'No worker asks for these' : in_flight ? 'All workers are busy' : 'No worker'}</a></div>
  {#if capacity.workers}
    <p>{many(capacity.workers, 'worker')} of {queue}, with {count(capacity.busy)} of {many(capacity.slots, 'slot')} busy</p>
  {:else}
    <p>{consumers_waiting ? `${many(consumers_waiting, 'free slot waits', 'free slots wait')} for other work of ${queue}` : in_flight ? `None is free for ${queue}` : `No worker is polling ${queue}`}</p>
  {/if}
{:else}
  <div><b>A {kind}</b></div>
{/if}

<style>
  a { font-weight: 650; color: inherit; text-decoration: none; margin-right: .15rem; }
  a:hover { color: var(--accent); text-decoration: underline; }
  div { display: flex; flex-wrap: wrap; gap: .15rem .3rem; align-items: baseline; }
  div :global(.pairs) { display: contents; font-size: .87rem; }
  p { margin: .1rem 0 0; color: var(--quiet); font-size: .87rem; }
</style>
