<!-- One item group: its progress, what waits for it, and its results. -->
<script lang="ts">
  import { cancelGroup, deleteGroup, retryGroup, sealGroup } from '../actions/item-groups'
  import { ON_FAILURE, progressText } from '../item-group/group'
  import Members from '../item-group/Members.svelte'
  import Progress from '../item-group/Progress.svelte'
  import { read, Refusal, type ItemGroup } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { keyValues } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, duration, visible } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Trouble from '../parts/Trouble.svelte'

  const pairs = route.path[1]!
  const found = live(() => async (signal) => read<ItemGroup>('/item-groups/get', { key_values: keyValues(pairs) }, signal))
  const isGone = $derived(found.error instanceof Refusal && found.error.code === 'ITEM_GROUP_NOT_FOUND')
  const group = $derived(isGone ? undefined : found.value)
  const dependents = $derived((group?.dependents ?? []).filter(({ item }) => item !== group?.merge?.item))
  let members = $state<Members>()

  function again() {
    found.again()
    members?.again()
  }
</script>

{#snippet link({ queue, item }: { queue: string; item: string })}
  <a href={route.to(['queues', queue, 'item', item])}><code>{item.slice(0, 8)}</code> in {visible(queue)}</a>
{/snippet}

<div class="stack">
  <p class="quiet"><a href={route.to(['item-groups'])}>Item groups</a> / group</p>
  <div class="spread">
    <div class="row">
      <h1>{#if group}<Pairs pairs={group.key_values} />{:else}Item group{/if}</h1>
      {#if group}<span class="pill {group.state}">{group.state}</span>{/if}
    </div>
    {#if group && group.state !== 'deleting'}
      {@const { state, sealed, failed, cancelled, pending } = group}
      <div class="row">
        {#if !sealed}<Act needs="items.add" onclick={() => sealGroup(group, again)}>Seal …</Act>{/if}
        {#if state !== 'cancelling' && (failed || cancelled || state === 'cancelled')}<Act needs="queues.manage" onclick={() => retryGroup(group, again)}>Retry …</Act>{/if}
        {#if state === 'open' || state === 'running'}<Act needs="queues.manage" class="danger" onclick={() => cancelGroup(group, again)}>Cancel …</Act>{/if}
        {#if !pending}<Act needs="queues.manage" class="danger" onclick={() => deleteGroup(group, () => (location.hash = route.to(['item-groups'])))}>Delete …</Act>{/if}
      </div>
    {/if}
  </div>
  {#if isGone}<p class="card">There is no item group {visible(pairs)}. It may have expired or been deleted.</p>{:else}<Trouble of={found} />{/if}
  {#if group}
    <section class="card">
      <div class="spread"><h2>{progressText(group)}</h2>{#if group.pending}<span class="quiet">{count(group.pending)} pending</span>{/if}</div>
      <Progress of={group} />
      <dl>
        <dt>Sealed</dt><dd>{group.sealed ? 'Yes, it accepts no more members' : 'No, it accepts members and cannot be done until it is sealed'}</dd>
        <dt>If a member fails</dt><dd>{ON_FAILURE[group.on_failure]}</dd>
        {#if group.merge}<dt>Merge</dt><dd>{@render link(group.merge)}</dd>{/if}
        {#if dependents.length}
          <dt>Dependent items</dt>
          <dd>{#each dependents as dependent (dependent.item)}<div>{@render link(dependent)}</div>{/each}</dd>
        {/if}
        <dt>Age</dt><dd>{duration(group.age_ms)}{group.ended_ago_ms === undefined ? '' : `, ended ${duration(group.ended_ago_ms)} ago`}</dd>
        <dt>Kept for</dt><dd>{duration(group.keep_ms)} after its last change</dd>
      </dl>
    </section>
    {#if group.state !== 'deleting'}<Members of={group} bind:this={members} />{/if}
  {/if}
</div>

<style>
  h2 { font-size: 1.2rem; font-variant-numeric: tabular-nums; }
  dl { margin-top: 1rem; }
</style>
