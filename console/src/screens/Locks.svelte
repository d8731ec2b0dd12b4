<!-- The locks, and who has them. -->
<script lang="ts">
  import { holdersOf } from '../actions/locks'
  import Causes from '../causes/Causes.svelte'
  import { read, type Lock, type Overview } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { count, duration, many, visible } from '../lib/text'
  import Found from '../parts/Found.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import PastHolders from '../parts/PastHolders.svelte'
  import Sort from '../parts/Sort.svelte'

  /** The overview costs the server more than the list, so it is read less often, in ms. */
  const PAUSE = 6000
  const fields = ['owner', 'holding', 'waiting', 'held_for_ms']
  const overview = live(() => (signal) => read<Overview>('/overview', undefined, signal), PAUSE)
  const causes = $derived(overview.value?.causes?.filter(({ kind }) => kind === 'lock') ?? [])
  const others = $derived(causes.reduce((others, { waiting }) => others - waiting, overview.value?.locks?.waiting ?? 0))
</script>

<div class="stack">
  <h1>Locks</h1>
  {#if causes.length && !route.param('q') && !route.param('page')}
    <section class="card" aria-label="Contended locks">
      <Causes {causes} after={overview.again} />
      {#if others > 0}<p class="quiet">{many(others, 'more client waits', 'more clients wait')} for other locks.</p>{/if}
    </section>
  {/if}
  <Found path="/locks" example={'env = "prod" and @waiting > 0'} {fields} one="lock" nothing="No locks are held." id={(lock: Lock) => lock.id}>
    {#snippet head()}<th>Lock</th><th class="keys">Key values</th><th>Held by</th><th class="number"><Sort by="@held_for_ms">Held for</Sort></th><th class="number"><Sort by="@waiting">Waiters</Sort></th>{/snippet}
    {#snippet row(lock: Lock, common)}
      <td><a href={route.to(['locks', lock.id])}><code>{lock.id.slice(0, 8)}</code></a></td>
      <td><Pairs pairs={otherPairs(lock.key_values, common)} filter /></td>
      <td>{visible(holdersOf(lock))}</td>
      <td class="number">{duration(lock.holders[0]?.held_for_ms ?? 0)}</td>
      <td class="number" class:none={!lock.waiting}>{count(lock.waiting)}</td>
    {/snippet}
  </Found>
  <PastHolders />
</div>
