<!-- Why work is not running: each reason leads to its cause. -->
<script lang="ts">
  import { isBreakerOpen, isStopped } from '../adaptive/adaptive'
  import { progressText } from '../item-group/group'
  import GroupLink from '../item-group/GroupLink.svelte'
  import Progress from '../item-group/Progress.svelte'
  import type { Blocking, ChannelExplanation } from '../lib/api'
  import { route } from '../lib/route.svelte'
  import { count, duration, taintText } from '../lib/text'
  import Limited from './Limited.svelte'
  import Pairs from './Pairs.svelte'
  import Which from './Which.svelte'
  import Sentence from '../workers/Sentence.svelte'

  /** `isFirst`: the page is about the first item of the channel, whose costs the explanation has. */
  let { of, queue, hasAhead = true, isFirst = true }: { of: ChannelExplanation; queue: string; hasAhead?: boolean; isFirst?: boolean } = $props()
  const reasons = $derived(of.reasons.filter(({ reason }) => !(of.unserved && reason === 'no_consumer_matches')))

  function headline(limits: Blocking[]): string {
    if (limits.some(isBreakerOpen)) return 'A circuit breaker is open.'
    if (limits.some(isStopped)) return 'A limit is paused.'
    return limits.length && limits.every(({ paced }) => paced) ? 'It is paced.' : 'A limit is full.'
  }
</script>

{#if of.eligible && !of.reasons.length && !of.unserved}
  <p><strong>Nothing is blocking it.</strong> The next free worker that asks for it gets it.</p>
{/if}
<ul>
  {#if of.unserved}<li><strong><Sentence text={of.unserved} /></strong> <a href={route.to(['workers'])}>Go to the workers</a></li>{/if}
  {#each reasons as reason (reason)}
    <li>
      {#if reason.reason === 'limited'}
        <strong class:bad={reason.denied_by.some(isBreakerOpen)}>{headline(reason.denied_by)}</strong> <Limited by={reason.denied_by} who={isFirst ? 'It' : 'An item ahead of it'} />
        {#if of.poll_overdue}<p>No capacity is reserved for it, because its worker did not ask again in time. Let the worker wait, or ask at least every ten seconds.</p>{/if}
      {:else if reason.reason === 'paused'}
        <strong>It is paused.</strong>
        {#if of.pause_ends_in_ms !== undefined}It resumes in {duration(of.pause_ends_in_ms)}.{/if}
        {#each reason.pauses as pause (pause)}<p>This pause is for <Which query={pause.query} />.</p>{/each}
        <a href={route.to(['queues', queue])}>Go to the queue {queue}</a>
      {:else if reason.reason === 'tainted'}
        <strong>It has a taint.</strong> Only workers that tolerate
        {#each reason.taints as taint (taint)}<code>{taintText(taint)}</code>{' '}{/each} get it.
        {#each reason.by_query ?? [] as by (by)}
          <p>{#each by.taints as taint (taint)}<code>{taintText(taint)}</code>{' '}{/each} is for <Which query={by.query} />.</p>
        {/each}
      {:else if reason.reason === 'not_due'}
        <strong>It is not due yet.</strong> The first item is due in {duration(reason.due_in_ms)}.
      {:else if reason.reason === 'no_consumer_matches'}
        <strong>No worker asks for it.</strong>
        {reason.waiting ? `Free slots that wait for other items: ${count(reason.waiting)}.` : 'No worker is free, or none has been started.'}
      {:else if reason.reason === 'after'}
        <strong>It is waiting for its dependencies.</strong>
        {#each reason.items as item (item.id)}
          <p><a href={route.to(['queues', item.queue ?? queue, 'item', item.id])}><Pairs pairs={item.key_values} /></a>
            {#if item.queue && item.queue !== queue}in {item.queue}{/if} {item.consumer ? `is in flight on ${item.consumer}` : 'has not finished yet'}.</p>
        {/each}
        {#each of.after_groups ?? [] as group (group.id)}
          <p>The item group <GroupLink pairs={group.key_values} /> has {progressText(group)}{group.sealed ? '' : ', and is not sealed yet'}.</p>
          <Progress of={group} />
        {/each}
      {:else if reason.reason === 'in_flight'}
        <strong>An item with the same key values is in flight.</strong> This one follows it.
      {:else if reason.reason === 'empty'}
        <strong>Nothing waits here.</strong>
      {/if}
    </li>
  {/each}
</ul>
{#if of.ahead && hasAhead}
  <p>{of.ahead.in_queue ? `${count(of.ahead.in_queue)}${of.ahead.more ? ' or more' : ''} of the queue's items are before it.` : 'No item of the queue is before it.'}</p>
{/if}

<style>
  p { margin: .2rem 0; }
  ul { margin: 0; padding: 0; list-style: none; display: grid; grid-template-columns: minmax(0, 1fr); gap: .8rem; }
</style>
