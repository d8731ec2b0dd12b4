<!-- Who has what the others wait for, and since when. -->
<script lang="ts">
  import { startWorker } from '../actions/queues'
  import { isStopped } from '../adaptive/adaptive'
  import type { Cause } from '../lib/api'
  import { holderName } from '../lib/holders'
  import { route } from '../lib/route.svelte'
  import { count, duration, inWindow, many, visible } from '../lib/text'

  let { cause }: { cause: Cause } = $props()
  const { kind, limit, lock, holders = [], in_flight = 0 } = $derived(cause)
  const queue = $derived(cause.queues[0]?.queue ?? '')
  const named = $derived<{ name: string; ms?: number | undefined; href?: string | undefined; isNamed: boolean }[]>([
    ...holders.map((holder) => ({
      name: holderName(holder),
      isNamed: holder.consumer !== undefined,
      ms: holder.held_for_ms,
      href: holder.item && holder.queue && route.to(['queues', holder.queue, 'item', holder.item]),
    })),
    ...(lock?.holders ?? []).map(({ owner, held_for_ms }) => ({ name: visible(owner ?? 'unnamed client'), ms: held_for_ms, isNamed: owner !== undefined })),
  ])
  const more = $derived.by(() => {
    const rest = lock ? lock.holding - named.length : (limit?.used ?? 0) - holders.reduce((sum, { amount }) => sum + amount, 0)
    // Of a limit, only the amount is known that others use.
    return rest <= 0 ? '' : lock ? `and ${count(rest)} more` : 'and others'
  })
</script>

{#if named.length}
  <ul>
    {#each named as { name, ms, href, isNamed }, index (index)}
      <li>{#if href}<a {href}>{name}</a>{:else if isNamed}<b>{name}</b>{:else}<i>{name}</i>{/if}{#if ms !== undefined}{' '}<span>for {duration(ms)}</span>{/if}{#if more && index === named.length - 1}<span>,</span>{' '}<span>{more}</span>{/if}</li>
    {/each}
  </ul>
{:else if limit?.used && inWindow(limit) && !isStopped(limit)}
  <p>Capacity returns as the window advances</p>
{:else if kind === 'no_worker' && in_flight}
  <p><a href={route.to(['queues', queue, 'items'], { q: '@state = "in_flight"' })}>{many(in_flight, 'item in flight', 'items in flight')}</a></p>
{:else if kind === 'taints'}
  <p><button onclick={() => startWorker(queue, cause.taints)}>Start one that does …</button></p>
{/if}

<style>
  ul, p { list-style: none; margin: 0; padding: 0; font-size: .87rem; line-height: 1.4; }
  li a, b { font-weight: 550; }
  i { font-style: normal; }
  span, p, i { color: var(--quiet); font-variant-numeric: tabular-nums; }
  span { white-space: nowrap; }
  /* There, no heading says it. */
  @container (max-width: 56rem) { ul::before { content: 'Held by'; color: var(--quiet); font-size: .78rem; } }
  button { border: 0; padding: 0; background: none; color: var(--accent); font-weight: 400; text-align: left; text-decoration: underline 1px; text-underline-offset: 3px; }
</style>
