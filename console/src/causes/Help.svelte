<!-- The one button that helps against a cause. -->
<script lang="ts">
  import { allowMore } from '../actions/limits'
  import { forceRelease } from '../actions/locks'
  import { endPause, pauseQueue, removeTaints, startWorker } from '../actions/queues'
  import type { Cause, Query } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { route } from '../lib/route.svelte'
  import Act from '../parts/Act.svelte'

  let { cause, after }: { cause: Cause; after: After } = $props()
  const { kind, limit, lock, query, taints = [] } = $derived(cause)
  const queue = $derived(cause.queues[0]?.queue ?? '')
  const resume = () => (query ? endPause(queue, query as Query, after) : pauseQueue({ name: queue, state: 'paused' }, after))
</script>

{#if limit}<Act needs="limits.manage" class="help" onclick={() => allowMore(limit, after)}>Allow more …</Act>
{:else if lock}<Act needs="locks.force" class="help" onclick={() => forceRelease(lock, after)}>Take it away …</Act>
{:else if kind === 'pause'}<Act needs="queues.manage" {queue} class="help" onclick={resume}>Resume …</Act>
{:else if kind === 'taints'}<Act needs="queues.manage" {queue} class="help" onclick={() => removeTaints(queue, taints, after)}>Remove it …</Act>
{:else if kind === 'no_worker'}<button class="help" onclick={() => startWorker(queue)}>Start a worker …</button>
{:else if kind === 'earlier_item'}<a class="button help" href={route.to(['queues', queue, 'items'], { q: '@state != "waiting"' })}>Show which</a>
{/if}
<!-- Only the work of queues has a history that can be played. -->
{#if limit && queue}<a class="what-if" href={route.to(['what-if'], { rule: limit.rule_name, override: limit.override })}>What if one more?</a>
{:else if kind === 'no_worker' && cause.in_flight}<a class="what-if" href={route.to(['what-if'], { queue })}>What if one more?</a>{/if}

<style>
  .what-if { font-size: .82rem; text-align: center; white-space: nowrap; padding-top: .2rem; }
</style>
