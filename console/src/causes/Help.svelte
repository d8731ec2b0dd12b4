<!-- The one button that helps against a cause, and the questions that its history can answer. -->
<script lang="ts">
  import { resetBucket } from '../actions/adaptive'
  import { allowMore } from '../actions/limits'
  import { forceRelease } from '../actions/locks'
  import { endPause, removeTaints, resumeQueue, startWorker } from '../actions/queues'
  import { isLowered } from '../adaptive/adaptive'
  import { read, type Cause, type HistoryEntry, type Page, type Query } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { otherPairs } from '../lib/common'
  import { live } from '../lib/live.svelte'
  import { QUEUE } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { spaces } from '../lib/spaces.svelte'
  import { narrowed, pathOf, queryOf } from '../lib/text'
  import Act from '../parts/Act.svelte'

  let { cause, after }: { cause: Cause; after: After } = $props()
  const { kind, limit, lock, query, taints = [] } = $derived(cause)
  const queue = $derived(cause.queues[0]?.queue ?? '')
  /** The query for the items that wait for this. */
  const held = $derived(narrowed(queryOf(otherPairs(limit?.key_values ?? {}, { [QUEUE]: queue })), '@state = "waiting"'))
  const canBePlayed = $derived(!spaces.isPartitioned && Boolean(queue && (limit || (kind === 'no_worker' && cause.in_flight))))
  /** Estimates and what-if need work that has ended. Once there is some, this hardly changes. */
  const hasPast: { value?: boolean } = live(
    () => {
      const path = canBePlayed && `${pathOf(queue)}/history/query`
      return async (signal) => Boolean(path && (await read<Page<HistoryEntry>>(path, { limit: 1 }, signal)).items.length)
    },
    () => (hasPast.value ? 300_000 : 6000),
  )
  const resume = () => (query ? endPause(queue, query as Query, after) : resumeQueue(queue, after))
</script>

{#if limit && isLowered(limit)}<Act needs="limits.manage" class="help" onclick={() => resetBucket(limit, after)}>Reset limit …</Act>
{:else if limit}<Act needs="limits.manage" class="help" onclick={() => allowMore(limit, after)}>Raise limit …</Act>
{:else if lock}<Act needs="locks.force" class="help" onclick={() => forceRelease(lock, after)}>Force release …</Act>
{:else if kind === 'pause'}<Act needs="queues.manage" {queue} class="help" onclick={resume}>Resume …</Act>
{:else if kind === 'taints'}<Act needs="queues.manage" {queue} class="help" onclick={() => removeTaints(queue, taints, after)}>Remove it …</Act>
{:else if kind === 'no_worker'}<button class="help" onclick={() => startWorker(queue)}>Start a worker …</button>
{:else if kind === 'earlier_item'}<a class="button help" href={route.to(['queues', queue, 'items'], { q: '@state != "waiting"' })}>Show which</a>
{/if}
{#if hasPast.value}
  <p>
    <a href={route.to(['queues', queue, 'items'], { q: held })} title="Estimated start times of these items in {queue}">When?</a>
    <!-- A higher ceiling changes nothing while the limit is below it. -->
    {#if !(limit && isLowered(limit))}<a href={route.to(['what-if'], limit ? { rule: limit.rule_name, override: limit.override } : { queue })}>What if {limit?.unit ? 'more' : 'one more'}?</a>{/if}
  </p>
{/if}

<style>
  p { display: flex; gap: .75rem; justify-content: center; margin: .2rem 0 0; font-size: .82rem; white-space: nowrap; }
</style>
