<!-- The members of an item group with their results, a page at a time. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { read, type GroupMember, type ItemGroup, type Page } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { outputLine, reasonText, RESULTS, STATES } from '../lib/results'
  import { route } from '../lib/route.svelte'
  import { visible } from '../lib/text'
  import Pages from '../parts/Pages.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  let { of }: { of: ItemGroup } = $props()
  /** Results can be large, so they are read less often than the counts, in ms. */
  const PAUSE = 10_000
  /** A group counts its dead letters as failed. */
  const WORDS = { ...STATES, ...RESULTS, dead: 'failed' }
  const only = $derived(route.param('result'))
  const total = $derived({ done: of.done, dead: of.failed, cancelled: of.cancelled }[only] ?? of.total)
  const members = live(() => {
    const request = { result: only || undefined, page_token: route.param('page') || undefined, limit: 50 }
    return async (signal) => read<Page<GroupMember>>('/item-groups/results', { ...request, key_values: untrack(() => of.key_values) }, signal)
  }, PAUSE)

  export const again = () => members.again()
</script>

<section class="card stack">
  <div class="spread">
    <h2>Members and results</h2>
    <div class="row">
      <span class="quiet">Only</span>
      {#each ['done', 'dead', 'cancelled'] as const as result (result)}
        <a class="pill {result}" aria-current={only === result} href={route.with({ result: only === result ? undefined : result, page: undefined })}>{WORDS[result]}</a>
      {/each}
    </div>
  </div>
  <Trouble of={members} />
  {#if members.value?.items.length}
    <Table label="Members">
      <thead><tr><th>Index</th><th>Item</th><th>State</th><th>Queue</th><th>Key values</th><th>Output or reason</th></tr></thead>
      <tbody>
        {#each members.value.items as { index, item, queue, key_values, result, state, output, output_error, reason } (index)}
          {@const kind = result ?? state ?? 'waiting'}
          {@const problem = reason ?? output_error}
          <tr>
            <td>{index}</td>
            <td class="bare"><a href={route.to(['queues', queue, 'item', item])}><code>{item.slice(0, 8)}</code></a></td>
            <td><span class="pill {kind}">{WORDS[kind]}</span></td>
            <td>{visible(queue)}</td>
            <td><Pairs pairs={key_values} most={4} /></td>
            <td class="long bare" class:none={!problem && output === undefined}>
              {#if problem}<span class="bad">{reasonText(problem)}</span>{:else if output === undefined}–{:else}<code>{outputLine(output)}</code>{/if}
            </td>
          </tr>
        {/each}
      </tbody>
    </Table>
  {:else if members.value}
    <p class="quiet">{of.total ? 'No member on this page matches.' : 'It has no members.'}</p>
  {/if}
  <Pages of={members.value && { ...members.value, count: { total, exact: true } }} one="member" order="by index" />
</section>

<style>
  section { gap: .9rem; }
</style>
