<!-- The payloads and the options of an item, whether it has finished or not. -->
<script lang="ts">
  import { stringify } from 'lossless-json'
  import GroupLink from '../item-group/GroupLink.svelte'
  import type { Item, Job } from '../lib/api'
  import { outputText } from '../lib/results'
  import { route } from '../lib/route.svelte'
  import { bytes, costsText, count, duration, visible } from '../lib/text'
  import Linked from '../parts/Linked.svelte'
  import Payload from './Payload.svelte'

  interface Props {
    of: Item | Job
    queue: string
    /** The items that it waits for. Only these name their queues. */
    dependencies: Item[]
    isReasonShown: boolean
  }
  let { of, queue, dependencies, isReasonShown }: Props = $props()
  const item = $derived('channel' in of ? of : undefined)
  const finished = $derived('channel' in of ? undefined : of)
  const otherData = $derived(of.data_bytes ? `${bytes(of.data_bytes)} of ${of.content_type}${of.data_error ? `; ${of.data_error}` : ''}` : 'It has no data.')
  const queueOf = (other: string) => dependencies.find(({ id }) => id === other)?.queue ?? queue
</script>

<div class="halves">
  <Payload title="Input" text={stringify(of.data, null, 2)} otherwise={otherData} />
  {#if finished && (finished.state === 'done' || finished.output_bytes)}<Payload title="Output" text={outputText(finished.output)} otherwise={finished.output_error ?? 'It has no output.'} />{/if}
  {#if item?.checkpoint !== undefined}<Payload title="Checkpoint" text={stringify(item.checkpoint, null, 2)} />{/if}
</div>
<section class="card">
  <h2>Details</h2>
  <dl>
    <dt>Id</dt><dd><code>{of.id}</code></dd>
    {#if of.failure}
      {@const { item: failed, queue, task, reason, death } = of.failure}
      <dt>Handles the failure of</dt>
      <dd>
        <a href={route.to(['queues', queue, 'item', failed])}>{task ? `${visible(task)} ` : ''}<code>{failed.slice(0, 8)}</code> in {visible(queue)}</a>:
        <Linked text={reason ?? death.replaceAll('_', ' ')} />
      </dd>
    {/if}
    {#if finished}
      {@const ago = finished.ended_ago_ms ?? 0}
      <dt>Ended</dt><dd>{duration(ago)} ago, {duration(of.age_ms - ago)} after it was enqueued</dd>
      {#if finished.archived}<dt>Archived</dt><dd>It can be retried until the queue’s retention removes its record.</dd>{/if}
      <dt>Attempts</dt><dd>{count(of.attempts)}</dd>
    {:else if item}
      <dt>Age</dt><dd>{duration(of.age_ms)}</dd>
      <dt>Attempts</dt><dd>{count(of.attempts)} of {item.max_attempts}</dd>
      <dt>Priority</dt><dd>{item.priority}</dd>
    {/if}
    {#if of.costs}<dt>Costs</dt><dd>{costsText(of.costs)}</dd>{/if}
    {#if finished?.used}<dt>Used</dt><dd>{costsText(finished.used)}</dd>{/if}
    {#if of.group}<dt>Item group</dt><dd><GroupLink pairs={of.group} />, at index&nbsp;{of.group_index}</dd>{/if}
    {#if item?.after?.length || of.after_groups?.length}
      <dt>Depends on</dt>
      <dd>
        {#each item?.after ?? [] as other (other)}<a href={route.to(['queues', queueOf(other), 'item', other])}><code>{other.slice(0, 8)}</code></a>{' '}{/each}
        {#each of.after_groups ?? [] as pairs, index (index)}<div>the item group <GroupLink {pairs} /></div>{/each}
      </dd>
    {/if}
    {#if item?.on_failure}
      {@const { task, queue: target } = item.on_failure}
      <dt>Failure handler</dt><dd>{task ? `${visible(task)} in` : 'An item in'} {visible(target ?? queue)}</dd>
    {/if}
    {#if item?.max_runtime_ms}<dt>Maximum runtime</dt><dd>{duration(item.max_runtime_ms)} per attempt</dd>{/if}
    {#if item?.lease_expires_in_ms !== undefined}<dt>Lease expires in</dt><dd>{duration(item.lease_expires_in_ms)}</dd>{/if}
    {#if item?.due_in_ms !== undefined}<dt>Due in</dt><dd>{duration(item.due_in_ms)}</dd>{/if}
    {#if item?.last_progress}<dt>Last progress</dt><dd><Linked text={item.last_progress} /></dd>{/if}
    {#if of.reason && !isReasonShown}<dt>{of.reason.startsWith('no compatible worker') ? 'Declined' : 'Last failure'}</dt><dd><Linked text={of.reason} /></dd>{/if}
    {#if item?.traceparent}<dt>Trace</dt><dd><code>{item.traceparent.split('-')[1]}</code></dd>{/if}
  </dl>
</section>
