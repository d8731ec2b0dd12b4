<!-- What the results have in common: the most frequent reasons, or values of a key. A click shows only these. -->
<script lang="ts">
  import type { Facets } from '../lib/api'
  import { change } from '../lib/api'
  import { groupsOf } from '../lib/groups'
  import { live } from '../lib/live.svelte'
  import { reasonText } from '../lib/results'
  import { route } from '../lib/route.svelte'
  import { comparison, count, narrowed, plain } from '../lib/text'

  interface Props {
    /** The path of the collection. */
    path: string
    /** The path of a collection with the same keys. */
    keysOf?: string
  }
  let { path, keysOf = path }: Props = $props()
  const REASON = '_willow_reason'
  const key = $derived(route.param('by') || REASON)

  const groups = live(() => {
    const [from, text, by] = [path, route.param('q'), key]
    return (signal) => groupsOf(from, text, by, signal)
  }, 15_000)
  const keys = live(() => {
    const from = keysOf
    return async (signal) => (await change<Facets>('POST', `${from}/query/facets`, { limit: 1 }, { signal })).facets.map(({ key }) => key)
  }, 60_000)
  const condition = (value: Parameters<typeof comparison>[1]) => comparison(key === REASON ? '@reason' : key, value)
</script>

<label class="quiet">Most frequent
  <select value={key} onchange={(event) => (location.hash = route.with({ by: event.currentTarget.value }))}>
    <option value={REASON}>reason</option>
    {#each new Set([...(keys.value ?? []), ...(key === REASON ? [] : [key])]) as name (name)}<option>{name}</option>{/each}
  </select>
</label>
{#each (groups.value ?? []).slice(0, 5) as group, index (index)}
  <a class="pill" href={route.with({ q: narrowed(route.param('q'), condition(group.value)), page: undefined })}>{count(group.count)} × {reasonText(plain(group.value))}</a>
{/each}

<style>
  select { padding: .1rem .4rem; }
  a { text-decoration: none; max-width: min(24rem, 100%); overflow: hidden; text-overflow: ellipsis; }
</style>
