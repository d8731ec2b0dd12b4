<!-- The item groups, and their progress. -->
<script lang="ts">
  import { createGroup } from '../actions/item-groups'
  import { groupAddress, progressText } from '../item-group/group'
  import Progress from '../item-group/Progress.svelte'
  import type { ItemGroup } from '../lib/api'
  import { otherPairs } from '../lib/common'
  import { count, duration } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Found from '../parts/Found.svelte'
  import Only from '../parts/Only.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Sort from '../parts/Sort.svelte'

  const fields = ['state', 'total', 'pending', 'done', 'failed', 'cancelled', 'age_ms']
  const STATES = { open: 'open', running: 'running', done: 'done', failed: 'failed', cancelled: 'cancelled' }
</script>

<div class="stack">
  <div class="spread"><h1>Item groups</h1><Act needs="items.add" onclick={createGroup}>New item group …</Act></div>
  <p class="lead">Fan-out and fan-in: items of any queue join a group, and other items wait for all of them.</p>
  <Found path="/item-groups" hasFacets={false} example={'tenant = "acme" and @failed > 0'} {fields} one="item group" nothing="There are no item groups." id={(group: ItemGroup) => group.id}>
    {#snippet tools()}<Only field="state" values={STATES} />{/snippet}
    {#snippet head()}<th>Group</th><th>State</th><th>Key values</th><th>Progress</th><th class="number"><Sort by="@pending">Pending</Sort></th><th class="number"><Sort by="@age_ms">Age</Sort></th>{/snippet}
    {#snippet row(group: ItemGroup, common)}
      <td><a href={groupAddress(group.key_values)}><code>{group.id.slice(0, 8)}</code></a></td>
      <td><span class="pill {group.state}">{group.state}</span></td>
      <td><Pairs pairs={otherPairs(group.key_values, common)} filter /></td>
      <td class="long bare">{progressText(group)}<Progress of={group} /></td>
      <td class="number" class:none={!group.pending}>{count(group.pending)}</td>
      <td class="number">{duration(group.age_ms)}</td>
    {/snippet}
  </Found>
</div>
